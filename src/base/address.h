/*
 * Splits addresses of the form HOST:PORT or [IPV6]:PORT. Callers decide which hosts and ports they
 * accept.
 */
#ifndef GB_BASE_ADDRESS_H
#define GB_BASE_ADDRESS_H

#include <string.h>

struct gb_address {
    const char *host; /* without brackets; not NUL-terminated */
    int host_len;
    bool bracketed;
    const char *port; /* the rest of the text */
};

/* Splits the text at the last colon in its first `len` bytes. Returns false if there is no
 * colon. */
static inline bool gb_address_split(struct gb_address *out, const char *text, size_t len)
{
    const char *colon = memrchr(text, ':', len);
    if (colon == NULL) {
        return false;
    }
    out->bracketed = colon - text >= 2 && text[0] == '[' && colon[-1] == ']';
    out->host = text;
    out->host_len = (int)(colon - text);
    if (out->bracketed) {
        out->host++;
        out->host_len -= 2;
    }
    out->port = colon + 1;
    return true;
}

/* Returns whether the host is an IPv6 address without brackets. */
static inline bool gb_address_is_bare_ipv6(const struct gb_address *address)
{
    return !address->bracketed && memchr(address->host, ':', (size_t)address->host_len) != NULL;
}

#endif
