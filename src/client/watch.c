/*
 * Watches of keys and of prefixes. prefix.c filters the events of prefix watches.
 *
 * Problem: A watch must report each key's state and then its changes in order, although its stream
 * can break at any time. The state of all keys may also be too large for one response.
 *
 * Method: retry.c reopens a broken stream. Each new stream requests the state of all keys, and
 * states that were already reported are filtered out (reported.h). If the server refuses because
 * the state does not fit a response, the stream is opened without it. Each key is then read by a
 * Get call of its own, one at a time, unless a change of that key arrives first.
 *
 * Invariants: A read and the stream can overtake each other. A read is dropped if a change of its
 * key arrived first, and a change is dropped if a read has already reported that version or a later
 * one. A change that may be older than a read of an absent key is dropped too, and the key is read
 * again. No event follows an error or goblin_client_unwatch.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/explain.h"
#include "client/client.h"
#include "client/prefix.h"
#include "client/reported.h"
#include "generated/goblin_coordination.pb-c.h"
#include "generated/goblin_kv.pb-c.h"

/* Keys per watch; a version that differs from any real state; the size of an encoded Get. */
#define KEYS_MAX   4096u
#define UNREPORTED UINT64_MAX
#define GET_BYTES  (GB_RPC_PREFIX_BYTES + GOBLIN_KEY_MAX + 16)

/* Where a key's reported state comes from. Only WATCH_KEY_BY_KEY uses the last three. */
enum key_state {
    KEY_STREAMED, /* the stream has delivered its state */
    KEY_UNREAD,
    KEY_READING,
    KEY_READ, /* read by a Get; the stream may still deliver older changes */
};

struct client_watched_key {
    ProtobufCBinaryData key;
    struct gb_reported reported;
    enum key_state state;
    /* If the reported state is from a Get that found the key absent: the latest version in its
     * response. Otherwise 0. */
    uint64_t absent_version;
};

enum watch_state {
    WATCH_ALL_AT_ONCE, /* the first response has the state of all keys */
    WATCH_KEY_BY_KEY,  /* the keys' state is read by separate Get calls */
    WATCH_PREFIX,      /* a prefix watch, which has no list of keys */
    WATCH_FAILED,      /* its error has been reported */
};

/* The one Get call at a time that a watch in WATCH_KEY_BY_KEY makes. */
struct key_read {
    struct gb_client_call call;
    struct goblin_client_watch *watch;
    struct client_watched_key *key; /* the key being read; NULL: no call is pending */
    unsigned char request[GET_BYTES];
};

struct goblin_client_watch {
    struct gb_client_call call;
    struct goblin_client_watch *next;
    struct goblin_client_watch **link; /* the list pointer that points to this watch */
    goblin_client_event_fn on_event;   /* NULL after goblin_client_unwatch */
    void *arg;
    bool active; /* `call` is pending */
    enum watch_state state;
    struct key_read *key_read;       /* NULL until the state is WATCH_KEY_BY_KEY */
    size_t next_unread;              /* no key before this index is KEY_UNREAD */
    struct client_watched_key *keys; /* sorted by compare_keys, without duplicates */
    size_t key_count;
    struct gb_prefix prefix;   /* used only in WATCH_PREFIX */
    struct gb_rpc_arena arena; /* holds the keys and the request */
};

/* Orders keys by length, then by bytes. */
static int compare_keys(const void *left, const void *right)
{
    ProtobufCBinaryData a = ((const struct client_watched_key *)left)->key;
    ProtobufCBinaryData b = ((const struct client_watched_key *)right)->key;
    if (a.len != b.len) {
        return a.len < b.len ? -1 : 1;
    }
    return memcmp(a.data, b.data, a.len);
}

/* Returns whether the application still gets events: the watch has neither failed nor been
 * unwatched. */
static bool is_reporting(const struct goblin_client_watch *watch)
{
    return watch->on_event != NULL && watch->state != WATCH_FAILED;
}

/* Reports an error as the watch's last event. */
static void fail_watch(struct goblin_client_watch *watch, int status)
{
    if (is_reporting(watch)) {
        watch->state = WATCH_FAILED;
        watch->on_event(watch->arg,
                        &(struct goblin_client_event){.status = status < 0 ? status : -EPROTO});
    }
}

/* ---- reading key by key -------------------------------------------------------------------- */

static void read_next_key(struct goblin_client_watch *watch);

