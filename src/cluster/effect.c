/* Encodings of what the log holds, and the totals. */
#include "cluster/effect.h"

#include <string.h>

#include <xxhash.h>

#include "base/bits.h"

#define OBJECT_BYTES  256u /* record header, checksums and summary entry */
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

bool gb_effect_next(struct gb_inbuf *in, struct gb_effect *effect)
{
    if (in->failed || in->left == 0) {
        return false;
    }
    *effect =
        (struct gb_effect){.kind = (enum gb_effect_kind)gb_codec_get_to(in, 1, GB_EFFECT_ABORT)};
    if (effect->kind == GB_EFFECT_ABORT) {
        return true;
    }
    struct goblin_info *info = &effect->info;
    info->marks = (uint8_t)gb_codec_get_to(in, 1, GOBLIN_MARKS);
    size_t key_len = gb_codec_get_to(in, 2, GOBLIN_KEY_MAX);
    info->meta_len = (uint16_t)gb_codec_get_to(in, 2, GOBLIN_META_MAX);
    size_t value_len = gb_codec_get_to(in, 4, 2 * (uint64_t)GB_KV_BYTES_MAX);
    info->flags = (uint32_t)gb_codec_get(in, 4);
    info->version = gb_codec_get(in, 8);
    info->expires_ms = (int64_t)gb_codec_get_to(in, 8, GB_TIME_MS_MAX);
    info->size = value_len;
    if (gb_effect_is_partial(effect)) {
        effect->offset = gb_codec_get_to(in, 8, GB_KV_LONG_MAX);
        info->size = gb_codec_get_to(in, 8, GB_KV_LONG_MAX);
        in->failed |= value_len == 0 || effect->offset + value_len > info->size;
    }
    effect->key = gb_codec_get_raw(in, key_len);
    effect->meta = gb_codec_get_raw(in, info->meta_len);
    effect->value = gb_codec_get_raw(in, value_len);
    in->failed |= effect->kind < GB_EFFECT_PUT || key_len == 0 || info->version == 0;
    return !in->failed;
}

/* ---- totals -------------------------------------------------------------------------------- */

/* `sign` is 1, or UINT64_MAX to subtract. */
static void count(struct gb_totals *totals, struct goblin_slice key, const struct goblin_info *info,
                  uint64_t sign)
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
    totals->expiring += sign * (info->expires_ms != 0);
    totals->sum +=
        sign * XXH3_64bits_withSeed(fields, sizeof(fields), XXH3_64bits(key.data, key.len));
}

void gb_effect_count(struct gb_totals *totals, struct goblin_slice key,
                     const struct goblin_info *before, const struct goblin_info *after)
{
    if (before != NULL) {
        count(totals, key, before, UINT64_MAX);
    }
    if (after != NULL) {
        count(totals, key, after, 1);
    }
}

void gb_effect_encode_state(struct gb_outbuf *out, const struct gb_state *state)
{
    gb_codec_put(out, GB_CLUSTER_FORMAT, 1);
    gb_codec_put(out, (uint64_t)state->time_ms, 8);
    gb_codec_put(out, state->version, 8);
    gb_codec_put(out, state->totals.keys, 8);
    gb_codec_put(out, state->totals.key_bytes, 8);
    gb_codec_put(out, state->totals.bytes, 8);
    gb_codec_put(out, state->totals.expiring, 8);
    gb_codec_put(out, state->totals.sum, 8);
}

void gb_effect_decode_state(struct gb_inbuf *in, struct gb_state *state)
{
    bool known = gb_codec_get(in, 1) == GB_CLUSTER_FORMAT;
    in->failed |= !known;
    state->time_ms = (int64_t)gb_codec_get_to(in, 8, GB_TIME_MS_MAX);
    state->version = gb_codec_get(in, 8);
    state->totals.keys = gb_codec_get(in, 8);
    state->totals.key_bytes = gb_codec_get(in, 8);
    state->totals.bytes = gb_codec_get(in, 8);
    state->totals.expiring = gb_codec_get(in, 8);
    state->totals.sum = gb_codec_get(in, 8);
}

/* ---- members ------------------------------------------------------------------------------- */

void gb_effect_encode_members(struct gb_outbuf *out, const struct gb_kv_members *members)
{
    gb_codec_put(out, members->count, 1);
    for (unsigned i = 0; i < members->count; i++) {
        const struct gb_kv_member *member = &members->list[i];
        char text[GB_KV_MEMBER_TEXT];
        gb_kv_member_format(text, member);
        gb_codec_put(out, member->voter, 1);
        gb_codec_put_sized(out, (struct goblin_slice){text, strlen(text)});
    }
}

void gb_effect_decode_members(struct gb_inbuf *in, struct gb_kv_members *members)
{
    unsigned count = (unsigned)gb_codec_get_to(in, 1, GB_KV_MEMBERS_MAX);
    members->count = 0;
    while (!in->failed && members->count < count) {
        struct gb_kv_member member = {.id = 0};
        char text[GB_KV_MEMBER_TEXT] = "";
        bool voter = gb_codec_get_to(in, 1, 1) != 0;
        const struct goblin_slice raw = gb_codec_get_sized(in);
        memcpy(text, raw.data, raw.len < sizeof(text) ? raw.len : 0);
        in->failed |= gb_kv_member_parse(&member, text) < 0;
        for (unsigned i = 0; i < members->count; i++) {
            in->failed |=
                members->list[i].id == member.id || strcmp(members->list[i].peer, member.peer) == 0;
        }
        member.voter = voter;
        members->list[members->count++] = member;
    }
}

const struct gb_kv_member *gb_effect_find_member(const struct gb_kv_members *members, uint64_t id)
{
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id == id) {
            return &members->list[i];
        }
    }
    return NULL;
}

bool gb_effect_is_valid_entry(enum gb_entry_type type, struct goblin_slice payload)
{
    struct gb_inbuf in = gb_codec_reader(payload);
    if (type == GB_ENTRY_EFFECTS) {
        struct gb_state state;
        struct gb_effect effect;
        gb_effect_decode_state(&in, &state);
        while (gb_effect_next(&in, &effect)) {
            in.failed |= effect.kind == GB_EFFECT_PIECE;
        }
    } else if (type == GB_ENTRY_MEMBERS) {
        struct gb_kv_members members;
        gb_effect_decode_members(&in, &members);
        in.failed |= members.count == 0;
    } else if (type != GB_ENTRY_BARRIER) {
        return false;
    }
    return gb_codec_is_done(&in);
}

/* ---- the floor ----------------------------------------------------------------------------- */

void gb_effect_encode_floor(struct gb_outbuf *out, const struct gb_floor *floor)
{
    gb_codec_put(out, floor->index, 8);
    gb_codec_put(out, floor->term, 8);
    gb_codec_put(out, floor->members_index, 8);
    gb_codec_put(out, floor->quota.keys, 8);
    gb_codec_put(out, floor->quota.bytes, 8);
    gb_effect_encode_state(out, &floor->state);
    gb_effect_encode_members(out, &floor->members);
}

void gb_effect_decode_floor(struct gb_inbuf *in, struct gb_floor *floor)
{
    floor->index = gb_codec_get_to(in, 8, INT64_MAX);
    floor->term = gb_codec_get_to(in, 8, INT64_MAX);
    floor->members_index = gb_codec_get_to(in, 8, floor->index);
    floor->quota.keys = gb_codec_get(in, 8);
    floor->quota.bytes = gb_codec_get(in, 8);
    gb_effect_decode_state(in, &floor->state);
    gb_effect_decode_members(in, &floor->members);
}
