/* One request being judged: what decide.c shares with decide_op.c and decide_condition.c. */
#ifndef GB_CLUSTER_DECIDE_H
#define GB_CLUSTER_DECIDE_H

#include "cluster/node_internal.h"

struct gb_decision {
    struct gb_node *node;
    struct gb_call *call;
    const struct gb_kv_request *request;
    struct gb_call_part part; /* with an upload: the request's value is the end of a long one */
    bool writes;              /* judged after all earlier decisions, not at the applied state */
    int64_t time_ms;
    uint64_t version; /* that its writes take */
    bool wrote;
    uint64_t read_bytes;                      /* in its answer */
    unsigned char skips[GB_KV_ITEMS_MAX / 8]; /* a bit for each operation */
};

/* Whether the key has an object that has not expired. */
bool gb_decide_find(struct gb_decision *decision, struct goblin_slice key,
                    struct gb_overlay_object *object);
/* The bytes of an object that was found; they live until the next fetch or effect. 0 or an
 * error. */
int gb_decide_fetch(struct gb_decision *decision, struct goblin_slice key,
                    const struct gb_overlay_object *object, bool with_value, struct gb_effect *put);
/* Adds an effect to the open entry. `before` is what gb_decide_find gave for its key. */
int gb_decide_emit(struct gb_decision *decision, struct gb_effect *effect,
                   const struct gb_overlay_object *before);

/* GOBLIN_OK, GOBLIN_CHANGED or an error. Marks the puts that are skipped. */
int gb_decide_conditions(struct gb_decision *decision);
/* Carries an operation out and adds its result to the answer. 0 or an error. */
int gb_decide_op(struct gb_decision *decision, size_t number);

#endif
