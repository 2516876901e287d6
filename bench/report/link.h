/*
 * A model of an ideal network link. The link has a fixed rate and no other cost, and carries the
 * responses of requests that run one after another.
 *
 * The chunks of a request are sent in callback order. In whole nanoseconds since the request began:
 *
 *     chunk_start = max(chunk_ready, previous_chunk_end)
 *     chunk_end   = chunk_start + ceil(chunk_bytes * 8 * 1e9 / rate)
 *
 * The request ends when its last chunk ends. Over all requests, overlap = storage + wire - total is
 * the part of the storage time that was hidden by transmission.
 */
#ifndef GB_BENCH_LINK_H
#define GB_BENCH_LINK_H

#include <stddef.h>
#include <stdint.h>

struct gb_chunk {
    uint64_t bytes;
    uint64_t ready_ns; /* when the engine delivered it; never decreases within a request */
};

/* Totals over all requests added so far. */
struct gb_link_model {
    uint64_t rate_bps;
    uint64_t requests;
    uint64_t bytes;
    /* Time that the engine took, time spent transmitting, and time until the last byte was sent. */
    uint64_t storage_ns;
    uint64_t wire_ns;
    uint64_t total_ns;
};

/* Initializes an empty link. `rate_bps`, in bits per second, must not be 0. */
void gb_link_init(struct gb_link_model *link, uint64_t rate_bps);

/* Returns the time at which `chunk` has been sent, if the previous one ended at
 * `previous_end_ns`. */
uint64_t gb_link_chunk_end_ns(uint64_t rate_bps, struct gb_chunk chunk, uint64_t previous_end_ns);

/* Adds one request; `storage_ns` is its measured time to completion. A request without chunks (an
 * empty value or a miss) takes only its storage time. */
void gb_link_add(struct gb_link_model *link, const struct gb_chunk *chunks, size_t count,
                 uint64_t storage_ns);

int64_t gb_link_overlap_ns(const struct gb_link_model *link);
double gb_link_mib_s(const struct gb_link_model *link);      /* throughput: bytes over total time */
double gb_link_wire_mib_s(const struct gb_link_model *link); /* the link's rate in MiB/s */

#endif
