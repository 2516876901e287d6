/* UTF-8 validation: see utf8.h. */
#include "base/utf8.h"

#include <stdint.h>

/* Returns the length of the character that starts with the byte `lead`, or 0 if none can. */
static size_t length_from_lead(unsigned char lead)
{
    if (lead < 0x80) {
        return 1;
    }
    if ((lead & 0xe0) == 0xc0) {
        return 2;
    }
    if ((lead & 0xf0) == 0xe0) {
        return 3;
    }
    return (lead & 0xf8) == 0xf0 ? 4 : 0;
}

size_t gb_utf8_length(const unsigned char *bytes, size_t len)
{
    /* The smallest code point for each length. A lower one is an overlong form. */
    static const uint32_t min_point[] = {0, 0, 0x80, 0x800, 0x10000};
    size_t char_len = length_from_lead(bytes[0]);
    if (char_len == 0 || char_len > len) {
        return 0;
    }
    uint32_t point = char_len == 1 ? bytes[0] : bytes[0] & (0xffu >> (char_len + 1));
    for (size_t i = 1; i < char_len; i++) {
        if ((bytes[i] & 0xc0) != 0x80) {
            return 0;
        }
        point = point << 6 | (bytes[i] & 0x3fu);
    }
    bool is_surrogate = point >= 0xd800 && point <= 0xdfff;
    return point < min_point[char_len] || point > 0x10ffff || is_surrogate ? 0 : char_len;
}

bool gb_utf8_is_valid(const void *text, size_t len)
{
    const unsigned char *bytes = text;
    for (size_t at = 0; at < len;) {
        size_t char_len = gb_utf8_length(bytes + at, len - at);
        if (char_len == 0) {
            return false;
        }
        at += char_len;
    }
    return true;
}