/* Reports the result of a Get, unless that state has been reported already. */
static void report_read(struct goblin_client_watch *watch, struct client_watched_key *key,
                        const Goblin__Proto__Read__Result *result, uint64_t latest_version)
{
    bool exists = result->code == GOBLIN__PROTO__RESPONSE_CODE__OK;
    const struct goblin_client_event event = {
        .status = exists ? GOBLIN_OK : GOBLIN_MISS,
        .key = gb_rpc_slice(key->key),
        .value = gb_rpc_slice(result->value),
        .version = exists ? result->version : 0,
        .size = result->value.len,
    };
    key->state = KEY_READ;
    key->absent_version = exists ? 0 : latest_version;
    if (gb_reported_update(&key->reported, &event)) {
        watch->on_event(watch->arg, &event);
    }
}

/* Handles the end of a Get, and starts the next. A Get that found no node in time is repeated. */
static void on_read_done(struct gb_client_call *call, int status,
                         struct gb_client_response *response)
{
    struct key_read *key_read = (struct key_read *)call;
    struct goblin_client_watch *watch = key_read->watch;
    struct client_watched_key *key = key_read->key;
    const Goblin__Proto__Get__Response *message = response != NULL ? response->message : NULL;
    key_read->key = NULL;
    /* The result is outdated if a change or a new stream has altered the key's state meanwhile. */
    if (is_reporting(watch) && key->state == KEY_READING) {
        if (message != NULL && message->result != NULL) {
            report_read(watch, key, message->result, response->answer.latest_version);
        } else if (status == GOBLIN_CLIENT_EUNAVAILABLE) {
            key->state = KEY_UNREAD;
        } else {
            fail_watch(watch, status);
        }
    }
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
    read_next_key(watch);
}

/* Starts a Get of the next unread key, unless a Get is pending or all keys have been read. */
static void read_next_key(struct goblin_client_watch *watch)
{
    struct key_read *key_read = watch->key_read;
    if (!is_reporting(watch) || key_read->key != NULL) {
        return;
    }
    while (watch->keys[watch->next_unread].state != KEY_UNREAD) {
        if (watch->next_unread + 1 == watch->key_count) {
            return;
        }
        watch->next_unread++;
    }
    struct client_watched_key *key = &watch->keys[watch->next_unread];
    Goblin__Proto__Read__Entry entry = GOBLIN__PROTO__READ__ENTRY__INIT;
    Goblin__Proto__Get__Request message = GOBLIN__PROTO__GET__REQUEST__INIT;
    entry.key = key->key;
    message.entry = &entry;
    gb_rpc_encode(&message.base, key_read->request);
    key_read->call = (struct gb_client_call){
        .attempt = {.path = "/goblin.proto.KVStore/Get",
                    .request = {key_read->request, gb_rpc_encoded_bytes(&message.base)}},
        .response_type = &goblin__proto__get__response__descriptor,
        .done = on_read_done,
    };
    int rc = gb_retry_start(watch->call.client, &key_read->call);
    if (rc < 0) {
        fail_watch(watch, rc);
        return;
    }
    key_read->key = key;
    key->state = KEY_READING;
}

/* Starts to read all keys, because a new stream has begun. A pending read may predate the stream,
 * so its key is read again too. */
static void read_all_keys(struct goblin_client_watch *watch)
{
    for (size_t i = 0; i < watch->key_count; i++) {
        watch->keys[i].state = KEY_UNREAD;
    }
    watch->next_unread = 0;
    read_next_key(watch);
}

/* Returns whether a read has already reported this change or a later version. A delete carries the
 * version that it removed, so it is newer than a read of that same version. A read that found the
 * key absent is left to may_predate_absence. */
static bool is_outdated_change(const struct client_watched_key *key,
                               const Goblin__Proto__Watch__Change *change)
{
    bool deletes = change->eventtype == GOBLIN__PROTO__WATCH__EVENT_TYPE__DELETED;
    uint64_t read_version = key->reported.version;
    return key->state == KEY_READ &&
           (deletes ? change->version < read_version : change->version <= read_version);
}

/* Returns whether the change may be older than a read that found the key absent. Only another read
 * can tell: a node takes the latest version for its response after it has read the key. */
static bool may_predate_absence(const struct client_watched_key *key,
                                const Goblin__Proto__Watch__Change *change)
{
    return key->absent_version != 0 && change->version <= key->absent_version;
}

