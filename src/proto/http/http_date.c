/* Parses and formats HTTP dates. See http_date.h. */
#include "proto/http/http_date.h"

#include <errno.h>

#include "base/macros.h"

#define DAY_S INT64_C(86400)

static const char day_names[] = "SunMonTueWedThuFriSat";
static const char month_names[] = "JanFebMarAprMayJunJulAugSepOctNovDec";
static const char *const long_day_names[] = {"Sunday",   "Monday", "Tuesday", "Wednesday",
                                             "Thursday", "Friday", "Saturday"};

struct date {
    int year; /* 0 to 9999 */
    int month;
    int day;
    int hour;
    int minute;
    int second;
};

/*
 * Returns the number of days from 1970-01-01 to a Gregorian date.
 *
 * The calculation starts each year in March. The leap day is then the last day of a year, and the
 * day of the year is a linear function of the month. An era is the calendar's cycle of 400 years,
 * or 146,097 days, and 0000-03-01 is 719,468 days before 1970-01-01.
 */
static int64_t days_from_date(int year, int month, int day)
{
    int64_t y = month <= 2 ? year - 1 : year;
    int64_t era = (y >= 0 ? y : y - 399) / 400;
    int64_t year_of_era = y - era * 400;
    int64_t day_of_year = (153 * (month + (month > 2 ? -3 : 9)) + 2) / 5 + day - 1;
    return era * 146097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year -
           719468;
}

/* Sets the year, month and day from the days since 1970-01-01. The inverse of days_from_date. */
static void date_from_days(int64_t days, struct date *date)
{
    days += 719468;
    int64_t era = (days >= 0 ? days : days - 146096) / 146097;
    int64_t day_of_era = days - era * 146097;
    int64_t year =
        (day_of_era - day_of_era / 1460 + day_of_era / 36524 - day_of_era / 146096) / 365;
    int64_t day_of_year = day_of_era - (365 * year + year / 4 - year / 100);
    int64_t month = (5 * day_of_year + 2) / 153;
    date->day = (int)(day_of_year - (153 * month + 2) / 5 + 1);
    date->month = (int)(month < 10 ? month + 3 : month - 9);
    date->year = (int)(year + era * 400);
    if (date->month <= 2) {
        date->year++;
    }
}

static int days_in_month(int year, int month)
{
    static const char days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return month == 2 && leap ? 29 : days[month - 1];
}

/* A position in the text being parsed. The first mismatch sets `failed`, after which nothing more
 * is consumed, so a parser needs to check for errors only once, at the end. */
struct date_cursor {
    struct gb_http_text rest;
    bool failed;
};

static void expect(struct date_cursor *cursor, const char *literal)
{
    size_t len = strlen(literal);
    if (cursor->failed || cursor->rest.len < len || memcmp(cursor->rest.at, literal, len) != 0) {
        cursor->failed = true;
        return;
    }
    cursor->rest.at += len;
    cursor->rest.len -= len;
}

/* Parses exactly `count` decimal digits. */
static int parse_digits(struct date_cursor *cursor, size_t count)
{
    int value = 0;
    if (cursor->failed || cursor->rest.len < count) {
        cursor->failed = true;
        return 0;
    }
    for (size_t i = 0; i < count; i++) {
        char c = cursor->rest.at[i];
        if (c < '0' || c > '9') {
            cursor->failed = true;
            return 0;
        }
        value = value * 10 + (c - '0');
    }
    cursor->rest.at += count;
    cursor->rest.len -= count;
    return value;
}

/* Parses one of `names`, a string of three-letter names, and returns its index from 0. */
static int parse_name(struct date_cursor *cursor, const char *names)
{
    for (int i = 0; !cursor->failed && cursor->rest.len >= 3 && names[(ptrdiff_t)3 * i] != '\0';
         i++) {
        if (memcmp(cursor->rest.at, names + (ptrdiff_t)3 * i, 3) == 0) {
            cursor->rest.at += 3;
            cursor->rest.len -= 3;
            return i;
        }
    }
    cursor->failed = true;
    return 0;
}

static void parse_time_of_day(struct date_cursor *cursor, struct date *date)
{
    date->hour = parse_digits(cursor, 2);
    expect(cursor, ":");
    date->minute = parse_digits(cursor, 2);
    expect(cursor, ":");
    date->second = parse_digits(cursor, 2);
}

/* Parses "06 Nov 1994 08:49:37 GMT", the part after "Sun, ". */
static void parse_imf_fixdate(struct date_cursor *cursor, struct date *date)
{
    date->day = parse_digits(cursor, 2);
    expect(cursor, " ");
    date->month = parse_name(cursor, month_names) + 1;
    expect(cursor, " ");
    date->year = parse_digits(cursor, 4);
    expect(cursor, " ");
    parse_time_of_day(cursor, date);
    expect(cursor, " GMT");
}

