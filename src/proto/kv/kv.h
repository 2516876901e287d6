/*
 * Requests, answers and status of the replicated key-value service, in plain structs. Every
 * protocol translates to these; docs/cluster-guarantees.md states their meaning for clients.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_H
#define GB_PROTO_KV_H

#include <goblin/goblin.h>

#include "proto/kv/kv_member.h"

#define GB_KV_BYTES_MAX  (4u << 20)  /* keys, values and metadata of a request, or of an answer */
#define GB_KV_LONG_MAX   (64u << 20) /* a value that is put in parts */
#define GB_KV_ITEMS_MAX  4096u       /* operations of a request; as many conditions */
#define GB_KV_CLIENT_MAX 64u         /* bytes of a client id */
#define GB_KV_TTL_MS_MAX (UINT64_C(1000) * UINT32_MAX)

/* Errors beside negated errno values and GOBLIN_E codes. Except for GB_KV_EUNKNOWN, an error means
 * that nothing was written. */
enum gb_kv_error {
    GB_KV_ENOTLEADER = -3001,   /* another node leads: see `leader` */
    GB_KV_EUNAVAILABLE = -3002, /* no leader, no quorum or not ready within the timeout */
    GB_KV_EUNKNOWN = -3003,     /* the write may or may not have been committed */
    GB_KV_ESERIAL = -3004,      /* the slot has seen a higher serial number */
    GB_KV_EWATCHES = -3005,     /* too many keys with a TTL are under watched prefixes */
    GB_KV_EREAD = -3006,        /* a node's disk failed a read; the value may be intact */
};

/* ---- requests ------------------------------------------------------------------------------ */

enum gb_kv_compare { GB_KV_EQUAL, GB_KV_GREATER, GB_KV_LESS, GB_KV_NOT_EQUAL };

enum gb_kv_condition_kind {
    GB_KV_IF_PRESENT,
    GB_KV_IF_ABSENT,
    GB_KV_IF_VERSION, /* "stored `compare` number"; fails for an absent key */
    /* "item `number` of `meta`, `compare`, the stored one". Holds for a key that is absent or has
     * no user metadata. If it does not hold, puts of the key are skipped and the rest commits.
     * -EINVAL: no such item, two on one key, or it holds and a put of the key has other `meta`. */
    GB_KV_IF_META_NUMBER,
    GB_KV_IF_META_TEXT,
};

struct gb_kv_condition {
    enum gb_kv_condition_kind kind;
    enum gb_kv_compare compare;
    struct goblin_slice key;
    uint64_t number;
    struct goblin_slice meta; /* of kv_meta.h */
};

enum gb_kv_op_kind {
    GB_KV_GET,
    GB_KV_PUT,
    GB_KV_DELETE,
    GB_KV_AMEND,
    /* Moves `number` from the account `key` to the account whose key is `value`. Balances are
     * decimal text. -EINVAL: no number, overdraft, overflow, or the same account twice. */
    GB_KV_TRANSFER,
    /* Edits, as memcached has them. The first two take an amount of 8 bytes as `value`, and return
     * the old value. Flags, metadata and, without GB_KV_SET_TTL, the expiry stay. GOBLIN_EXISTS:
     * the old value is longer than `flags` or too long for a request, or is no number. */
    GB_KV_INCREASE,
    GB_KV_DECREASE,
    GB_KV_APPEND,
    GB_KV_PREPEND,
};

enum gb_kv_op_option {
    GB_KV_WANT_VALUE = 1u << 0,  /* GET, DELETE */
    GB_KV_WANT_META = 1u << 1,   /* GET, DELETE */
    GB_KV_STAMP = 1u << 2,       /* PUT: `meta` is of kv_meta.h; update time and TTL are added */
    GB_KV_SET_TTL = 1u << 3,     /* PUT, AMEND: expires in `ttl_ms`; 0: never; negative: at once */
    GB_KV_RESTART_TTL = 1u << 4, /* PUT with GB_KV_STAMP: the key's present TTL starts again */
    GB_KV_SET_FLAGS = 1u << 5,   /* AMEND */
    GB_KV_NEW_VERSION = 1u << 6, /* AMEND */
    GB_KV_FROM_ZERO = 1u << 7,   /* TRANSFER: the account counts as 0, whatever it holds */
    GB_KV_TO_ZERO = 1u << 8,
    GB_KV_KEEP_TTL = 1u << 9, /* PUT: a key that exists keeps its expiry */
};

struct gb_kv_op {
    enum gb_kv_op_kind kind;
    unsigned options;
    struct goblin_slice key;
    struct goblin_slice value;
    struct goblin_slice meta;
    /* As in the library, with `number` as the version. If it does not hold, this operation alone
     * is left out. */
    enum goblin_condition condition;
    uint64_t number;
    int64_t ttl_ms;
    uint32_t flags;
    uint8_t marks; /* PUT: all; AMEND: to set */
    uint8_t marks_clear;
};

/* All conditions are checked. Then the operations run in order, each seeing those before it, and
 * commit together under one version. */
struct gb_kv_request {
    const struct gb_kv_condition *conditions;
    size_t condition_count;
    const struct gb_kv_op *ops;
    size_t op_count; /* 0 with no condition: only asks whether this node can serve */
    const struct gb_kv_range *range; /* of kv_range.h, instead of the above; or NULL */

    bool allow_stale; /* counts only if nothing is written */
    bool leader_only; /* a follower answers GB_KV_ENOTLEADER instead of serving or forwarding */
    uint64_t known_version; /* a stale read waits until this node has it */
    uint32_t timeout_ms;

