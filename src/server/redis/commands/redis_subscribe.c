/*
 * The Redis commands SUBSCRIBE, PSUBSCRIBE, UNSUBSCRIBE and PUNSUBSCRIBE, for the events of Redis
 * Sentinel only.
 *
 * In Redis, a *Sentinel* is a process that monitors servers and reports the master to clients. The
 * nodes of a Goblin cluster imitate one, so their clients subscribe to the channel +switch-master
 * to learn of a new leader. session/redis_leader.c decides when to send an event, and
 * gb_redis_send_event below formats it. Goblin has no general pub/sub, so a subscription to any
 * other channel is refused, because nothing would ever arrive there. For example, `SUBSCRIBE
 * +sdown` and `PSUBSCRIBE *` succeed, but `SUBSCRIBE news` gets an error.
 *
 * Each connection (struct gb_redis_peer) has a short list of its channels and patterns, which is
 * allocated at its first such command, and charged to the event loop's memory. Confirmations and
 * events are arrays in version 2 of the protocol, and push messages (`>`) in version 3.
 */
#include <stdlib.h>

#include "proto/redis/glob.h"
#include "server/conn/conn.h"
#include "server/redis/commands/commands.h"

#define SUBSCRIPTIONS_MAX 16u   /* for each connection */
#define NAME_BYTES        40u   /* the longest channel or pattern */
#define MATCH_STEPS       10000 /* bounds the work of matching one pattern */

enum subscription_kind { CHANNEL, PATTERN };

struct gb_redis_subscriptions {
    unsigned count;
    struct subscription {
        enum subscription_kind kind;
        size_t len;
        char name[NAME_BYTES];
    } list[SUBSCRIPTIONS_MAX];
};

static struct goblin_slice name_of(const struct subscription *subscription)
{
    return (struct goblin_slice){subscription->name, subscription->len};
}

static bool is_equal(struct goblin_slice a, struct goblin_slice b)
{
    return a.len == b.len && memcmp(a.data, b.data, a.len) == 0;
}

static bool matches_channel(enum subscription_kind kind, struct goblin_slice name,
                            const char *channel)
{
    const struct goblin_slice text = {channel, strlen(channel)};
    int64_t steps = MATCH_STEPS;
    return kind == PATTERN ? gb_glob_match(name, text, &steps) && steps >= 0 : is_equal(name, text);
}

/* Returns whether a channel or pattern matches an event of Sentinel. Some clients subscribe to an
 * event's name without its + or -. */
static bool is_event(enum subscription_kind kind, struct goblin_slice name)
{
    static const char *const events[] = {"+switch-master",
                                         "+switch-primary",
                                         "+sdown",
                                         "-sdown",
                                         "+odown",
                                         "-odown",
                                         "+slave",
                                         "+sentinel",
                                         "+reboot",
                                         "+reset-master",
                                         "+failover-end",
                                         "+slave-reconf-done",
                                         "+replica-reconf-done",
                                         "+convert-to-slave"};
    for (size_t i = 0; name.len <= NAME_BYTES && i < GB_ARRAY_LEN(events); i++) {
        if (matches_channel(kind, name, events[i]) || matches_channel(kind, name, events[i] + 1)) {
            return true;
        }
    }
    return false;
}

/* Returns the position of a subscription, or all->count if there is none. */
static unsigned find_subscription(const struct gb_redis_subscriptions *all,
                                  enum subscription_kind kind, struct goblin_slice name)
{
    unsigned i = 0;
    while (i < all->count &&
           (all->list[i].kind != kind || !is_equal(name_of(&all->list[i]), name))) {
        i++;
    }
    return i;
}

unsigned gb_redis_count_subscriptions(const struct gb_redis_peer *peer)
{
    return peer->subscriptions != NULL ? peer->subscriptions->count : 0;
}

void gb_redis_free_subscriptions(struct gb_redis_peer *peer)
{
    if (peer->subscriptions != NULL) {
        gb_loop_give_bytes(gb_conn_loop(peer->conn), sizeof(*peer->subscriptions));
        free(peer->subscriptions);
        peer->subscriptions = NULL;
    }
}

/* ---- commands ------------------------------------------------------------------------------- */

/* Allocates the connection's list of subscriptions, and returns whether the command may continue. A
 * command that has to be repeated normally has its changes discarded, but changes to this list
 * would stay. So these commands first move to a worker thread, where they are not repeated once
 * they have begun. */
static bool prepare_subscriptions(struct gb_redis_call *call)
{
    struct gb_redis_peer *peer = call->peer;
    if (call->origin != GB_REDIS_FROM_CLIENT) {
        return gb_reply_error(call, "ERR Command not allowed inside a transaction");
    }
    if (gb_txn_require(call->txn, GB_TXN_ON_WORKER) && peer->subscriptions == NULL) {
        if (!gb_loop_take_or_borrow(call->txn->loop, sizeof(*peer->subscriptions))) {
            return gb_txn_stop(call->txn, GB_TXN_NEEDS_PAUSE);
        }
        peer->subscriptions = calloc(1, sizeof(*peer->subscriptions));
        if (peer->subscriptions == NULL) {
            gb_loop_give_bytes(call->txn->loop, sizeof(*peer->subscriptions));
            gb_txn_fail(call->txn, -ENOMEM);
        }
    }
    call->client->uses_sentinel = true;
    return gb_txn_is_running(call->txn) && peer->subscriptions != NULL;
}

