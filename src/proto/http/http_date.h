/*
 * Parses and formats HTTP dates (RFC 9110, 5.6.7). Three forms are accepted:
 *
 *     Sun, 06 Nov 1994 08:49:37 GMT     IMF-fixdate, the only one written
 *     Sunday, 06-Nov-94 08:49:37 GMT    RFC 850
 *     Sun Nov  6 08:49:37 1994          asctime()
 *
 * Units: seconds since 1970-01-01 UTC.
 * Threads: any; the functions are pure.
 */
#ifndef GB_PROTO_HTTP_DATE_H
#define GB_PROTO_HTTP_DATE_H

#include "proto/http/http_text.h"

/* The length of a formatted date, without the terminating NUL. */
enum { GB_HTTP_DATE_LEN = 29 };

/* Parses a date in any of the three forms, without surrounding blanks. Names are case-sensitive.
 * The date must exist, but the weekday is not checked against it. A leap second is read as the
 * following second. A two-digit year is in the century of `now_s`, or in the previous one if it
 * would be more than 50 years ahead. Returns 0 or -EINVAL. */
int gb_http_date_parse(struct gb_http_text text, int64_t now_s, int64_t *out_s);

/* Formats `time_s`, clamped to the years 0 to 9999, as a NUL-terminated string. Returns `out`. */
const char *gb_http_date_write(int64_t time_s, char out[GB_HTTP_DATE_LEN + 1]);

#endif
