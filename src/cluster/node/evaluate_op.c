/* The operations of a transaction. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/kv/kv_meta.h"

#define BALANCE_DIGITS 20u

/* An operation with the object that it finds. */
struct step {
    struct gb_evaluation *decision;
    const struct gb_kv_op *op;
    struct gb_overlay_object object;
    bool found;
};

static struct step look(struct gb_evaluation *decision, const struct gb_kv_op *op)
{
    struct step step = {.decision = decision, .op = op};
    step.found = gb_evaluate_find(decision, op->key, &step.object);
    return step;
}

static int emit(struct step *step, struct gb_effect *effect)
{
    effect->key = step->op->key;
    step->decision->wrote = true;
    return gb_evaluate_emit(step->decision, effect, &step->object);
}

/* Adds a result that tells of the object found, with what was asked of its bytes. */
static int report(struct step *step, int answer)
{
    struct gb_evaluation *decision = step->decision;
    unsigned wanted = answer == GOBLIN_OK ? step->op->options : 0;
    struct gb_kv_result result = {.result = answer};
    if (step->found) {
        result.info = step->object.info;
    }
    if ((wanted & (GB_KV_WANT_VALUE | GB_KV_WANT_META)) != 0) {
        bool with_value = (wanted & GB_KV_WANT_VALUE) != 0;
        struct gb_effect put;
        decision->read_bytes += (with_value ? result.info.size : 0) +
                                ((wanted & GB_KV_WANT_META) != 0 ? result.info.meta_len : 0);
        int rc = decision->read_bytes > GB_KV_BYTES_MAX + GOBLIN_META_MAX
                     ? GOBLIN_ETOOBIG
                     : gb_evaluate_fetch(decision, step->op->key, &step->object, with_value, &put);
        if (rc < 0) {
            return rc;
        }
        result.value = with_value ? put.value : result.value;
        result.meta = (wanted & GB_KV_WANT_META) != 0 ? put.meta : result.meta;
    }
    gb_call_add_result(decision->call, &result);
    return 0;
}

static int check_condition(const struct step *step)
{
    const struct gb_kv_op *op = step->op;
    if (op->condition == GOBLIN_IF_ABSENT && step->found) {
        return GOBLIN_EXISTS;
    }
    if (!step->found) {
        return op->kind == GB_KV_PUT && op->condition <= GOBLIN_IF_ABSENT ? GOBLIN_OK : GOBLIN_MISS;
    }
    return op->condition == GOBLIN_IF_VERSION && step->object.info.version != op->number
               ? GOBLIN_CHANGED
               : GOBLIN_OK;
}

int64_t gb_evaluate_expiry(const struct gb_evaluation *decision, int64_t ttl_ms)
{
    if (ttl_ms <= 0) {
        return ttl_ms == 0 ? 0 : 1;
    }
    return (int64_t)gb_min((uint64_t)(decision->time_ms + ttl_ms), GB_TIME_MS_MAX);
}

/* ---- writing ------------------------------------------------------------------------------- */

