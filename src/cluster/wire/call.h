/*
 * A call: one request on its way through a node, and its answer. Both are kept encoded, so that a
 * call owns its memory, can be forwarded as it is, and its answer can be stored for a retry.
 *
 * Threads: whoever holds it; it belongs to the node from gb_node_call until it is answered.
 */
#ifndef GB_CLUSTER_CALL_H
#define GB_CLUSTER_CALL_H

#include "cluster/wire/effect.h"
#include "proto/kv/kv_range.h"

enum gb_call_kind {
    GB_CALL_FENCE, /* answered, without results, when the store may be read */
    GB_CALL_READ,
    GB_CALL_WRITE,
    GB_CALL_ADMIN,
    GB_CALL_PART,
    GB_CALL_RANGE, /* as a read, it never leaves its node */
};

static inline bool gb_call_only_reads(enum gb_call_kind kind)
{
    return kind == GB_CALL_FENCE || kind == GB_CALL_READ || kind == GB_CALL_RANGE;
}

/* The entry by which a leader tests the voters before it changes them. */
struct gb_call_probe {
    uint64_t term; /* 0: none yet */
    uint64_t index;
};

struct gb_call {
    enum gb_call_kind kind;
    bool allow_stale;
    bool leader_only;
    uint64_t known_version;
    uint32_t timeout_ms;
    unsigned format;           /* that the leader must read; 0: any */
    struct gb_outbuf request;  /* empty for a fence */
    struct gb_outbuf response; /* use gb_call_decode_answer */

    /* The node's. */
    struct gb_call *next;
    int64_t deadline_ms;
    int64_t not_before_ms;
    int64_t refuse_at_ms; /* of administration that waits for a member to be ready; 0: not yet */
    uint64_t from;        /* the node that forwarded it; 0: none */
    uint64_t to;          /* the node that it was forwarded to */
    uint64_t ticket;      /* of a read; of a forwarded call, its id */
    uint64_t index;       /* that must be applied first */
    uint64_t term;        /* in which it was decided or forwarded */
    struct gb_call_probe probe;
};

/* A long value is put by a series of calls, each sent when the one before has succeeded. All have
 * the same PUT, with the next bytes as its value. The first has none, and waits for its turn. The
 * last is answered as a write. -EAGAIN: nothing was written; start again under another id. */
struct gb_call_part {
    uint64_t upload; /* not 0 */
    uint64_t offset;
    uint64_t size;
};

/* These fill a zeroed call. 0 or -ENOMEM; the request has passed gb_kv_check. */
void gb_call_init_fence(struct gb_call *call, const struct gb_kv_request *request);
int gb_call_init(struct gb_call *call, const struct gb_kv_request *request);
int gb_call_init_part(struct gb_call *call, const struct gb_call_part *part,
                      const struct gb_kv_request *request);
int gb_call_init_admin(struct gb_call *call, const struct gb_kv_admin *admin);
/* From another node's `request`, which is checked: also -EINVAL. */
int gb_call_init_forwarded(struct gb_call *call, struct goblin_slice request);
void gb_call_fini(struct gb_call *call);

/* Arrays that decoding fills and keeps for the next time. Zero it first. */
struct gb_call_scratch {
    struct gb_outbuf conditions;
    struct gb_outbuf items;
};
void gb_call_scratch_free(struct gb_call_scratch *scratch);

/* What they fill points into the encoded bytes and `scratch`. 0, -EINVAL or -ENOMEM. */
int gb_call_decode(struct gb_kv_request *request, struct goblin_slice bytes,
                   struct gb_call_scratch *scratch);
int gb_call_decode_part(struct gb_call_part *part, struct gb_kv_request *request,
                        struct goblin_slice bytes, struct gb_call_scratch *scratch);
int gb_call_decode_range(struct gb_kv_range *range, struct goblin_slice bytes);
int gb_call_decode_admin(struct gb_kv_admin *admin, struct goblin_slice bytes);
int gb_call_decode_answer(struct gb_kv_response *answer, struct goblin_slice bytes,
                          struct gb_call_scratch *scratch);

/* Starts the answer again, without results. */
void gb_call_set_status(struct gb_call *call, int status);
void gb_call_add_result(struct gb_call *call, const struct gb_kv_result *result);
/* Changes `result` of the one that was added when the answer was `at` bytes long. */
void gb_call_set_result(struct gb_call *call, size_t at, int result);
/* Raises the answer's latest version to `version`, and names the leader. */
void gb_call_stamp(struct gb_call *call, uint64_t version, uint64_t leader);
/* -ENOMEM if the answer is not whole. */
int gb_call_status(const struct gb_call *call);

#endif
