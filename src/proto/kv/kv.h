/*
 * The requests, responses and status of the replicated key-value service, as plain structs. Every
 * protocol translates its commands to these. docs/reference/cluster-guarantees.md states their
 * meaning for clients.
 *
 * Threads: pure functions, any thread. Nothing is allocated.
 */
#ifndef GB_PROTO_KV_H
#define GB_PROTO_KV_H

#include <goblin/goblin.h>

#include "proto/kv/kv_member.h"

/* Total of keys, values and metadata in a request or response. */
#define GB_KV_BYTES_MAX       (4u << 20)
#define GB_KV_LONG_MAX        (64u << 20) /* length of a value that is written in parts */
#define GB_KV_ITEMS_MAX       4096u       /* operations in a request, and also conditions */
#define GB_KV_CLIENT_MAX      64u         /* bytes of a client id */
/* The bytes that one request may add to a log entry: in any cluster, and in the largest. */
#define GB_KV_EFFECTS_MIN     (9u << 20)
#define GB_KV_EFFECTS_MAX     (16u << 20)
#define GB_KV_INLINE_MAX      (8u << 20) /* the longest value in a single effect */
#define GB_KV_EFFECT_BYTES    30u        /* that a write adds besides its key, value and metadata */
/* The longest TTL with GB_KV_STAMP, or for a leader before message format 5. Any other TTL may
 * reach to the end of a store's time. */
#define GB_KV_TTL_MS_MAX      (UINT64_C(1000) * UINT32_MAX)
#define GB_KV_LONG_TTL_MS_MAX (UINT64_C(1) << 44)

/* Errors beside errno values and GOBLIN_E codes. Only after GB_KV_EUNKNOWN may a write be made. */
enum gb_kv_error {
    GB_KV_ENOTLEADER = -3001,   /* another node is the leader; the response names it */
    GB_KV_EUNAVAILABLE = -3002, /* no leader, quorum or ready node within the timeout */
    GB_KV_EUNKNOWN = -3003,     /* the write may or may not have been committed */
    GB_KV_ESERIAL = -3004,      /* the client's slot has already seen a higher serial number */
    GB_KV_EWATCHES = -3005,     /* too many keys with a TTL are under watched prefixes */
    GB_KV_EREAD = -3006,        /* a node's disk failed a read; the value may be intact */
};

/* ---- requests ------------------------------------------------------------------------------ */

enum gb_kv_compare { GB_KV_EQUAL, GB_KV_GREATER, GB_KV_LESS, GB_KV_NOT_EQUAL };

/* Conditions of a whole request. Unless noted, a false condition fails the request with
 * GOBLIN_CHANGED. */
enum gb_kv_condition_kind {
    GB_KV_IF_PRESENT,
    GB_KV_IF_ABSENT,
    /* Tests "stored version OP `number`", where OP is `compare`. False for an absent key. */
    GB_KV_IF_VERSION,
    /*
     * These two test "item of `meta` OP stored item" for one item of user metadata. `number` is the
     * item's position among the numbers or among the texts. The condition is also true if the key
     * is absent or has no user metadata.
     *
     * If it is false, puts of the key are skipped and the rest of the request commits. The request
     * fails with -EINVAL if there is no such item, if one key has two such conditions, or if the
     * condition is true and a put of the key has a different `meta`.
     */
    GB_KV_IF_META_NUMBER,
    GB_KV_IF_META_TEXT,
    /* Like GB_KV_IF_VERSION, and the expiry must equal `meta`: 8 little-endian bytes, by the clock
     * of the evaluating node. A touch keeps the version, so only this condition notices one. */
    GB_KV_IF_UNCHANGED,
};

struct gb_kv_condition {
    enum gb_kv_condition_kind kind;
    enum gb_kv_compare compare;
    struct goblin_slice key;
    uint64_t number;
    struct goblin_slice meta; /* user metadata, encoded as in kv_meta.h */
};

static inline bool gb_kv_compares_meta(const struct gb_kv_condition *condition)
{
    return condition->kind == GB_KV_IF_META_NUMBER || condition->kind == GB_KV_IF_META_TEXT;
}

