/*
 * Fits a server to its host: memory, event loops, read buffers and connections.
 *
 * A pure function of the options and the host's limits. docs/reference/limits.md gives the rules.
 */
#ifndef GB_SERVER_SIZING_H
#define GB_SERVER_SIZING_H

#include <goblin/reader.h>

#include "server/server.h"
#include "server/util/host.h"

#define GB_SIZING_WARNINGS_MAX 4u /* one each for memory, threads, descriptors and socket buffers */

struct gb_sizing {
    uint64_t memory_bytes;       /* engine and network together */
    uint64_t store_memory_bytes; /* 0: the network budget leaves nothing for the store */
    unsigned loops;
    struct goblin_reader_options reader; /* the options of each loop's reader */
    struct gb_limits_options limits;     /* with every default filled in */

    /* Warnings about explicit options that do not fit. Lowering a default needs no warning. */
    struct goblin_error warnings[GB_SIZING_WARNINGS_MAX];
    unsigned warning_count;
};

/* Returns the memory for a server without an explicit size: `usual_bytes`, or less on a small
 * host. */
uint64_t gb_sizing_default_memory(const struct gb_host *host, uint64_t usual_bytes);

void gb_sizing_plan(struct gb_sizing *sizing, const struct gb_server_options *options,
                    const struct gb_host *host);

/* Returns a value of memory_bytes that leaves the store `store_bytes`. That amount includes one
 * reader, so the loops' further memory for reads is added. */
uint64_t gb_sizing_memory_for(const struct gb_server_options *options, const struct gb_host *host,
                              uint64_t store_bytes);

#endif
