/*
 * Describes a peer, that is, an engine with which Goblin is compared: its version and its
 * handicaps. A handicap is a detectable property of the peer's build or configuration that makes it
 * slower than it could be.
 */
#ifndef GB_BENCH_PEER_H
#define GB_BENCH_PEER_H

#include <stdio.h>

#include "base/json.h"

enum gb_peer_handicap {
    GB_PEER_OLD_RELEASE = 1 << 0,
    GB_PEER_ASSERTIONS = 1 << 1,
    GB_PEER_SOFTWARE_CRC32C = 1 << 2,
    GB_PEER_NO_FILTERS = 1 << 3,
    GB_PEER_NO_CACHE = 1 << 4,
};

/* All zero for an engine that is not inspected. */
struct gb_peer {
    char version[32];
    unsigned handicaps; /* bit set of enum gb_peer_handicap */
};

/* Prints the line "- NAME (version 7.8.3) is handicapped: ...", or nothing if the peer has no
 * handicaps. */
void gb_peer_print(const struct gb_peer *peer, const char *name, FILE *out);

/* Writes the JSON member "handicaps", an array of short names. */
void gb_peer_json(const struct gb_peer *peer, struct gb_json *json);

#endif
