/*
 * Translates the entries and preconditions of package goblin.proto into the operations and
 * conditions of proto/kv/kv.h, and results in the other direction. grpc_kv.h states the
 * conventions.
 */
#include "base/bits.h"
#include "base/utf8.h"
#include "generated/goblin_kv.pb-c.h"
#include "proto/kv/kv_meta.h"
#include "server/grpc/grpc_kv.h"

#define TOO_COMPLEX "the request has too many fields"

/* Encodes user-defined metadata (numbers and texts) in its stored format, in the arena. Returns
 * NULL, or an error text. */
static const char *to_meta(struct goblin_slice *out, const Goblin__Proto__UserDefinedMeta *meta,
                           struct gb_rpc_arena *arena)
{
    *out = (struct goblin_slice){NULL, 0};
    if (meta == NULL || meta->n_uintfield + meta->n_strfield == 0) {
        return NULL;
    }
    /* The format of http_meta.h: a 2-byte header, 3 bytes before each item, and 8 bytes for a
     * number. */
    size_t size = 2 + 11 * meta->n_uintfield + 3 * meta->n_strfield;
    for (size_t i = 0; i < meta->n_strfield; i++) {
        if (!gb_utf8_is_valid(meta->strfield[i].data, meta->strfield[i].len)) {
            return "udfMeta.strField is not UTF-8";
        }
        size += meta->strfield[i].len;
    }
    if (size > GB_KV_META_USER_MAX) {
        return "udfMeta is too large: an object's metadata is at most 4,096 bytes";
    }
    unsigned char *bytes = gb_rpc_alloc(arena, 1, size);
    if (bytes == NULL) {
        return TOO_COMPLEX;
    }
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, bytes, size);
    for (size_t i = 0; i < meta->n_uintfield; i++) {
        gb_kv_meta_add_number(&writer, meta->uintfield[i]);
    }
    for (size_t i = 0; i < meta->n_strfield; i++) {
        gb_kv_meta_add_text(&writer, gb_rpc_slice(meta->strfield[i]));
    }
    *out = (struct goblin_slice){bytes, writer.len};
    return NULL;
}

const char *gb_grpc_to_put(struct gb_kv_op *op, const Goblin__Proto__Write__Entry *entry,
                           struct gb_rpc_arena *arena)
{
    if (entry == NULL) {
        return "the request has no entry";
    }
    /* A put that enables the TTL but gives none restarts the key's current TTL. */
    bool restarts = entry->enablettl && entry->ttl == 0;
    *op = (struct gb_kv_op){
        .kind = GB_KV_PUT,
        .options = GB_KV_STAMP | (restarts ? GB_KV_RESTART_TTL : GB_KV_SET_TTL),
        .key = gb_rpc_slice(entry->key),
        .value = gb_rpc_slice(entry->value),
        .ttl_ms = entry->enablettl ? (int64_t)entry->ttl * 1000 : 0,
    };
    return to_meta(&op->meta, entry->udfmeta, arena);
}

const char *gb_grpc_to_delete(struct gb_kv_op *op, const Goblin__Proto__Remove__Entry *entry,
                              unsigned delete_options)
{
    if (entry == NULL) {
        return "the request has no entry";
    }
    *op = (struct gb_kv_op){
        .kind = GB_KV_DELETE,
        .options = delete_options,
        .key = gb_rpc_slice(entry->key),
        .number = entry->version,
    };
    if (entry->version != 0) {
        op->condition = GOBLIN_IF_VERSION;
    }
    return NULL;
}

const char *gb_grpc_to_op(struct gb_kv_op *op, const Goblin__Proto__ReadWrite__Entry *entry,
                          unsigned read_options, unsigned delete_options,
                          struct gb_rpc_arena *arena)
{
    switch (entry->kind_case) {
    case GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY:
        return gb_grpc_to_put(op, entry->writeentry, arena);
    case GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_REMOVE_ENTRY:
        return gb_grpc_to_delete(op, entry->removeentry, delete_options);
    case GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_READ_ENTRY:
        *op = (struct gb_kv_op){
            .kind = GB_KV_GET,
            .options = read_options,
            .key = gb_rpc_slice(entry->readentry->key),
        };
        return NULL;
    default:
        return "an entry is empty";
    }
}

static const char *to_compare(enum gb_kv_compare *out, Goblin__Proto__Precondition__CompareOp op)
{
    static const enum gb_kv_compare compares[] = {GB_KV_EQUAL, GB_KV_GREATER, GB_KV_LESS,
                                                  GB_KV_NOT_EQUAL};
    if ((unsigned)op > GOBLIN__PROTO__PRECONDITION__COMPARE_OP__NOT_EQUAL) {
        return "a condition has an unknown operator";
    }
    *out = compares[op];
    return NULL;
}

/* Translates a condition that compares the number or text at position `pos` of the given metadata
 * with the stored one. */