/* Writes the reply for one name: the command, the name, and the number of subscriptions. */
static void confirm(struct gb_redis_call *call, struct goblin_slice name)
{
    gb_reply_raw(call,
                 call->client->protocol == 3 ? GOBLIN_LITERAL(">3\r\n") : GOBLIN_LITERAL("*3\r\n"));
    gb_reply_text(call, call->command->name);
    if (name.data != NULL) {
        gb_reply_bulk(call, name);
    } else {
        gb_reply_null(call);
    }
    gb_reply_integer(call, call->peer->subscriptions->count);
}

static void run_subscribe(struct gb_redis_call *call)
{
    const enum subscription_kind kind = (enum subscription_kind)call->command->variant;
    if (!prepare_subscriptions(call)) {
        return;
    }
    /* All names are tried on a copy first, so that an error changes nothing. */
    struct gb_redis_subscriptions all = *call->peer->subscriptions;
    for (size_t i = 1; i < call->argc; i++) {
        const struct goblin_slice name = gb_redis_arg(call, i);
        const unsigned at = find_subscription(&all, kind, name);
        if (!is_event(kind, name) || at == SUBSCRIPTIONS_MAX) {
            gb_reply_error(call,
                           "ERR Goblin has no pub/sub, apart from %u subscriptions to Sentinel's "
                           "events; cannot subscribe to '%.*s'",
                           SUBSCRIPTIONS_MAX, GB_REDIS_QUOTE(call, i));
            return;
        }
        all.list[at] = (struct subscription){.kind = kind, .len = name.len};
        memcpy(all.list[at].name, name.data, name.len);
        if (at == all.count) {
            all.count++;
        }
    }
    /* The count rises name by name, because each confirmation reports the count so far. */
    struct gb_redis_subscriptions *own = call->peer->subscriptions;
    memcpy(own->list, all.list, sizeof(all.list));
    for (size_t i = 1; i < call->argc; i++) {
        own->count =
            (unsigned)gb_max(own->count, find_subscription(&all, kind, gb_redis_arg(call, i)) + 1);
        confirm(call, gb_redis_arg(call, i));
    }
}

static void unsubscribe(struct gb_redis_call *call, struct goblin_slice name)
{
    struct gb_redis_subscriptions *all = call->peer->subscriptions;
    const unsigned at =
        find_subscription(all, (enum subscription_kind)call->command->variant, name);
    if (at < all->count) {
        all->list[at] = all->list[--all->count];
    }
    confirm(call, name);
}

/* Without arguments, the command ends all subscriptions of its kind. If there are none, it still
 * confirms once, with a null name. */
static void run_unsubscribe(struct gb_redis_call *call)
{
    if (!prepare_subscriptions(call)) {
        return;
    }
    const struct gb_redis_subscriptions before = *call->peer->subscriptions;
    for (size_t i = 1; i < call->argc; i++) {
        unsubscribe(call, gb_redis_arg(call, i));
    }
    for (unsigned i = 0; call->argc == 1 && i < before.count; i++) {
        if (before.list[i].kind == (enum subscription_kind)call->command->variant) {
            unsubscribe(call, name_of(&before.list[i]));
        }
    }
    if (call->argc == 1 && call->peer->subscriptions->count == before.count) {
        confirm(call, (struct goblin_slice){});
    }
}

const struct gb_redis_command gb_redis_subscribe_commands[] = {
    {"psubscribe", run_subscribe, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, PATTERN},
    {"punsubscribe", run_unsubscribe, -1, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, PATTERN},
    {"subscribe", run_subscribe, -2, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, CHANNEL},
    {"unsubscribe", run_unsubscribe, -1, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, CHANNEL},
    {},
};

/* ---- events --------------------------------------------------------------------------------- */

static void send_bulk(struct gb_conn *conn, const char *text, size_t len)
{
    char header[GB_REPLY_HEADER_MAX];
    gb_conn_append(conn, header, gb_reply_format_header(header, '$', (int64_t)len));
    gb_conn_append(conn, text, len);
    gb_conn_append(conn, "\r\n", 2);
}

/* Sends `text` to the connection, once for each of its subscriptions that matches `channel`. */
void gb_redis_send_event(const struct gb_redis_peer *peer, const struct gb_redis_client *client,
                         const char *channel, const char *text)
{
    for (unsigned i = 0; i < gb_redis_count_subscriptions(peer); i++) {
        const struct subscription *subscription = &peer->subscriptions->list[i];
        const bool is_pattern = subscription->kind == PATTERN;
        char header[GB_REPLY_HEADER_MAX];
        if (!matches_channel(subscription->kind, name_of(subscription), channel)) {
            continue;
        }
        gb_conn_append(
            peer->conn, header,
            gb_reply_format_header(header, client->protocol == 3 ? '>' : '*', is_pattern ? 4 : 3));
        const char *type = is_pattern ? "pmessage" : "message";
        send_bulk(peer->conn, type, strlen(type));
        if (is_pattern) {
            send_bulk(peer->conn, subscription->name, subscription->len);
        }
        send_bulk(peer->conn, channel, strlen(channel));
        send_bulk(peer->conn, text, strlen(text));
    }
}