/* Parses "06-Nov-94 08:49:37 GMT", the part after "Sunday, ". */
static void parse_rfc850_date(struct date_cursor *cursor, int64_t now_s, struct date *date)
{
    date->day = parse_digits(cursor, 2);
    expect(cursor, "-");
    date->month = parse_name(cursor, month_names) + 1;
    expect(cursor, "-");
    int year_of_century = parse_digits(cursor, 2);
    expect(cursor, " ");
    parse_time_of_day(cursor, date);
    expect(cursor, " GMT");

    struct date now = {};
    date_from_days(now_s / DAY_S, &now);
    date->year = now.year - now.year % 100 + year_of_century;
    if (date->year > now.year + 50) {
        date->year -= 100;
    }
}

/* Parses "Nov  6 08:49:37 1994", the part after "Sun ". */
static void parse_asctime_date(struct date_cursor *cursor, struct date *date)
{
    date->month = parse_name(cursor, month_names) + 1;
    expect(cursor, " ");
    if (cursor->rest.len > 0 && cursor->rest.at[0] == ' ') {
        expect(cursor, " ");
        date->day = parse_digits(cursor, 1);
    } else {
        date->day = parse_digits(cursor, 2);
    }
    expect(cursor, " ");
    parse_time_of_day(cursor, date);
    expect(cursor, " ");
    date->year = parse_digits(cursor, 4);
}

/* Consumes a prefix such as "Sunday, " and returns true, or leaves the cursor unchanged. */
static bool skip_long_day_name(struct date_cursor *cursor)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(long_day_names); i++) {
        struct date_cursor copy = *cursor;
        expect(&copy, long_day_names[i]);
        expect(&copy, ", ");
        if (!copy.failed) {
            *cursor = copy;
            return true;
        }
    }
    return false;
}

int gb_http_date_parse(struct gb_http_text text, int64_t now_s, int64_t *out_s)
{
    struct date_cursor cursor = {.rest = text};
    struct date date = {};
    /* The weekday and the character after it identify the form. */
    if (skip_long_day_name(&cursor)) {
        parse_rfc850_date(&cursor, now_s, &date);
    } else {
        (void)parse_name(&cursor, day_names);
        if (!cursor.failed && cursor.rest.len > 0 && cursor.rest.at[0] == ',') {
            expect(&cursor, ", ");
            parse_imf_fixdate(&cursor, &date);
        } else {
            expect(&cursor, " ");
            parse_asctime_date(&cursor, &date);
        }
    }
    if (cursor.failed || cursor.rest.len > 0 || date.year < 0 || date.day < 1 ||
        date.day > days_in_month(date.year, date.month) || date.hour > 23 || date.minute > 59 ||
        date.second > 60) {
        return -EINVAL;
    }
    *out_s = days_from_date(date.year, date.month, date.day) * DAY_S + date.hour * INT64_C(3600) +
             date.minute * INT64_C(60) + date.second;
    return 0;
}

/* Writes `value` as `count` digits with leading zeros, and returns the position after them. */
static char *put_number(char *out, int value, int count)
{
    for (int i = count - 1; i >= 0; i--) {
        out[i] = (char)('0' + value % 10);
        value /= 10;
    }
    return out + count;
}

static char *put_text(char *out, const char *text, size_t len)
{
    memcpy(out, text, len);
    return out + len;
}

const char *gb_http_date_write(int64_t time_s, char out[GB_HTTP_DATE_LEN + 1])
{
    int64_t min_s = days_from_date(0, 1, 1) * DAY_S;
    int64_t max_s = days_from_date(9999, 12, 31) * DAY_S + DAY_S - 1;
    if (time_s < min_s) {
        time_s = min_s;
    } else if (time_s > max_s) {
        time_s = max_s;
    }
    int64_t days = (time_s >= 0 ? time_s : time_s - DAY_S + 1) / DAY_S;
    int second = (int)(time_s - days * DAY_S);
    struct date date = {};
    date_from_days(days, &date);

    /* 1970-01-01 was a Thursday, index 4. Adding 11 also makes a negative remainder positive. */
    char *at = put_text(out, day_names + 3 * ((days % 7 + 11) % 7), 3);
    at = put_text(at, ", ", 2);
    at = put_number(at, date.day, 2);
    *at++ = ' ';
    at = put_text(at, month_names + (ptrdiff_t)3 * (date.month - 1), 3);
    *at++ = ' ';
    at = put_number(at, date.year, 4);
    *at++ = ' ';
    at = put_number(at, second / 3600, 2);
    *at++ = ':';
    at = put_number(at, second / 60 % 60, 2);
    *at++ = ':';
    at = put_number(at, second % 60, 2);
    at = put_text(at, " GMT", 4);
    *at = '\0';
    return out;
}
