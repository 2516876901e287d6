/*
 * The Redis commands as the simulator's model (model.h) executes them.
 *
 * The search in model.c calls model_apply for each value that a key may have. That function changes
 * the value as the command would, and returns the *digest* of the expected reply: a hash that
 * wire.c computes in the same way from the real reply. The model keeps no bytes. A string is its
 * length and a polynomial hash, so that APPEND can be computed from two hashes. A collection is a
 * version number for each possible member.
 */
#include <stdio.h>
#include <string.h>

#include "base/bits.h"
#include "base/rng.h"
#include "sim/redis/model_internal.h"

#define FACTOR UINT64_C(0x100000001b3) /* a text's hash is a polynomial in this */

#define ROOT_MEMBERS_MAX 512u /* a larger collection may be split into several objects */

struct model_text model_text_of(const void *data, size_t len)
{
    struct model_text text = {.len = len};
    for (size_t i = 0; i < len; i++) {
        text.hash = text.hash * FACTOR + ((const unsigned char *)data)[i];
    }
    return text;
}

/* Computes hash(head + tail) as hash(head) * FACTOR^len(tail) + hash(tail). */
static struct model_text concatenate(struct model_text head, struct model_text tail)
{
    uint64_t power = FACTOR;
    for (uint64_t exponent = tail.len; exponent > 0; exponent /= 2) {
        if (exponent % 2 == 1) {
            head.hash *= power;
        }
        power *= power;
    }
    return (struct model_text){head.len + tail.len, head.hash + tail.hash};
}

uint64_t model_digest(char type, uint64_t content)
{
    return gb_rng_mix(gb_rng_mix(content) + (uint64_t)type);
}

uint64_t model_digest_text(char type, const char *text)
{
    return model_digest(type, model_text_of(text, strlen(text)).hash);
}

unsigned model_member_value(unsigned member, uint8_t version)
{
    return version * MODEL_MEMBERS + member;
}

static uint64_t count_members(const struct model_value *value)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < MODEL_MEMBERS; i++) {
        if (value->members[i] != 0) {
            count++;
        }
    }
    return count;
}

bool model_has_tables(const struct model_value *value)
{
    return count_members(value) > ROOT_MEMBERS_MAX;
}

uint64_t model_object_bytes(const struct model *model, const struct model_value *value,
                            bool is_full)
{
    if (model_has_tables(value) && !is_full) {
        return 16 * GB_KIB;
    }
    const uint64_t copies = value->type == MODEL_ZSET ? 2 : 1; /* by name, and by score */
    return value->text.len + copies * count_members(value) * (model->member_bytes + 32);
}

static uint64_t list_members(const struct model *model, const struct model_value *value)
{
    uint64_t sum = 0;
    for (unsigned i = 0; i < MODEL_MEMBERS; i++) {
        if (value->members[i] == 0) {
            continue;
        }
        sum += model->member_digests[i];
        if (value->type != MODEL_SET) {
            char text[16];
            (void)snprintf(text, sizeof(text), "%u", model_member_value(i, value->members[i]));
            sum += model_digest_text('$', text);
        }
    }
    return model_digest('*', sum);
}

/* Adds members, or removes them if op->version is 0. The reply is the change in their number. */
static uint64_t change_members(const struct model_op *op, struct model_value *value)
{
    const uint64_t before = count_members(value);
    memset(value->members + op->first, op->version, op->count);
    const uint64_t after = count_members(value);
    value->type = op->type;
    if (after == 0) {
        *value = (struct model_value){};
    }
    return model_digest(':', gb_max(before, after) - gb_min(before, after));
}

/* Applies a command that is for one type, to a value of that type or an absent one. */
static uint64_t apply_typed(const struct model *model, const struct model_op *op,
                            struct model_value *value)
{
    switch (op->kind) {
    case MODEL_GET:
        if (value->type == MODEL_ABSENT) {
            return model_digest('_', 0);
        }
        return model_digest('$', value->text.hash);
    case MODEL_APPEND:
        value->type = MODEL_STRING;
        value->text = concatenate(value->text, op->text);
        return model_digest(':', value->text.len);
    case MODEL_COUNT:
        return model_digest(':', count_members(value));
    case MODEL_LIST:
        return list_members(model, value);
    default:
        return change_members(op, value);
    }
}

static uint64_t apply_expiry(const struct model_op *op, struct model_value *value)
{
    const bool exists = value->type != MODEL_ABSENT;
    if (op->kind == MODEL_EXPIRETIME && value->expires_ms != 0) {
        return model_digest(':', (uint64_t)value->expires_ms);
    }
    if (op->kind == MODEL_EXPIRETIME) {
        return model_digest(':', (uint64_t)(exists ? -1 : -2));
    }
    if (!exists || (op->kind == MODEL_PERSIST && value->expires_ms == 0)) {
        return model_digest(':', 0);
    }
    value->expires_ms = op->expires_ms;
    return model_digest(':', 1);
}

uint64_t model_apply(const struct model *model, const struct model_op *op,
                     struct model_value *value)
{
    const bool exists = value->type != MODEL_ABSENT;
    switch (op->kind) {
    case MODEL_KEYS_NONE:
        return model_digest('*', 0);
    case MODEL_SET_STRING:
        *value = (struct model_value){MODEL_STRING, op->expires_ms, op->text, {}};
        return model_digest_text('+', "OK");
    case MODEL_COPY:
        return model_digest(':', exists);
    case MODEL_RENAME:
        *value = (struct model_value){};
        if (!exists) {
            return model_digest_text('-', "ERR no such key");
        }
        return model_digest_text('+', "OK");
    case MODEL_DEL:
        *value = (struct model_value){};
        return model_digest(':', exists);
    case MODEL_FLUSH:
        *value = (struct model_value){};
        return model_digest_text('+', "OK");
    case MODEL_EXPIRETIME:
    case MODEL_EXPIRE:
    case MODEL_PERSIST:
        return apply_expiry(op, value);
    default:
        break;
    }
    if (exists && value->type != op->type) {
        return model_digest_text('-', "WRONGTYPE");
    }
    return apply_typed(model, op, value);
}
