/* The commands for the connection itself: its login, protocol, database and names. */
#include <inttypes.h>
#include <stdio.h>

#include "server/conn/conn.h"
#include "server/conn/passwords.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/redis_route.h"

struct gb_redis_client gb_redis_client_initial(const struct gb_redis *redis)
{
    return (struct gb_redis_client){.access = redis->options.auth_file != NULL ? GB_REDIS_ANONYMOUS
                                                                               : GB_REDIS_LOGGED_IN,
                                    .protocol = 2,
                                    .user = "default"};
}

static void run_echo(struct gb_redis_call *call)
{
    if (call->argc > 2) {
        gb_reply_wrong_arity(call);
    } else if (call->command->arity < 0 && call->client->protocol == 2 &&
               gb_redis_count_subscriptions(call->peer) > 0) {
        gb_reply_array(call, 2);
        gb_reply_text(call, "pong");
        gb_reply_bulk(call, call->argc == 2 ? gb_redis_arg(call, 1) : GOBLIN_LITERAL(""));
    } else if (call->argc == 2) {
        gb_reply_bulk(call, gb_redis_arg(call, 1));
    } else {
        gb_reply_status(call, "PONG");
    }
}

static void run_quit(struct gb_redis_call *call)
{
    call->client->access = GB_REDIS_LEAVING;
    gb_reply_ok(call);
}

static void run_reset(struct gb_redis_call *call)
{
    struct gb_redis_client client = gb_redis_client_initial(call->redis);
    memcpy(client.library, call->client->library, sizeof(client.library));
    memcpy(client.library_version, call->client->library_version, sizeof(client.library_version));
    *call->client = client;
    gb_redis_free_subscriptions(call->peer);
    gb_reply_status(call, "RESET");
}

static void run_select(struct gb_redis_call *call)
{
    if (gb_redis_arg_database(call, 1, &call->client->database)) {
        gb_reply_ok(call);
    }
}

static void run_read_mode(struct gb_redis_call *call)
{
    call->client->reads = call->command->variant ? GB_REDIS_READS_ANYWHERE : GB_REDIS_READS_LEADER;
    gb_reply_ok(call);
}

/* ---- names ---------------------------------------------------------------------------------- */

static bool require_valid_name(struct gb_redis_call *call, size_t i, struct goblin_slice what)
{
    const unsigned char *bytes = call->argv[i].data;
    for (size_t at = 0; at < call->argv[i].len; at++) {
        if (bytes[at] <= ' ' || bytes[at] > '~') {
            return gb_reply_error(call,
                                  "ERR %.*s cannot contain spaces, newlines or special characters.",
                                  (int)what.len, (const char *)what.data);
        }
    }
    return true;
}

/* Names only label a connection, so a long one is shortened. */
static void set_name(char *to, size_t size, struct goblin_slice name)
{
    size_t len = gb_min(name.len, size - 1);
    memcpy(to, name.data, len);
    to[len] = '\0';
}

static void run_setname(struct gb_redis_call *call)
{
    if (require_valid_name(call, 2, GOBLIN_LITERAL("Client names"))) {
        set_name(call->client->name, sizeof(call->client->name), gb_redis_arg(call, 2));
        gb_reply_ok(call);
    }
}

static void run_getname(struct gb_redis_call *call)
{
    if (call->client->name[0] != '\0') {
        gb_reply_text(call, call->client->name);
    } else {
        gb_reply_null(call);
    }
}

static void run_setinfo(struct gb_redis_call *call)
{
    struct gb_redis_client *client = call->client;
    bool is_version = gb_redis_arg_is(call, 2, "lib-ver");
    if (!is_version && !gb_redis_arg_is(call, 2, "lib-name")) {
        gb_reply_error(call, "ERR Unrecognized option '%.*s'", GB_REDIS_QUOTE(call, 2));
    } else if (require_valid_name(call, 3, gb_redis_arg(call, 2))) {
        set_name(is_version ? client->library_version : client->library,
                 is_version ? sizeof(client->library_version) : sizeof(client->library),
                 gb_redis_arg(call, 3));
        gb_reply_ok(call);
    }
}

static void run_id(struct gb_redis_call *call)
{
    gb_reply_integer(call, (int64_t)call->peer->id);
}

static void run_whoami(struct gb_redis_call *call)
{
    gb_reply_text(call, call->client->user);
}

/* Libraries expect every number, also of the features that are absent. */
static void run_info(struct gb_redis_call *call)
{
    const struct gb_redis_client *client = call->client;
    const struct gb_conn *conn = call->peer->conn;
    char text[1024];
    (void)snprintf(
        text, sizeof(text),
        "id=%" PRIu64 " addr=%s laddr=%s fd=%d name=%s age=%" PRId64 " idle=0 flags=N db=%u "
        "sub=0 psub=0 ssub=0 multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 obl=0 oll=0 omem=0 "
        "tot-mem=0 events=r cmd=client|info user=%s redir=-1 resp=%u lib-name=%s lib-ver=%s\n",
        call->peer->id, gb_conn_peer(conn), gb_conn_listener(conn)->address, gb_conn_fd(conn),
        client->name, (gb_txn_now_ms(call->txn) - call->peer->opened_ms) / 1000, client->database,
        client->user, client->protocol, client->library, client->library_version);
    gb_reply_verbatim(call, "txt", (struct goblin_slice){text, strlen(text)});
}

/* ---- logins --------------------------------------------------------------------------------- */

