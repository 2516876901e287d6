/*
 * KVStore.Watch, which sends the changes to a fixed list of keys over one stream.
 *
 * The first request lists the keys, each optionally with the version that the client already has.
 * One transaction reads the keys and starts the backend's watch, so no change is missed in between.
 * The first response carries the initial state. Each later response carries one change, or a
 * heartbeat. This file also accounts for the memory of both kinds of watch; grpc_prefix.c has the
 * other.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/rng.h"
#include "generated/goblin_kv.pb-c.h"
#include "server/grpc/grpc_kv.h"

#define BACKEND_KEY_BYTES 96u /* the backend's links and expiry for a watched key */
/* A watch that finds the node overloaded starts again after a pause of up to RETRY_MS. */
#define RETRY_MS          400u
#define RETRIES_MAX       150u

struct grpc_watched_key {
    struct goblin_slice key;
    uint64_t version; /* the version that the client already has; 0: none */
};

/* The state of a call, followed by the bytes of the keys. It is stored in the buffer call->state,
 * which is charged to the network budget. */
struct grpc_key_watch {
    struct gb_watch watch;
    /* The backend's watch has started, and must be ended with `unwatch`. */
    bool active;
    /* The client wants the initial state of every key. */
    bool sends_all_keys;
    uint16_t retries;
    uint64_t route_version; /* from the request's header */
    uint64_t newest_known;  /* the highest version in `keys` */
    uint64_t latest_version;
    char id[48];
    size_t key_count;
    struct grpc_watched_key keys[];
};

static struct grpc_key_watch *watch_of(const struct gb_grpc_call *call)
{
    struct gb_grpc_buffer *buffer = call->state;
    return (struct grpc_key_watch *)(void *)buffer->bytes;
}

/* Sends a response with these changes, and restarts the heartbeat timer. Returns false if it has no
 * event, and found no memory. */
static bool send_changes(struct gb_grpc_call *call, Goblin__Proto__Watch__Change **changes,
                         size_t count, const struct gb_watch_event *event)
{
    const struct grpc_key_watch *watch = watch_of(call);
    Goblin__Proto__ResponseHeader header = GOBLIN__PROTO__RESPONSE_HEADER__INIT;
    Goblin__Proto__Watch__Response message = GOBLIN__PROTO__WATCH__RESPONSE__INIT;
    header.code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    header.latestversion = watch->latest_version;
    message.header = &header;
    message.watchid = gb_rpc_text(watch->id);
    message.n_changes = count;
    message.changes = changes;
    gb_grpc_mark_event_queued(call);
    gb_grpc_tick_in(call, GB_GRPC_HEARTBEAT_MS);
    if (event == NULL) {
        return gb_grpc_try_send(call, &message.base);
    }
    gb_grpc_send_event(call, &message.base, event);
    return true;
}

static void send_heartbeat(struct gb_grpc_call *call)
{
    Goblin__Proto__Watch__Change change = GOBLIN__PROTO__WATCH__CHANGE__INIT;
    change.eventtype = GOBLIN__PROTO__WATCH__EVENT_TYPE__HEARTBEAT;
    (void)send_changes(call, (Goblin__Proto__Watch__Change *[]){&change}, 1, NULL);
}

/* Returns whether the client already has this change, according to the versions in its request. A
 * delete never counts as known: it carries the removed version, which does not show when the delete
 * happened. */
static bool client_has_change(const struct grpc_key_watch *watch,
                              const struct gb_watch_event *event)
{
    if (event->deleted || event->version > watch->newest_known) {
        return false;
    }
    for (size_t i = 0; i < watch->key_count; i++) {
        if (event->version > watch->keys[i].version &&
            gb_rpc_equal(gb_rpc_bytes(watch->keys[i].key), gb_rpc_bytes(event->key))) {
            return false;
        }
    }
    return true;
}

/* Sends a change that the backend reports, unless the client has it. NULL means that the backend
 * has lost events. */
static void on_event(struct gb_watch *backend_watch, const struct gb_watch_event *event)
{
    struct gb_grpc_call *call = backend_watch->arg;
    struct grpc_key_watch *watch = watch_of(call);
    if (event == NULL) {
        gb_grpc_report_watch_shortage(call);
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "this node cannot continue the watch");
        return;
    }
    if (call->finished || client_has_change(watch, event)) {
        return;
    }
    Goblin__Proto__Watch__Change change = GOBLIN__PROTO__WATCH__CHANGE__INIT;
    change.key = gb_rpc_bytes(event->key);
    change.value = gb_rpc_bytes(event->value);
    change.version = event->version;
    change.eventtype = event->deleted ? GOBLIN__PROTO__WATCH__EVENT_TYPE__DELETED
                                      : GOBLIN__PROTO__WATCH__EVENT_TYPE__OVERWRITTEN;
    watch->latest_version = gb_max(watch->latest_version, event->version);
    (void)send_changes(call, (Goblin__Proto__Watch__Change *[]){&change}, 1, event);
    gb_grpc_end_event(call);
}

