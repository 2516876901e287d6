/* Validation of UTF-8 as RFC 3629 defines it: no overlong forms, no surrogates. */
#ifndef GB_BASE_UTF8_H
#define GB_BASE_UTF8_H

#include <stddef.h>

/* Returns the length of the character at `bytes`, or 0 if it is malformed. `len` must be at least
 * 1. */
size_t gb_utf8_length(const unsigned char *bytes, size_t len);

bool gb_utf8_is_valid(const void *text, size_t len);

#endif