/* Reads the key once more. The result of a pending read of it is dropped. */
static void read_key_again(struct goblin_client_watch *watch, struct client_watched_key *key)
{
    key->state = KEY_UNREAD;
    watch->next_unread = 0;
    read_next_key(watch);
}

/* ---- the stream ---------------------------------------------------------------------------- */

/* Reports the states and changes in a response of the stream. */
static void on_response(struct gb_client_call *call, const void *arg)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    const Goblin__Proto__Watch__Response *message = arg;
    /* A stream that was opened without the keys' state begins with an empty response. */
    if (watch->state == WATCH_KEY_BY_KEY && message->n_changes == 0) {
        read_all_keys(watch);
    }
    for (size_t i = 0; i < message->n_changes && is_reporting(watch); i++) {
        const Goblin__Proto__Watch__Change *change = message->changes[i];
        bool exists = change->eventtype == GOBLIN__PROTO__WATCH__EVENT_TYPE__INIT_EXIST ||
                      change->eventtype == GOBLIN__PROTO__WATCH__EVENT_TYPE__OVERWRITTEN;
        const struct goblin_client_event event = {
            .status = exists ? GOBLIN_OK : GOBLIN_MISS,
            .key = gb_rpc_slice(change->key),
            .value = gb_rpc_slice(change->value),
            .version = exists ? change->version : 0,
            .size = change->value.len,
        };
        bool is_change = change->eventtype == GOBLIN__PROTO__WATCH__EVENT_TYPE__OVERWRITTEN;
        struct client_watched_key *key =
            bsearch(&(struct client_watched_key){.key = change->key}, watch->keys, watch->key_count,
                    sizeof(*key), compare_keys); /* a heartbeat has no key */
        if (key == NULL || is_outdated_change(key, change)) {
            continue;
        }
        if (may_predate_absence(key, change)) {
            read_key_again(watch, key);
            continue;
        }
        key->state = KEY_STREAMED;
        key->absent_version = 0;
        /* An initial state or a delete is reported only if it is new, an overwrite always. */
        if (gb_reported_update(&key->reported, &event) || is_change) {
            watch->on_event(watch->arg, &event);
        }
    }
}

static int encode_watch(struct goblin_client_watch *watch);

/* Switches the watch to WATCH_KEY_BY_KEY and opens its stream again. */
static int restart_key_by_key(struct goblin_client_watch *watch)
{
    struct goblin_client *client = watch->call.client;
    watch->state = WATCH_KEY_BY_KEY;
    watch->key_read = calloc(1, sizeof(*watch->key_read));
    if (watch->key_read == NULL) {
        return -ENOMEM;
    }
    watch->key_read->watch = watch;
    int rc = encode_watch(watch);
    watch->call.client = client;
    if (rc < 0) {
        return rc;
    }
    return gb_retry_start(client, &watch->call);
}

/* Handles the final end of the streaming call; retry.c handles broken connections. -EINVAL may mean
 * that the keys' state does not fit one response, so the watch then falls back to reading key by
 * key. */
static void on_stream_done(struct gb_client_call *call, int status,
                           struct gb_client_response *response)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
    watch->active = false;
    if (status == -EINVAL && watch->state == WATCH_ALL_AT_ONCE && is_reporting(watch)) {
        status = restart_key_by_key(watch);
        watch->active = status >= 0;
    }
    if (!watch->active) {
        fail_watch(watch, status);
    }
}

/* Copies the keys into the watch, sorts them and removes duplicates. Errors: -EINVAL, -ENOMEM. */
static int copy_keys(struct goblin_client_watch *watch, const struct goblin_slice *keys,
                     size_t count)
{
    watch->keys = gb_rpc_alloc(&watch->arena, count, sizeof(*watch->keys));
    for (size_t i = 0; i < count; i++) {
        if (keys[i].len == 0 || keys[i].len > GOBLIN_KEY_MAX) {
            return -EINVAL;
        }
        uint8_t *bytes = gb_rpc_alloc(&watch->arena, keys[i].len, 1);
        if (watch->arena.exhausted) {
            return -ENOMEM;
        }
        watch->keys[i] =
            (struct client_watched_key){{keys[i].len, memcpy(bytes, keys[i].data, keys[i].len)},
                                        {UNREPORTED, 0},
                                        KEY_STREAMED,
                                        0};
    }
    qsort(watch->keys, count, sizeof(*watch->keys), compare_keys);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || compare_keys(&watch->keys[i], &watch->keys[watch->key_count - 1]) != 0) {
            watch->keys[watch->key_count++] = watch->keys[i];
        }
    }
    return GOBLIN_OK;
}

