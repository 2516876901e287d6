/*
 * Stores responses for retries, and enforces the quota.
 *
 * Problem: A client that gets no response repeats its write, which must not be applied twice (Raft
 * paper, section 8; Raft thesis, section 6.3). The stored responses that prevent this must not take
 * the quota away from the users' keys.
 *
 * Method: The last response for each client id and slot is an object under an internal key. It is
 * written in the same entry as the request's effects, and expires after KEPT_MS. Stored responses
 * have a *space limit*: a tenth of the quota on top of it, plus half of the quota that is unused.
 * When that is too little, long responses are replaced by a marker that the request was evaluated,
 * and then old responses are deleted.
 *
 * Invariants: A request is not evaluated again while its response or marker is stored. Neither is
 * deleted before it is KEPT_MIN_MS old. A write that does not increase the usage is never refused
 * for the quota.
 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/kv/kv_quota.h"

#define KEPT_MS     (INT64_C(1000) * 60 * 10)
#define KEPT_MIN_MS (INT64_C(1000) * 30) /* longer than any request waits at a node */
/* A longer response may be replaced by a marker. */
#define LONG_BYTES  1024u

/* ---- the quota ----------------------------------------------------------------------------- */

/* The usage and limit in one of the quota's three measures: keys, key bytes and bytes. */
struct measure {
    uint64_t all;
    uint64_t answers;
    uint64_t quota;
};
#define MEASURES 3u

static void fill_measures(const struct gb_node *node, const struct gb_quota_usage *usage,
                          struct measure out[MEASURES])
{
    const struct gb_quota *quota = &node->applied.quota;
    out[0] = (struct measure){usage->all.keys, usage->responses.keys, quota->keys};
    out[1] = (struct measure){usage->all.key_bytes, usage->responses.key_bytes,
                              quota->keys * GB_QUOTA_KEY_BYTES};
    out[2] = (struct measure){usage->all.bytes, usage->responses.bytes, quota->bytes};
}

/* Returns how much of this measure the stored responses may take. */
static uint64_t space_limit_of(const struct measure *at)
{
    uint64_t free = at->quota - gb_min(at->all - at->answers, at->quota);
    return at->quota * GB_KV_QUOTA_EXTRA_PERCENT / 100 + free / 2;
}

struct gb_quota_usage gb_evaluate_usage(const struct gb_node *node)
{
    return (struct gb_quota_usage){node->leading.state.totals, node->leading.responses};
}

static struct gb_quota_use use_of(const struct gb_totals *totals)
{
    return (struct gb_quota_use){.keys = (int64_t)totals->keys,
                                 .key_bytes = (int64_t)totals->key_bytes,
                                 .bytes = (int64_t)totals->bytes};
}

static struct gb_quota_use use_of_users(const struct gb_quota_usage *usage)
{
    return gb_kv_quota_subtract(use_of(&usage->all), use_of(&usage->responses));
}

/* Only growth is refused: of the users' objects beyond the quota, of the responses beyond their
 * space limit, or of both together beyond the quota and its extra. */
int gb_evaluate_check_quota(const struct gb_evaluation *eval, const struct gb_quota_usage *earlier)
{
    const struct gb_node *node = eval->node;
    const struct gb_quota_usage usage = gb_evaluate_usage(node);
    struct measure before[MEASURES];
    struct measure after[MEASURES];
    fill_measures(node, earlier, before);
    fill_measures(node, &usage, after);
    const struct gb_quota_use quota = {.keys = (int64_t)after[0].quota,
                                       .key_bytes = (int64_t)after[1].quota,
                                       .bytes = (int64_t)after[2].quota};
    const struct gb_quota_use growth =
        gb_kv_quota_subtract(use_of_users(&usage), use_of_users(earlier));
    if (eval->request->op_count > 0 && (eval->request->ops[0].options & GB_KV_USE_RESERVE) != 0) {
        const struct gb_quota_use excess = gb_kv_quota_subtract(use_of(&usage.all), quota);
        return gb_kv_quota_refuses(growth, excess,
                                   gb_kv_quota_reserve(quota, gb_parts_max_value(node)))
                   ? -ENOSPC
                   : 0;
    }
    if (gb_kv_quota_refuses(growth, use_of_users(&usage), quota)) {
        return -ENOSPC;
    }
    for (unsigned i = 0; i < MEASURES; i++) {
        const struct measure *at = &after[i];
        if ((at->answers > before[i].answers && at->answers > space_limit_of(at)) ||
            (at->all > before[i].all &&
             at->all * 100 > at->quota * (100 + GB_KV_QUOTA_EXTRA_PERCENT))) {
            return -EBUSY;
        }
    }
    return 0;
}

/* Returns the percentage of their space limit that stored responses take, in the fullest
 * measure. */
static uint64_t percent_taken(const struct gb_node *node)
{
    const struct gb_quota_usage usage = gb_evaluate_usage(node);
    struct measure at[MEASURES];
    uint64_t highest = 0;
    fill_measures(node, &usage, at);
    for (unsigned i = 0; i < MEASURES; i++) {
        highest = gb_max(highest, at[i].answers * 100 / gb_max(space_limit_of(&at[i]), 1));
    }
    return highest;
}