enum gb_kv_op_kind {
    GB_KV_GET,
    GB_KV_PUT,
    GB_KV_DELETE,
    /* A metadata update. */
    GB_KV_AMEND,
    /* Moves the amount `number` from the account `key` to the account whose key is `value`.
     * Balances are stored as decimal text. Fails with -EINVAL if a balance is not a number, on an
     * overdraft or overflow, or if both accounts are the same. */
    GB_KV_TRANSFER,
    /* Edits of an existing value: memcached's incr, decr, append and prepend. The first two take an
     * 8-byte little-endian amount as `value`, and return the old value. An edit keeps the flags and
     * metadata, and without GB_KV_SET_TTL also the expiry. Its result is GOBLIN_EXISTS if the old
     * value is longer than `flags` bytes, is too long for a request, or must be a number and is
     * not. */
    GB_KV_INCREASE,
    GB_KV_DECREASE,
    GB_KV_APPEND,
    GB_KV_PREPEND,
};

/* Bits of gb_kv_op.options. Each comment names the operations that use the bit. */
enum gb_kv_op_option {
    GB_KV_WANT_VALUE = 1u << 0,  /* GET, DELETE: return the value */
    GB_KV_WANT_META = 1u << 1,   /* GET, DELETE: return the metadata */
    GB_KV_STAMP = 1u << 2,       /* PUT: add the update time and TTL to `meta` (kv_meta.h) */
    GB_KV_SET_TTL = 1u << 3,     /* PUT, AMEND: expire in `ttl_ms`; 0: never; negative: at once */
    GB_KV_RESTART_TTL = 1u << 4, /* PUT with GB_KV_STAMP: restart the key's current TTL */
    GB_KV_SET_FLAGS = 1u << 5,   /* AMEND: replace the object's flags */
    GB_KV_NEW_VERSION = 1u << 6, /* AMEND: give the object a new version */
    GB_KV_FROM_ZERO = 1u << 7,   /* TRANSFER: treat the source's balance as 0 */
    /* TRANSFER: treat the destination's balance as 0. */
    GB_KV_TO_ZERO = 1u << 8,
    GB_KV_KEEP_TTL = 1u << 9,    /* PUT: an existing key keeps its expiry */
    GB_KV_KEEP_MARKS = 1u << 10, /* PUT: an existing key's marks are added to `marks` */
    /* Any: begins the next of several pipelined writes, which has a version of its own. After an
     * edit with the result GOBLIN_EXISTS the request ends here, with only the results so far. */
    GB_KV_NEXT_WRITE = 1u << 11,
    /* The first: a later request frees what this one adds, so it may use the quota's reserve. */
    GB_KV_USE_RESERVE = 1u << 12,
};

struct gb_kv_op {
    enum gb_kv_op_kind kind;
    unsigned options;
    struct goblin_slice key;
    struct goblin_slice value;
    struct goblin_slice meta;
    /* A condition of this operation alone, as in the library, with `number` as the version. If it
     * is false, the operation has no effect, but the others still run. */
    enum goblin_condition condition;
    uint64_t number;
    int64_t ttl_ms;
    uint32_t flags;
    uint8_t marks; /* PUT: all of the object's marks; AMEND: the marks to set */
    uint8_t marks_clear;
};

/* A long value is written by a series of requests, each sent after the previous one has succeeded.
 * All carry the same PUT, with the next bytes of the value. The first has no bytes; it waits until
 * the leader, which logs one long value at a time, can start this one. The last gets the response
 * of an ordinary write, and may have further fragments. The status -EAGAIN means that nothing was
 * written: start again with another upload id. */
struct gb_kv_part {
    uint64_t upload; /* identifies the series; not 0 */
    uint64_t offset;
    uint64_t size;
};

/* A request. All conditions are checked first. Then the operations run in order, each seeing the
 * effects of the earlier ones, and commit together under one version. */
struct gb_kv_request {
    const struct gb_kv_condition *conditions;
    size_t condition_count;
    const struct gb_kv_op *ops;
    /* Without operations or conditions, the request only tests that the node can serve. */
    size_t op_count;
    const struct gb_kv_range *range; /* a range read (kv_range.h) in place of the above, or NULL */
    const struct gb_kv_part *part;   /* the only operation puts this part of a value, or NULL */
    /*
     * A request that exceeds the limits continues in further *fragments*, each within the limits.
     * After the last part of a long value, a fragment may also put one of up to GB_KV_INLINE_MAX.
     * This function replaces the conditions and operations of `fragment` by the next ones, and
     * clears its `next_fragment` at the last. All fragments see the state before the request, and
     * commit together or not at all. They may write a key only once, and read no value. Such a
     * request has no client id and is never forwarded. Only the status of its response counts.
     */
    void (*next_fragment)(struct gb_kv_request *fragment);
    void *fragments; /* for that function */
    bool is_charged; /* the caller has charged the encoded request's memory to its own budget */