/* Encodes the Watch request and initializes watch->call. Errors: -EMSGSIZE, -ENOMEM. */
static int encode_watch(struct goblin_client_watch *watch)
{
    Goblin__Proto__Watch__CreateRequest create = GOBLIN__PROTO__WATCH__CREATE_REQUEST__INIT;
    Goblin__Proto__Watch__Request message = GOBLIN__PROTO__WATCH__REQUEST__INIT;
    Goblin__Proto__Read__Entry *entries =
        gb_rpc_alloc(&watch->arena, watch->key_count, sizeof(*entries));
    create.entries = gb_rpc_alloc(&watch->arena, watch->key_count, sizeof(void *));
    for (size_t i = 0; i < watch->key_count && !watch->arena.exhausted; i++) {
        goblin__proto__read__entry__init(&entries[i]);
        entries[i].key = watch->keys[i].key;
        create.entries[create.n_entries++] = &entries[i];
    }
    create.retrieveonconnected = watch->state == WATCH_ALL_AT_ONCE;
    message.kind_case = GOBLIN__PROTO__WATCH__REQUEST__KIND_CREATE_REQ;
    message.createreq = &create;
    size_t size = gb_rpc_encoded_bytes(&message.base);
    if (size > GB_RPC_PREFIX_BYTES + GB_RPC_REQUEST_MAX) {
        return -EMSGSIZE;
    }
    unsigned char *body = gb_rpc_alloc(&watch->arena, size, 1);
    if (watch->arena.exhausted) {
        return -ENOMEM;
    }
    gb_rpc_encode(&message.base, body);
    watch->call = (struct gb_client_call){
        .attempt = {.path = "/goblin.proto.KVStore/Watch", .request = {body, size}},
        .response_type = &goblin__proto__watch__response__descriptor,
        .on_response = on_response,
        .done = on_stream_done,
    };
    return GOBLIN_OK;
}

/* ---- prefixes ------------------------------------------------------------------------------ */

static void report_prefix_event(void *arg, const struct goblin_client_event *event)
{
    struct goblin_client_watch *watch = arg;
    if (is_reporting(watch)) {
        watch->on_event(watch->arg, event);
    }
}

static void on_prefix_response(struct gb_client_call *call, const void *message)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    int rc = GOBLIN_OK;
    if (is_reporting(watch)) {
        rc = gb_prefix_handle_response(&watch->prefix, call->attempt_id, message);
    }
    if (rc < 0) {
        fail_watch(watch, gb_client_fail(call->client, rc));
    }
}

static int encode_prefix(struct goblin_client_watch *watch,
                         const struct goblin_client_prefix *prefix)
{
    Goblin__V1__WatchPrefixRequest message = GOBLIN__V1__WATCH_PREFIX_REQUEST__INIT;
    message.prefix = gb_rpc_bytes(prefix->prefix);
    message.keys_only = prefix->keys_only;
    size_t size = gb_rpc_encoded_bytes(&message.base);
    unsigned char *body = gb_rpc_alloc(&watch->arena, size, 1);
    if (body == NULL) {
        return -ENOMEM;
    }
    gb_rpc_encode(&message.base, body);
    watch->state = WATCH_PREFIX;
    watch->prefix = (struct gb_prefix){.report = report_prefix_event, .arg = watch};
    watch->call = (struct gb_client_call){
        .attempt = {.path = "/goblin.v1.Coordination/WatchPrefix", .request = {body, size}},
        .response_type = &goblin__v1__watch_prefix_response__descriptor,
        .on_response = on_prefix_response,
        .done = on_stream_done,
    };
    return GOBLIN_OK;
}

/* ---- creating and freeing watches ----------------------------------------------------------- */

static void destroy_watch(struct goblin_client_watch *watch)
{
    gb_prefix_fini(&watch->prefix);
    gb_rpc_arena_fini(&watch->arena);
    free(watch->key_read);
    free(watch);
}

static void link_watch(struct goblin_client_watch **list, struct goblin_client_watch *watch)
{
    watch->link = list;
    watch->next = *list;
    if (watch->next != NULL) {
        watch->next->link = &watch->next;
    }
    *list = watch;
}

static void unlink_watch(struct goblin_client_watch *watch)
{
    *watch->link = watch->next;
    if (watch->next != NULL) {
        watch->next->link = watch->link;
    }
}

