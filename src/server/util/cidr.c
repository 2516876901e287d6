/* Parses and matches IP address ranges: see cidr.h. */
#include "server/util/cidr.h"

#include <arpa/inet.h>

/* Length of the prefix ::ffff:0:0/96 of IPv4-mapped IPv6 addresses. */
#define MAPPED_BITS 96u

bool gb_cidr_parse(struct gb_cidr *out, struct gb_http_text text)
{
    *out = (struct gb_cidr){.family = AF_UNIX};
    if (text.len == 0 || gb_http_text_equal(text, GB_HTTP_TEXT("unix"))) {
        return text.len > 0;
    }
    const char *slash = memchr(text.at, '/', text.len);
    const size_t len = slash != NULL ? (size_t)(slash - text.at) : text.len;
    char address[INET6_ADDRSTRLEN] = "";
    if (len >= sizeof(address)) {
        return false;
    }
    memcpy(address, text.at, len);
    out->family = strchr(address, ':') != NULL ? AF_INET6 : AF_INET;
    const uint64_t max_bits = out->family == AF_INET6 ? 128 : 32;
    uint64_t bits = max_bits;
    if (inet_pton(out->family, address, out->address) != 1 ||
        (slash != NULL &&
         gb_http_text_number((struct gb_http_text){slash + 1, text.len - len - 1}, &bits) != 0) ||
        bits > max_bits) {
        return false;
    }
    out->prefix_bits = (unsigned)bits;
    static const unsigned char mapped[MAPPED_BITS / 8] = {[10] = 0xff, [11] = 0xff};
    if (bits >= MAPPED_BITS && memcmp(out->address, mapped, sizeof(mapped)) == 0) {
        out->family = AF_INET;
        out->prefix_bits -= MAPPED_BITS;
        memcpy(out->address, out->address + sizeof(mapped), 4);
    }
    return true;
}

bool gb_cidr_contains(const struct gb_cidr *range, const struct gb_cidr *address)
{
    const unsigned whole_bytes = range->prefix_bits / 8;
    const unsigned rest_bits = range->prefix_bits % 8;
    return range->family == address->family &&
           memcmp(range->address, address->address, whole_bytes) == 0 &&
           (rest_bits == 0 ||
            (range->address[whole_bytes] ^ address->address[whole_bytes]) >> (8 - rest_bits) == 0);
}
