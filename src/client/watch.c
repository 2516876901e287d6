/*
 * Watches. Every attempt asks for the keys' state; what was reported already is filtered here.
 *
 * If that state fits no response, the stream is opened without it, and each key is then read by a
 * call of its own unless a change of it arrives first.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/explain.h"
#include "client/client.h"
#include "client/prefix.h"
#include "client/reported.h"
#include "generated/goblin_coordination.pb-c.h"
#include "generated/goblin_kv.pb-c.h"

#define KEYS_MAX   4096u
#define UNREPORTED UINT64_MAX
#define GET_BYTES  (GB_RPC_PREFIX_BYTES + GOBLIN_KEY_MAX + 16)

enum key_state {
    KEY_STREAMED, /* the stream has told its state */
    KEY_UNREAD,
    KEY_READING,
    KEY_READ, /* the stream may still bring older changes */
};

struct key {
    ProtobufCBinaryData key;
    struct gb_reported reported;
    enum key_state state;
};

enum watch_state {
    WATCH_WHOLE,      /* the first response has the state of all keys */
    WATCH_KEY_BY_KEY, /* they are read */
    WATCH_PREFIX,     /* it has no list of keys */
    WATCH_FAILED,     /* its error has been reported */
};

struct reading {
    struct gb_client_call call;
    struct goblin_client_watch *watch;
    struct key *key; /* NULL: no call is under way */
    unsigned char request[GET_BYTES];
};

struct goblin_client_watch {
    struct gb_client_call call;
    struct goblin_client_watch *next;
    struct goblin_client_watch **link; /* what points to it */
    goblin_client_event_fn on_event;   /* NULL after goblin_client_unwatch */
    void *arg;
    bool active; /* the call is under way */
    enum watch_state state;
    struct reading *reading; /* NULL until the state is WATCH_KEY_BY_KEY */
    size_t next_unread;      /* no earlier key is */
    struct key *keys;        /* sorted */
    size_t key_count;
    struct gb_prefix prefix;   /* WATCH_PREFIX */
    struct gb_rpc_arena arena; /* holds the keys and the request */
};

static int compare_keys(const void *left, const void *right)
{
    ProtobufCBinaryData a = ((const struct key *)left)->key;
    ProtobufCBinaryData b = ((const struct key *)right)->key;
    if (a.len != b.len) {
        return a.len < b.len ? -1 : 1;
    }
    return memcmp(a.data, b.data, a.len);
}

static bool is_wanted(const struct goblin_client_watch *watch)
{
    return watch->on_event != NULL && watch->state != WATCH_FAILED;
}

static void fail(struct goblin_client_watch *watch, int status)
{
    if (is_wanted(watch)) {
        watch->state = WATCH_FAILED;
        watch->on_event(watch->arg,
                        &(struct goblin_client_event){.status = status < 0 ? status : -EPROTO});
    }
}

/* ---- reading key by key -------------------------------------------------------------------- */

static void read_next(struct goblin_client_watch *watch);

static void take_read(struct goblin_client_watch *watch, struct key *key,
                      const Goblin__Proto__Read__Result *result)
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
    if (gb_reported_update(&key->reported, &event)) {
        watch->on_event(watch->arg, &event);
    }
}

static void read_ended(struct gb_client_call *call, int status, struct gb_client_response *response)
{
    struct reading *reading = (struct reading *)call;
    struct goblin_client_watch *watch = reading->watch;
    struct key *key = reading->key;
    const Goblin__Proto__Get__Response *message = response != NULL ? response->message : NULL;
    reading->key = NULL;
    if (is_wanted(watch) && key->state == KEY_READING) {
        if (message != NULL && message->result != NULL) {
            take_read(watch, key, message->result);
        } else if (status == GOBLIN_CLIENT_EUNAVAILABLE) {
            key->state = KEY_UNREAD;
        } else {
            fail(watch, status);
        }
    }
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
    read_next(watch);
}