/* Allocates a watch. After an error, *out is unchanged. */
static int create_watch(struct goblin_client_watch **out, struct goblin_client *client,
                        goblin_client_event_fn on_event, void *arg)
{
    if (on_event == NULL) {
        return gb_client_fail(client, -EINVAL);
    }
    if (client->watch_count == GB_CLIENT_WATCHES_MAX) {
        return gb_explain_fail(&client->last_error, -ENOSPC,
                               "a client has at most 16,384 watches; each can have 4,096 keys");
    }
    struct goblin_client_watch *watch = *out = calloc(1, sizeof(*watch));
    if (watch == NULL) {
        return gb_client_fail(client, -ENOMEM);
    }
    gb_rpc_arena_init(&watch->arena, (size_t)KEYS_MAX * GOBLIN_KEY_MAX);
    watch->on_event = on_event;
    watch->arg = arg;
    return GOBLIN_OK;
}

/* Starts the watch's call and adds the watch to the client. `encode_status` is the result of
 * preparing that call. Frees the watch after an error. */
static int start_watch(struct goblin_client_watch **out, struct goblin_client *client,
                       struct goblin_client_watch *watch, int encode_status)
{
    int rc = encode_status;
    if (encode_status >= 0) {
        rc = gb_retry_start(client, &watch->call);
    }
    if (rc < 0) {
        destroy_watch(watch);
        return gb_client_fail(client, rc);
    }
    watch->active = true;
    link_watch(&client->watches, watch);
    client->watch_count++;
    *out = watch;
    return GOBLIN_OK;
}

int goblin_client_watch(struct goblin_client_watch **out, struct goblin_client *client,
                        const struct goblin_slice *keys, size_t key_count,
                        goblin_client_event_fn on_event, void *arg)
{
    struct goblin_client_watch *watch = NULL;
    *out = NULL;
    if (key_count == 0 || key_count > KEYS_MAX) {
        return gb_client_fail(client, -EINVAL);
    }
    int rc = create_watch(&watch, client, on_event, arg);
    if (watch == NULL) {
        return rc;
    }
    rc = copy_keys(watch, keys, key_count);
    return start_watch(out, client, watch, rc < 0 ? rc : encode_watch(watch));
}

int goblin_client_watch_prefix_sized(struct goblin_client_watch **out, struct goblin_client *client,
                                     const struct goblin_client_prefix *prefix,
                                     goblin_client_event_fn on_event, void *arg, size_t prefix_size)
{
    struct goblin_client_watch *watch = NULL;
    struct goblin_client_prefix ours;
    *out = NULL;
    int rc = gb_client_import(&ours, sizeof(ours), prefix, prefix_size);
    if (rc < 0 || ours.prefix.len > GOBLIN_KEY_MAX) {
        return gb_client_fail(client, rc < 0 ? rc : -EINVAL);
    }
    rc = create_watch(&watch, client, on_event, arg);
    if (watch == NULL) {
        return rc;
    }
    return start_watch(out, client, watch, encode_prefix(watch, &ours));
}

bool goblin_client_watch_is_connected(const struct goblin_client_watch *watch)
{
    return watch->active && is_reporting(watch) && watch->call.attempts == 0 &&
           watch->call.attempt.connection != NULL;
}

bool goblin_client_watch_is_refused(const struct goblin_client_watch *watch)
{
    return !goblin_client_watch_is_connected(watch) &&
           gb_client_now_ms() < watch->call.overload.until_ms;
}

/* Only moves the watch to a list, because the caller may be the watch's own callback. The next poll
 * cancels its calls and frees it. */
void goblin_client_unwatch(struct goblin_client_watch *watch)
{
    if (watch != NULL && watch->on_event != NULL) {
        watch->on_event = NULL;
        unlink_watch(watch);
        link_watch(&watch->call.client->unwatched, watch);
        watch->call.client->watch_count--;
    }
}

void gb_watch_collect(struct goblin_client *client, bool all)
{
    while (all && client->watches != NULL) {
        goblin_client_unwatch(client->watches);
    }
    struct goblin_client_watch *next = client->unwatched;
    client->unwatched = NULL;
    while (next != NULL) {
        struct goblin_client_watch *watch = next;
        next = watch->next;
        if (watch->active) {
            gb_retry_finish(&watch->call, GOBLIN_MISS);
        }
        if (watch->key_read != NULL && watch->key_read->key != NULL) {
            gb_retry_finish(&watch->key_read->call, GOBLIN_MISS);
        }
        destroy_watch(watch);
    }
}
