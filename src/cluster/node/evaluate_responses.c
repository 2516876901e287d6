/*
 * The answers that are stored for retries, and the quota that they must leave to the users' keys.
 *
 * Answers may take a tenth of the quota on top of it, and half of what is free. Where that is too
 * little, long answers give way to a note that the request was decided, and then old answers go.
 */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/node/evaluate.h"

#define KEPT_MS       (INT64_C(1000) * 60 * 10)
#define KEPT_LEAST_MS (INT64_C(1000) * 30) /* longer than any request waits at a node */
#define LONG_BYTES    1024u
#define EXTRA_PERCENT 10u

/* ---- the quota ----------------------------------------------------------------------------- */

/* What counts against a quota: keys, key bytes and bytes, each with its limit. */
struct measure {
    uint64_t all;
    uint64_t answers;
    uint64_t quota;
};
#define MEASURES 3u

static void measure(const struct gb_node *node, const struct gb_usage *usage,
                    struct measure out[MEASURES])
{
    const struct gb_quota *quota = &node->applied.quota;
    out[0] = (struct measure){usage->all.keys, usage->answers.keys, quota->keys};
    out[1] = (struct measure){usage->all.key_bytes, usage->answers.key_bytes,
                              quota->keys * GB_QUOTA_KEY_BYTES};
    out[2] = (struct measure){usage->all.bytes, usage->answers.bytes, quota->bytes};
}

static uint64_t allowance_of(const struct measure *at)
{
    uint64_t free = at->quota - gb_min(at->all - at->answers, at->quota);
    return at->quota * EXTRA_PERCENT / 100 + free / 2;
}

struct gb_usage gb_evaluate_usage(const struct gb_node *node)
{
    return (struct gb_usage){node->leading.state.totals, node->leading.answers};
}

int gb_evaluate_check_quota(const struct gb_node *node, const struct gb_usage *earlier)
{
    const struct gb_usage usage = gb_evaluate_usage(node);
    struct measure before[MEASURES];
    struct measure after[MEASURES];
    measure(node, earlier, before);
    measure(node, &usage, after);
    int rc = 0;
    for (unsigned i = 0; i < MEASURES; i++) {
        const struct measure *at = &after[i];
        uint64_t used = at->all - at->answers;
        if (used > before[i].all - before[i].answers && used > at->quota) {
            return -ENOSPC;
        }
        if ((at->answers > before[i].answers && at->answers > allowance_of(at)) ||
            (at->all > before[i].all && at->all * 100 > at->quota * (100 + EXTRA_PERCENT))) {
            rc = -EBUSY;
        }
    }
    return rc;
}

/* How much of their allowance the answers take: in the fullest measure, */
static uint64_t percent_taken(const struct gb_node *node)
{
    const struct gb_usage usage = gb_evaluate_usage(node);
    struct measure at[MEASURES];
    uint64_t most = 0;
    measure(node, &usage, at);
    for (unsigned i = 0; i < MEASURES; i++) {
        most = gb_max(most, at[i].answers * 100 / gb_max(allowance_of(&at[i]), 1));
    }
    return most;
}

/* and in bytes, with so many more. */
static uint64_t percent_of_bytes(const struct gb_node *node, uint64_t more)
{
    const struct gb_usage usage = gb_evaluate_usage(node);
    const struct measure at = {usage.all.bytes, usage.answers.bytes, node->applied.quota.bytes};
    return (at.answers + more) * 100 / gb_max(allowance_of(&at), 1);
}

bool gb_evaluate_is_crowded(const struct gb_node *node)
{
    return percent_taken(node) >= 60;
}

/* ---- retries ------------------------------------------------------------------------------- */