    /* A write with a client id applies once: a retry with the same three gets the first answer. */
    struct goblin_slice client;
    uint32_t slot;
    uint64_t serial;
};

/* GOBLIN_OK, or GOBLIN_EKEY (also for a key with the internal prefix), GOBLIN_EMETA,
 * GOBLIN_ETOOBIG, -EINVAL. */
int gb_kv_check(const struct gb_kv_request *request);
bool gb_kv_is_read_only(const struct gb_kv_request *request);

/* Keys that start with these bytes are the cluster's own. */
#define GB_KV_INTERNAL_PREFIX "\xffgb/"
bool gb_kv_is_internal(struct goblin_slice key);

/* ---- answers ------------------------------------------------------------------------------- */

struct gb_kv_result {
    int result;   /* GOBLIN_OK, GOBLIN_MISS, GOBLIN_EXISTS or GOBLIN_CHANGED */
    bool skipped; /* a put, because of a condition on metadata; the result is GOBLIN_OK */
    /* PUT that was made, TRANSFER: the new object. Else the object that was found, if any; for
     * an edit that was made, with the new version. */
    struct goblin_info info;
    struct goblin_slice meta;
    struct goblin_slice value;
};

struct gb_kv_response {
    /* GOBLIN_OK: there is a result for each operation. GOBLIN_CHANGED: a condition failed. Errors:
     * enum gb_kv_error; -ENOSPC: the quota; -EBUSY: overloaded; GOBLIN_ETOOBIG: the answer;
     * GOBLIN_EUNORDERED: the node lacks the memory to keep its keys in order. */
    int status;
    uint64_t latest_version;
    uint64_t leader; /* its id; 0: none is known */
    const struct gb_kv_result *results;
    size_t result_count;
};

/* ---- status -------------------------------------------------------------------------------- */

enum gb_kv_role { GB_KV_FOLLOWER, GB_KV_CANDIDATE, GB_KV_LEADER };

/* X(name, help) */
#define GB_KV_COUNTERS(X)                                                                          \
    X(elections, "times this node became the leader")                                              \
    X(proposed_entries, "entries that this node closed as the leader")                             \
    X(proposed_requests, "requests in these entries")                                              \
    X(applied_entries, "entries applied")                                                          \
    X(journal_syncs, "syncs of the journal")                                                       \
    X(read_rounds, "rounds that asked a majority to confirm the leader")                           \
    X(copies, "full copies of the data received")                                                  \
    X(copy_received_bytes, "bytes of copies received")                                             \
    X(repairs, "damaged values that were fetched from another node")                               \
    X(copy_sent_bytes, "bytes of copies sent")                                                     \
    X(refused_not_leader, "requests refused because another node leads")                           \
    X(refused_unavailable, "requests that found no leader, quorum or ready node in time")          \
    X(refused_quota, "writes refused because the quota is used up")                                \
    X(refused_overload, "requests refused because the queues are full")                            \
    X(unknown_outcomes, "writes whose outcome could not be reported")

#define GB_KV_GAUGES(X)                                                                            \
    X(term, "the Raft term")                                                                       \
    X(commit_index, "the last entry known to be committed")                                        \
    X(applied_index, "the last entry applied")                                                     \
    X(floor_index, "the entry up to which the data store is synced")                               \
    X(first_index, "the oldest entry in the journal")                                              \
    X(last_index, "the newest entry in the journal")                                               \
    X(last_term, "the term of the newest entry")                                                   \
    X(version, "the last version applied")                                                         \
    X(damaged_values, "values that are known to be damaged on this node")                          \
    X(journal_bytes, "bytes of entries in the journal")                                            \
    X(keys, "keys that count against the quota")                                                   \
    X(bytes, "bytes that count against the quota")                                                 \
    X(key_bytes, "the total length of the keys that count against the quota")                      \
    X(stored_answers, "responses that are kept for retries")                                       \
    X(quota_keys, "the most keys that the cluster accepts")                                        \
    X(quota_bytes, "the most bytes that the cluster accepts")                                      \
    X(quota_key_bytes, "the greatest total length of keys that the cluster accepts")               \
    X(peer_certificate_expiry_seconds, "the Unix time when --peer-cert expires; 0: none")          \
    X(peer_ca_certificate_expiry_seconds, "the Unix time when --peer-ca expires; 0: none")         \
    X(max_value_bytes, "the longest value that HTTP and memcached can store")                      \
    X(complete, "0 while this node is known to lack some of the data")                             \
    X(withdrawn, "1 if this node was removed, created again or rolled back")                       \
    X(stalled, "1 while this node's disk does not answer")                                         \
    X(copying, "1 while this node needs or receives a full copy")

struct gb_kv_status {
    uint64_t cluster_id;
    uint64_t id;
    uint64_t leader; /* 0: none is known */
    enum gb_kv_role role;
    bool ready;
    struct gb_kv_wait wait;
    uint64_t route_version; /* at least 1; rises with every change of the members */
    struct gb_kv_members members;
    uint64_t match_index[GB_KV_MEMBERS_MAX]; /* of each member, at the leader */
    bool member_ready[GB_KV_MEMBERS_MAX];    /* the same: it answered lately, and is ready */
    struct gb_kv_sighting sightings[GB_KV_MEMBERS_MAX]; /* of each member, at any node */
#define GB_X(name, help) uint64_t name;
    GB_KV_COUNTERS(GB_X)
    GB_KV_GAUGES(GB_X)
#undef GB_X
};

#endif
