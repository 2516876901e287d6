/* Encodes and decodes effects and states, and computes the totals. */
#include "backup/effect.h"

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"

#define OBJECT_BYTES  256u /* estimate for the record header, checksums and summary entry */
/* A larger payload is aligned on disk, which takes up to ALIGNED_BYTES of padding. */
#define ALIGNED_FROM  (16 * GB_KIB)
#define ALIGNED_BYTES (4 * GB_KIB)

void gb_effect_encode(struct gb_outbuf *out, const struct gb_effect *effect)
{
    gb_codec_put(out, effect->kind, 1);
    if (effect->kind == GB_EFFECT_ABORT) {
        return;
    }
    gb_codec_put(out, effect->info.marks, 1);
    gb_codec_put(out, effect->key.len, 2);
    gb_codec_put(out, effect->meta.len, 2);
    gb_codec_put(out, effect->value.len, 4);
    gb_codec_put(out, effect->info.flags, 4);
    gb_codec_put(out, effect->info.version, 8);
    gb_codec_put(out, (uint64_t)effect->info.expires_ms, 8);
    if (gb_effect_is_partial(effect)) {
        gb_codec_put(out, effect->offset, 8);
        gb_codec_put(out, effect->info.size, 8);
    }
    gb_codec_put_raw(out, effect->key);
    gb_codec_put_raw(out, effect->meta);
    gb_codec_put_raw(out, effect->value);
}

/* Implements gb_effect_next, for PIECEs of values of up to `piece_size_max` bytes. */
static bool decode_effect(struct gb_inbuf *in, struct gb_effect *effect, uint64_t piece_size_max)
{
    if (in->failed || in->left == 0) {
        return false;
    }
    *effect = (struct gb_effect){
        .kind = (enum gb_effect_kind)gb_codec_get_bounded(in, 1, GB_EFFECT_ABORT)};
    if (effect->kind == GB_EFFECT_ABORT) {
        return true;
    }
    struct goblin_info *info = &effect->info;
    info->marks = (uint8_t)gb_codec_get_bounded(in, 1, GOBLIN_MARKS);
    size_t key_len = gb_codec_get_bounded(in, 2, GOBLIN_KEY_MAX);
    info->meta_len = (uint16_t)gb_codec_get_bounded(in, 2, GOBLIN_META_MAX);
    size_t value_len = gb_codec_get_bounded(in, 4, 2 * (uint64_t)GB_KV_BYTES_MAX);
    info->flags = (uint32_t)gb_codec_get(in, 4);
    info->version = gb_codec_get(in, 8);
    info->expires_ms = (int64_t)gb_codec_get_bounded(in, 8, GB_TIME_MS_MAX);
    info->size = value_len;
    if (gb_effect_is_partial(effect)) {
        uint64_t size_max = effect->kind == GB_EFFECT_PIECE ? piece_size_max : GB_KV_LONG_MAX;
        effect->offset = gb_codec_get_bounded(in, 8, size_max);
        info->size = gb_codec_get_bounded(in, 8, size_max);
        if (value_len == 0 || effect->offset + value_len > info->size) {
            in->failed = true;
        }
    }
    effect->key = gb_codec_get_raw(in, key_len);
    effect->meta = gb_codec_get_raw(in, info->meta_len);
    effect->value = gb_codec_get_raw(in, value_len);
    if (effect->kind < GB_EFFECT_PUT || key_len == 0 || info->version == 0) {
        in->failed = true;
    }
    return !in->failed;
}

bool gb_effect_next(struct gb_inbuf *in, struct gb_effect *effect)
{
    return decode_effect(in, effect, GB_KV_LONG_MAX);
}

bool gb_effect_next_long(struct gb_inbuf *in, struct gb_effect *effect)
{
    return decode_effect(in, effect, UINT64_C(1) << 50);
}

/* ---- totals -------------------------------------------------------------------------------- */

/* Adds an object to the totals if `sign` is 1, or subtracts it if `sign` is UINT64_MAX, which is -1
 * in unsigned arithmetic. */
static void add_to_totals(struct gb_totals *totals, struct goblin_slice key,
                          const struct goblin_info *info, uint64_t sign)
{
    unsigned char fields[32];
    gb_store_le64(fields, info->size);
    gb_store_le64(fields + 8, info->version);
    gb_store_le64(fields + 16, (uint64_t)info->expires_ms);
    gb_store_le32(fields + 24, info->flags);
    gb_store_le16(fields + 28, info->meta_len);
    gb_store_le16(fields + 30, info->marks);
    uint64_t payload = info->size + info->meta_len;
    totals->keys += sign;
    totals->key_bytes += sign * key.len;
    totals->bytes += sign * (OBJECT_BYTES + 2 * key.len + payload +
                             (payload > ALIGNED_FROM ? ALIGNED_BYTES : 0));
    if (info->expires_ms != 0) {
        totals->expiring += sign;
    }
    totals->checksum +=
        sign * XXH3_64bits_withSeed(fields, sizeof(fields), XXH3_64bits(key.data, key.len));
}

void gb_effect_update_totals(struct gb_totals *totals, struct goblin_slice key,
                             const struct goblin_info *before, const struct goblin_info *after)
{
    if (before != NULL) {
        add_to_totals(totals, key, before, UINT64_MAX);
    }
    if (after != NULL) {
        add_to_totals(totals, key, after, 1);
    }
}

void gb_effect_encode_state(struct gb_outbuf *out, const struct gb_state *state)
{
    const size_t start = out->len;
    gb_codec_put(out, GB_CLUSTER_FORMAT, 1);
    gb_codec_put(out, (uint64_t)state->time_ms, 8);
    gb_codec_put(out, state->version, 8);
    gb_codec_put(out, state->totals.keys, 8);
    gb_codec_put(out, state->totals.key_bytes, 8);
    gb_codec_put(out, state->totals.bytes, 8);
    gb_codec_put(out, state->totals.expiring, 8);
    gb_codec_put(out, state->totals.checksum, 8);
    GB_DEV_ASSERT(out->failed || out->len - start == GB_STATE_BYTES);
}

void gb_effect_decode_state(struct gb_inbuf *in, struct gb_state *state)
{
    bool known = gb_codec_get(in, 1) == GB_CLUSTER_FORMAT;
    if (!known) {
        in->failed = true;
    }
    state->time_ms = (int64_t)gb_codec_get_bounded(in, 8, GB_TIME_MS_MAX);
    state->version = gb_codec_get(in, 8);
    state->totals.keys = gb_codec_get(in, 8);
    state->totals.key_bytes = gb_codec_get(in, 8);
    state->totals.bytes = gb_codec_get(in, 8);
    state->totals.expiring = gb_codec_get(in, 8);
    state->totals.checksum = gb_codec_get(in, 8);
}
