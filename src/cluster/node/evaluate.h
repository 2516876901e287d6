/* The evaluation of one request: declarations shared by evaluate.c and evaluate_*.c. */
#ifndef GB_CLUSTER_EVALUATE_H
#define GB_CLUSTER_EVALUATE_H

#include "cluster/node/node_internal.h"

struct gb_evaluation {
    struct gb_node *node;
    struct gb_call *call;
    const struct gb_kv_request *request; /* the current fragment */
    bool has_fragments;                  /* there are several, so the overlay gets no effects */
    /* If part.upload is not 0, the request's value is the last part of a long value. */
    struct gb_kv_part part;
    /* True for a write, which sees all earlier evaluations through the overlay. A read sees the
     * applied state. */
    bool writes;
    int64_t time_ms;
    uint64_t version;        /* the version that the request's writes get */
    unsigned declined_edits; /* with the result GOBLIN_EXISTS */
    bool wrote;
    /* Deletes that were added for expired objects before their keys were put again. */
    unsigned expired_deletes;
    uint64_t read_bytes; /* bytes of values and metadata read so far; limits the response */
    /* A bit for each operation: a put that a failed metadata condition skips. */
    unsigned char skips[GB_KV_ITEMS_MAX / 8];
};

/* Looks up a key, and returns whether it has an object that has not expired. `object` is filled in
 * either case, and describes an expired object too. */
bool gb_evaluate_find(struct gb_evaluation *eval, struct goblin_slice key,
                      struct gb_overlay_object *object);
/* Reads the metadata, and optionally the value, of an object that gb_evaluate_find has found. The
 * bytes stay valid until the next fetch or effect. Returns 0 or an error. */
int gb_evaluate_fetch(struct gb_evaluation *eval, struct goblin_slice key,
                      const struct gb_overlay_object *object, bool with_value,
                      struct gb_effect *put);
/* Adds an effect to the open entry, the overlay and the leader's totals. `before` is the result of
 * gb_evaluate_find for its key. Returns 0 or -ENOMEM. */
int gb_evaluate_emit(struct gb_evaluation *eval, struct gb_effect *effect,
                     const struct gb_overlay_object *before);

/* Checks the request's conditions, and marks the puts that are to be skipped. Returns GOBLIN_OK,
 * GOBLIN_CHANGED if a condition fails the request, or an error. */
int gb_evaluate_conditions(struct gb_evaluation *eval);
/* Evaluates the operation at position `number`, and adds its result to the response. Returns 0 or
 * an error. */
int gb_evaluate_op(struct gb_evaluation *eval, size_t number);
/* Like gb_evaluate_op, for an edit of an existing `object` that meets the operation's condition. */
int gb_evaluate_edit(struct gb_evaluation *eval, const struct gb_kv_op *op,
                     const struct gb_overlay_object *object);
/* Returns the expiry time for a TTL: 0 (never) for 0, and a time in the past for a negative TTL. */
int64_t gb_evaluate_expiry(const struct gb_evaluation *eval, int64_t ttl_ms);

/* ---- evaluate_responses.c ------------------------------------------------------------------- */

#define GB_RESPONSE_KEY_MAX (sizeof(GB_KV_INTERNAL_PREFIX) + 4 + GB_KV_CLIENT_MAX)

/* The totals of all objects, and the part of them that stored responses take. */
struct gb_quota_usage {
    struct gb_totals all;
    struct gb_totals responses;
};

/* Returns the usage after all evaluations so far. */
struct gb_quota_usage gb_evaluate_usage(const struct gb_node *node);
/* Checks the growth since `earlier` against the quota. Returns 0, -ENOSPC if the users' keys exceed
 * the quota, or -EBUSY if stored responses take the space. */
int gb_evaluate_check_quota(const struct gb_evaluation *eval, const struct gb_quota_usage *earlier);

/* Builds the internal key that holds the last response for the request's client id and slot. */
struct goblin_slice gb_evaluate_response_key(unsigned char key[GB_RESPONSE_KEY_MAX],
                                             const struct gb_kv_request *request);
/* Checks for a retry. Returns 1 if this request or a later one of its slot was evaluated before;
 * the call then has the stored response or GB_KV_ESERIAL. Returns 0 for a new request, or an
 * error. */
int gb_evaluate_load_response(struct gb_evaluation *eval, struct goblin_slice key);
/* Adds an effect that stores the call's response under `key`. Returns 0 or an error. */
int gb_evaluate_store_response(struct gb_evaluation *eval, struct goblin_slice key);
/* Shortens or deletes an old stored response if space is short. Returns 0 or an error. */
int gb_evaluate_trim_response(struct gb_evaluation *eval, struct goblin_slice key);

#endif