static void retry_later(struct gb_grpc_call *call);

/* Sends the first response. It has the state of every key if the client requested that, and
 * otherwise of the keys for which the client gave a version that is now outdated. */
static void send_state(struct gb_grpc_call *call, const struct gb_kv_result *results)
{
    const struct grpc_key_watch *watch = watch_of(call);
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, 0);
    Goblin__Proto__Watch__Change *changes =
        gb_rpc_alloc(&arena, watch->key_count, sizeof(*changes));
    Goblin__Proto__Watch__Change **pointers =
        gb_rpc_alloc(&arena, watch->key_count, sizeof(void *));
    size_t count = 0;
    for (size_t i = 0; i < watch->key_count && !arena.exhausted; i++) {
        const struct grpc_watched_key *key = &watch->keys[i];
        bool exists = results[i].result == GOBLIN_OK;
        bool outdated = key->version != 0 && (!exists || results[i].info.version > key->version);
        if (!watch->sends_all_keys && !outdated) {
            continue;
        }
        Goblin__Proto__Watch__Change *change = pointers[count++] = &changes[i];
        goblin__proto__watch__change__init(change);
        change->key = gb_rpc_bytes(key->key);
        change->eventtype = GOBLIN__PROTO__WATCH__EVENT_TYPE__INIT_NOTEXIST;
        if (exists) {
            change->eventtype = GOBLIN__PROTO__WATCH__EVENT_TYPE__INIT_EXIST;
            change->value = gb_rpc_bytes(results[i].value);
            change->version = results[i].info.version;
        }
    }
    if (arena.exhausted) {
        gb_grpc_finish_no_memory(call);
    } else if (send_changes(call, pointers, count, NULL)) {
        call->on_tick = send_heartbeat;
    } else {
        retry_later(call);
    }
    gb_rpc_arena_fini(&arena);
}

static void retry_later(struct gb_grpc_call *call)
{
    struct grpc_key_watch *watch = watch_of(call);
    if (watch->active) {
        gb_grpc_backend(call)->unwatch(call->loop, &watch->watch);
        watch->watch.internal = NULL;
        watch->active = false;
    }
    if (++watch->retries > RETRIES_MAX) {
        gb_grpc_fail(call, -EBUSY);
    }
    gb_grpc_tick_in(call, 1 + (int64_t)(gb_rng_mix(call->begun_ns + watch->retries) % RETRY_MS));
}

/* Returns whether the keys' state must wait until other watches have sent their output. */
static bool must_wait_for_memory(struct gb_grpc_call *call, const struct gb_kv_response *state)
{
    struct gb_limits *limits = call->loop->limits;
    size_t bytes = 0;
    for (size_t i = 0; i < state->result_count; i++) {
        bytes += state->results[i].value.len;
    }
    if (bytes < GB_GRPC_SHORT_BYTES / 4 || limits->watch_bytes[GB_LIMITS_WATCH_OUTPUT] == 0) {
        return false;
    }
    bytes += gb_limits_share(limits, GB_SHARE_EVENTS);
    if (gb_grpc_watch_has_space(call, bytes) &&
        gb_limits_watches_fit(limits, bytes, GB_LIMITS_WATCH_OUTPUT, gb_limits_budget(limits))) {
        return false;
    }
    gb_grpc_report_watch_shortage(call);
    return true;
}

/* Handles the response to the transaction that reads the keys and starts the watch. */
static void on_watch_started(struct gb_transaction *transaction,
                             const struct gb_kv_response *kv_response)
{
    struct gb_grpc_call *call = transaction->arg;
    struct grpc_key_watch *watch = watch_of(call);
    Goblin__Proto__ResponseHeader header;
    char leader[GB_GRPC_ID_TEXT];
    watch->active = kv_response->status == GOBLIN_OK;
    watch->latest_version = kv_response->latest_version;
    if (kv_response->status == -EBUSY || must_wait_for_memory(call, kv_response)) {
        retry_later(call);
    } else if (gb_grpc_accept_response(call, kv_response, &header, leader)) {
        send_state(call, kv_response->results);
    }
    gb_grpc_release(call);
}