    bool allow_stale; /* accept possibly outdated data; ignored if the request writes */
    bool leader_only; /* a follower responds GB_KV_ENOTLEADER instead of serving or forwarding */
    /* At a leader that is cut off, the request ends soon, so that its client can move on. */
    bool ends_with_term;
    uint64_t known_version; /* a stale read waits until the node has applied this version */
    uint32_t timeout_ms;
    /* With leader_only, the node's monotonic time from which TTLs count. 0: the evaluation's. */
    int64_t ttl_start_ms;

    /* A write with a client id is applied only once. A retry with the same client id, slot and
     * serial number gets the response of the first attempt. */
    struct goblin_slice client;
    uint32_t slot;
    uint64_t serial;
};

/* Checks a request against the limits. Returns GOBLIN_OK, GOBLIN_EKEY (also for a key with the
 * internal prefix), GOBLIN_EMETA, GOBLIN_ETOOBIG or -EINVAL. */
int gb_kv_check(const struct gb_kv_request *request);
bool gb_kv_is_read_only(const struct gb_kv_request *request);

/* Keys that start with these bytes are reserved for the cluster. */
#define GB_KV_INTERNAL_PREFIX "\xffgb/"
bool gb_kv_is_internal(struct goblin_slice key);

/* ---- responses ------------------------------------------------------------------------------ */

/* The result of one operation. */
struct gb_kv_result {
    int result;     /* GOBLIN_OK, GOBLIN_MISS, GOBLIN_EXISTS or GOBLIN_CHANGED */
    bool skipped;   /* a metadata condition suppressed this put; `result` is GOBLIN_OK */
    bool from_disk; /* the request was a single get, and read this node's disk */
    /* After a successful PUT or a TRANSFER, describes the new object. Otherwise describes the
     * object that was found, if any; after a successful edit, it has the new version. */
    struct goblin_info info;
    struct goblin_slice meta;
    struct goblin_slice value;
};

struct gb_kv_response {
    /* - GOBLIN_OK: there is a result for each operation.
     * - GOBLIN_CHANGED: a condition of the request was false.
     * - -ENOSPC: the quota is used up.
     * - -EBUSY: the node is overloaded.
     * - GOBLIN_ETOOBIG: the response would be too large.
     * - GOBLIN_EUNORDERED: the node lacks the memory to keep its keys in order.
     * - An enum gb_kv_error. */
    int status;
    uint64_t latest_version;
    uint64_t leader; /* the leader's id; 0: unknown */
    const struct gb_kv_result *results;
    size_t result_count;
};

/* ---- status -------------------------------------------------------------------------------- */

enum gb_kv_role { GB_KV_FOLLOWER, GB_KV_CANDIDATE, GB_KV_LEADER };

/* The metrics of a node, as X(name, help). Each becomes a field of struct gb_kv_status. In their
 * names, "floor" means the node's snapshot and "answers" means responses. */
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
    X(max_value_bytes, "the longest value that HTTP, memcached and Redis can store")               \
    X(complete, "0 while this node is known to lack some of the data")                             \
    X(withdrawn, "1 if this node was removed, created again or rolled back")                       \
    X(stalled, "1 while this node's disk does not answer")                                         \
    X(refusing, "1 for ten seconds after this node has refused a connection or a watch")           \
    X(copying, "1 while this node needs or receives a full copy")

/* A node's state, and its view of the members. The arrays are in the order of members.list. */
struct gb_kv_status {
    uint64_t cluster_id;
    uint64_t id;
    uint64_t leader;         /* the leader's id; 0: unknown */
    uint64_t last_leader;    /* the latest one that the node has known since its start; 0: none */
    bool is_leader_hidden;   /* the node has no leader, but another member reports having one */
    bool is_majority_recent; /* a majority has reported to the node within one election timeout */
    enum gb_kv_role role;
    bool ready;
    struct gb_kv_wait wait;
    /* What one request may add to an entry. */
    uint64_t effects_max_bytes;
    uint64_t route_version; /* at least 1; rises with every membership change */
    struct gb_kv_members members;
    uint64_t match_index[GB_KV_MEMBERS_MAX]; /* leader only: Raft's matchIndex */
    bool member_ready[GB_KV_MEMBERS_MAX];    /* leader only: has responded recently, and is ready */
    struct gb_kv_member_status member_status[GB_KV_MEMBERS_MAX]; /* available on any node */
#define GB_X(name, help) uint64_t name;
    GB_KV_COUNTERS(GB_X)
    GB_KV_GAUGES(GB_X)
#undef GB_X
};

#endif
