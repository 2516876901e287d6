/*
 * Computes the checksums of payload units. Only here does hashing throughput matter, so this file
 * uses the fastest vector instructions of the processor, which are selected at run time.
 */
#include "engine/format/format.h"

#define XXH_STATIC_LINKING_ONLY
#include <xxhash.h>
#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#include <xxh_x86dispatch.h>
#define HAS_DISPATCHER true
#else
#define HAS_DISPATCHER false /* the library then uses only SSE2 */
#endif

#include "base/bits.h"
#include "engine/format/xxh3.h"

/* Odd, so that different offsets give different seeds. It differs from the multiplier for record
 * headers, so that a unit never verifies as a header. */
#define UNIT_SEED_STEP UINT64_C(0xd6e8feb86659fd93)

static uint64_t unit_seed(uint64_t salt, uint64_t offset)
{
    return salt + offset * UNIT_SEED_STEP;
}

static inline uint64_t hash_unit(struct goblin_slice first, struct goblin_slice rest, uint64_t seed)
{
#ifdef __x86_64__
    if (__builtin_cpu_supports("avx2")) {
        /* AVX-512 lowers the clock of the processors before VBMI2, such as Skylake. That costs the
         * rest of a download more than the hash gains. */
        uint64_t hash = HAS_DISPATCHER && __builtin_cpu_supports("avx512vbmi2")
                            ? gb_xxh3(first, rest, seed)
                            : gb_xxh3_avx2(first, rest, seed);
        gb_xxh3_end_avx();
        return hash;
    }
#endif
    return gb_xxh3(first, rest, seed);
}

uint64_t gb_unit_sum(const void *unit, size_t len, uint64_t salt, uint64_t offset)
{
    return hash_unit((struct goblin_slice){unit, len}, (struct goblin_slice){NULL, 0},
                     unit_seed(salt, offset));
}

uint64_t gb_unit_sum2(const void *first, size_t first_len, const void *rest, size_t rest_len,
                      uint64_t salt, uint64_t offset)
{
    if (first_len == 0) {
        return gb_unit_sum(rest, rest_len, salt, offset);
    }
    return hash_unit((struct goblin_slice){first, first_len}, (struct goblin_slice){rest, rest_len},
                     unit_seed(salt, offset));
}

void gb_table_encode(const void *payload, size_t len, uint64_t salt, uint64_t payload_offset,
                     unsigned char *table)
{
    const unsigned char *bytes = payload;
    for (size_t done = 0; done < len; done += GB_UNIT, table += GB_SUM_SIZE) {
        size_t unit = gb_min(len - done, GB_UNIT);
        gb_store_le64(table, gb_unit_sum(bytes + done, unit, salt, payload_offset + done));
    }
}
