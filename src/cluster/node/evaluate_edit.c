/* Values that the leader makes from the ones before: memcached's incr, decr, append and prepend. */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/memcache/mc_write.h"

/* A number that fits the old value is padded to its length and keeps the marks, as in memcached.
 * False: the old value is no number. */
static bool count(struct gb_outbuf *out, const struct gb_kv_op *op, struct goblin_slice old,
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

static void join(struct gb_outbuf *out, const struct gb_kv_op *op, struct goblin_slice old,
                 struct goblin_info *info)
{
    gb_codec_put_raw(out, op->kind == GB_KV_PREPEND ? op->value : old);
    gb_codec_put_raw(out, op->kind == GB_KV_PREPEND ? old : op->value);
    info->marks = 0;
}

/* The old bytes may lie in the open entry, so the new ones are built apart from it. */
int gb_evaluate_edit(struct gb_evaluation *decision, const struct gb_kv_op *op,
                     const struct gb_overlay_object *object)
{
    struct gb_outbuf *out = &decision->node->body;
    struct gb_kv_result result = {.result = GOBLIN_EXISTS, .info = object->info};
    struct gb_effect effect = {.kind = GB_EFFECT_PUT, .key = op->key, .info = object->info};
    struct gb_effect old;
    bool counts = op->kind <= GB_KV_DECREASE;
    uint64_t bytes = object->info.size + op->key.len + object->info.meta_len + op->value.len;
    if (object->info.size > op->flags || decision->read_bytes + bytes > GB_KV_BYTES_MAX) {
        gb_call_add_result(decision->call, &result);
        return 0;
    }
    decision->read_bytes += bytes;
    int rc = gb_evaluate_fetch(decision, op->key, object, true, &old);
    if (rc < 0) {
        return rc;
    }
    gb_codec_reset(out);
    gb_codec_put_raw(out, old.meta);
    if (!counts) {
        join(out, op, old.value, &effect.info);
    }
    if (!counts || count(out, op, old.value, &effect.info)) {
        result.result = GOBLIN_OK;
        result.info.version = decision->version;
    }
    result.value = counts ? old.value : result.value;
    gb_call_add_result(decision->call, &result);
    if (result.result != GOBLIN_OK || out->failed) {
        return out->failed ? -ENOMEM : 0;
    }
    effect.meta = (struct goblin_slice){out->data, old.meta.len};
    effect.value = (struct goblin_slice){out->data + old.meta.len, out->len - old.meta.len};
    effect.info.version = decision->version;
    if ((op->options & GB_KV_SET_TTL) != 0) {
        effect.info.expires_ms = gb_evaluate_expiry(decision, op->ttl_ms);
    }
    decision->wrote = true;
    rc = gb_evaluate_emit(decision, &effect, object);
    gb_codec_reset(out);
    return rc;
}
