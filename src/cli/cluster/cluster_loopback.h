/*
 * Detects a host whose listed name leads to loopback only on that host. Debian and Ubuntu map a
 * host's own name to 127.0.1.1 in /etc/hosts, and no other host reaches a listener there.
 */
#ifndef GB_CLI_CLUSTER_LOOPBACK_H
#define GB_CLI_CLUSTER_LOOPBACK_H

#include <netinet/in.h>

#include "proto/kv/kv.h"

#define GB_LOOPBACK_TEXT (INET6_ADDRSTRLEN + 2)

/* Numeric hosts, with IPv6 addresses in brackets. */
struct gb_loopback {
    char resolved[GB_LOOPBACK_TEXT]; /* the name's loopback address; empty: the name is usable */
    char outward[GB_LOOPBACK_TEXT];  /* this host's address towards the others; empty: unknown */
};

/* Sends nothing to the members. Blocks: to resolve their names. */
struct gb_loopback gb_cluster_loopback_detect(const struct gb_kv_members *members,
                                              const struct gb_kv_member *self);

#endif
