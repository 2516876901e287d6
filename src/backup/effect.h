/*
 * Effects are the changes to objects of which backups and a cluster's log consist. This header
 * encodes them, and the state of the data after them. docs/internals/cluster-format.md defines the
 * bytes.
 */
#ifndef GB_BACKUP_EFFECT_H
#define GB_BACKUP_EFFECT_H

#include "base/codec.h"
#include "proto/kv/kv.h"

#define GB_CLUSTER_FORMAT 1u
#define GB_TIME_MS_MAX    ((INT64_C(1) << 44) - 1) /* the latest expiry that a store can hold */

/* A long value is written as a series of PARTs, which may have other effects between them. The PART
 * at offset 0 discards any unfinished series, and the PART that reaches the value's size acts as a
 * PUT of the whole value. PIECEs work the same way, for an object that is read from a store. A
 * backup may have one unfinished series of each kind at a time. */
enum gb_effect_kind {
    GB_EFFECT_PUT = 1,
    GB_EFFECT_DELETE = 2,
    GB_EFFECT_AMEND = 3,
    GB_EFFECT_PART = 4,
    GB_EFFECT_PIECE = 5,
    GB_EFFECT_ABORT = 6, /* discards an unfinished series of PARTs; has no other field */
};

/* An effect. Encoding takes the version, expiry, flags and marks from `info`, and for a PART or
 * PIECE also the size of the whole value. Decoding always sets info.size and info.meta_len too. */
struct gb_effect {
    enum gb_effect_kind kind;
    struct goblin_slice key;
    struct goblin_slice meta;
    struct goblin_slice value;
    struct goblin_info info;
    uint64_t offset; /* of `value` within the whole value */
};

static inline bool gb_effect_is_partial(const struct gb_effect *effect)
{
    return effect->kind == GB_EFFECT_PART || effect->kind == GB_EFFECT_PIECE;
}

/* Returns whether a PUT, PART or PIECE has the last bytes of its value. */
static inline bool gb_effect_ends_value(const struct gb_effect *effect)
{
    return effect->offset + effect->value.len == effect->info.size;
}

void gb_effect_encode(struct gb_outbuf *out, const struct gb_effect *effect);
/* Decodes the next effect, whose slices point into the input. Returns false at the end of the
 * input, or if it is malformed; the latter sets in->failed. */
bool gb_effect_next(struct gb_inbuf *in, struct gb_effect *effect);
/* Like gb_effect_next, but accepts PIECEs of values that exceed a cluster's size limit. */
bool gb_effect_next_long(struct gb_inbuf *in, struct gb_effect *effect);

/* Totals over all objects, including expired ones. Two stores with equal totals are assumed to hold
 * the same objects. */
struct gb_totals {
    uint64_t keys;
    uint64_t key_bytes;
    uint64_t bytes;    /* an upper estimate of their disk space */
    uint64_t expiring; /* objects with an expiry */
    uint64_t checksum; /* adds up a hash of each key and its attributes, modulo 2^64 */
};

/* Updates the totals for a change of one key. `before` is NULL if the key was absent, and `after`
 * is NULL if it is absent now. */
void gb_effect_update_totals(struct gb_totals *totals, struct goblin_slice key,
                             const struct goblin_info *before, const struct goblin_info *after);

/* The state of the data at the end of a log entry or a backup page. It precedes the effects in each
 * page and in each GB_ENTRY_EFFECTS. */
struct gb_state {
    int64_t time_ms;  /* cluster time, in ms since 1970 */
    uint64_t version; /* at least the highest version of any object so far */
    struct gb_totals totals;
};

#define GB_STATE_BYTES 57u
void gb_effect_encode_state(struct gb_outbuf *out, const struct gb_state *state);
void gb_effect_decode_state(struct gb_inbuf *in, struct gb_state *state);

static inline bool gb_effect_is_expired(const struct goblin_info *info, int64_t time_ms)
{
    return info->expires_ms != 0 && info->expires_ms <= time_ms;
}

/* Moves an expiry from one clock to another. The result stays within the range that a store can
 * hold, and never becomes 0 (no expiry). */
static inline void gb_effect_shift_expiry(struct goblin_info *info, int64_t offset_ms)
{
    if (info->expires_ms != 0 && offset_ms != 0) {
        info->expires_ms += offset_ms;
        if (info->expires_ms < 1) {
            info->expires_ms = 1;
        } else if (info->expires_ms > GB_TIME_MS_MAX) {
            info->expires_ms = GB_TIME_MS_MAX;
        }
    }
}

#endif
