/* IP address ranges in CIDR notation, such as "10.0.0.0/8" or "fd00::/8". Threads: any. */
#ifndef GB_SERVER_CIDR_H
#define GB_SERVER_CIDR_H

#include "proto/http/http_text.h"

struct gb_cidr {
    int family; /* AF_INET, AF_INET6 or AF_UNIX */
    unsigned prefix_bits;
    unsigned char address[16];
};

/* Parses ADDRESS/BITS, a single address, or "unix" for all peers on unix sockets. An IPv4-mapped
 * IPv6 address counts as IPv4. Returns false if the text is none of these. */
bool gb_cidr_parse(struct gb_cidr *out, struct gb_http_text text);

/* Returns whether `address` is in `range`. The prefix length of `address` is ignored. */
bool gb_cidr_contains(const struct gb_cidr *range, const struct gb_cidr *address);

#endif
