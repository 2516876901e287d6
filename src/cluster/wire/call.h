/*
 * A call is a request together with its response, while a node handles it. Both are kept in encoded
 * form. The call therefore owns all of its memory, its request can be forwarded to the leader
 * unchanged, and its response can be stored for a retry. docs/internals/cluster-format.md defines
 * the bytes.
 *
 * Threads: one at a time. The node owns a call from gb_node_call until it delivers the response.
 */
#ifndef GB_CLUSTER_CALL_H
#define GB_CLUSTER_CALL_H

#include "cluster/wire/effect.h"
#include "proto/kv/kv_range.h"

enum gb_call_kind {
    GB_CALL_FENCE, /* a read barrier: completes, without results, once the store may be read */
    GB_CALL_READ,
    GB_CALL_WRITE,
    GB_CALL_ADMIN,
    /* One part of a long value: see struct gb_kv_part. */
    GB_CALL_PART,
    GB_CALL_RANGE, /* like GB_CALL_READ, it is never forwarded */
};

static inline bool gb_call_only_reads(enum gb_call_kind kind)
{
    return kind == GB_CALL_FENCE || kind == GB_CALL_READ || kind == GB_CALL_RANGE;
}

/* The log entry with which a leader tests that the voters work, before a membership change. */
struct gb_call_probe {
    uint64_t term; /* 0: no entry has been logged yet */
    uint64_t index;
};

struct gb_call {
    enum gb_call_kind kind;
    /* These come from struct gb_kv_request. The timeout is capped. */
    bool allow_stale;
    bool leader_only;
    bool ends_with_term;
    uint64_t known_version;
    uint32_t timeout_ms;
    int64_t ttl_start_ms;
    struct gb_outbuf request;  /* empty for a fence */
    struct gb_outbuf response; /* decode with gb_call_decode_response */

    /* The remaining fields are private to the node. */
    struct gb_call *next;
    int64_t deadline_ms;
    /* The call is not retried before this time. */
    int64_t not_before_ms;
    /* An administrative call that waits for a member to become ready is refused at this time. 0: it
     * has not begun to wait. */
    int64_t refuse_at_ms;
    uint64_t from;    /* the node that forwarded the call; 0: it is a local call */
    uint64_t to;      /* the node to which the call was forwarded */
    uint64_t read_id; /* a read's id (node/read.c), or a forwarded call's id */
    uint64_t index;   /* the entry that must be applied before the call completes */
    uint64_t term;    /* the term in which the call was evaluated or forwarded */
    struct gb_call_probe probe;
    uint32_t backup_token; /* of the backup that this call has begun; 0: none */
};

/* Initialize a zeroed call from a request, which must have passed gb_kv_check. A fence takes only
 * the request's read options and timeout. The others return 0 or -ENOMEM. */
void gb_call_init_fence(struct gb_call *call, const struct gb_kv_request *request);
int gb_call_init(struct gb_call *call, const struct gb_kv_request *request);
int gb_call_init_part(struct gb_call *call, const struct gb_kv_part *part,
                      const struct gb_kv_request *request);
int gb_call_init_admin(struct gb_call *call, const struct gb_kv_admin *admin);
/* Initializes a zeroed call with a copy of the encoded request that another node has forwarded.
 * Returns 0, -ENOMEM, or -EINVAL if this kind of call cannot be forwarded. The rest of the request
 * is checked when it is decoded. */
int gb_call_init_forwarded(struct gb_call *call, struct goblin_slice request);
/* Sets the length of the last operation's value, which is empty and ends the encoded request. The
 * caller then appends its bytes. */
void gb_call_announce_value(struct gb_call *call, size_t len);
void gb_call_fini(struct gb_call *call);

/* Storage for the arrays that decoding fills. It is reused by the next decoding. Zero it before the
 * first use. */
struct gb_call_scratch {
    struct gb_outbuf conditions;
    /* Operations of a request, or results of a response. */
    struct gb_outbuf items;
};
void gb_call_scratch_free(struct gb_call_scratch *scratch);

/* Decode and validate a request or response. The output points into `bytes` and `scratch`. Return
 * 0, -EINVAL or -ENOMEM. */
int gb_call_decode(struct gb_kv_request *request, struct goblin_slice bytes,
                   struct gb_call_scratch *scratch);
int gb_call_decode_range(struct gb_kv_range *range, struct goblin_slice bytes);
int gb_call_decode_admin(struct gb_kv_admin *admin, struct goblin_slice bytes);
int gb_call_decode_response(struct gb_kv_response *response, struct goblin_slice bytes,
                            struct gb_call_scratch *scratch);
/* These two decode the first fragment of a request, and leave the others in *rest. */
int gb_call_decode_fragment(struct gb_kv_request *request, struct goblin_slice *rest,
                            struct gb_call_scratch *scratch);
int gb_call_decode_part(struct gb_kv_part *part, struct gb_kv_request *request,
                        struct goblin_slice *rest, struct gb_call_scratch *scratch);
/* Decodes a further fragment, whose bytes only the size of an entry limits. */
int gb_call_decode_later(struct gb_kv_request *request, struct goblin_slice *rest,
                         struct gb_call_scratch *scratch);

/* Replaces the response with one that has `status` and no results. */
void gb_call_set_status(struct gb_call *call, int status);
/* Appends a result to the response. gb_call_status reports a lack of memory. */
void gb_call_add_result(struct gb_call *call, const struct gb_kv_result *result);
/* Appends a result that has only a value, and leaves `value` empty. */
void gb_call_take_value(struct gb_call *call, struct gb_outbuf *value);
/* Changes the code of the result that starts at offset `at` of the encoded response. */
void gb_call_set_result(struct gb_call *call, size_t at, int result);
/* Raises the response's latest version to at least `version`, and sets the leader's id. */
void gb_call_stamp(struct gb_call *call, uint64_t version, uint64_t leader);
/* Returns the response's status, or -ENOMEM if the response is incomplete. */
int gb_call_status(const struct gb_call *call);

#endif
