/*
 * Evaluates the conditions of a transaction (enum gb_kv_condition_kind). A failed condition on
 * presence or version fails the whole request. A failed condition on metadata only skips the puts
 * of its key.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/kv/kv_meta.h"

/* Returns whether the result of a three-way comparison satisfies `compare`. */
static bool satisfies(enum gb_kv_compare compare, int order)
{
    switch (compare) {
    case GB_KV_EQUAL:
        return order == 0;
    case GB_KV_GREATER:
        return order > 0;
    case GB_KV_LESS:
        return order < 0;
    default:
        return order != 0;
    }
}

static int compare_items(const struct gb_kv_meta_item *a, const struct gb_kv_meta_item *b)
{
    if (!a->is_text) {
        return gb_order_u64(a->number, b->number);
    }
    int order = memcmp(a->text.data, b->text.data, gb_min(a->text.len, b->text.len));
    return order != 0 ? order : gb_order_u64(a->text.len, b->text.len);
}

/* Finds the item of `meta` that the condition names: the text or number, according to the
 * condition's kind, at position condition->number among the items of that type. */
static bool find_item(const struct gb_kv_condition *condition, struct goblin_slice meta,
                      struct gb_kv_meta_item *item)
{
    uint64_t position = 0;
    for (size_t at = 0; gb_kv_meta_next(meta, &at, item);) {
        if (item->is_text != (condition->kind == GB_KV_IF_META_TEXT)) {
            continue;
        }
        if (position == condition->number) {
            return true;
        }
        position++;
    }
    return false;
}

enum condition_verdict { VERDICT_FAILS, VERDICT_HOLDS, VERDICT_NOTHING_STORED };

/* Compares the item in the condition's metadata with the same item of the stored object. Returns an
 * enum condition_verdict, -EINVAL if either side lacks the item, or the error of the read. */
static int compare_meta(struct gb_evaluation *eval, const struct gb_kv_condition *condition)
{
    struct gb_kv_meta_item given;
    struct gb_kv_meta_item stored;
    struct gb_overlay_object object;
    struct gb_effect put;
    size_t at = 0;
    if (!find_item(condition, condition->meta, &given)) {
        return -EINVAL;
    }
    if (!gb_evaluate_find(eval, condition->key, &object)) {
        return VERDICT_NOTHING_STORED;
    }
    int rc = gb_evaluate_fetch(eval, condition->key, &object, false, &put);
    if (rc < 0 || !gb_kv_meta_next(put.meta, &at, &stored)) {
        return rc < 0 ? rc : VERDICT_NOTHING_STORED;
    }
    if (!find_item(condition, put.meta, &stored)) {
        return -EINVAL;
    }
    return satisfies(condition->compare, compare_items(&given, &stored)) ? VERDICT_HOLDS
                                                                         : VERDICT_FAILS;
}

/* ---- conditions on metadata, and their puts ------------------------------------------------ */

/* A request's metadata conditions and puts, sorted by the hash of the key and then by position.
 * This finds the puts that belong to a condition; comparing all pairs would take seconds for the
 * longest request. */
struct sorted_keys {
    struct key_use {
        uint64_t hash;
        size_t number; /* the condition's position, or condition_count plus the put's position */
    } * list;
    size_t count;
};

static uint64_t hash_key(const struct gb_evaluation *eval, struct goblin_slice key)
{
    return XXH3_64bits_withSeed(key.data, key.len, eval->node->options.seed);
}

static int compare_key_uses(const void *a, const void *b)
{
    const struct key_use *x = a;
    const struct key_use *y = b;
    return x->hash != y->hash ? gb_order_u64(x->hash, y->hash) : gb_order_u64(x->number, y->number);
}

