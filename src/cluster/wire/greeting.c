/* Encodes and decodes the greeting between nodes: see greeting.h. */
#include "cluster/wire/greeting.h"

#include "base/assert.h"

/* "GOGBPEER" in little-endian order. */
#define MAGIC UINT64_C(0x5245455042474F47)

void gb_greeting_encode(struct gb_outbuf *out, const struct gb_greeting *greeting)
{
    GB_DEV_ASSERT(greeting->used_count <= GB_ROSTER_MAX);
    gb_codec_put(out, MAGIC, 8);
    gb_codec_put(out, GB_MESSAGE_FORMAT, 1);
    gb_codec_put(out, greeting->lease_reads, 1);
    gb_codec_put(out, greeting->sender.election_ms, 4);
    gb_codec_put(out, greeting->cluster_id, 8);
    gb_codec_put(out, greeting->sender.id, 8);
    gb_codec_put(out, greeting->sender.incarnation, 8);
    gb_codec_put(out, greeting->phase, 1);
    gb_codec_put(out, greeting->name_hash, 8);
    gb_codec_put(out, greeting->proposed_id, 8);
    gb_codec_put(out, greeting->used_count, 1);
    for (unsigned i = 0; i < greeting->used_count; i++) {
        gb_codec_put(out, greeting->used_ids[i], 4);
    }
}

bool gb_greeting_decode(struct gb_greeting *greeting, struct goblin_slice bytes)
{
    struct gb_inbuf in = gb_codec_reader(bytes);
    bool has_magic = gb_codec_get(&in, 8) == MAGIC;
    unsigned format = (unsigned)gb_codec_get(&in, 1);
    *greeting = (struct gb_greeting){.sender.format = format};
    greeting->lease_reads = gb_codec_get(&in, 1) != 0;
    greeting->sender.election_ms = (uint32_t)gb_codec_get(&in, 4);
    greeting->cluster_id = gb_codec_get(&in, 8);
    greeting->sender.id = gb_codec_get_bounded(&in, 8, INT32_MAX);
    if (format >= GB_MESSAGE_FORMAT) {
        greeting->sender.incarnation = gb_codec_get(&in, 8);
        greeting->phase = (enum gb_phase)gb_codec_get_bounded(&in, 1, GB_PHASE_MEMBER);
        greeting->name_hash = gb_codec_get(&in, 8);
        greeting->proposed_id = gb_codec_get(&in, 8);
        greeting->used_count = (unsigned)gb_codec_get_bounded(&in, 1, (uint64_t)GB_ROSTER_MAX);
    }
    for (unsigned i = 0; i < greeting->used_count && !in.failed; i++) {
        greeting->used_ids[i] = (uint32_t)gb_codec_get(&in, 4);
    }
    return has_magic && format != 0 && !in.failed;
}
