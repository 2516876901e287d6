/*
 * Encodes and validates the contents of Raft log entries (effects, member lists and quotas) and of
 * snapshots. Single effects are in backup/effect.h, and docs/internals/cluster-format.md defines
 * the bytes.
 *
 * The decoders accept only data that every store can apply. Those that read a gb_inbuf report
 * malformed input by setting in->failed.
 */
#ifndef GB_CLUSTER_EFFECT_H
#define GB_CLUSTER_EFFECT_H

#include "backup/effect.h"
#include "proto/kv/kv.h"

enum gb_entry_type {
    GB_ENTRY_EFFECTS = 1,
    /* An empty entry, such as the no-op of a new leader (Raft paper, section 8). */
    GB_ENTRY_BARRIER = 2,
    GB_ENTRY_MEMBERS = 3,
    GB_ENTRY_QUOTA = 4,
};

/* Encode and decode a member list. Decoding fails if two members have the same id or peer
 * address. */
void gb_effect_encode_members(struct gb_outbuf *out, const struct gb_kv_members *members);
void gb_effect_decode_members(struct gb_inbuf *in, struct gb_kv_members *members);
/* Returns the member with that id, or NULL. */
const struct gb_kv_member *gb_effect_find_member(const struct gb_kv_members *members, uint64_t id);

/* Returns whether `payload` is a well-formed log entry of that type. */
bool gb_effect_is_valid_entry(enum gb_entry_type type, struct goblin_slice payload);

/* Encodes an object whose value is damaged, for a copy. It becomes a PUT whose value holds only the
 * lengths of the object's value and metadata. */
void gb_effect_encode_damaged(struct gb_outbuf *out, struct goblin_slice key,
                              const struct goblin_info *info);
/* Turns such a PUT back into a description: moves the lengths into effect->info and empties the
 * value. Returns false if the effect is malformed. */
bool gb_effect_decode_damaged(struct gb_effect *effect);

/* The amount of data that a cluster may hold, or that a node can hold. */
struct gb_quota {
    uint64_t keys; /* assuming an average length of GB_QUOTA_KEY_BYTES */
    uint64_t bytes;
};
#define GB_QUOTA_KEY_BYTES 32u

void gb_effect_encode_quota(struct gb_outbuf *out, const struct gb_quota *quota);
void gb_effect_decode_quota(struct gb_inbuf *in, struct gb_quota *quota);

static inline bool gb_quota_fits(const struct gb_quota *quota, const struct gb_quota *capacity)
{
    return quota->keys <= capacity->keys && quota->bytes <= capacity->bytes;
}

/* Raft's snapshot, without the objects: all other replicated state as of one log entry. */
struct gb_snapshot {
    uint64_t index;
    uint64_t term;
    /* The index of the entry that set `members`. */
    uint64_t members_index;
    struct gb_kv_members members;
    struct gb_state state;
    struct gb_quota quota;
};

void gb_effect_encode_snapshot(struct gb_outbuf *out, const struct gb_snapshot *snapshot);
void gb_effect_decode_snapshot(struct gb_inbuf *in, struct gb_snapshot *snapshot);

#endif