/* Returns the percentage of their space limit in bytes that stored responses would take with `more`
 * additional bytes. */
static uint64_t percent_of_bytes(const struct gb_node *node, uint64_t more)
{
    const struct gb_quota_usage usage = gb_evaluate_usage(node);
    const struct measure at = {usage.all.bytes, usage.responses.bytes, node->applied.quota.bytes};
    return (at.answers + more) * 100 / gb_max(space_limit_of(&at), 1);
}

bool gb_evaluate_needs_trim(const struct gb_node *node)
{
    return percent_taken(node) >= 60;
}

/* ---- retries ------------------------------------------------------------------------------- */

struct goblin_slice gb_evaluate_response_key(unsigned char key[GB_RESPONSE_KEY_MAX],
                                             const struct gb_kv_request *request)
{
    const size_t prefix = sizeof(GB_KV_INTERNAL_PREFIX);
    memcpy(key, GB_KV_INTERNAL_PREFIX "r", prefix);
    gb_store_le32(key + prefix, request->slot);
    memcpy(key + prefix + 4, request->client.data, request->client.len);
    return (struct goblin_slice){key, prefix + 4 + request->client.len};
}

/* The stored response's metadata is the serial number of its request. */
int gb_evaluate_load_response(struct gb_evaluation *eval, struct goblin_slice key)
{
    struct gb_overlay_object object;
    struct gb_effect put;
    if (!gb_evaluate_find(eval, key, &object)) {
        return 0;
    }
    int rc = gb_evaluate_fetch(eval, key, &object, false, &put);
    uint64_t serial = rc == 0 && put.meta.len == 8 ? gb_load_le64(put.meta.data) : 0;
    if (rc < 0 || serial < eval->request->serial) {
        return rc;
    }
    if (serial > eval->request->serial) {
        gb_call_set_status(eval->call, GB_KV_ESERIAL);
        return 1;
    }
    rc = gb_evaluate_fetch(eval, key, &object, true, &put);
    if (rc == 0) {
        gb_codec_reset(&eval->call->response);
        gb_codec_put_raw(&eval->call->response, put.value);
    }
    return rc < 0 ? rc : 1;
}

/* Emits the put of a stored response. If `response` is NULL, stores the marker instead: a retry
 * then gets GB_KV_EUNKNOWN, and is not applied again. */
static int emit_response(struct gb_evaluation *eval, struct gb_effect *effect, uint64_t serial,
                         const struct gb_outbuf *response)
{
    GB_DEV_ASSERT(eval->writes && gb_kv_is_internal(effect->key));
    unsigned char meta[8];
    struct gb_call marker = {.next = NULL};
    struct gb_overlay_object before;
    if (response == NULL) {
        gb_call_set_status(&marker, GB_KV_EUNKNOWN);
        response = &marker.response;
    }
    gb_store_le64(meta, serial);
    effect->kind = GB_EFFECT_PUT;
    effect->meta = (struct goblin_slice){meta, sizeof(meta)};
    effect->value = gb_codec_slice(response);
    (void)gb_evaluate_find(eval, effect->key, &before);
    int rc;
    if (response->failed) {
        rc = -ENOMEM;
    } else {
        rc = gb_evaluate_emit(eval, effect, &before);
    }
    effect->meta = effect->value = (struct goblin_slice){NULL, 0};
    gb_call_fini(&marker);
    return rc;
}

/* The response to a request that wrote nothing is stored too, because a late duplicate must not be
 * evaluated again. */
int gb_evaluate_store_response(struct gb_evaluation *eval, struct goblin_slice key)
{
    const struct gb_outbuf *response = &eval->call->response;
    struct gb_effect effect = {
        .key = key,
        .info = {.version = eval->version, .expires_ms = gb_clock_time_ms(eval->node) + KEPT_MS},
    };
    bool fits = response->len <= LONG_BYTES || percent_of_bytes(eval->node, response->len) <= 50;
    return emit_response(eval, &effect, eval->request->serial, fits ? response : NULL);
}

/* Returns whether a response has been stored for at least KEPT_MIN_MS. */
static bool is_old(const struct goblin_info *info, int64_t time_ms)
{
    return info->expires_ms - KEPT_MS + KEPT_MIN_MS <= time_ms;
}

int gb_evaluate_trim_response(struct gb_evaluation *eval, struct goblin_slice key)
{
    struct gb_overlay_object object;
    if (!gb_evaluate_find(eval, key, &object) || !is_old(&object.info, eval->time_ms)) {
        return 0;
    }
    struct gb_effect effect = {.kind = GB_EFFECT_DELETE, .key = key, .info = object.info};
    /* A long response becomes a marker once responses take a quarter of their space limit in bytes.
     * Any other response is deleted if the space limit is mostly used. */
    if (object.info.size <= LONG_BYTES || percent_of_bytes(eval->node, 0) < 25) {
        if (gb_evaluate_needs_trim(eval->node)) {
            return gb_evaluate_emit(eval, &effect, &object);
        }
        return 0;
    }
    struct gb_effect put;
    if (gb_evaluate_fetch(eval, key, &object, false, &put) < 0 || put.meta.len != 8) {
        return 0;
    }
    effect.info.version = eval->version;
    return emit_response(eval, &effect, gb_load_le64(put.meta.data), NULL);
}
