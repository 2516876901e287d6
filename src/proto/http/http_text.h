/*
 * Slices of text, and the syntax that all HTTP fields share (RFC 9110, 5.5 and 5.6):
 * comma-separated lists, tokens, quoted strings and decimal numbers.
 *
 * A gb_http_text points into the caller's buffer, and need not end in a NUL. If `at` is NULL the
 * text is *absent*, which represents a missing field. A text of length 0 represents an empty field.
 *
 * Threads: any; the functions are pure, and allocate and retain nothing.
 */
#ifndef GB_PROTO_HTTP_TEXT_H
#define GB_PROTO_HTTP_TEXT_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct gb_http_text {
    const char *at;
    size_t len;
};

#define GB_HTTP_TEXT(literal) ((struct gb_http_text){(literal), sizeof(literal) - 1})

/* Returns the text of a C string, or an absent text for NULL. */
static inline struct gb_http_text gb_http_text_of(const char *text)
{
    return (struct gb_http_text){text, text == NULL ? 0 : strlen(text)};
}

/* Converts an ASCII letter to lower case, regardless of the locale. */
static inline char gb_http_text_lower(char c)
{
    if (c >= 'A' && c <= 'Z') {
        return (char)(c - 'A' + 'a');
    }
    return c;
}

/* Returns whether the text is a token (one or more tchar), as field names and methods must be. */
bool gb_http_text_is_token(struct gb_http_text text);

/* These compare texts: the first exactly, the other two ignoring the case of ASCII letters. */
bool gb_http_text_equal(struct gb_http_text a, struct gb_http_text b);
bool gb_http_text_equal_nocase(const char *a, const char *b, size_t len);
static inline bool gb_http_text_same_name(struct gb_http_text a, struct gb_http_text b)
{
    return a.len == b.len && gb_http_text_equal_nocase(a.at, b.at, a.len);
}

/* Returns whether `text` begins with `prefix`, ignoring the case of ASCII letters. */
static inline bool gb_http_text_has_prefix(struct gb_http_text text, struct gb_http_text prefix)
{
    return text.len >= prefix.len && gb_http_text_equal_nocase(text.at, prefix.at, prefix.len);
}

/* Returns the text without leading or trailing spaces and tabs. */
struct gb_http_text gb_http_text_trim(struct gb_http_text text);

/* Removes the next element from the comma-separated list *rest, and stores it, trimmed, in
 * *element. Skips empty elements (RFC 9110, 5.6.1.2). A comma inside a quoted string is not a
 * separator. Returns false at the end. */
bool gb_http_text_next(struct gb_http_text *rest, struct gb_http_text *element);

/* Parses a decimal number of one or more digits. Returns 0 on success.
 * Errors: -EINVAL for any other text; -ERANGE, with *out set to UINT64_MAX, if the number does not
 * fit. */
int gb_http_text_number(struct gb_http_text text, uint64_t *out);

#endif