static int sort_keys(const struct gb_evaluation *eval, struct sorted_keys *keys)
{
    const struct gb_kv_request *request = eval->request;
    keys->list = calloc(request->condition_count + request->op_count, sizeof(*keys->list));
    if (keys->list == NULL) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < request->condition_count; i++) {
        if (gb_kv_compares_meta(&request->conditions[i])) {
            keys->list[keys->count++] =
                (struct key_use){hash_key(eval, request->conditions[i].key), i};
        }
    }
    for (size_t i = 0; i < request->op_count; i++) {
        if (request->ops[i].kind == GB_KV_PUT) {
            keys->list[keys->count++] =
                (struct key_use){hash_key(eval, request->ops[i].key), request->condition_count + i};
        }
    }
    qsort(keys->list, keys->count, sizeof(*keys->list), compare_key_uses);
    return GOBLIN_OK;
}

/* Evaluates the metadata condition at position `number`, and marks the puts of its key as skipped
 * if it fails. Returns GOBLIN_OK or an error. */
static int check_meta_condition(struct gb_evaluation *eval, const struct sorted_keys *keys,
                                size_t number)
{
    const struct gb_kv_request *request = eval->request;
    const struct gb_kv_condition *condition = &request->conditions[number];
    const struct key_use wanted = {hash_key(eval, condition->key), number};
    const struct key_use *own =
        bsearch(&wanted, keys->list, keys->count, sizeof(wanted), compare_key_uses);
    GB_ASSERT(own != NULL);
    /* Earlier elements with the same hash are conditions. A key may have only one. */
    for (const struct key_use *at = own; at > keys->list && at[-1].hash == wanted.hash; at--) {
        if (gb_codec_equal(request->conditions[at[-1].number].key, condition->key)) {
            return -EINVAL;
        }
    }
    /* The key's puts are among the later elements with the same hash. If the condition holds, they
     * must write the metadata that it has compared. */
    int verdict = compare_meta(eval, condition);
    for (const struct key_use *at = own + 1;
         verdict >= 0 && at < keys->list + keys->count && at->hash == wanted.hash; at++) {
        size_t i = at->number - request->condition_count;
        if (at->number < request->condition_count ||
            !gb_codec_equal(request->ops[i].key, condition->key)) {
            continue;
        }
        if (verdict == VERDICT_HOLDS && !gb_codec_equal(request->ops[i].meta, condition->meta)) {
            return -EINVAL;
        }
        if (verdict == VERDICT_FAILS) {
            eval->skips[i / 8] |= (unsigned char)(1u << i % 8);
        }
    }
    return verdict < 0 ? verdict : GOBLIN_OK;
}

/* ---- all conditions ------------------------------------------------------------------------ */

/* Evaluates a condition on presence or version. Returns GOBLIN_OK or GOBLIN_CHANGED. */
static int check_plain_condition(struct gb_evaluation *eval,
                                 const struct gb_kv_condition *condition)
{
    struct gb_overlay_object object;
    bool found = gb_evaluate_find(eval, condition->key, &object);
    bool met = condition->kind == GB_KV_IF_ABSENT ? !found : found;
    if (met && condition->kind == GB_KV_IF_UNCHANGED) {
        gb_effect_shift_expiry(&object.info, eval->node->view->clock_offset_ms);
        met = (uint64_t)object.info.expires_ms == gb_load_le64(condition->meta.data);
    }
    if (met && condition->kind >= GB_KV_IF_VERSION) {
        met = satisfies(condition->compare, gb_order_u64(object.info.version, condition->number));
    }
    return met ? GOBLIN_OK : GOBLIN_CHANGED;
}

int gb_evaluate_conditions(struct gb_evaluation *eval)
{
    struct sorted_keys keys = {.list = NULL};
    int status = GOBLIN_OK;
    for (size_t i = 0; status == GOBLIN_OK && i < eval->request->condition_count; i++) {
        const struct gb_kv_condition *condition = &eval->request->conditions[i];
        if (!gb_kv_compares_meta(condition)) {
            status = check_plain_condition(eval, condition);
        } else {
            if (keys.list == NULL) {
                status = sort_keys(eval, &keys);
            } else {
                status = GOBLIN_OK;
            }
            if (status >= 0) {
                status = check_meta_condition(eval, &keys, i);
            }
        }
    }
    free(keys.list);
    return status;
}
