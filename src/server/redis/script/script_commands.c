/* EVAL, EVALSHA and SCRIPT. */
#include <ctype.h>

#include "proto/redis/resp.h"
#include "server/redis/commands/commands.h"
#include "server/redis/script/script.h"

/* Off the loop, a script may last for seconds, so it needs one of the workers for long jobs. */
static bool begin_eval(struct gb_redis_call *call)
{
    if (!gb_script_is_supported()) {
        return gb_reply_error(call,
                              "ERR this build has no scripts: install Lua 5.1 and build again");
    }
    if (call->redis->options.no_scripts) {
        return gb_reply_error(call, "ERR scripts are disabled by --no-redis-scripts");
    }
    if (call->txn->place == GB_TXN_ON_LOOP) {
        return gb_txn_is_running(call->txn);
    }
    return gb_txn_require(call->txn, GB_TXN_ON_LONG_WORKER);
}

/* A discarded attempt cannot undo a change of the cache, so none is made on the loop. */
static bool begin(struct gb_redis_call *call)
{
    return begin_eval(call) && gb_txn_require(call->txn, GB_TXN_ON_LONG_WORKER);
}

static bool parse_sha(const struct gb_redis_call *call, size_t i, char sha[GB_SCRIPT_SHA_BYTES])
{
    size_t len = call->argv[i].len == GB_SCRIPT_SHA_BYTES - 1 ? call->argv[i].len : 0;
    for (size_t at = 0; at < len; at++) {
        sha[at] = (char)tolower(((const unsigned char *)call->argv[i].data)[at]);
    }
    sha[len] = '\0';
    return len > 0;
}

static bool parse_flags(struct gb_script *script, char *flags)
{
    static const char *const known[] = {
        "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys", ""};
    for (const char *flag = NULL; (flag = strsep(&flags, ",")) != NULL;) {
        size_t i = 0;
        while (i < GB_ARRAY_LEN(known) && strcmp(flag, known[i]) != 0) {
            i++;
        }
        if (i == GB_ARRAY_LEN(known)) {
            return gb_reply_error(script->call, "ERR Unexpected flag in script shebang: %s", flag);
        }
        script->purpose =
            i == 0 && script->purpose == GB_SCRIPT_WRITES ? GB_SCRIPT_READS : script->purpose;
    }
    return true;
}

/* Removes a first line such as "#!lua flags=no-writes", but not its end. */
static bool parse_shebang(struct gb_script *script)
{
    const char *text = script->source.data;
    char word[256];
    if (script->source.len < 2 || memcmp(text, "#!", 2) != 0) {
        return true;
    }
    const char *end = memchr(text, '\n', gb_min(script->source.len, sizeof(word)));
    if (end == NULL) {
        return gb_reply_error(script->call, "ERR Invalid script shebang");
    }
    struct goblin_slice line = {text, (size_t)(end - text)};
    script->source = (struct goblin_slice){end, script->source.len - line.len};
    enum gb_resp_status status;
    for (size_t i = 0, len = 0;
         (status = gb_resp_next_word(&line, (unsigned char *)word, &len)) == GB_RESP_MORE; i++) {
        word[len] = '\0';
        if (i == 0 && strcasecmp(word, "#!lua") != 0) {
            return gb_reply_error(script->call, "ERR Could not find scripting engine '%s'",
                                  word + 2);
        }
        if (i > 0 && !gb_has_prefix(word, "flags=")) {
            return gb_reply_error(script->call, "ERR Unknown lua shebang option: %s", word);
        }
        if (i > 0 && !parse_flags(script, word + strlen("flags="))) {
            return false;
        }
    }
    if (status != GB_RESP_DONE) {
        return gb_reply_error(script->call, "ERR Invalid engine in script shebang");
    }
    return true;
}

