/*
 * Evaluates the preconditions of a request (RFC 9110, 13): If-Match, If-None-Match,
 * If-Modified-Since and If-Unmodified-Since, in the order of precedence of section 13.2.2.
 * If-Range, which comes last in that order, is in http_range.h.
 *
 * A server should evaluate them only if it would otherwise respond with success (13.2.1). The
 * caller joins a field that arrives in several lines into one list.
 *
 * Threads: any; the functions are pure.
 */
#ifndef GB_PROTO_HTTP_CONDITIONAL_H
#define GB_PROTO_HTTP_CONDITIONAL_H

#include "proto/http/http_text.h"

/* The precondition fields of a request. An absent field has `at` NULL. */
struct gb_http_conditions {
    struct gb_http_text if_match;
    struct gb_http_text if_none_match;
    struct gb_http_text if_modified_since;
    struct gb_http_text if_unmodified_since;
};

/* The current state of the target object. If `exists` is false, the other members are ignored. */
struct gb_http_validators {
    bool exists;
    bool has_modified;
    struct gb_http_text etag; /* including its quotes, and the prefix W/ if it is weak */
    int64_t modified_s;
};

/* The result of an evaluation. Each value but GB_HTTP_PROCEED is the status to respond with. */
enum gb_http_verdict {
    GB_HTTP_PROCEED = 0,
    GB_HTTP_NOT_MODIFIED = 304,
    GB_HTTP_BAD_CONDITION = 400, /* a malformed list of entity tags, on a write */
    GB_HTTP_PRECONDITION_FAILED = 412,
};

/* Evaluates ("judges") the preconditions against an object. `reading` is true for GET and HEAD, for
 * which a malformed list of entity tags matches nothing. For other methods it gives
 * GB_HTTP_BAD_CONDITION, because a wrong guess could change data. Malformed dates are ignored, as
 * the RFC requires. `now_s` resolves two-digit years. */
enum gb_http_verdict gb_http_conditional_judge(const struct gb_http_conditions *conditions,
                                               const struct gb_http_validators *validators,
                                               bool reading, int64_t now_s);

/* Returns whether the text is an entity tag: a quoted string without escapes, optionally after
 * W/. */
bool gb_http_conditional_is_etag(struct gb_http_text text);

#endif
