/* The trace parser of goblin-bench hit-ratio. A valid trace is also replayed by each policy. */
#include "base/assert.h"
#include "base/macros.h"
#include "bench/hit/hit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    FILE *file = fmemopen((void *)(uintptr_t)data, size, "r");
    GB_ASSERT(file != NULL);
    struct gb_hit_trace trace = {};
    struct goblin_error error = {};
    const int rc = gb_hit_trace_read(&trace, file, "input", &error);
    GB_ASSERT(rc == 0 || gb_has_prefix(error.text, "input:"));
    GB_ASSERT(trace.objects.corpus.max_bytes <= GB_HIT_VALUE_MAX_BYTES);
    for (enum gb_hit_policy policy = GB_HIT_FIFO; rc == 0 && policy <= GB_HIT_S3_FIFO; policy++) {
        struct gb_hit_row row = {};
        const int replayed = gb_hit_ideal_run(&trace, policy, 20000, &row);
        GB_ASSERT(replayed == 0 && row.gets == trace.gets);
        /* The first request for an object cannot be a hit. */
        GB_ASSERT(row.hits <= trace.count - trace.objects.corpus.count);
    }
    gb_hit_trace_fini(&trace);
    (void)fclose(file);
    return 0;
}