/* Runs the script in argument `i`, and caches it if it compiles. */
static void run_source(struct gb_script *script, size_t i)
{
    struct gb_redis_call *call = script->call;
    script->source = gb_redis_arg(call, i);
    if (script->source.len > GB_SCRIPT_MAX_BYTES) {
        gb_reply_error(call, "ERR script is too long: the limit is 512 KiB");
        return;
    }
    gb_script_hash(script->source, script->sha);
    const bool is_cached = gb_script_cache_find(call->redis->scripts, script->sha, NULL, 0) >= 0;
    if ((is_cached || begin(call)) && parse_shebang(script)) {
        gb_script_run(script);
    }
    if (script->is_valid && !is_cached &&
        !gb_script_cache_add(call->redis->scripts, script->sha, gb_redis_arg(call, i))) {
        gb_txn_fail(call->txn, -ENOMEM);
    }
}

/* Takes the locks of the declared keys first, so that the script need not start twice. */
static bool lock_keys(struct gb_redis_call *call)
{
    int64_t count = 0;
    if (!gb_redis_arg_integer(call, 2, &count)) {
        return false;
    }
    if (gb_redis_table_keys_end(call) == 0) {
        return gb_reply_error(
            call, count < 0 ? "ERR Number of keys can't be negative"
                            : "ERR Number of keys can't be greater than number of args");
    }
    if (count > 0) {
        (void)gb_redis_open(call, 3);
    }
    return true;
}

static struct gb_script script_for(struct gb_redis_call *call)
{
    bool only_reads = (call->command->flags & GB_REDIS_READS) != 0;
    return (struct gb_script){.call = call,
                              .purpose = only_reads ? GB_SCRIPT_READS : GB_SCRIPT_WRITES};
}

static void run_eval(struct gb_redis_call *call)
{
    struct gb_script script = script_for(call);
    if (lock_keys(call) && begin_eval(call)) {
        run_source(&script, 1);
    }
}

static void run_evalsha(struct gb_redis_call *call)
{
    struct gb_script script = script_for(call);
    if ((parse_sha(call, 1, script.sha) && !lock_keys(call)) || !begin_eval(call)) {
        return;
    }
    int64_t len = gb_script_cache_find(call->redis->scripts, script.sha, NULL, 0);
    void *source = NULL;
    if (len >= 0) {
        source = gb_txn_alloc(call->txn, &call->heap, (size_t)len);
    }
    script.source = (struct goblin_slice){source, (size_t)len};
    if (source == NULL ||
        gb_script_cache_find(call->redis->scripts, script.sha, source, (size_t)len) != len) {
        gb_reply_error(call, "NOSCRIPT No matching script.");
    } else if (parse_shebang(&script)) {
        gb_script_run(&script);
    }
}

static void run_load(struct gb_redis_call *call)
{
    if (begin(call)) {
        run_source(&(struct gb_script){.call = call, .purpose = GB_SCRIPT_COMPILES}, 2);
    }
}

static void run_exists(struct gb_redis_call *call)
{
    if (!begin(call)) {
        return;
    }
    gb_reply_array(call, call->argc - 2);
    for (size_t i = 2; i < call->argc; i++) {
        char sha[GB_SCRIPT_SHA_BYTES];
        gb_reply_integer(call, parse_sha(call, i, sha) &&
                                   gb_script_cache_find(call->redis->scripts, sha, NULL, 0) >= 0);
    }
}

static void run_flush(struct gb_redis_call *call)
{
    if (call->argc > 3 || (call->argc == 3 && !gb_redis_arg_is(call, 2, "sync") &&
                           !gb_redis_arg_is(call, 2, "async"))) {
        gb_reply_error(call, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
    } else if (begin(call)) {
        gb_script_cache_clear(call->redis->scripts);
        gb_script_states_clear(call->redis->states, call->txn->loop);
        gb_reply_ok(call);
    }
}

#define EVALS (GB_REDIS_NO_SCRIPT | GB_REDIS_COUNTED_KEYS)

const struct gb_redis_command gb_redis_script_commands[] = {
    {"eval", run_eval, -3, EVALS, {3, 0, 1, 0}, 0},
    {"eval_ro", run_eval, -3, EVALS | GB_REDIS_READS, {3, 0, 1, 0}, 0},
    {"evalsha", run_evalsha, -3, EVALS, {3, 0, 1, 0}, 0},
    {"evalsha_ro", run_evalsha, -3, EVALS | GB_REDIS_READS, {3, 0, 1, 0}, 0},
    {"script", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"script|exists", run_exists, -3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"script|flush", run_flush, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"script|load", run_load, 3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {},
};
