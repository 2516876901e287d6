/* Estimates the read latency, and from it the head length that keeps a link busy: see cover.h. */
#include "engine/core/residency/cover.h"

#include "base/assert.h"
#include "base/bits.h"
#include "engine/format/format.h"

#define LATENCY_INITIAL_NS 200000u
#define LATENCY_MIN_NS     10000u
#define LATENCY_MAX_NS     20000000u
#define STEP_SHARE         256u    /* a step is 1/256 of the estimate, so a stall moves it little */
#define STEPS_UP           2u      /* steps up per slow read; a fast read takes one step down */
#define BYTE_MAX_NS        10000.0 /* keeps every worth below the clock hand's highest threshold */

void gb_cover_init(struct gb_cover *cover, uint64_t link_rate_bps)
{
    cover->byte_ns = link_rate_bps > 0 ? 8e9 / (double)link_rate_bps : 0;
    atomic_init(&cover->latency_ns, LATENCY_INITIAL_NS);
}

static uint32_t latency_of(const struct gb_cover *cover)
{
    return atomic_load_explicit(&cover->latency_ns, memory_order_relaxed);
}

void gb_cover_observe(struct gb_cover *cover, uint64_t read_ns)
{
    uint64_t latency_ns = latency_of(cover);
    uint64_t step_ns = latency_ns / STEP_SHARE;
    /* Two steps up and one step down balance where a third of the reads are slower. */
    latency_ns = read_ns > latency_ns ? gb_min(latency_ns + STEPS_UP * step_ns, LATENCY_MAX_NS)
                                      : gb_max(latency_ns - step_ns, LATENCY_MIN_NS);
    atomic_store_explicit(&cover->latency_ns, (uint32_t)latency_ns, memory_order_relaxed);
}

uint32_t gb_cover_bytes(const struct gb_cover *cover, uint64_t size)
{
    if (!gb_cover_has_link(cover)) {
        return 0;
    }
    uint64_t bytes = (uint64_t)(latency_of(cover) / cover->byte_ns);
    bytes = gb_align_up(gb_min(bytes, GB_COVER_MAX_BYTES), GB_BLOCK);
    /* Cover an object completely if it is only a little larger, which avoids the disk read. */
    return (uint32_t)(size <= bytes + bytes / 4 ? size : bytes);
}

double gb_cover_saved_ns(const struct gb_cover *cover, uint64_t size, uint64_t from, uint64_t to)
{
    GB_DEV_ASSERT(from <= to);
    if (!gb_cover_has_link(cover)) {
        return 0;
    }
    /* The saving is the idle time that remains with `from` bytes resident, limited to the time that
     * the added bytes take to send. A fully resident object never waits for the disk, so its limit
     * is much higher. */
    double idle_ns = latency_of(cover) - (double)from * cover->byte_ns;
    double max_ns = (double)(to - from) * (to < size ? cover->byte_ns : BYTE_MAX_NS);
    if (idle_ns <= 0) {
        return 0;
    }
    return idle_ns < max_ns ? idle_ns : max_ns;
}
