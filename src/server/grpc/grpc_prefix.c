/*
 * Coordination.WatchPrefix, which sends all keys under a prefix, then a SYNCED event, and then
 * every change (docs/adr/0040).
 *
 * Problem: the client needs the current keys and all later changes without a gap. The store keeps
 * no history, and the keys may not fit one response.
 *
 * Method: the keys are listed in pages, in key order, as fast as the client reads them. The
 * backend's watch starts with the first page, and pages and changes reach the loop in the order in
 * which the node produced them. A change to a key that has already been listed is sent. Any other
 * change is dropped, because a later page will show its outcome. Pages wait for admission
 * (grpc_pages.c), and one that is refused is requested again.
 *
 * Invariants: no change is buffered for the listing. The client's view of all keys up to last_key
 * is current, so with the last page it has the state of that moment. At most one page is being
 * read.
 */
#include <errno.h>

#include "base/bits.h"
#include "base/macros.h"
#include "generated/goblin_coordination.pb-c.h"
#include "proto/kv/kv_range.h"
#include "server/grpc/grpc_kv.h"
#include "server/grpc/grpc_pages.h"
#include "server/loop/retry.h"

#define PAGE_KEYS  1024u
/* A watch that waits for its first page gets a heartbeat after WAIT_MS, before its client gives the
 * node up. A node that reports overload, which may be its leader's, is asked again after
 * BACKOFF_MS. */
#define WAIT_MS    1000
#define BACKOFF_MS 50

/* STARTING: the backend's watch is not active yet. LISTING: more pages follow. SYNCED: the last
 * page has arrived. */
enum grpc_prefix_phase { STARTING, LISTING, SYNCED };

/* What the request for the next page waits for. Memory includes the client. */
enum awaited { AWAITS_CLIENT, AWAITS_MEMORY };

/* The state of a call. It is stored in the buffer call->state, which is charged to the network
 * budget. */
struct grpc_prefix_watch {
    struct gb_watch watch;
    enum grpc_prefix_phase phase;
    bool keys_only;
    uint64_t latest_version;
    struct gb_grpc_page page;
    struct gb_retry retry;
    enum awaited awaited;
    uint64_t route_version;          /* from the request's header */
    int64_t heartbeat_ms;            /* when the next one is due, until SYNCED */
    struct gb_grpc_buffer *last_key; /* the last key listed so far; NULL unless LISTING */
    size_t prefix_len;
    unsigned char prefix[];
};

static struct grpc_prefix_watch *watch_of(const struct gb_grpc_call *call)
{
    struct gb_grpc_buffer *buffer = call->state;
    return (struct grpc_prefix_watch *)(void *)buffer->bytes;
}

/* Sends a response with these events. Restarts the heartbeat timer. Returns false if it has no
 * change, and found no memory. */
static bool send_events(struct gb_grpc_call *call, Goblin__V1__Event **events, size_t count,
                        const struct gb_watch_event *change)
{
    struct grpc_prefix_watch *watch = watch_of(call);
    Goblin__Proto__ResponseHeader header = GOBLIN__PROTO__RESPONSE_HEADER__INIT;
    Goblin__V1__WatchPrefixResponse message = GOBLIN__V1__WATCH_PREFIX_RESPONSE__INIT;
    header.code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    header.latestversion = watch->latest_version;
    message.header = &header;
    message.n_events = count;
    message.events = events;
    bool is_sent = true;
    if (change != NULL) {
        gb_grpc_send_event(call, &message.base, events[0]->entry->value_omitted ? NULL : change);
    } else {
        is_sent = gb_grpc_try_send(call, &message.base);
    }
    gb_grpc_mark_event_queued(call);
    watch->heartbeat_ms = call->loop->now_ms + GB_GRPC_HEARTBEAT_MS;
    if (watch->phase == SYNCED) {
        gb_grpc_tick_in(call, GB_GRPC_HEARTBEAT_MS);
    }
    return is_sent;
}

static void send_heartbeat(struct gb_grpc_call *call)
{
    (void)send_events(call, NULL, 0, NULL);
}

