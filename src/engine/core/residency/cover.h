/*
 * Computes the cover: a head long enough to keep a network link of link_rate_bps busy until the
 * first disk read of the tail completes. Its length is the link's rate times the read latency,
 * which readers measure (ADR 5).
 */
#ifndef GB_ENGINE_COVER_H
#define GB_ENGINE_COVER_H

#include <stdatomic.h>
#include <stdint.h>

#define GB_COVER_MAX_BYTES (256u << 10)

/* The link's speed and the estimated read latency. Shared by all threads of a store. */
struct gb_cover {
    double byte_ns; /* time to send one byte; 0: no link rate is set. Constant after open */
    /* The latency that two thirds of the first tail reads stay below. Accesses are relaxed and
     * updates may be lost, because this is only an estimate. */
    _Atomic uint32_t latency_ns;
};

/* Initializes the cover. A rate of 0 means that there is no link to keep busy. */
void gb_cover_init(struct gb_cover *cover, uint64_t link_rate_bps);

static inline bool gb_cover_has_link(const struct gb_cover *cover)
{
    return cover->byte_ns > 0;
}

/* Updates the latency estimate with the duration of one first tail read. */
void gb_cover_observe(struct gb_cover *cover, uint64_t read_ns);

/* Returns the cover of an object of `size` bytes: the whole size, or a multiple of GB_BLOCK.
 * Returns 0 without a link. */
uint32_t gb_cover_bytes(const struct gb_cover *cover, uint64_t size);

/* Returns the link idle time that one read saves if `to` bytes are resident instead of `from`. */
double gb_cover_saved_ns(const struct gb_cover *cover, uint64_t size, uint64_t from, uint64_t to);

#endif
