/* One request being judged: what evaluate.c shares with decide_*.c. */
#ifndef GB_CLUSTER_EVALUATE_H
#define GB_CLUSTER_EVALUATE_H

#include "cluster/node/node_internal.h"

struct gb_evaluation {
    struct gb_node *node;
    struct gb_call *call;
    const struct gb_kv_request *request;
    struct gb_call_part part; /* with an upload: the request's value is the end of a long one */
    bool writes;              /* judged after all earlier decisions, not at the applied state */
    int64_t time_ms;
    uint64_t version; /* that its writes take */
    bool wrote;
    unsigned expiries;                        /* deletes of expired objects that it puts again */
    uint64_t read_bytes;                      /* in its answer */
    unsigned char skips[GB_KV_ITEMS_MAX / 8]; /* a bit for each operation */
};

/* Whether the key has an object that has not expired. */
bool gb_evaluate_find(struct gb_evaluation *decision, struct goblin_slice key,
                      struct gb_overlay_object *object);
/* The bytes of an object that was found; they live until the next fetch or effect. 0 or an
 * error. */
int gb_evaluate_fetch(struct gb_evaluation *decision, struct goblin_slice key,
                      const struct gb_overlay_object *object, bool with_value,
                      struct gb_effect *put);
/* Adds an effect to the open entry. `before` is what gb_evaluate_find gave for its key. */
int gb_evaluate_emit(struct gb_evaluation *decision, struct gb_effect *effect,
                     const struct gb_overlay_object *before);

/* GOBLIN_OK, GOBLIN_CHANGED or an error. Marks the puts that are skipped. */
int gb_evaluate_conditions(struct gb_evaluation *decision);
/* Carries an operation out and adds its result to the answer. 0 or an error. */
int gb_evaluate_op(struct gb_evaluation *decision, size_t number);
/* The same for an edit whose condition holds of `object`. */
int gb_evaluate_edit(struct gb_evaluation *decision, const struct gb_kv_op *op,
                     const struct gb_overlay_object *object);
int64_t gb_evaluate_expiry(const struct gb_evaluation *decision, int64_t ttl_ms);

/* ---- evaluate_responses.c ------------------------------------------------------------------- */

#define GB_ANSWER_KEY_MAX (sizeof(GB_KV_INTERNAL_PREFIX) + 4 + GB_KV_CLIENT_MAX)

struct gb_usage {
    struct gb_totals all;
    struct gb_totals answers;
};

/* After all decisions so far. */
struct gb_usage gb_evaluate_usage(const struct gb_node *node);
/* Of the growth since `earlier`. -ENOSPC: the quota is used up; -EBUSY: answers take the room. */
int gb_evaluate_check_quota(const struct gb_node *node, const struct gb_usage *earlier);

struct goblin_slice gb_evaluate_response_key(unsigned char key[GB_ANSWER_KEY_MAX],
                                             const struct gb_kv_request *request);
/* 1: the request was decided before, and the call has that answer. Else 0 or an error. */
int gb_evaluate_recall(struct gb_evaluation *decision, struct goblin_slice key);
int gb_evaluate_remember(struct gb_evaluation *decision, struct goblin_slice key);
/* Shortens or deletes an old answer if room is short. 0 or an error. */
int gb_evaluate_trim_response(struct gb_evaluation *decision, struct goblin_slice key);

#endif