/* ---- changes ------------------------------------------------------------------------------- */

/* Returns whether the pages sent so far cover this key. */
static bool is_listed(const struct grpc_prefix_watch *watch, struct goblin_slice key)
{
    if (watch->last_key == NULL) {
        return watch->phase == SYNCED;
    }
    int order = memcmp(key.data, watch->last_key->bytes, gb_min(key.len, watch->last_key->size));
    return order < 0 || (order == 0 && key.len <= watch->last_key->size);
}

/* Sends a change that the backend reports, if its key has been listed. NULL means that the backend
 * has lost events. */
static void on_event(struct gb_watch *backend_watch, const struct gb_watch_event *change)
{
    struct gb_grpc_call *call = backend_watch->arg;
    struct grpc_prefix_watch *watch = watch_of(call);
    if (change == NULL) {
        gb_grpc_report_watch_shortage(call);
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "this node cannot continue the watch");
        return;
    }
    if (call->finished || !is_listed(watch, change->key)) {
        return;
    }
    Goblin__V1__Entry entry = GOBLIN__V1__ENTRY__INIT;
    Goblin__V1__Event event = GOBLIN__V1__EVENT__INIT;
    event.kind = change->deleted ? GOBLIN__V1__EVENT__KIND__DELETE : GOBLIN__V1__EVENT__KIND__PUT;
    event.entry = &entry;
    entry.key = gb_rpc_bytes(change->key);
    entry.version = change->version;
    entry.size = change->size;
    /* Omit the value if the client wants only keys, the event lacks part of it, or it is too long
     * for a page. */
    entry.value_omitted = !change->deleted && (watch->keys_only || change->value.len < entry.size ||
                                               entry.size > GB_KV_RANGE_BYTES_MAX);
    entry.value = entry.value_omitted ? entry.value : gb_rpc_bytes(change->value);
    watch->latest_version = gb_max(watch->latest_version, change->version);
    (void)send_events(call, (Goblin__V1__Event *[]){&event}, 1, change);
    gb_grpc_end_event(call);
}

/* ---- listing the keys ----------------------------------------------------------------------- */

/* Sends the keys of a page as PUT events. The last page also gets the SYNCED event. Returns false
 * for lack of memory. */
static bool send_page(struct gb_grpc_call *call, const struct gb_kv_response *page, bool is_last)
{
    size_t count = is_last ? page->result_count + 1 : page->result_count;
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, GB_RPC_REQUEST_MAX);
    Goblin__V1__Entry *entries = gb_rpc_alloc(&arena, count, sizeof(*entries));
    Goblin__V1__Event *events = gb_rpc_alloc(&arena, count, sizeof(*events));
    Goblin__V1__Event **pointers = gb_rpc_alloc(&arena, count, sizeof(void *));
    for (size_t i = 0; i < count && !arena.exhausted; i++) {
        pointers[i] = &events[i];
        goblin__v1__event__init(&events[i]);
        events[i].kind = GOBLIN__V1__EVENT__KIND__SYNCED;
        if (i < page->result_count) {
            events[i].kind = GOBLIN__V1__EVENT__KIND__PUT;
            events[i].entry = &entries[i];
            gb_grpc_from_range(&entries[i], &page->results[i]);
        }
    }
    bool is_sent = false;
    if (arena.exhausted) {
        gb_grpc_finish_no_memory(call);
    } else {
        is_sent = send_events(call, pointers, count, NULL);
    }
    gb_rpc_arena_fini(&arena);
    return is_sent;
}

/* Sends a heartbeat if the node can serve. Otherwise the client should try another, and a watch
 * that is still waiting fails after the usual timeout. */
static void report_wait(struct gb_grpc_call *call)
{
    struct gb_kv_status status;
    gb_grpc_backend(call)->status(call->loop->backend, &status);
    if (status.ready) {
        send_heartbeat(call);
    } else if (call->loop->now_ms - watch_of(call)->heartbeat_ms >= GB_REPLICATED_TIMEOUT_MS) {
        gb_grpc_fail(call, GB_KV_EUNAVAILABLE);
    }
}