static int ttl_of_put(struct step *step, int64_t *ttl_ms)
{
    const struct gb_kv_op *op = step->op;
    *ttl_ms = (op->options & GB_KV_SET_TTL) != 0 ? op->ttl_ms : 0;
    if ((op->options & GB_KV_RESTART_TTL) == 0 || !step->found ||
        step->object.info.expires_ms == 0) {
        return 0;
    }
    struct gb_effect put;
    int rc = gb_evaluate_fetch(step->decision, op->key, &step->object, false, &put);
    if (rc < 0 && rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    /* Other protocols record no length, and a lost value has none: these keep their expiry. */
    *ttl_ms = rc < 0 ? 0 : (int64_t)gb_min(gb_kv_meta_ttl_ms(put.meta), GB_KV_TTL_MS_MAX);
    *ttl_ms = *ttl_ms != 0 ? *ttl_ms : step->object.info.expires_ms - step->decision->time_ms;
    return 0;
}

static int put(struct step *step, struct goblin_info *info)
{
    struct gb_evaluation *decision = step->decision;
    const struct gb_kv_op *op = step->op;
    unsigned char meta[GOBLIN_META_MAX];
    int64_t ttl_ms = 0;
    int rc = ttl_of_put(step, &ttl_ms);
    struct gb_effect effect = {
        .kind = GB_EFFECT_PUT,
        .meta = op->meta,
        .value = op->value,
        .info = {.version = decision->version,
                 .expires_ms = gb_evaluate_expiry(decision, ttl_ms),
                 .flags = op->flags,
                 .marks = op->marks},
    };
    if ((op->options & GB_KV_KEEP_TTL) != 0 && step->found) {
        effect.info.expires_ms = step->object.info.expires_ms;
    }
    if ((op->options & GB_KV_STAMP) != 0) {
        int64_t wall_ms = decision->time_ms + decision->node->clock.majority_offset_ms;
        effect.meta.data = meta;
        effect.meta.len =
            gb_kv_meta_stamp(meta, op->meta, wall_ms, ttl_ms > 0 ? (uint64_t)ttl_ms : 0);
    }
    rc = rc < 0 ? rc : emit(step, &effect);
    *info = effect.info;
    return rc;
}

static int amend(struct step *step)
{
    const struct gb_kv_op *op = step->op;
    struct gb_effect effect = {.kind = GB_EFFECT_AMEND, .info = step->object.info};
    struct goblin_info *info = &effect.info;
    if ((op->options & GB_KV_SET_TTL) != 0) {
        info->expires_ms = gb_evaluate_expiry(step->decision, op->ttl_ms);
    }
    info->flags = (op->options & GB_KV_SET_FLAGS) != 0 ? op->flags : info->flags;
    info->version =
        (op->options & GB_KV_NEW_VERSION) != 0 ? step->decision->version : info->version;
    info->marks = (uint8_t)((info->marks & ~op->marks_clear) | op->marks);
    return emit(step, &effect);
}

/* ---- transfers ----------------------------------------------------------------------------- */

static int read_balance(struct step *step, bool zero, uint64_t *balance)
{
    struct gb_effect put;
    *balance = 0;
    if (zero || !step->found) {
        return 0;
    }
    if (step->object.info.size == 0 || step->object.info.size > BALANCE_DIGITS) {
        return -EINVAL;
    }
    int rc = gb_evaluate_fetch(step->decision, step->op->key, &step->object, true, &put);
    for (size_t i = 0; rc == 0 && i < put.value.len; i++) {
        uint64_t digit = (uint64_t)((const unsigned char *)put.value.data)[i] - '0';
        rc = digit > 9 || *balance > (UINT64_MAX - digit) / 10 ? -EINVAL : 0;
        *balance = *balance * 10 + digit;
    }
    return rc;
}

static int book(struct gb_evaluation *decision, const struct gb_kv_op *transfer, bool credit,
                struct goblin_info *info)
{
    char text[BALANCE_DIGITS + 1];
    struct gb_kv_op op = {
        .kind = GB_KV_PUT,
        .options = GB_KV_STAMP | GB_KV_RESTART_TTL,
        .key = credit ? transfer->value : transfer->key,
    };
    struct step step = look(decision, &op);
    uint64_t balance = 0;
    bool zero = (transfer->options & (credit ? GB_KV_TO_ZERO : GB_KV_FROM_ZERO)) != 0;
    int rc = read_balance(&step, zero, &balance);
    if (rc < 0 || transfer->number > (credit ? UINT64_MAX - balance : balance)) {
        return rc < 0 ? rc : -EINVAL;
    }
    balance = credit ? balance + transfer->number : balance - transfer->number;
    op.value =
        (struct goblin_slice){text, (size_t)snprintf(text, sizeof(text), "%" PRIu64, balance)};
    return put(&step, info);
}

static int transfer(struct gb_evaluation *decision, const struct gb_kv_op *op)
{
    struct gb_kv_result result = {.result = GOBLIN_OK};
    int rc = gb_codec_equal(op->key, op->value) ? -EINVAL : book(decision, op, false, &result.info);
    rc = rc < 0 ? rc : book(decision, op, true, &result.info);
    gb_call_add_result(decision->call, &result);
    return rc;
}

int gb_evaluate_op(struct gb_evaluation *decision, size_t number)
{
    const struct gb_kv_op *op = &decision->request->ops[number];
    if (op->kind == GB_KV_TRANSFER) {
        return transfer(decision, op);
    }
    struct step step = look(decision, op);
    int answer = check_condition(&step);
    if (answer != GOBLIN_OK || op->kind == GB_KV_GET) {
        return report(&step, answer);
    }
    if (op->kind >= GB_KV_INCREASE) {
        return gb_evaluate_edit(decision, op, &step.object);
    }
    if (op->kind == GB_KV_PUT) {
        struct gb_kv_result result = {.result = GOBLIN_OK, .info = step.object.info};
        result.skipped = (decision->skips[number / 8] >> number % 8 & 1) != 0;
        int rc = result.skipped ? 0 : put(&step, &result.info);
        gb_call_add_result(decision->call, &result);
        return rc;
    }
    struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .info = step.object.info};
    int rc = report(&step, answer);
    if (rc < 0) {
        return rc;
    }
    return op->kind == GB_KV_AMEND ? amend(&step) : emit(&step, &removal);
}
