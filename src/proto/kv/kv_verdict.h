/*
 * Summarizes a node's status for an operator, as one word and a list of reasons.
 *
 * Threads: pure functions, any thread.
 */
#ifndef GB_PROTO_KV_VERDICT_H
#define GB_PROTO_KV_VERDICT_H

#include "proto/kv/kv.h"

struct gb_kv_verdict {
    const char *word; /* "healthy", "degraded" or "no quorum" */
    char reason[640]; /* may be empty; contains no user-supplied text, quote or backslash */
};

void gb_kv_verdict_from_status(struct gb_kv_verdict *verdict, const struct gb_kv_status *status);
const char *gb_kv_verdict_health_name(enum gb_kv_health health);

#endif