static void continue_listing(struct gb_grpc_call *call);

/* Output that has been sent returns memory, so this also runs when the client has read. */
static void on_retry(struct gb_retry *retry)
{
    struct grpc_prefix_watch *watch = GB_CONTAINER_OF(retry, struct grpc_prefix_watch, retry);
    struct gb_grpc_call *call = watch->page.call;
    if (call->finished) {
        gb_retry_leave(call->loop, retry);
    } else if (call->output == NULL &&
               (watch->awaited == AWAITS_CLIENT || gb_grpc_pages_has_memory(&watch->page))) {
        continue_listing(call);
    }
}

static void wait_for(struct gb_grpc_call *call, enum awaited awaited)
{
    watch_of(call)->awaited = awaited;
    gb_retry_join(call->loop, &watch_of(call)->retry, on_retry);
}

/* Runs until the last page. Requests the next page once the client has taken all output. */
static void continue_listing(struct gb_grpc_call *call)
{
    struct grpc_prefix_watch *watch = watch_of(call);
    bool is_idle = watch->page.state == GB_GRPC_PAGE_IDLE;
    gb_grpc_tick_in(call, WAIT_MS);
    if (call->output != NULL) {
        if (is_idle) {
            wait_for(call, AWAITS_CLIENT);
        }
        return;
    }
    gb_retry_leave(call->loop, &watch->retry);
    if (call->loop->now_ms >= watch->heartbeat_ms) {
        report_wait(call);
    }
    if (is_idle) {
        gb_grpc_pages_request(&watch->page);
        gb_grpc_pages_admit(call);
    }
}

/* Returns about the length of the page's response. */
static size_t measure_page(const struct gb_kv_response *page)
{
    size_t bytes = 0;
    for (size_t i = 0; i < page->result_count; i++) {
        bytes += GB_KV_RANGE_ENTRY_BYTES + gb_kv_range_key(&page->results[i]).len +
                 page->results[i].value.len;
    }
    return bytes;
}

/* Records how far a page reaches and sends it. Then arranges for the next page to be read, unless
 * this was the last. */
static void process_page(struct gb_grpc_call *call, const struct gb_kv_response *page)
{
    struct grpc_prefix_watch *watch = watch_of(call);
    const struct goblin_slice last = gb_kv_range_continuation(page);
    bool keeps_up = call->output == NULL;
    struct gb_grpc_buffer *key = last.len > 0 ? gb_grpc_buffer_create(call->loop, last.len) : NULL;
    watch->latest_version = page->latest_version;
    const bool lacks_key = last.len > 0 && key == NULL;
    bool is_sent = false;
    if (lacks_key) {
        call->failed_sends++; /* so that the next read waits for memory */
    } else {
        is_sent = send_page(call, page, last.len == 0);
    }
    if (!is_sent) {
        gb_grpc_buffer_destroy(call->loop, key);
        watch->page.min_bytes = measure_page(page);
        wait_for(call, AWAITS_MEMORY);
        return;
    }
    gb_grpc_buffer_destroy(call->loop, watch->last_key);
    watch->last_key = key;
    watch->page.has_sent = true;
    if (key == NULL) {
        watch->phase = SYNCED;
        call->on_tick = send_heartbeat;
        gb_grpc_tick_in(call, GB_GRPC_HEARTBEAT_MS);
        return;
    }
    memcpy(key->bytes, last.data, last.len);
    /* Read one page ahead if the client had consumed all earlier output; otherwise wait for the
     * client. */
    if (keeps_up && call->output_bytes <= GB_GRPC_PAGE_BYTES) {
        gb_grpc_pages_request(&watch->page);
    } else {
        wait_for(call, AWAITS_CLIENT);
    }
}

