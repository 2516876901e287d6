/* Base64 encoding and decoding: see base64.h. The decoders can work in place. */
#include "proto/base64.h"

#include <errno.h>
#include <stdint.h>

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

size_t gb_base64_encode(char *to, const void *from, size_t len)
{
    const unsigned char *bytes = from;
    char *start = to;
    for (; len > 0; bytes += 3) {
        size_t group_len = len < 3 ? len : 3;
        uint32_t word = (uint32_t)bytes[0] << 16;
        word |= group_len > 1 ? (uint32_t)bytes[1] << 8 : 0;
        word |= group_len > 2 ? bytes[2] : 0;
        *to++ = alphabet[word >> 18];
        *to++ = alphabet[(word >> 12) & 63];
        *to++ = '=';
        *to++ = '=';
        if (group_len > 1) {
            to[-2] = alphabet[(word >> 6) & 63];
        }
        if (group_len > 2) {
            to[-1] = alphabet[word & 63];
        }
        len -= group_len;
    }
    return (size_t)(to - start);
}

/* Returns the 6-bit value of a character, or -1 if it is not in the alphabet. */
static int digit_value(char c)
{
    if (c >= 'A' && c <= 'Z') {
        return c - 'A';
    }
    if (c >= 'a' && c <= 'z') {
        return c - 'a' + 26;
    }
    if (c >= '0' && c <= '9') {
        return c - '0' + 52;
    }
    if (c == '+') {
        return 62;
    }
    return c == '/' ? 63 : -1;
}

ssize_t gb_base64_decode(void *to, const char *from, size_t len)
{
    if (len == 0 || len % 4 != 0) {
        return -EINVAL;
    }
    size_t padding = 0;
    while (padding < 2 && from[len - 1 - padding] == '=') {
        padding++;
    }
    unsigned char *out = to;
    uint32_t word = 0;
    size_t digits = len - padding;
    for (size_t i = 0; i < digits; i++) {
        int value = digit_value(from[i]);
        if (value < 0) {
            return -EINVAL;
        }
        word = word << 6 | (uint32_t)value;
        if (i % 4 == 3) {
            *out++ = (unsigned char)(word >> 16);
            *out++ = (unsigned char)(word >> 8);
            *out++ = (unsigned char)word;
        }
    }
    /* A padded last group holds two bytes or one. Its unused low bits must be zero. */
    if (padding == 1) {
        if ((word & 3) != 0) {
            return -EINVAL;
        }
        *out++ = (unsigned char)(word >> 10);
        *out++ = (unsigned char)(word >> 2);
    } else if (padding == 2) {
        if ((word & 15) != 0) {
            return -EINVAL;
        }
        *out++ = (unsigned char)(word >> 4);
    }
    return out - (unsigned char *)to;
}

ssize_t gb_base64_decode_lenient(void *to, const char *from, size_t len)
{
    unsigned char *out = to;
    uint32_t word = 0;
    size_t digits = 0;
    size_t padding = 0;
    bool ended = false;
    for (size_t i = 0; i < len; i++) {
        /* Padding counts as a digit with the value 0. Digits after the first padded group are not
         * decoded, but still count towards the total, which must be a multiple of 4. */
        int value = from[i] == '=' ? 0 : digit_value(from[i]);
        if (value < 0) {
            continue;
        }
        digits++;
        if (ended) {
            continue;
        }
        if (from[i] == '=') {
            padding++;
        }
        word = word << 6 | (uint32_t)value;
        if (digits % 4 == 0) {
            for (size_t at = 0; at + padding < 3; at++) {
                *out++ = (unsigned char)(word >> (16 - 8 * at));
            }
            ended = padding > 0;
        }
    }
    return digits == 0 || digits % 4 != 0 || padding > 2 ? -EINVAL : out - (unsigned char *)to;
}