struct goblin_slice gb_evaluate_response_key(unsigned char key[GB_ANSWER_KEY_MAX],
                                             const struct gb_kv_request *request)
{
    const size_t prefix = sizeof(GB_KV_INTERNAL_PREFIX);
    memcpy(key, GB_KV_INTERNAL_PREFIX "r", prefix);
    gb_store_le32(key + prefix, request->slot);
    memcpy(key + prefix + 4, request->client.data, request->client.len);
    return (struct goblin_slice){key, prefix + 4 + request->client.len};
}

/* The serial number is the metadata of the stored answer. */
int gb_evaluate_recall(struct gb_evaluation *decision, struct goblin_slice key)
{
    struct gb_overlay_object object;
    struct gb_effect put;
    if (!gb_evaluate_find(decision, key, &object)) {
        return 0;
    }
    int rc = gb_evaluate_fetch(decision, key, &object, false, &put);
    uint64_t serial = rc == 0 && put.meta.len == 8 ? gb_load_le64(put.meta.data) : 0;
    if (rc < 0 || serial < decision->request->serial) {
        return rc;
    }
    if (serial > decision->request->serial) {
        gb_call_set_status(decision->call, GB_KV_ESERIAL);
        return 1;
    }
    rc = gb_evaluate_fetch(decision, key, &object, true, &put);
    if (rc == 0) {
        gb_codec_reset(&decision->call->response);
        gb_codec_put_raw(&decision->call->response, put.value);
    }
    return rc < 0 ? rc : 1;
}

/* Without `answer`, a retry is told that the outcome is unknown, and is not applied again. */
static int store(struct gb_evaluation *decision, struct gb_effect *effect, uint64_t serial,
                 const struct gb_outbuf *answer)
{
    unsigned char meta[8];
    struct gb_call note = {.next = NULL};
    struct gb_overlay_object before;
    if (answer == NULL) {
        gb_call_set_status(&note, GB_KV_EUNKNOWN);
        answer = &note.response;
    }
    gb_store_le64(meta, serial);
    effect->kind = GB_EFFECT_PUT;
    effect->meta = (struct goblin_slice){meta, sizeof(meta)};
    effect->value = gb_codec_slice(answer);
    (void)gb_evaluate_find(decision, effect->key, &before);
    int rc = answer->failed ? -ENOMEM : gb_evaluate_emit(decision, effect, &before);
    effect->meta = effect->value = (struct goblin_slice){NULL, 0};
    gb_call_fini(&note);
    return rc;
}

/* Also an answer that wrote nothing: a late duplicate must not be judged again. */
int gb_evaluate_remember(struct gb_evaluation *decision, struct goblin_slice key)
{
    const struct gb_outbuf *answer = &decision->call->response;
    struct gb_effect effect = {
        .key = key,
        .info = {.version = decision->version, .expires_ms = decision->time_ms + KEPT_MS},
    };
    bool fits = answer->len <= LONG_BYTES || percent_of_bytes(decision->node, answer->len) <= 50;
    return store(decision, &effect, decision->request->serial, fits ? answer : NULL);
}

static bool is_old(const struct goblin_info *info, int64_t time_ms)
{
    return info->expires_ms - KEPT_MS + KEPT_LEAST_MS <= time_ms;
}

int gb_evaluate_trim_response(struct gb_evaluation *decision, struct goblin_slice key)
{
    struct gb_overlay_object object;
    if (!gb_evaluate_find(decision, key, &object) || !is_old(&object.info, decision->time_ms)) {
        return 0;
    }
    struct gb_effect effect = {.kind = GB_EFFECT_DELETE, .key = key, .info = object.info};
    if (object.info.size <= LONG_BYTES || percent_of_bytes(decision->node, 0) < 25) {
        return gb_evaluate_is_crowded(decision->node) ? gb_evaluate_emit(decision, &effect, &object)
                                                      : 0;
    }
    struct gb_effect put;
    if (gb_evaluate_fetch(decision, key, &object, false, &put) < 0 || put.meta.len != 8) {
        return 0;
    }
    effect.info.version = decision->version;
    return store(decision, &effect, gb_load_le64(put.meta.data), NULL);
}