static void on_page_read(struct gb_transaction *transaction,
                         const struct gb_kv_response *kv_response)
{
    struct gb_grpc_call *call = transaction->arg;
    struct grpc_prefix_watch *watch = watch_of(call);
    Goblin__Proto__ResponseHeader header;
    char leader[GB_GRPC_ID_TEXT];
    if (watch->phase == STARTING && kv_response->status == GOBLIN_OK) {
        watch->phase = LISTING;
    }
    if (!gb_grpc_pages_end(&watch->page, measure_page(kv_response))) {
        wait_for(call, AWAITS_MEMORY);
    } else if (kv_response->status == -EBUSY) {
        gb_grpc_tick_in(call, BACKOFF_MS);
    } else if (gb_grpc_accept_response(call, kv_response, &header, leader)) {
        process_page(call, kv_response);
    }
    gb_grpc_pages_admit(call);
    gb_grpc_release(call);
}

/* Submits the read of the next page. The first is a linearizable read. The others may be stale
 * reads, because they only have to follow the first on this node. */
static bool read_page(struct gb_grpc_call *call, size_t bytes)
{
    struct grpc_prefix_watch *watch = watch_of(call);
    struct gb_kv_range range = {
        .keys = {.prefix = {watch->prefix, watch->prefix_len}, .limit = PAGE_KEYS},
        .max_bytes = (uint32_t)bytes,
        .keys_only = watch->keys_only,
    };
    if (watch->last_key != NULL) {
        range.keys.after = (struct goblin_slice){watch->last_key->bytes, watch->last_key->size};
    }
    call->transaction = (struct gb_transaction){
        .request = {.range = &range, .allow_stale = watch->phase != STARTING},
        .watch = &watch->watch,
        .done = on_page_read,
    };
    Goblin__Proto__RequestHeader header = GOBLIN__PROTO__REQUEST_HEADER__INIT;
    header.routeversion = watch->route_version;
    bool is_pending = false;
    if (bytes > 0 && !call->finished) {
        is_pending = gb_grpc_try_submit(call, &header);
    }
    if (bytes == 0) {
        wait_for(call, AWAITS_MEMORY);
    } else if (!is_pending) {
        gb_grpc_tick_in(call, BACKOFF_MS);
    }
    return is_pending;
}

/* ---- the call ------------------------------------------------------------------------------ */

static void on_free(struct gb_grpc_call *call)
{
    struct grpc_prefix_watch *watch = watch_of(call);
    gb_retry_leave(call->loop, &watch->retry);
    gb_grpc_pages_cancel(&watch->page);
    if (watch->phase != STARTING) {
        gb_grpc_backend(call)->unwatch(call->loop, &watch->watch);
    }
    gb_grpc_buffer_destroy(call->loop, watch->last_key);
    gb_grpc_watch_free_state(call);
}

static void handle_watch(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__V1__WatchPrefixRequest *message = arg;
    if (message->prefix.len > GOBLIN_KEY_MAX) {
        gb_grpc_refuse(call, "a prefix has at most 4,096 bytes");
        return;
    }
    if (!gb_grpc_watch_alloc_state(call, sizeof(struct grpc_prefix_watch) + message->prefix.len,
                                   1)) {
        return;
    }
    struct grpc_prefix_watch *watch = watch_of(call);
    *watch = (struct grpc_prefix_watch){
        .watch = {.on_event = on_event, .arg = call},
        .keys_only = message->keys_only,
        .page = {.call = call, .prefix = {watch->prefix, message->prefix.len}, .read = read_page},
        .route_version = message->header != NULL ? message->header->routeversion : 0,
        .heartbeat_ms = call->loop->now_ms + WAIT_MS,
        .prefix_len = message->prefix.len,
    };
    if (message->prefix.len > 0) {
        memcpy(watch->prefix, message->prefix.data, message->prefix.len);
    }
    call->on_tick = continue_listing;
    call->on_free = on_free;
    continue_listing(call);
}

const struct gb_grpc_method gb_grpc_prefix_methods[] = {
    {"/goblin.v1.Coordination/WatchPrefix", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__v1__watch_prefix_request__descriptor, handle_watch, false},
    {},
};