static void read_next(struct goblin_client_watch *watch)
{
    struct reading *reading = watch->reading;
    if (!is_wanted(watch) || reading->key != NULL) {
        return;
    }
    while (watch->keys[watch->next_unread].state != KEY_UNREAD) {
        if (watch->next_unread + 1 == watch->key_count) {
            return;
        }
        watch->next_unread++;
    }
    struct key *key = &watch->keys[watch->next_unread];
    Goblin__Proto__Read__Entry entry = GOBLIN__PROTO__READ__ENTRY__INIT;
    Goblin__Proto__Get__Request message = GOBLIN__PROTO__GET__REQUEST__INIT;
    entry.key = key->key;
    message.entry = &entry;
    gb_rpc_encode(&message.base, reading->request);
    reading->call = (struct gb_client_call){
        .attempt = {.path = "/goblin.proto.KVStore/Get",
                    .request = {reading->request, gb_rpc_encoded_bytes(&message.base)}},
        .response_type = &goblin__proto__get__response__descriptor,
        .done = read_ended,
    };
    int rc = gb_retry_start(watch->call.client, &reading->call);
    if (rc < 0) {
        fail(watch, rc);
        return;
    }
    reading->key = key;
    key->state = KEY_READING;
}

/* A stream has begun. A read that is under way may be older, so its key is read again. */
static void read_all(struct goblin_client_watch *watch)
{
    for (size_t i = 0; i < watch->key_count; i++) {
        watch->keys[i].state = KEY_UNREAD;
    }
    watch->next_unread = 0;
    read_next(watch);
}

/* Whether a read has overtaken the change. A delete has the version that it removed. */
static bool is_overtaken(const struct key *key, const Goblin__Proto__Watch__Change *change)
{
    bool deletes = change->eventtype == GOBLIN__PROTO__WATCH__EVENT_TYPE__DELETED;
    uint64_t read = key->reported.version;
    return key->state == KEY_READ && (deletes ? change->version < read : change->version <= read);
}

/* ---- the stream ---------------------------------------------------------------------------- */

static void on_response(struct gb_client_call *call, const void *arg)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    const Goblin__Proto__Watch__Response *message = arg;
    if (watch->state == WATCH_KEY_BY_KEY && message->n_changes == 0) {
        read_all(watch);
    }
    for (size_t i = 0; i < message->n_changes && is_wanted(watch); i++) {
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
        struct key *key = bsearch(&(struct key){.key = change->key}, watch->keys, watch->key_count,
                                  sizeof(*key), compare_keys); /* a heartbeat has none */
        if (key == NULL || is_overtaken(key, change)) {
            continue;
        }
        key->state = KEY_STREAMED;
        if (gb_reported_update(&key->reported, &event) || is_change) {
            watch->on_event(watch->arg, &event);
        }
    }
}

static int encode(struct goblin_client_watch *watch);

static int restart_key_by_key(struct goblin_client_watch *watch)
{
    struct goblin_client *client = watch->call.client;
    watch->state = WATCH_KEY_BY_KEY;
    watch->reading = calloc(1, sizeof(*watch->reading));
    if (watch->reading == NULL) {
        return -ENOMEM;
    }
    watch->reading->watch = watch;
    int rc = encode(watch);
    watch->call.client = client;
    return rc < 0 ? rc : gb_retry_start(client, &watch->call);
}

static void ended(struct gb_client_call *call, int status, struct gb_client_response *response)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
    watch->active = false;
    if (status == -EINVAL && watch->state == WATCH_WHOLE && is_wanted(watch)) {
        status = restart_key_by_key(watch);
        watch->active = status >= 0;
    }
    if (!watch->active) {
        fail(watch, status);
    }
}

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
        watch->keys[i] = (struct key){
            {keys[i].len, memcpy(bytes, keys[i].data, keys[i].len)}, {UNREPORTED, 0}, KEY_STREAMED};
    }
    qsort(watch->keys, count, sizeof(*watch->keys), compare_keys);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || compare_keys(&watch->keys[i], &watch->keys[watch->key_count - 1]) != 0) {
            watch->keys[watch->key_count++] = watch->keys[i];
        }
    }
    return GOBLIN_OK;
}

