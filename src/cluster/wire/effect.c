/* Encodes and validates member lists, quotas, snapshots and log entries: see effect.h. */
#include "cluster/wire/effect.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

/* ---- members ------------------------------------------------------------------------------- */

void gb_effect_encode_members(struct gb_outbuf *out, const struct gb_kv_members *members)
{
    GB_DEV_ASSERT(members->count <= GB_KV_MEMBERS_MAX);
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
    unsigned count = (unsigned)gb_codec_get_bounded(in, 1, GB_KV_MEMBERS_MAX);
    members->count = 0;
    while (!in->failed && members->count < count) {
        struct gb_kv_member member = {.id = 0};
        char text[GB_KV_MEMBER_TEXT] = "";
        bool voter = gb_codec_get_bounded(in, 1, 1) != 0;
        const struct goblin_slice raw = gb_codec_get_sized(in);
        /* An overlong text is left empty, so that parsing fails. */
        memcpy(text, raw.data, raw.len < sizeof(text) ? raw.len : 0);
        if (gb_kv_member_parse(&member, text) < 0) {
            in->failed = true;
        }
        for (unsigned i = 0; i < members->count; i++) {
            if (members->list[i].id == member.id ||
                strcmp(members->list[i].peer, member.peer) == 0) {
                in->failed = true;
            }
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
        /* PIECEs are read from a store, for copies, repairs and backups. They never appear in the
         * log. */
        while (gb_effect_next(&in, &effect)) {
            if (effect.kind == GB_EFFECT_PIECE) {
                in.failed = true;
            }
        }
    } else if (type == GB_ENTRY_MEMBERS) {
        struct gb_kv_members members;
        gb_effect_decode_members(&in, &members);
        if (members.count == 0) {
            in.failed = true;
        }
    } else if (type == GB_ENTRY_QUOTA) {
        struct gb_quota quota;
        gb_effect_decode_quota(&in, &quota);
    } else if (type != GB_ENTRY_BARRIER) {
        return false;
    }
    return gb_codec_is_done(&in);
}

/* ---- damaged objects ----------------------------------------------------------------------- */

void gb_effect_encode_damaged(struct gb_outbuf *out, struct goblin_slice key,
                              const struct goblin_info *info)
{
    unsigned char sizes[10];
    gb_store_le64(sizes, info->size);
    gb_store_le16(sizes + 8, info->meta_len);
    const struct gb_effect effect = {
        .kind = GB_EFFECT_PUT, .key = key, .value = {sizes, sizeof(sizes)}, .info = *info};
    gb_effect_encode(out, &effect);
}

bool gb_effect_decode_damaged(struct gb_effect *effect)
{
    struct gb_inbuf in = gb_codec_reader(effect->value);
    effect->info.size = gb_codec_get_bounded(&in, 8, GB_KV_LONG_MAX);
    effect->info.meta_len = (uint16_t)gb_codec_get_bounded(&in, 2, GOBLIN_META_MAX);
    effect->value = (struct goblin_slice){NULL, 0};
    return effect->kind == GB_EFFECT_PUT && gb_codec_is_done(&in);
}

/* ---- quotas and snapshots ------------------------------------------------------------------- */

void gb_effect_encode_quota(struct gb_outbuf *out, const struct gb_quota *quota)
{
    gb_codec_put(out, quota->keys, 8);
    gb_codec_put(out, quota->bytes, 8);
}

void gb_effect_decode_quota(struct gb_inbuf *in, struct gb_quota *quota)
{
    quota->keys = gb_codec_get(in, 8);
    quota->bytes = gb_codec_get(in, 8);
}

void gb_effect_encode_snapshot(struct gb_outbuf *out, const struct gb_snapshot *snapshot)
{
    GB_DEV_ASSERT(snapshot->members_index <= snapshot->index);
    gb_codec_put(out, snapshot->index, 8);
    gb_codec_put(out, snapshot->term, 8);
    gb_codec_put(out, snapshot->members_index, 8);
    gb_effect_encode_quota(out, &snapshot->quota);
    gb_effect_encode_state(out, &snapshot->state);
    gb_effect_encode_members(out, &snapshot->members);
}

void gb_effect_decode_snapshot(struct gb_inbuf *in, struct gb_snapshot *snapshot)
{
    snapshot->index = gb_codec_get_bounded(in, 8, INT64_MAX);
    snapshot->term = gb_codec_get_bounded(in, 8, INT64_MAX);
    snapshot->members_index = gb_codec_get_bounded(in, 8, snapshot->index);
    gb_effect_decode_quota(in, &snapshot->quota);
    gb_effect_decode_state(in, &snapshot->state);
    gb_effect_decode_members(in, &snapshot->members);
}
