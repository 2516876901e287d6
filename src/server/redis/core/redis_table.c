/* Finds commands by name, and runs them. */
#include <stdlib.h>

#include "base/assert.h"
#include "server/redis/core/redis_route.h"

#define NAME_BYTES  40u
#define REPEATS_MAX 100u /* of a command that meets conflicts after the first piece */

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct gb_redis_command *)a)->name,
                  ((const struct gb_redis_command *)b)->name);
}

/* Returns the slot that has the name, or the empty one where it belongs. */
static size_t find_slot(const struct gb_redis *redis, const char *name)
{
    size_t slot = 0;
    for (const char *at = name; *at != '\0'; at++) {
        slot = slot * 31 + (unsigned char)*at;
    }
    for (;; slot++) {
        slot %= sizeof(redis->command_slots);
        unsigned number = redis->command_slots[slot];
        if (number == 0 || strcmp(redis->commands[number - 1].name, name) == 0) {
            return slot;
        }
    }
}

void gb_redis_table_build(struct gb_redis *redis, const struct gb_redis_command *const *tables)
{
    for (; *tables != NULL; tables++) {
        for (const struct gb_redis_command *row = *tables; row->name != NULL; row++) {
            GB_ASSERT(redis->command_count < GB_REDIS_COMMANDS_MAX);
            redis->commands[redis->command_count++] = *row;
        }
    }
    qsort(redis->commands, redis->command_count, sizeof(redis->commands[0]), compare_names);
    for (size_t i = 0; i < redis->command_count; i++) {
        redis->command_slots[find_slot(redis, redis->commands[i].name)] = (uint8_t)(i + 1);
    }
}

/* Appends `word` to the `len` bytes of `name`, and finds the command of that name. */
static const struct gb_redis_command *find_joined(const struct gb_redis *redis,
                                                  char name[NAME_BYTES], size_t len,
                                                  struct goblin_slice word)
{
    for (size_t i = 0; i < word.len; i++) {
        char c = ((const char *)word.data)[i];
        if (c == '\0' || len == NAME_BYTES - 1) {
            return NULL;
        }
        name[len++] = (char)(c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c);
    }
    name[len] = '\0';
    unsigned number = redis->command_slots[find_slot(redis, name)];
    return number != 0 ? &redis->commands[number - 1] : NULL;
}

const struct gb_redis_command *gb_redis_table_find(const struct gb_redis *redis,
                                                   struct goblin_slice name)
{
    char lower[NAME_BYTES];
    return find_joined(redis, lower, 0, name);
}

enum gb_redis_match gb_redis_table_match(struct gb_redis_call *call)
{
    char name[NAME_BYTES];
    size_t len = call->argv[0].len;
    const struct gb_redis_command *command =
        find_joined(call->redis, name, 0, gb_redis_arg(call, 0));
    call->command = NULL;
    if (command == NULL || strchr(command->name, '|') != NULL) {
        return GB_REDIS_UNKNOWN;
    }
    if (command->run == NULL && (call->argc > 1 || command->arity == -1)) {
        name[len] = '|';
        /* COMMAND alone stands for COMMAND INFO. */
        command = find_joined(call->redis, name, len + 1,
                              call->argc > 1 ? gb_redis_arg(call, 1) : GOBLIN_LITERAL("info"));
        if (command == NULL || call->argc == 1) {
            call->command = command;
            return command == NULL ? GB_REDIS_UNKNOWN_SUBCOMMAND : GB_REDIS_MATCHED;
        }
    }
    call->command = command;
    bool fits = command->arity > 0 ? call->argc == (size_t)command->arity
                                   : call->argc >= (size_t)-command->arity;
    return fits ? GB_REDIS_MATCHED : GB_REDIS_WRONG_ARITY;
}

size_t gb_redis_table_keys_end(const struct gb_redis_call *call)
{
    const struct gb_redis_command *command = call->command;
    size_t first = (size_t)command->keys.first;
    int64_t count = 0;
    if ((command->flags & GB_REDIS_COUNTED_KEYS) != 0) {
        bool valid = gb_resp_parse_integer(gb_redis_arg(call, first - 1), &count) && count >= 0 &&
                     (uint64_t)count <= call->argc - first;
        return valid ? first + (size_t)count : 0;
    }
    if (command->keys.last < 0) {
        return call->argc;
    }
    const size_t last = (size_t)command->keys.last;
    return first > 0 ? last + 1 : last;
}

/* Checks the lengths of the keys and values that a command may store, and announces its keys. */
static bool prepare_keys(struct gb_redis_call *call)
{
    const struct gb_redis_command *command = call->command;
    const size_t first = (size_t)command->keys.first;
    const size_t end = gb_redis_table_keys_end(call);
    const bool creates = (command->flags & GB_REDIS_CREATES) == GB_REDIS_CREATES;
    const bool is_single = end == first + 1;
    for (size_t i = first; i < end; i += (size_t)command->keys.step) {
        unsigned char buffer[GOBLIN_KEY_MAX];
        size_t value = i + (size_t)command->keys.value;
        if (creates && call->argv[i].len > GB_REDIS_KEY_MAX) {
            return gb_reply_error(call, "ERR key is too long: the limit is %zu bytes",
                                  GB_REDIS_KEY_MAX);
        }
        if (value > i && value < call->argc &&
            call->argv[value].len > call->redis->options.value_max_bytes) {
            return gb_reply_error(call, "%s", gb_reply_explain(GOBLIN_ETOOBIG));
        }
        if (!is_single) {
            gb_txn_expect_key(call->txn, gb_redis_encode_key(call->client->database,
                                                             gb_redis_arg(call, i), buffer));
        }
    }
    if (is_single && call->origin == GB_REDIS_FROM_CLIENT && command->flags == GB_REDIS_READS) {
        gb_txn_expect_single_read(call->txn);
    }
    return true;
}

void gb_redis_table_run(struct gb_redis_call *call)
{
    const struct gb_reply_mark mark = gb_reply_mark(call->reply);
    if ((call->origin == GB_REDIS_FROM_SCRIPT && !gb_redis_route_admit_inner(call)) ||
        !prepare_keys(call)) {
        return;
    }
    call->command->run(call);
    for (unsigned repeats = 0; gb_txn_resume(call->txn); repeats++) {
        if (repeats == REPEATS_MAX) {
            gb_txn_fail(call->txn, GB_TXN_EBUSY);
        }
        gb_reply_truncate(call->reply, mark);
        call->command->run(call);
    }
}