static void on_free(struct gb_grpc_call *call)
{
    struct grpc_key_watch *watch = watch_of(call);
    if (watch->active) {
        gb_grpc_backend(call)->unwatch(call->loop, &watch->watch);
    }
    gb_grpc_watch_free_state(call);
}

void gb_grpc_watch_free_state(struct gb_grpc_call *call)
{
    free(call->state);
}

bool gb_grpc_watch_alloc_state(struct gb_grpc_call *call, size_t size, size_t key_count)
{
    /* The backend has its own copy of the keys. */
    if (!gb_grpc_admit_watch(call, 2 * size + (key_count + 1) * BACKEND_KEY_BYTES)) {
        return false;
    }
    call->state = malloc(sizeof(struct gb_grpc_buffer) + size);
    if (call->state == NULL) {
        gb_grpc_finish_no_memory(call);
    }
    return call->state != NULL;
}

/* Allocates the call's state and copies the keys into it. Returns NULL if it has finished the call
 * for lack of memory. */
static struct grpc_key_watch *create_watch(struct gb_grpc_call *call,
                                           const Goblin__Proto__Watch__CreateRequest *request)
{
    size_t size =
        sizeof(struct grpc_key_watch) + request->n_entries * sizeof(struct grpc_watched_key);
    for (size_t i = 0; i < request->n_entries; i++) {
        size += request->entries[i]->key.len;
    }
    if (!gb_grpc_watch_alloc_state(call, size, request->n_entries)) {
        return NULL;
    }
    struct grpc_key_watch *watch = watch_of(call);
    *watch = (struct grpc_key_watch){
        .watch = {.on_event = on_event, .arg = call},
        .sends_all_keys = request->retrieveonconnected,
        .key_count = request->n_entries,
    };
    (void)snprintf(watch->id, sizeof(watch->id), "%" PRIx64 "-%u-%" PRIx32, call->begun_ns,
                   call->loop->number, (uint32_t)call->stream_id);
    unsigned char *bytes = (unsigned char *)&watch->keys[watch->key_count];
    for (size_t i = 0; i < watch->key_count; i++) {
        const Goblin__Proto__Read__Entry *entry = request->entries[i];
        if (entry->key.len > 0) {
            memcpy(bytes, entry->key.data, entry->key.len);
        }
        watch->keys[i] = (struct grpc_watched_key){{bytes, entry->key.len}, entry->version};
        watch->newest_known = gb_max(watch->newest_known, entry->version);
        bytes += entry->key.len;
    }
    call->on_free = on_free;
    return watch;
}

static void start_watch(struct gb_grpc_call *call)
{
    struct grpc_key_watch *watch = watch_of(call);
    struct gb_kv_op *ops = calloc(watch->key_count, sizeof(*ops));
    if (ops == NULL) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    for (size_t i = 0; i < watch->key_count; i++) {
        /* Read the value only if send_state may have to send it. */
        bool wants_value = watch->sends_all_keys || watch->keys[i].version != 0;
        ops[i] = (struct gb_kv_op){
            .kind = GB_KV_GET,
            .options = wants_value ? GB_KV_WANT_VALUE : 0,
            .key = watch->keys[i].key,
        };
    }
    call->transaction = (struct gb_transaction){
        .request = {.ops = ops, .op_count = watch->key_count},
        .watch = &watch->watch,
        .done = on_watch_started,
    };
    Goblin__Proto__RequestHeader header = GOBLIN__PROTO__REQUEST_HEADER__INIT;
    header.routeversion = watch->route_version;
    if (!gb_grpc_try_submit(call, &header)) {
        retry_later(call);
    }
    free(ops);
}

static void handle_watch(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Watch__Request *message = arg;
    /* Any second request cancels the watch. */
    if (call->requests > 1) {
        gb_grpc_finish(call, GB_RPC_OK, NULL);
        return;
    }
    if (message->kind_case != GOBLIN__PROTO__WATCH__REQUEST__KIND_CREATE_REQ ||
        message->createreq->n_entries == 0 || message->createreq->n_entries > GB_KV_ITEMS_MAX) {
        gb_grpc_refuse(call, "a watch starts with a createReq of 1 to 4,096 entries");
        return;
    }
    struct grpc_key_watch *watch = create_watch(call, message->createreq);
    if (watch != NULL) {
        watch->route_version = message->header != NULL ? message->header->routeversion : 0;
        call->on_tick = start_watch;
        start_watch(call);
    }
}

const struct gb_grpc_method gb_grpc_watch_methods[] = {
    {"/goblin.proto.KVStore/Watch", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__proto__watch__request__descriptor, handle_watch, true},
    {},
};
