/*
 * Effects, the changes to objects that backups and a cluster's log consist of, and the state after
 * them. docs/internals/cluster-format.md has the bytes.
 */
#ifndef GB_BACKUP_EFFECT_H
#define GB_BACKUP_EFFECT_H

#include "backup/codec.h"
#include "proto/kv/kv.h"

#define GB_CLUSTER_FORMAT 1u
#define GB_TIME_MS_MAX    ((INT64_C(1) << 44) - 1) /* the engine's latest expiry */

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
/* The same, but PIECEs may be of values beyond a cluster's limit. */
bool gb_effect_next_long(struct gb_inbuf *in, struct gb_effect *effect);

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

/* Moves an expiry from one clock to another. It stays an expiry that a store can hold. */
static inline void gb_effect_shift_expiry(struct goblin_info *info, int64_t offset_ms)
{
    if (info->expires_ms != 0 && offset_ms != 0) {
        int64_t at_ms = info->expires_ms + offset_ms;
        info->expires_ms = at_ms < 1 ? 1 : at_ms > GB_TIME_MS_MAX ? GB_TIME_MS_MAX : at_ms;
    }
}

#endif