static int encode(struct goblin_client_watch *watch)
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
    create.retrieveonconnected = watch->state == WATCH_WHOLE;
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
        .done = ended,
    };
    return GOBLIN_OK;
}

/* ---- prefixes ------------------------------------------------------------------------------ */

static void report(void *arg, const struct goblin_client_event *event)
{
    struct goblin_client_watch *watch = arg;
    if (is_wanted(watch)) {
        watch->on_event(watch->arg, event);
    }
}

static void on_prefix_response(struct gb_client_call *call, const void *message)
{
    struct goblin_client_watch *watch = (struct goblin_client_watch *)call;
    int rc = is_wanted(watch) ? gb_prefix_take(&watch->prefix, call->stream, message) : GOBLIN_OK;
    if (rc < 0) {
        fail(watch, gb_client_fail(call->client, rc));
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
    watch->prefix = (struct gb_prefix){.report = report, .arg = watch};
    watch->call = (struct gb_client_call){
        .attempt = {.path = "/goblin.v1.Coordination/WatchPrefix", .request = {body, size}},
        .response_type = &goblin__v1__watch_prefix_response__descriptor,
        .optional = true,
        .on_response = on_prefix_response,
        .done = ended,
    };
    return GOBLIN_OK;
}

/* ---- a watch's life ------------------------------------------------------------------------ */

static void destroy(struct goblin_client_watch *watch)
{
    gb_prefix_fini(&watch->prefix);
    gb_rpc_arena_fini(&watch->arena);
    free(watch->reading);
    free(watch);
}

static void push(struct goblin_client_watch **list, struct goblin_client_watch *watch)
{
    watch->link = list;
    watch->next = *list;
    if (watch->next != NULL) {
        watch->next->link = &watch->next;
    }
    *list = watch;
}

static void unlist(struct goblin_client_watch *watch)
{
    *watch->link = watch->next;
    if (watch->next != NULL) {
        watch->next->link = watch->link;
    }
}

static int create(struct goblin_client_watch **out, struct goblin_client *client,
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

/* `encoded` is the status of preparing its call. Frees the watch after an error. */
static int start(struct goblin_client_watch **out, struct goblin_client *client,
                 struct goblin_client_watch *watch, int encoded)
{
    int rc = encoded < 0 ? encoded : gb_retry_start(client, &watch->call);
    if (rc < 0) {
        destroy(watch);
        return gb_client_fail(client, rc);
    }
    watch->active = true;
    push(&client->watches, watch);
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
    int rc = create(&watch, client, on_event, arg);
    if (watch == NULL) {
        return rc;
    }
    rc = copy_keys(watch, keys, key_count);
    return start(out, client, watch, rc < 0 ? rc : encode(watch));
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
    rc = create(&watch, client, on_event, arg);
    return watch == NULL ? rc : start(out, client, watch, encode_prefix(watch, &ours));
}

bool goblin_client_watch_is_connected(const struct goblin_client_watch *watch)
{
    return watch->active && is_wanted(watch) && watch->call.attempts == 0 &&
           watch->call.attempt.connection != NULL;
}

/* It may be called from the watch's own callback, so the next poll does the work. */
void goblin_client_unwatch(struct goblin_client_watch *watch)
{
    if (watch != NULL && watch->on_event != NULL) {
        watch->on_event = NULL;
        unlist(watch);
        push(&watch->call.client->unwatched, watch);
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
        if (watch->reading != NULL && watch->reading->key != NULL) {
            gb_retry_finish(&watch->reading->call, GOBLIN_MISS);
        }
        destroy(watch);
    }
}