static bool log_in(struct gb_redis_call *call, struct goblin_slice user,
                   struct goblin_slice password)
{
    struct gb_redis *redis = call->redis;
    bool is_valid = user.len == strlen("default") && memcmp(user.data, "default", user.len) == 0;
    if (redis->options.auth_file != NULL) {
        (void)pthread_mutex_lock(&redis->passwords_lock);
        gb_passwords_reload(&redis->passwords, redis->options.auth_file, call->txn->loop->log,
                            GB_PASSWORDS_AT_LOGIN);
        is_valid = gb_passwords_check(redis->passwords, user, password);
        (void)pthread_mutex_unlock(&redis->passwords_lock);
    }
    if (!is_valid) {
        return gb_reply_error(call,
                              "WRONGPASS invalid username-password pair or user is disabled.");
    }
    call->client->access = GB_REDIS_LOGGED_IN;
    set_name(call->client->user, sizeof(call->client->user), user);
    return true;
}

static void run_auth(struct gb_redis_call *call)
{
    if (call->argc > 3) {
        gb_reply_error(call, GB_REDIS_SYNTAX);
    } else if (call->argc == 2 && call->redis->options.auth_file == NULL) {
        gb_reply_error(call, "ERR AUTH <password> called without any password configured for the "
                             "default user. Are you sure your configuration is correct?");
    } else if (log_in(call, call->argc == 3 ? gb_redis_arg(call, 1) : GOBLIN_LITERAL("default"),
                      gb_redis_arg(call, call->argc - 1))) {
        gb_reply_ok(call);
    }
}

static bool apply_hello(struct gb_redis_call *call)
{
    int64_t protocol = call->client->protocol;
    size_t password_at = 0;
    size_t name_at = 0;
    if (call->argc > 1 && !gb_resp_parse_integer(gb_redis_arg(call, 1), &protocol)) {
        return gb_reply_error(call, "ERR Protocol version is not an integer or out of range");
    }
    if (protocol != 2 && protocol != 3) {
        return gb_reply_error(call, "NOPROTO unsupported protocol version");
    }
    for (size_t i = 2; i < call->argc; i++) {
        if (gb_redis_arg_is(call, i, "auth") && i + 2 < call->argc) {
            password_at = i += 2;
        } else if (!gb_redis_arg_is(call, i, "setname") || i + 1 == call->argc) {
            return gb_reply_error(call, "ERR Syntax error in HELLO option '%.*s'",
                                  GB_REDIS_QUOTE(call, i));
        } else {
            i++;
            name_at = i;
            if (!require_valid_name(call, name_at, GOBLIN_LITERAL("Client names"))) {
                return false;
            }
        }
    }
    if (password_at != 0 &&
        !log_in(call, gb_redis_arg(call, password_at - 1), gb_redis_arg(call, password_at))) {
        return false;
    }
    if (call->client->access == GB_REDIS_ANONYMOUS) {
        return gb_reply_error(
            call, "NOAUTH HELLO must be called with the client already authenticated, otherwise "
                  "the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the "
                  "client and select the RESP protocol version at the same time");
    }
    if (name_at != 0) {
        set_name(call->client->name, sizeof(call->client->name), gb_redis_arg(call, name_at));
    }
    call->client->protocol = (uint8_t)protocol;
    return true;
}

static void reply_texts(struct gb_redis_call *call, const char *const *texts)
{
    for (; *texts != NULL; texts++) {
        gb_reply_text(call, *texts);
    }
}

static void run_hello(struct gb_redis_call *call)
{
    if (apply_hello(call)) {
        gb_reply_map(call, 7);
        reply_texts(call, (const char *const[]){"server", "redis", "version", GB_REDIS_VERSION,
                                                "proto", NULL});
        gb_reply_integer(call, call->client->protocol);
        gb_reply_text(call, "id");
        run_id(call);
        const char *mode = gb_redis_mode_name(call);
        const char *role = gb_redis_report_role(call) ? "master" : "replica";
        if (gb_redis_is_at_sentinel(call->redis, call->peer)) {
            role = "sentinel";
        }
        reply_texts(call, (const char *const[]){"mode", mode, "role", role, "modules", NULL});
        gb_reply_array(call, 0);
    }
}

#define ANYONE (GB_REDIS_NO_SCRIPT | GB_REDIS_NO_LOGIN)

const struct gb_redis_command gb_redis_client_commands[] = {
    {"acl", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"acl|whoami", run_whoami, 2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"auth", run_auth, -2, ANYONE, GB_REDIS_NO_KEY, 0},
    {"client", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"client|getname", run_getname, 2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"client|id", run_id, 2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"client|info", run_info, 2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"client|setinfo", run_setinfo, 4, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"client|setname", run_setname, 3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"echo", run_echo, 2, 0, GB_REDIS_NO_KEY, 0},
    {"hello", run_hello, -1, ANYONE, GB_REDIS_NO_KEY, 0},
    {"ping", run_echo, -1, 0, GB_REDIS_NO_KEY, 0},
    {"quit", run_quit, -1, ANYONE | GB_REDIS_NOT_QUEUED, GB_REDIS_NO_KEY, 0},
    {"readonly", run_read_mode, 1, 0, GB_REDIS_NO_KEY, 1},
    {"readwrite", run_read_mode, 1, 0, GB_REDIS_NO_KEY, 0},
    {"reset", run_reset, 1, ANYONE | GB_REDIS_NOT_QUEUED, GB_REDIS_NO_KEY, 0},
    {"select", run_select, 2, 0, GB_REDIS_NO_KEY, 0},
    {},
};
