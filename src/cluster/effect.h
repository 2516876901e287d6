/*
 * What the log holds: effects, the state after them, members, and the floor. docs/format.md has
 * the bytes. Decoders accept only what every store can apply.
 */
#ifndef GB_CLUSTER_EFFECT_H
#define GB_CLUSTER_EFFECT_H

#include "cluster/codec.h"
#include "proto/kv.h"

#define GB_CLUSTER_FORMAT 1u
#define GB_TIME_MS_MAX    ((INT64_C(1) << 44) - 1) /* the engine's latest expiry */

enum gb_entry_type { GB_ENTRY_EFFECTS = 1, GB_ENTRY_BARRIER = 2, GB_ENTRY_MEMBERS = 3 };

/* A long value is a run of PARTs, with other effects between them. The one at offset 0 drops any
 * unfinished run, and the one that reaches the size is a PUT of the whole. PIECEs are the same for
 * an object read from a store; a backup may have one run of each at a time. */
enum gb_effect_kind {
    GB_EFFECT_PUT = 1,
    GB_EFFECT_DELETE = 2,
    GB_EFFECT_AMEND = 3,
    GB_EFFECT_PART = 4,
    GB_EFFECT_PIECE = 5,
    GB_EFFECT_ABORT = 6, /* drops an unfinished run of PARTs; it has no other field */
};

/* Of `info`: version, expiry, flags and marks, and for a PART or PIECE the size of the whole value.
 * Decoding always sets size and meta_len. */
struct gb_effect {
    enum gb_effect_kind kind;
    struct goblin_slice key;
    struct goblin_slice meta;
    struct goblin_slice value;
    struct goblin_info info;
    uint64_t offset; /* of `value` in the whole */
};

static inline bool gb_effect_is_partial(const struct gb_effect *effect)
{
    return effect->kind == GB_EFFECT_PART || effect->kind == GB_EFFECT_PIECE;
}

/* For a PUT, PART or PIECE. */
static inline bool gb_effect_ends_value(const struct gb_effect *effect)
{
    return effect->offset + effect->value.len == effect->info.size;
}

void gb_effect_encode(struct gb_outbuf *out, const struct gb_effect *effect);
/* False at the end of the input, or if it is malformed: then in->failed. */
bool gb_effect_next(struct gb_inbuf *in, struct gb_effect *effect);

/* Sums over all objects, expired ones included. Two stores with equal totals are taken as equal. */
struct gb_totals {
    uint64_t keys;
    uint64_t key_bytes;
    uint64_t bytes;    /* an upper estimate of the disk they take */
    uint64_t expiring; /* objects with an expiry */
    uint64_t sum;      /* of a hash of each key with its info */
};

/* Either may be NULL: the key was, or is, absent. */
void gb_effect_count(struct gb_totals *totals, struct goblin_slice key,
                     const struct goblin_info *before, const struct goblin_info *after);

/* As of the end of an entry. It heads the effects of each GB_ENTRY_EFFECTS. */
struct gb_state {
    int64_t time_ms; /* cluster time, since 1970 */
    uint64_t version;
    struct gb_totals totals;
};

#define GB_STATE_BYTES 57u
void gb_effect_encode_state(struct gb_outbuf *out, const struct gb_state *state);
void gb_effect_decode_state(struct gb_inbuf *in, struct gb_state *state);

static inline bool gb_effect_is_expired(const struct goblin_info *info, int64_t time_ms)
{
    return info->expires_ms != 0 && info->expires_ms <= time_ms;
}

/* Decoding fails unless ids and peer addresses are distinct. */
void gb_effect_encode_members(struct gb_outbuf *out, const struct gb_kv_members *members);
void gb_effect_decode_members(struct gb_inbuf *in, struct gb_kv_members *members);
const struct gb_kv_member *gb_effect_find_member(const struct gb_kv_members *members, uint64_t id);

bool gb_effect_is_valid_entry(enum gb_entry_type type, struct goblin_slice payload);

struct gb_quota {
    uint64_t keys; /* of GB_QUOTA_KEY_BYTES on average */
    uint64_t bytes;
};
#define GB_QUOTA_KEY_BYTES 32u

/* The replicated state at an index, but for the objects: Raft's snapshot. */
struct gb_floor {
    uint64_t index;
    uint64_t term;
    uint64_t members_index;
    struct gb_kv_members members;
    struct gb_state state;
    struct gb_quota quota;
};

void gb_effect_encode_floor(struct gb_outbuf *out, const struct gb_floor *floor);
void gb_effect_decode_floor(struct gb_inbuf *in, struct gb_floor *floor);

#endif
