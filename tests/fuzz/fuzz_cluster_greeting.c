/* Fuzz: the greeting between nodes. One that decodes must survive being encoded again. */
#include "cluster/wire/greeting.h"
#include "fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_greeting greeting;
    struct gb_greeting again;
    struct gb_outbuf out = {.data = NULL};
    if (gb_greeting_decode(&greeting, (struct goblin_slice){data, size})) {
        GB_ASSERT(greeting.used_count <= GB_ROSTER_MAX);
        gb_greeting_encode(&out, &greeting);
        GB_ASSERT(out.len <= GB_GREETING_BYTES_MAX);
        GB_ASSERT(gb_greeting_decode(&again, gb_codec_slice(&out)));
        GB_ASSERT(again.cluster_id == greeting.cluster_id && again.phase == greeting.phase &&
                  again.name_hash == greeting.name_hash && again.used_count == greeting.used_count);
    }
    gb_codec_free(&out);
    return 0;
}
