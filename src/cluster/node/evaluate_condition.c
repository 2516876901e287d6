/* The conditions of a transaction. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/evaluate.h"
#include "proto/kv/kv_meta.h"

static bool holds(enum gb_kv_compare compare, int order)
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

static int order_of(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

static int order_of_items(const struct gb_kv_meta_item *a, const struct gb_kv_meta_item *b)
{
    if (!a->is_text) {
        return order_of(a->number, b->number);
    }
    int order = memcmp(a->text.data, b->text.data, gb_min(a->text.len, b->text.len));
    return order != 0 ? order : order_of(a->text.len, b->text.len);
}

/* The item that the condition names, in any metadata. */
static bool find_item(const struct gb_kv_condition *condition, struct goblin_slice meta,
                      struct gb_kv_meta_item *item)
{
    uint64_t position = 0;
    for (size_t at = 0; gb_kv_meta_next(meta, &at, item);) {
        if (item->is_text == (condition->kind == GB_KV_IF_META_TEXT) &&
            position++ == condition->number) {
            return true;
        }
    }
    return false;
}

enum verdict { VERDICT_FAILS, VERDICT_HOLDS, VERDICT_NOTHING_STORED };

/* An enum verdict, or an error. */
static int compare_meta(struct gb_evaluation *decision, const struct gb_kv_condition *condition)
{
    struct gb_kv_meta_item theirs;
    struct gb_kv_meta_item stored;
    struct gb_overlay_object object;
    struct gb_effect put;
    size_t at = 0;
    if (!find_item(condition, condition->meta, &theirs)) {
        return -EINVAL;
    }
    if (!gb_evaluate_find(decision, condition->key, &object)) {
        return VERDICT_NOTHING_STORED;
    }
    int rc = gb_evaluate_fetch(decision, condition->key, &object, false, &put);
    if (rc < 0 || !gb_kv_meta_next(put.meta, &at, &stored)) {
        return rc < 0 ? rc : VERDICT_NOTHING_STORED;
    }
    if (!find_item(condition, put.meta, &stored)) {
        return -EINVAL;
    }
    return holds(condition->compare, order_of_items(&theirs, &stored)) ? VERDICT_HOLDS
                                                                       : VERDICT_FAILS;
}

/* ---- conditions on metadata, and their puts ------------------------------------------------ */

/* A request's conditions on metadata and its puts, sorted by a hash of the key. Comparing all pairs
 * would take seconds for the longest request. */
struct by_key {
    struct mention {
        uint64_t hash;
        size_t number; /* of the condition, or condition_count plus that of the put */
    } * list;
    size_t count;
};

static uint64_t hash_of(const struct gb_evaluation *decision, struct goblin_slice key)
{
    return XXH3_64bits_withSeed(key.data, key.len, decision->node->options.seed);
}

static int compare_mentions(const void *a, const void *b)
{
    const struct mention *x = a;
    const struct mention *y = b;
    return x->hash != y->hash ? order_of(x->hash, y->hash) : order_of(x->number, y->number);
}

static int sort_keys(const struct gb_evaluation *decision, struct by_key *keys)
{
    const struct gb_kv_request *request = decision->request;
    keys->list = calloc(request->condition_count + request->op_count, sizeof(*keys->list));
    if (keys->list == NULL) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < request->condition_count; i++) {
        if (request->conditions[i].kind >= GB_KV_IF_META_NUMBER) {
            keys->list[keys->count++] =
                (struct mention){hash_of(decision, request->conditions[i].key), i};
        }
    }
    for (size_t i = 0; i < request->op_count; i++) {
        if (request->ops[i].kind == GB_KV_PUT) {
            keys->list[keys->count++] = (struct mention){hash_of(decision, request->ops[i].key),
                                                         request->condition_count + i};
        }
    }
    qsort(keys->list, keys->count, sizeof(*keys->list), compare_mentions);
    return GOBLIN_OK;
}

static int judge_meta(struct gb_evaluation *decision, const struct by_key *keys, size_t number)
{
    const struct gb_kv_request *request = decision->request;
    const struct gb_kv_condition *condition = &request->conditions[number];
    const struct mention wanted = {hash_of(decision, condition->key), number};
    const struct mention *own =
        bsearch(&wanted, keys->list, keys->count, sizeof(wanted), compare_mentions);
    GB_ASSERT(own != NULL);
    for (const struct mention *at = own; at > keys->list && at[-1].hash == wanted.hash; at--) {
        if (gb_codec_equal(request->conditions[at[-1].number].key, condition->key)) {
            return -EINVAL;
        }
    }
    int verdict = compare_meta(decision, condition);
    for (const struct mention *at = own + 1;
         verdict >= 0 && at < keys->list + keys->count && at->hash == wanted.hash; at++) {
        size_t i = at->number - request->condition_count;
        if (at->number < request->condition_count ||
            !gb_codec_equal(request->ops[i].key, condition->key)) {
            continue;
        }
        if (verdict == VERDICT_HOLDS && !gb_codec_equal(request->ops[i].meta, condition->meta)) {
            return -EINVAL;
        }
        decision->skips[i / 8] |= (unsigned char)((verdict == VERDICT_FAILS) << i % 8);
    }
    return verdict < 0 ? verdict : GOBLIN_OK;
}

/* ---- all conditions ------------------------------------------------------------------------ */

static int judge_plain(struct gb_evaluation *decision, const struct gb_kv_condition *condition)
{
    struct gb_overlay_object object;
    bool found = gb_evaluate_find(decision, condition->key, &object);
    bool met = condition->kind == GB_KV_IF_ABSENT ? !found : found;
    if (met && condition->kind == GB_KV_IF_VERSION) {
        met = holds(condition->compare, order_of(object.info.version, condition->number));
    }
    return met ? GOBLIN_OK : GOBLIN_CHANGED;
}

int gb_evaluate_conditions(struct gb_evaluation *decision)
{
    struct by_key keys = {.list = NULL};
    int status = GOBLIN_OK;
    for (size_t i = 0; status == GOBLIN_OK && i < decision->request->condition_count; i++) {
        const struct gb_kv_condition *condition = &decision->request->conditions[i];
        if (condition->kind < GB_KV_IF_META_NUMBER) {
            status = judge_plain(decision, condition);
        } else {
            status = keys.list == NULL ? sort_keys(decision, &keys) : GOBLIN_OK;
            status = status < 0 ? status : judge_meta(decision, &keys, i);
        }
    }
    free(keys.list);
    return status;
}