static const char *to_meta_condition(struct gb_kv_condition *condition,
                                     const Goblin__Proto__Precondition__UserMetaCondition *message,
                                     struct gb_rpc_arena *arena)
{
    const Goblin__Proto__UserDefinedMeta *meta = message->udfmeta;
    bool is_text = message->metatype == GOBLIN__PROTO__PRECONDITION__UDF_META_TYPE__STR;
    if (!is_text && message->metatype != GOBLIN__PROTO__PRECONDITION__UDF_META_TYPE__NUM) {
        return "metaType must be NUM or STR";
    }
    if (meta == NULL || message->pos >= (is_text ? meta->n_strfield : meta->n_uintfield)) {
        return "a condition's pos is outside its udfMeta";
    }
    condition->kind = is_text ? GB_KV_IF_META_TEXT : GB_KV_IF_META_NUMBER;
    condition->key = gb_rpc_slice(message->key);
    condition->number = message->pos;
    const char *error_text = to_compare(&condition->compare, message->op);
    return error_text != NULL ? error_text : to_meta(&condition->meta, meta, arena);
}

const char *gb_grpc_to_condition(struct gb_kv_condition *condition,
                                 const Goblin__Proto__Precondition *message,
                                 struct gb_rpc_arena *arena)
{
    *condition = (struct gb_kv_condition){};
    switch (message->kind_case) {
    case GOBLIN__PROTO__PRECONDITION__KIND_EXIST_COND:
        condition->kind = message->existcond->shouldexist ? GB_KV_IF_PRESENT : GB_KV_IF_ABSENT;
        condition->key = gb_rpc_slice(message->existcond->key);
        return NULL;
    case GOBLIN__PROTO__PRECONDITION__KIND_VERSION_COND:
        condition->kind = GB_KV_IF_VERSION;
        condition->key = gb_rpc_slice(message->versioncond->key);
        condition->number = message->versioncond->version;
        return to_compare(&condition->compare, message->versioncond->op);
    case GOBLIN__PROTO__PRECONDITION__KIND_USER_META_COND:
        return to_meta_condition(condition, message->usermetacond, arena);
    default:
        return "a condition is empty";
    }
}

/* ---- results ------------------------------------------------------------------------------- */

void gb_grpc_from_put(Goblin__Proto__Write__Result *out, const struct gb_kv_result *result)
{
    goblin__proto__write__result__init(out);
    out->code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    out->version = result->skipped ? 0 : result->info.version;
}

void gb_grpc_from_delete(Goblin__Proto__Remove__Result *out, const struct gb_kv_result *result)
{
    goblin__proto__remove__result__init(out);
    out->code = GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST;
    if (result->result == GOBLIN_OK) {
        out->code = GOBLIN__PROTO__RESPONSE_CODE__OK;
        out->version = result->info.version;
        out->value = gb_rpc_bytes(result->value);
    }
}

/* Decodes stored metadata into a message, in two passes: one counts the items, and one copies them.
 * Returns NULL if there are no user-defined items, or no memory for the message. */
static Goblin__Proto__UserDefinedMeta *from_meta(struct goblin_slice meta,
                                                 struct gb_rpc_arena *arena)
{
    struct gb_kv_meta_item item;
    size_t texts = 0;
    size_t numbers = 0;
    for (size_t at = 0; gb_kv_meta_next(meta, &at, &item);) {
        if (item.is_text) {
            texts++;
        } else {
            numbers++;
        }
    }
    Goblin__Proto__UserDefinedMeta *out =
        texts + numbers > 0 ? gb_rpc_alloc(arena, 1, sizeof(*out)) : NULL;
    if (out == NULL) {
        return NULL;
    }
    goblin__proto__user_defined_meta__init(out);
    out->uintfield = gb_rpc_alloc(arena, numbers, sizeof(*out->uintfield));
    out->strfield = gb_rpc_alloc(arena, texts, sizeof(*out->strfield));
    for (size_t at = 0; !arena->exhausted && gb_kv_meta_next(meta, &at, &item);) {
        if (item.is_text) {
            out->strfield[out->n_strfield++] = gb_rpc_bytes(item.text);
        } else {
            out->uintfield[out->n_uintfield++] = item.number;
        }
    }
    return out;
}

void gb_grpc_from_get(Goblin__Proto__Read__Result *out, const struct gb_kv_result *result,
                      struct gb_rpc_arena *arena)
{
    goblin__proto__read__result__init(out);
    out->code = GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST;
    if (result->result != GOBLIN_OK) {
        return;
    }
    out->code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    out->version = result->info.version;
    out->value = gb_rpc_bytes(result->value);
    if (result->meta.len > 0) {
        int64_t modified_ms = gb_http_meta_modified_ms(result->meta.data, result->meta.len);
        out->updatetime = modified_ms > 0 ? (uint32_t)(modified_ms / 1000) : 0;
        out->udfmeta = from_meta(result->meta, arena);
    }
}
