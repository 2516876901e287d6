/*
 * Evaluates edits, which derive a new value from the old one: memcached's incr, decr, append and
 * prepend. The effect is an ordinary put of the new value.
 */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/memcache/mc_write.h"

/* Appends the increased or decreased number to `out`. An increase wraps around, and a decrease
 * stops at 0. As in memcached, a number that fits in the old value is padded to its length and
 * keeps the marks. Returns false if the old value is not a number. */
static bool write_number(struct gb_outbuf *out, const struct gb_kv_op *op, struct goblin_slice old,
                         struct goblin_info *info)
{
    uint64_t number = 0;
    uint64_t delta = gb_load_le64(op->value.data);
    char text[GB_MC_NUMBER_MAX];
    if (gb_mc_read_unsigned((struct gb_mc_text){old.data, old.len}, UINT64_MAX, &number) < 0) {
        return false;
    }
    number = op->kind == GB_KV_INCREASE ? number + delta : number - gb_min(number, delta);
    size_t len = (size_t)(gb_mc_write_unsigned(text, number) - text);
    unsigned char *to = gb_codec_extend(out, gb_max(len, old.len));
    if (to != NULL) {
        memset(to, ' ', old.len);
        memcpy(to, text, len);
    }
    info->marks = len <= old.len ? info->marks : 0;
    return true;
}

static void concatenate(struct gb_outbuf *out, const struct gb_kv_op *op, struct goblin_slice old,
                        struct goblin_info *info)
{
    gb_codec_put_raw(out, op->kind == GB_KV_PREPEND ? op->value : old);
    gb_codec_put_raw(out, op->kind == GB_KV_PREPEND ? old : op->value);
    info->marks = 0;
}

/* The old bytes may be in the open entry, which moves when it grows. So the new metadata and value
 * are built in node->body. */
int gb_evaluate_edit(struct gb_evaluation *eval, const struct gb_kv_op *op,
                     const struct gb_overlay_object *object)
{
    struct gb_outbuf *out = &eval->node->body;
    struct gb_kv_result result = {.result = GOBLIN_EXISTS, .info = object->info};
    struct gb_effect effect = {.kind = GB_EFFECT_PUT, .key = op->key, .info = object->info};
    struct gb_effect old;
    bool is_arithmetic = op->kind <= GB_KV_DECREASE;
    uint64_t bytes = object->info.size + op->key.len + object->info.meta_len + op->value.len;
    /* For an edit, op->flags limits the old value's size. Beyond a limit, the result is
     * GOBLIN_EXISTS. */
    if (object->info.size > op->flags || eval->read_bytes + bytes > GB_KV_BYTES_MAX) {
        eval->declined_edits++;
        gb_call_add_result(eval->call, &result);
        return 0;
    }
    eval->read_bytes += bytes;
    int rc = gb_evaluate_fetch(eval, op->key, object, true, &old);
    if (rc < 0) {
        return rc;
    }
    gb_codec_reset(out);
    gb_codec_put_raw(out, old.meta);
    if (!is_arithmetic) {
        concatenate(out, op, old.value, &effect.info);
    }
    if (!is_arithmetic || write_number(out, op, old.value, &effect.info)) {
        result.result = GOBLIN_OK;
        result.info.version = eval->version;
    }
    if (result.result != GOBLIN_OK) {
        eval->declined_edits++;
    }
    /* An increase or decrease returns the old value. */
    result.value = is_arithmetic ? old.value : result.value;
    gb_call_add_result(eval->call, &result);
    if (result.result != GOBLIN_OK || out->failed) {
        return out->failed ? -ENOMEM : 0;
    }
    effect.meta = (struct goblin_slice){out->data, old.meta.len};
    effect.value = (struct goblin_slice){out->data + old.meta.len, out->len - old.meta.len};
    effect.info.version = eval->version;
    if ((op->options & GB_KV_SET_TTL) != 0) {
        effect.info.expires_ms = gb_evaluate_expiry(eval, op->ttl_ms);
    }
    eval->wrote = true;
    rc = gb_evaluate_emit(eval, &effect, object);
    gb_codec_reset(out);
    return rc;
}
