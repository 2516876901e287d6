/*
 * Evaluates the operations of a request: gets, puts, deletes, metadata updates, and transfers
 * between balances. Edits are in evaluate_edit.c.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/kv/kv_meta.h"

#define BALANCE_DIGITS 20u

/* An operation, with the current object under its key. */
struct op_context {
    struct gb_evaluation *eval;
    const struct gb_kv_op *op;
    struct gb_overlay_object object;
    bool found;
};

static struct op_context look_up(struct gb_evaluation *eval, const struct gb_kv_op *op)
{
    struct op_context ctx = {.eval = eval, .op = op};
    ctx.found = gb_evaluate_find(eval, op->key, &ctx.object);
    return ctx;
}

static int emit(struct op_context *ctx, struct gb_effect *effect)
{
    effect->key = ctx->op->key;
    ctx->eval->wrote = true;
    return gb_evaluate_emit(ctx->eval, effect, &ctx->object);
}

/* Adds a result with the given status to the response. It describes the object found and, on
 * success, includes the value and metadata if the operation requests them. Returns 0 or an
 * error. */
static int add_result(struct op_context *ctx, int status)
{
    struct gb_evaluation *eval = ctx->eval;
    unsigned wanted = status == GOBLIN_OK ? ctx->op->options : 0;
    struct gb_kv_result result = {.result = status};
    if (ctx->found) {
        result.info = ctx->object.info;
    }
    if ((wanted & (GB_KV_WANT_VALUE | GB_KV_WANT_META)) != 0) {
        bool with_value = (wanted & GB_KV_WANT_VALUE) != 0;
        struct gb_effect put;
        eval->read_bytes += (with_value ? result.info.size : 0) +
                            ((wanted & GB_KV_WANT_META) != 0 ? result.info.meta_len : 0);
        int rc;
        if (eval->read_bytes > GB_KV_BYTES_MAX + GOBLIN_META_MAX) {
            rc = GOBLIN_ETOOBIG;
        } else {
            rc = gb_evaluate_fetch(eval, ctx->op->key, &ctx->object, with_value, &put);
        }
        if (rc < 0) {
            return rc;
        }
        result.value = with_value ? put.value : result.value;
        result.meta = (wanted & GB_KV_WANT_META) != 0 ? put.meta : result.meta;
    }
    gb_call_add_result(eval->call, &result);
    return 0;
}

/* Checks the operation's own condition. Returns GOBLIN_OK, or the result for an operation that is
 * skipped. Only a put can proceed without an existing object. */
static int check_condition(const struct op_context *ctx)
{
    const struct gb_kv_op *op = ctx->op;
    if (op->condition == GOBLIN_IF_ABSENT && ctx->found) {
        return GOBLIN_EXISTS;
    }
    if (!ctx->found) {
        return op->kind == GB_KV_PUT && op->condition <= GOBLIN_IF_ABSENT ? GOBLIN_OK : GOBLIN_MISS;
    }
    return op->condition == GOBLIN_IF_VERSION && ctx->object.info.version != op->number
               ? GOBLIN_CHANGED
               : GOBLIN_OK;
}

int64_t gb_evaluate_expiry(const struct gb_evaluation *eval, int64_t ttl_ms)
{
    if (ttl_ms <= 0) {
        return ttl_ms == 0 ? 0 : 1;
    }
    /* Convert the start only now, because cluster time may have jumped since. The time of the
     * evaluation is no start, because it may be held. */
    const int64_t start_ms = eval->call->ttl_start_ms != 0
                                 ? eval->call->ttl_start_ms + eval->node->clock.ahead_ms
                                 : gb_clock_time_ms(eval->node);
    return (int64_t)gb_min((uint64_t)(start_ms + ttl_ms), GB_TIME_MS_MAX);
}

/* ---- writing ------------------------------------------------------------------------------- */

