/*
 * The cover: a head long enough to keep a link of link_rate_bps busy until the first read of the
 * tail has come. Readers time those reads.
 */
#ifndef GB_ENGINE_COVER_H
#define GB_ENGINE_COVER_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define GB_COVER_MAX_BYTES (256u << 10)

/* Shared by all threads of a store. */
struct gb_cover {
    double byte_ns; /* on the link; 0: there is none. Constant after open */
    /* What two in three first reads stay below. Relaxed and lossy: only an estimate. */
    _Atomic uint32_t latency_ns;
};

/* A rate of 0 means no link. */
void gb_cover_init(struct gb_cover *cover, uint64_t link_rate_bps);

static inline bool gb_cover_has_link(const struct gb_cover *cover)
{
    return cover->byte_ns > 0;
}

void gb_cover_observe(struct gb_cover *cover, uint64_t read_ns);

/* The cover of an object: its size or a multiple of GB_BLOCK; 0 without a link. */
uint32_t gb_cover_bytes(const struct gb_cover *cover, uint64_t size);

/* Idle time of the link that a read saves by finding `to` bytes resident instead of `from`. */
double gb_cover_saved_ns(const struct gb_cover *cover, uint64_t size, uint64_t from, uint64_t to);

#endif
