/* The model of an ideal network link: see link.h. */
#include "bench/report/link.h"

#include "base/assert.h"
#include "base/bits.h"

__extension__ typedef unsigned __int128 wide;

void gb_link_init(struct gb_link_model *link, uint64_t rate_bps)
{
    GB_ASSERT(rate_bps != 0);
    *link = (struct gb_link_model){.rate_bps = rate_bps};
}

/* Returns the time to transmit `bytes`, rounded up to whole nanoseconds. Large sizes need 128-bit
 * arithmetic: 64 GiB in bits times 1e9 does not fit in 64 bits. */
static uint64_t wire_ns(uint64_t bytes, uint64_t rate_bps)
{
    if (bytes <= UINT64_MAX / UINT64_C(8000000000)) {
        uint64_t scaled = bytes * UINT64_C(8000000000);
        uint64_t whole_ns = scaled / rate_bps;
        return scaled % rate_bps != 0 ? whole_ns + 1 : whole_ns;
    }
    wide scaled = (wide)bytes * 8 * 1000000000;
    return (uint64_t)((scaled + rate_bps - 1) / rate_bps);
}

uint64_t gb_link_chunk_end_ns(uint64_t rate_bps, struct gb_chunk chunk, uint64_t previous_end_ns)
{
    return gb_max(chunk.ready_ns, previous_end_ns) + wire_ns(chunk.bytes, rate_bps);
}

void gb_link_add(struct gb_link_model *link, const struct gb_chunk *chunks, size_t count,
                 uint64_t storage_ns)
{
    uint64_t end = count == 0 ? storage_ns : 0;
    for (size_t i = 0; i < count; i++) {
        end = gb_link_chunk_end_ns(link->rate_bps, chunks[i], end);
        link->wire_ns += wire_ns(chunks[i].bytes, link->rate_bps);
        link->bytes += chunks[i].bytes;
    }
    link->requests++;
    link->storage_ns += storage_ns;
    link->total_ns += end;
}

int64_t gb_link_overlap_ns(const struct gb_link_model *link)
{
    return (int64_t)(link->storage_ns + link->wire_ns - link->total_ns);
}

static double mib_s(uint64_t bytes, uint64_t ns)
{
    return ns == 0 ? 0 : (double)bytes / (double)GB_MIB / ((double)ns / 1e9);
}

double gb_link_mib_s(const struct gb_link_model *link)
{
    return mib_s(link->bytes, link->total_ns);
}

double gb_link_wire_mib_s(const struct gb_link_model *link)
{
    return (double)link->rate_bps / 8 / (double)GB_MIB;
}
