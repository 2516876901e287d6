/* A trial of a Lua pattern that counts its steps: see pattern_cost.h. */
#include "proto/redis/pattern_cost.h"

#include <ctype.h>
#include <string.h>

#define DEPTH_MAX    2000u
#define CAPTURES_MAX 32u

/* A result is the offset after the match, or one of these. */
enum { MISMATCH = -1, INVALID = -2, EXCESSIVE = -3 };
/* The length of a capture, or one of these. */
enum { STILL_OPEN = -1, POSITION = -2 };

struct trial {
    const unsigned char *subject;
    int64_t len;
    int64_t steps_left;
    unsigned depth;
    unsigned capture_count;
    struct capture {
        int64_t start;
        int64_t len;
    } captures[CAPTURES_MAX];
};

/* The part of a pattern that stands for one byte. */
struct byte_class {
    const unsigned char *text;
    int64_t len; /* 0: invalid */
};

static int is_nul(int byte)
{
    return byte == 0;
}

static bool escape_has(unsigned char letter, unsigned char byte)
{
    static int (*const tests[128])(int) = {
        ['a'] = isalpha, ['c'] = iscntrl, ['d'] = isdigit, ['l'] = islower,  ['p'] = ispunct,
        ['s'] = isspace, ['u'] = isupper, ['w'] = isalnum, ['x'] = isxdigit, ['z'] = is_nul};
    int (*test)(int) = letter < 128 ? tests[tolower(letter)] : NULL;
    return test == NULL ? letter == byte : (test(byte) != 0) == (islower(letter) != 0);
}

static struct byte_class read_class(struct trial *trial, const unsigned char *text)
{
    int64_t last = text[0] == '%';
    if (text[0] == '[') {
        const int64_t first = text[1] == '^' ? 2 : 1;
        for (last = first; text[last] != '\0' && (text[last] != ']' || last == first); last++) {
            if (text[last] == '%' && text[last + 1] != '\0') {
                last++;
            }
        }
    }
    trial->steps_left -= last;
    return (struct byte_class){text, text[last] != '\0' ? last + 1 : 0};
}

static bool class_has(struct trial *trial, struct byte_class class, unsigned char byte)
{
    const unsigned char *text = class.text;
    trial->steps_left -= class.len;
    if (text[0] != '[') {
        return text[0] == '%' ? escape_has(text[1], byte) : text[0] == '.' || text[0] == byte;
    }
    bool found = false;
    for (int64_t i = text[1] == '^' ? 2 : 1; i < class.len - 1 && !found; i++) {
        if (text[i] == '%') {
            found = escape_has(text[++i], byte);
        } else if (text[i + 1] == '-' && i + 3 < class.len) {
            found = text[i] <= byte && byte <= text[i + 2];
            i += 2;
        } else {
            found = text[i] == byte;
        }
    }
    return found != (text[1] == '^');
}

static bool accepts(struct trial *trial, struct byte_class class, int64_t at)
{
    return at < trial->len && trial->steps_left > 0 && class_has(trial, class, trial->subject[at]);
}

static int64_t try_rest(struct trial *trial, const unsigned char *pattern, int64_t at);

/* Tries a class with its quantifier, and the rest of the pattern. */
static int64_t try_repeats(struct trial *trial, struct byte_class class, int64_t at)
{
    const unsigned char quantifier = class.text[class.len];
    const unsigned char *rest = class.text + class.len + 1;
    int64_t result = MISMATCH;
    if (quantifier == '-') {
        while ((result = try_rest(trial, rest, at)) == MISMATCH && accepts(trial, class, at)) {
            at++;
        }
        return result;
    }
    int64_t count = 0;
    while ((quantifier != '?' || count == 0) && accepts(trial, class, at + count)) {
        count++;
    }
    for (; result == MISMATCH && count >= (quantifier == '+'); count--) {
        result = try_rest(trial, rest, at + count);
    }
    return result;
}

/* Tries a parenthesis and the rest of the pattern, and then restores the captures. */
static int64_t try_capture(struct trial *trial, const unsigned char *pattern, int64_t at)
{
    if (pattern[0] == '(' && trial->capture_count < CAPTURES_MAX) {
        bool is_position = pattern[1] == ')';
        trial->captures[trial->capture_count++] =
            (struct capture){at, is_position ? POSITION : STILL_OPEN};
        int64_t result = try_rest(trial, is_position ? pattern + 2 : pattern + 1, at);
        trial->capture_count--;
        return result;
    }
    for (unsigned i = trial->capture_count; pattern[0] == ')' && i-- > 0;) {
        struct capture *capture = &trial->captures[i];
        if (capture->len == STILL_OPEN) {
            capture->len = at - capture->start;
            int64_t result = try_rest(trial, pattern + 1, at);
            capture->len = STILL_OPEN;
            return result;
        }
    }
    return INVALID;
}