/* Determines a put's TTL: the given one, or with GB_KV_RESTART_TTL the one recorded in the old
 * object's metadata. Returns 0 or the error of the read. */
static int find_put_ttl(struct op_context *ctx, int64_t *ttl_ms)
{
    const struct gb_kv_op *op = ctx->op;
    *ttl_ms = (op->options & GB_KV_SET_TTL) != 0 ? op->ttl_ms : 0;
    if ((op->options & GB_KV_RESTART_TTL) == 0 || !ctx->found || ctx->object.info.expires_ms == 0) {
        return 0;
    }
    struct gb_effect put;
    int rc = gb_evaluate_fetch(ctx->eval, op->key, &ctx->object, false, &put);
    if (rc < 0 && rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    /* Objects written by other protocols record no TTL, and that of a lost value cannot be read.
     * Such objects keep their expiry time. */
    *ttl_ms = rc < 0 ? 0 : (int64_t)gb_min(gb_kv_meta_ttl_ms(put.meta), GB_KV_TTL_MS_MAX);
    if (*ttl_ms == 0) {
        const int64_t left_ms = ctx->object.info.expires_ms - gb_clock_time_ms(ctx->eval->node);
        *ttl_ms = left_ms > 0 ? left_ms : 1;
    }
    return 0;
}

/* Emits a put, and returns the new object's attributes in *info. Returns 0 or an error. */
static int emit_put(struct op_context *ctx, struct goblin_info *info)
{
    struct gb_evaluation *eval = ctx->eval;
    const struct gb_kv_op *op = ctx->op;
    unsigned char meta[GOBLIN_META_MAX];
    int64_t ttl_ms = 0;
    int rc = find_put_ttl(ctx, &ttl_ms);
    struct gb_effect effect = {
        .kind = GB_EFFECT_PUT,
        .meta = op->meta,
        .value = op->value,
        .info = {.version = eval->version,
                 .expires_ms = gb_evaluate_expiry(eval, ttl_ms),
                 .flags = op->flags,
                 .marks = op->marks},
    };
    if ((op->options & GB_KV_KEEP_TTL) != 0 && ctx->found) {
        effect.info.expires_ms = ctx->object.info.expires_ms;
    }
    if ((op->options & GB_KV_KEEP_MARKS) != 0 && ctx->found) {
        effect.info.marks |= ctx->object.info.marks;
    }
    /* Record the update time and the TTL in the metadata. */
    if ((op->options & GB_KV_STAMP) != 0) {
        int64_t wall_ms = gb_clock_time_ms(eval->node) + eval->node->clock.majority_offset_ms;
        effect.meta.data = meta;
        effect.meta.len =
            gb_kv_meta_stamp(meta, op->meta, wall_ms, ttl_ms > 0 ? (uint64_t)ttl_ms : 0);
    }
    if (rc >= 0) {
        rc = emit(ctx, &effect);
    }
    *info = effect.info;
    return rc;
}

static int emit_amend(struct op_context *ctx)
{
    const struct gb_kv_op *op = ctx->op;
    struct gb_effect effect = {.kind = GB_EFFECT_AMEND, .info = ctx->object.info};
    struct goblin_info *info = &effect.info;
    if ((op->options & GB_KV_SET_TTL) != 0) {
        info->expires_ms = gb_evaluate_expiry(ctx->eval, op->ttl_ms);
    }
    info->flags = (op->options & GB_KV_SET_FLAGS) != 0 ? op->flags : info->flags;
    info->version = (op->options & GB_KV_NEW_VERSION) != 0 ? ctx->eval->version : info->version;
    info->marks = (uint8_t)((info->marks & ~op->marks_clear) | op->marks);
    return emit(ctx, &effect);
}

/* ---- transfers ----------------------------------------------------------------------------- */

/* Parses the object's value as a decimal balance. The balance is 0 if the key is absent or `zero`
 * is set. Returns 0, -EINVAL if the value is not a 64-bit number, or the error of the read. */
static int read_balance(struct op_context *ctx, bool zero, uint64_t *balance)
{
    struct gb_effect put;
    *balance = 0;
    if (zero || !ctx->found) {
        return 0;
    }
    if (ctx->object.info.size == 0 || ctx->object.info.size > BALANCE_DIGITS) {
        return -EINVAL;
    }
    int rc = gb_evaluate_fetch(ctx->eval, ctx->op->key, &ctx->object, true, &put);
    for (size_t i = 0; rc == 0 && i < put.value.len; i++) {
        uint64_t digit = (uint64_t)((const unsigned char *)put.value.data)[i] - '0';
        rc = digit > 9 || *balance > (UINT64_MAX - digit) / 10 ? -EINVAL : 0;
        *balance = *balance * 10 + digit;
    }
    return rc;
}

/* Debits the transfer's source, or credits its destination, whose key is in transfer->value.
 * Returns 0, -EINVAL for an overdraft or an overflow, or another error. */
static int update_balance(struct gb_evaluation *eval, const struct gb_kv_op *transfer, bool credit,
                          struct goblin_info *info)
{
    char text[BALANCE_DIGITS + 1];
    struct gb_kv_op op = {
        .kind = GB_KV_PUT,
        .options = GB_KV_STAMP | GB_KV_RESTART_TTL,
        .key = credit ? transfer->value : transfer->key,
    };
    struct op_context ctx = look_up(eval, &op);
    uint64_t balance = 0;
    bool zero = (transfer->options & (credit ? GB_KV_TO_ZERO : GB_KV_FROM_ZERO)) != 0;
    int rc = read_balance(&ctx, zero, &balance);
    if (rc < 0 || transfer->number > (credit ? UINT64_MAX - balance : balance)) {
        return rc < 0 ? rc : -EINVAL;
    }
    balance = credit ? balance + transfer->number : balance - transfer->number;
    op.value =
        (struct goblin_slice){text, (size_t)snprintf(text, sizeof(text), "%" PRIu64, balance)};
    return emit_put(&ctx, info);
}

static int transfer(struct gb_evaluation *eval, const struct gb_kv_op *op)
{
    struct gb_kv_result result = {.result = GOBLIN_OK};
    int rc;
    if (gb_codec_equal(op->key, op->value)) {
        rc = -EINVAL;
    } else {
        rc = update_balance(eval, op, false, &result.info);
    }
    if (rc >= 0) {
        rc = update_balance(eval, op, true, &result.info);
    }
    gb_call_add_result(eval->call, &result);
    return rc;
}

int gb_evaluate_op(struct gb_evaluation *eval, size_t number)
{
    const struct gb_kv_op *op = &eval->request->ops[number];
    if (op->kind == GB_KV_TRANSFER) {
        return transfer(eval, op);
    }
    struct op_context ctx = look_up(eval, op);
    int status = check_condition(&ctx);
    if (status != GOBLIN_OK || op->kind == GB_KV_GET) {
        return add_result(&ctx, status);
    }
    if (op->kind >= GB_KV_INCREASE) {
        return gb_evaluate_edit(eval, op, &ctx.object);
    }
    if (op->kind == GB_KV_PUT) {
        struct gb_kv_result result = {.result = GOBLIN_OK, .info = ctx.object.info};
        result.skipped = (eval->skips[number / 8] >> number % 8 & 1) != 0;
        int rc = 0;
        if (!result.skipped) {
            rc = emit_put(&ctx, &result.info);
        }
        gb_call_add_result(eval->call, &result);
        return rc;
    }
    /* A delete or metadata update reports the object as it was before. */
    struct gb_effect removal = {.kind = GB_EFFECT_DELETE, .info = ctx.object.info};
    int rc = add_result(&ctx, status);
    if (rc < 0) {
        return rc;
    }
    if (op->kind == GB_KV_AMEND) {
        return emit_amend(&ctx);
    }
    return emit(&ctx, &removal);
}
