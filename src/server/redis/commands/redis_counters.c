/* The commands that add to a number in a string or in a field of a hash. */
#include <math.h>
#include <stdckdint.h>

#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

/* A number's text, and its place. */
struct counter {
    bool is_field;
    struct gb_collection hash; /* for a string, only its key */
    struct gb_member field;
    struct goblin_slice text;
    char buffer[GB_RESP_DECIMAL_MAX];
};

static bool read_counter(struct gb_redis_call *call, struct counter *out)
{
    struct gb_redis_key *key = &out->hash.key;
    out->is_field = call->command->arity == 4;
    out->text = GOBLIN_LITERAL("0");
    if (out->is_field) {
        if (!gb_collection_open(&out->hash, call, 1, GB_REDIS_HASH) ||
            !gb_collection_expect_arguments(&out->hash, 2, 2)) {
            return false;
        }
        out->field = gb_collection_find(&out->hash, gb_redis_arg(call, 2));
        if (out->field.name.data != NULL) {
            out->text = out->field.value.data != NULL ? out->field.value : GOBLIN_LITERAL("");
        }
        return true;
    }
    bool is_typed = gb_redis_find_typed(call, 1, GB_REDIS_STRING, key);
    if (!is_typed || !key->object.exists) {
        return is_typed;
    }
    size_t len = key->object.size < sizeof(out->buffer) ? key->object.size : 0;
    out->text = (struct goblin_slice){out->buffer, len};
    return gb_txn_read(call->txn, key->handle, (struct gb_txn_range){0, len, GOBLIN_GET_AUXILIARY},
                       out->buffer);
}

/* Stores the first `len` bytes of the buffer. */
static bool write_counter(struct gb_redis_call *call, struct counter *counter, size_t len)
{
    counter->text = (struct goblin_slice){counter->buffer, len};
    if (counter->is_field) {
        gb_collection_set(
            &counter->hash, &counter->field,
            (struct gb_member){.name = gb_redis_arg(call, 2), .value = counter->text});
        return gb_collection_save(&counter->hash);
    }
    const struct gb_bytes value = {.kind = GB_BYTES_TEMPORARY, .data = counter->buffer, .len = len};
    gb_txn_put(call->txn, counter->hash.key.handle, value, &counter->hash.key.object);
    return true;
}

/* The variant is the sign of the amount. */
static void run_add_integer(struct gb_redis_call *call)
{
    struct counter counter;
    int64_t amount = 1;
    int64_t number = 0;
    if (call->argc > 2 && !gb_redis_arg_integer(call, call->argc - 1, &amount)) {
        return;
    }
    if (ckd_mul(&amount, amount, call->command->variant)) {
        gb_reply_error(call, "ERR decrement would overflow");
        return;
    }
    if (!read_counter(call, &counter)) {
        return;
    }
    if (!gb_resp_parse_integer(counter.text, &number)) {
        gb_reply_error(call, counter.is_field ? "ERR hash value is not an integer"
                                              : GB_REDIS_NOT_INTEGER);
    } else if (ckd_add(&number, number, amount)) {
        gb_reply_error(call, "ERR increment or decrement would overflow");
    } else if (write_counter(call, &counter, gb_resp_format_integer(counter.buffer, number))) {
        gb_reply_integer(call, number);
    }
}

static void run_add_decimal(struct gb_redis_call *call)
{
    struct counter counter;
    long double amount = 0;
    long double number = 0;
    bool has_amount = gb_resp_parse_decimal(gb_redis_arg(call, call->argc - 1), &amount);
    /* HINCRBYFLOAT checks its amount before its key. */
    if (call->argc == 4 && (!has_amount || isinf(amount))) {
        gb_reply_error(call, has_amount ? "ERR value is NaN or Infinity" : GB_REDIS_NOT_FLOAT);
        return;
    }
    if (!read_counter(call, &counter)) {
        return;
    }
    if (!has_amount || !gb_resp_parse_decimal(counter.text, &number)) {
        gb_reply_error(call,
                       counter.is_field ? "ERR hash value is not a float" : GB_REDIS_NOT_FLOAT);
    } else if (!isfinite(number + amount)) {
        gb_reply_error(call, "ERR increment would produce NaN or Infinity");
    } else if (write_counter(call, &counter,
                             gb_resp_format_decimal(counter.buffer, number + amount))) {
        gb_reply_bulk(call, counter.text);
    }
}

const struct gb_redis_command gb_redis_counter_commands[] = {
    {"decr", run_add_integer, 2, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, -1},
    {"decrby", run_add_integer, 3, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, -1},
    {"hincrby", run_add_integer, 4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 1},
    {"hincrbyfloat", run_add_decimal, 4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 0},
    {"incr", run_add_integer, 2, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 1},
    {"incrby", run_add_integer, 3, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 1},
    {"incrbyfloat", run_add_decimal, 3, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 0},
    {},
};
