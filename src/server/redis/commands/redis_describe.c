/* COMMAND, which describes the table of commands. */
#include "server/redis/commands/commands.h"

/* With a NULL parent, returns whether the command is no subcommand. */
static bool is_child(const struct gb_redis_command *command, const struct gb_redis_command *parent)
{
    if (parent == NULL) {
        return strchr(command->name, '|') == NULL;
    }
    return gb_has_prefix(command->name, parent->name) && command->name[strlen(parent->name)] == '|';
}

static size_t count_children(const struct gb_redis *redis, const struct gb_redis_command *parent)
{
    size_t count = 0;
    for (size_t i = 0; i < redis->command_count; i++) {
        if (is_child(&redis->commands[i], parent)) {
            count++;
        }
    }
    return count;
}

static void describe_flags(struct gb_redis_call *call, unsigned flags)
{
    static const struct {
        unsigned bits;
        const char *name;
    } names[] = {{GB_REDIS_WRITES, "write"},     {GB_REDIS_READS, "readonly"},
                 {GB_REDIS_CREATES, "denyoom"},  {GB_REDIS_NO_SCRIPT, "noscript"},
                 {GB_REDIS_NO_LOGIN, "no_auth"}, {GB_REDIS_COUNTED_KEYS, "movablekeys"}};
    gb_reply_set(call, (uint64_t)__builtin_popcount(
                           flags & ~(unsigned)(GB_REDIS_NOT_QUEUED | GB_REDIS_UPLOADS)));
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if ((flags & names[i].bits) == names[i].bits) {
            gb_reply_status(call, names[i].name);
        }
    }
}

static void describe_children(struct gb_redis_call *call, const struct gb_redis_command *parent);

static void describe(struct gb_redis_call *call, const struct gb_redis_command *command)
{
    bool is_fixed = (command->flags & GB_REDIS_COUNTED_KEYS) == 0;
    gb_reply_array(call, 10);
    gb_reply_text(call, command->name);
    gb_reply_integer(call, command->arity);
    describe_flags(call, command->flags);
    gb_reply_integer(call, is_fixed ? command->keys.first : 0);
    gb_reply_integer(call, is_fixed ? command->keys.last : 0);
    gb_reply_integer(call, is_fixed ? command->keys.step : 0);
    for (unsigned i = 0; i < 3; i++) {
        gb_reply_set(call, 0); /* ACL categories, tips and key specifications */
    }
    describe_children(call, command);
}

static void describe_children(struct gb_redis_call *call, const struct gb_redis_command *parent)
{
    gb_reply_array(call, count_children(call->redis, parent));
    for (size_t i = 0; i < call->redis->command_count; i++) {
        if (is_child(&call->redis->commands[i], parent)) {
            describe(call, &call->redis->commands[i]);
        }
    }
}

static void run_info(struct gb_redis_call *call)
{
    if (!gb_txn_require(call->txn, GB_TXN_ON_WORKER)) {
        return;
    }
    if (call->argc <= 2) {
        describe_children(call, NULL);
        return;
    }
    gb_reply_array(call, call->argc - 2);
    for (size_t i = 2; i < call->argc; i++) {
        const struct gb_redis_command *command =
            gb_redis_table_find(call->redis, gb_redis_arg(call, i));
        if (command != NULL) {
            describe(call, command);
        } else {
            gb_reply_null(call);
        }
    }
}

static void run_count(struct gb_redis_call *call)
{
    gb_reply_integer(call, (int64_t)count_children(call->redis, NULL));
}

static void run_list(struct gb_redis_call *call)
{
    if (call->argc > 2) {
        gb_reply_error(call, "ERR Goblin does not support options of COMMAND LIST");
        return;
    }
    gb_reply_array(call, call->redis->command_count);
    for (size_t i = 0; i < call->redis->command_count; i++) {
        gb_reply_text(call, call->redis->commands[i].name);
    }
}

static void run_getkeys(struct gb_redis_call *call)
{
    struct gb_redis_call inner = {
        .redis = call->redis, .argc = call->argc - 2, .argv = call->argv + 2};
    enum gb_redis_match match = gb_redis_table_match(&inner);
    if (inner.command == NULL) {
        gb_reply_error(call, "ERR Invalid command specified");
    } else if (inner.command->keys.first == 0) {
        gb_reply_error(call, "ERR The command has no key arguments");
    } else if (match != GB_REDIS_MATCHED) {
        gb_reply_error(call, "ERR Invalid number of arguments specified for command");
    } else {
        const size_t first = (size_t)inner.command->keys.first;
        const size_t step = (size_t)inner.command->keys.step;
        const size_t end = gb_max(gb_redis_table_keys_end(&inner), first);
        gb_reply_array(call, (end - first + step - 1) / step);
        for (size_t i = first; i < end; i += step) {
            gb_reply_bulk(call, gb_redis_arg(&inner, i));
        }
    }
}

const struct gb_redis_command gb_redis_describe_commands[] = {
    {"command", NULL, -1, 0, GB_REDIS_NO_KEY, 0},
    {"command|count", run_count, 2, 0, GB_REDIS_NO_KEY, 0},
    {"command|getkeys", run_getkeys, -3, 0, GB_REDIS_NO_KEY, 0},
    {"command|info", run_info, -2, 0, GB_REDIS_NO_KEY, 0},
    {"command|list", run_list, -2, 0, GB_REDIS_NO_KEY, 0},
    {},
};
