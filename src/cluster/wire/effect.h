/*
 * What the log holds: entries of effects, members, and the floor. docs/internals/cluster-format.md
 * has the bytes. Decoders accept only what every store can apply.
 */
#ifndef GB_CLUSTER_EFFECT_H
#define GB_CLUSTER_EFFECT_H

#include "backup/effect.h"
#include "proto/kv/kv.h"

enum gb_entry_type {
    GB_ENTRY_EFFECTS = 1,
    GB_ENTRY_BARRIER = 2,
    GB_ENTRY_MEMBERS = 3,
    GB_ENTRY_QUOTA = 4,
};

/* Decoding fails unless ids and peer addresses are distinct. */
void gb_effect_encode_members(struct gb_outbuf *out, const struct gb_kv_members *members);
void gb_effect_decode_members(struct gb_inbuf *in, struct gb_kv_members *members);
const struct gb_kv_member *gb_effect_find_member(const struct gb_kv_members *members, uint64_t id);

bool gb_effect_is_valid_entry(enum gb_entry_type type, struct goblin_slice payload);

/* An object whose value is damaged travels as a PUT that has its sizes in place of the value. */
void gb_effect_encode_damaged(struct gb_outbuf *out, struct goblin_slice key,
                              const struct goblin_info *info);
/* Moves the sizes from the value of such a PUT to its info. False: it is malformed. */
bool gb_effect_decode_damaged(struct gb_effect *effect);

struct gb_quota {
    uint64_t keys; /* of GB_QUOTA_KEY_BYTES on average */
    uint64_t bytes;
};
#define GB_QUOTA_KEY_BYTES 32u

void gb_effect_encode_quota(struct gb_outbuf *out, const struct gb_quota *quota);
void gb_effect_decode_quota(struct gb_inbuf *in, struct gb_quota *quota);

static inline bool gb_quota_fits(const struct gb_quota *quota, const struct gb_quota *capacity)
{
    return quota->keys <= capacity->keys && quota->bytes <= capacity->bytes;
}

/* The replicated state at an index, but for the objects: Raft's snapshot. */
struct gb_snapshot {
    uint64_t index;
    uint64_t term;
    uint64_t members_index;
    struct gb_kv_members members;
    struct gb_state state;
    struct gb_quota quota;
};

void gb_effect_encode_floor(struct gb_outbuf *out, const struct gb_snapshot *floor);
void gb_effect_decode_floor(struct gb_inbuf *in, struct gb_snapshot *floor);

#endif