static int64_t try_balance(struct trial *trial, const unsigned char pair[2], int64_t at)
{
    if (at == trial->len || trial->subject[at] != pair[0]) {
        return MISMATCH;
    }
    int64_t open = 1;
    for (at++; at < trial->len && open > 0; at++, trial->steps_left--) {
        open += trial->subject[at] == pair[1] ? -1 : trial->subject[at] == pair[0];
    }
    return open == 0 ? at : MISMATCH;
}

/* Tries %bxy, %f[set] or %1, and advances *pattern past it. */
static int64_t try_special(struct trial *trial, const unsigned char **pattern, int64_t at)
{
    const unsigned char letter = (*pattern)[1];
    const unsigned char *rest = *pattern += 2;
    if (letter == 'b' && rest[0] != '\0' && rest[1] != '\0') {
        *pattern += 2;
        return try_balance(trial, rest, at);
    }
    struct byte_class class = {};
    if (letter == 'f' && rest[0] == '[' && (class = read_class(trial, rest)).len > 0) {
        *pattern += class.len;
        bool is_frontier = !class_has(trial, class, at > 0 ? trial->subject[at - 1] : 0) &&
                           class_has(trial, class, at < trial->len ? trial->subject[at] : 0);
        return is_frontier ? at : MISMATCH;
    }
    unsigned number = (unsigned)letter - '1';
    if (number >= trial->capture_count || trial->captures[number].len == STILL_OPEN) {
        return INVALID;
    }
    const struct capture capture = trial->captures[number];
    if (capture.len == POSITION || capture.len > trial->len - at) {
        return MISMATCH;
    }
    trial->steps_left -= capture.len / 16;
    bool same =
        memcmp(trial->subject + capture.start, trial->subject + at, (size_t)capture.len) == 0;
    return same ? at + capture.len : MISMATCH;
}

static int64_t try_elements(struct trial *trial, const unsigned char *pattern, int64_t at)
{
    while (at >= 0 && pattern[0] != '\0' && trial->steps_left-- > 0) {
        if (pattern[0] == '(' || pattern[0] == ')') {
            return try_capture(trial, pattern, at);
        }
        if (pattern[0] == '$' && pattern[1] == '\0') {
            return at == trial->len ? at : MISMATCH;
        }
        if (pattern[0] == '%' && (pattern[1] == 'b' || pattern[1] == 'f' || isdigit(pattern[1]))) {
            at = try_special(trial, &pattern, at);
            continue;
        }
        struct byte_class class = read_class(trial, pattern);
        if (class.len == 0) {
            return INVALID;
        }
        pattern += class.len;
        if (pattern[0] == '?' || pattern[0] == '*' || pattern[0] == '+' || pattern[0] == '-') {
            return try_repeats(trial, class, at);
        }
        at = accepts(trial, class, at) ? at + 1 : MISMATCH;
    }
    return at;
}

static int64_t try_rest(struct trial *trial, const unsigned char *pattern, int64_t at)
{
    int64_t result = EXCESSIVE;
    trial->depth++;
    if (trial->depth <= DEPTH_MAX) {
        result = try_elements(trial, pattern, at);
    }
    trial->depth--;
    return trial->steps_left > 0 ? result : EXCESSIVE;
}

int64_t gb_pattern_cost_try(const struct gb_pattern_search *search)
{
    struct trial trial = {.subject = search->subject.data,
                          .len = (int64_t)search->subject.len,
                          .steps_left = search->steps_max};
    int64_t matches = 0;
    for (int64_t at = (int64_t)search->start; at <= trial.len && matches < search->matches_max;) {
        int64_t result = try_rest(&trial, (const unsigned char *)search->pattern, at);
        if (result == EXCESSIVE) {
            return -1;
        }
        if (result >= 0) {
            matches++;
        }
        if (result == INVALID || search->is_anchored) {
            break;
        }
        at = result > at ? result : at + 1;
    }
    return matches;
}
