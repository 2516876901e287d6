/*
 * The retries of the cluster's C client. A *call* is one request of the application, and an
 * *attempt* is one gRPC call that sends it to one node. This file makes attempts, on one node after
 * another, until the call gets a final response or its deadline passes. A *stream* is a call with
 * many responses, such as a watch of keys. It has `on_response` set, and is reopened whenever it
 * breaks.
 *
 * Problem: An attempt can fail without showing whether its write was committed, and a request can
 * arrive late. Repeating a write must not apply it twice.
 *
 * Method: A write carries an *identity*: the client's id, a slot and a serial number
 * (docs/reference/grpc.md). A *slot* is a small number that only one pending write of the client
 * uses at a time. The write keeps its slot and serial number through all attempts, so the cluster
 * recognizes a repetition. The next write in that slot has a higher serial number, so the cluster
 * refuses a late copy of the earlier write. For example, once it has seen serial 8 in slot 0, it
 * does not apply a delayed attempt with serial 7 in that slot.
 *
 * Each call has one timer, wake_ms, which ends the current attempt or starts the next.
 *
 * Invariants: A write without an identity is not sent again once it may have been applied. If such
 * an uncertain write fails, with or without an identity, its status is GOBLIN_CLIENT_EUNKNOWN.
 * `done` is called exactly once.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "client/client.h"
#include "generated/goblin_kv.pb-c.h"

#define PAUSE_MAX_MS  50    /* longest pause between attempts */
#define FULL_PAUSE_MS 1000  /* after all nodes have refused a watch */
#define SILENCE_MS    45000 /* timeout of a silent stream; the server sends heartbeats every 30 s */

/* Sets the call's timer to `at_ms`, or to its deadline if that is earlier. */
static void set_timer(struct gb_client_call *call, int64_t at_ms)
{
    call->wake_ms = at_ms < call->deadline_ms ? at_ms : call->deadline_ms;
    if (call->wake_ms < call->client->wake_ms) {
        call->client->wake_ms = call->wake_ms;
    }
}

static void drop_response(struct gb_client_call *call)
{
    goblin_client_answer_free(call->response != NULL ? &call->response->answer : NULL);
    call->response = NULL;
}

/* Ends a call: cancels its attempt, frees its slot, records the text of an error, and calls
 * `done`. */
void gb_retry_finish(struct gb_client_call *call, int status)
{
    struct goblin_client *client = call->client;
    if (call->writes && call->attempt.connection != NULL) {
        call->may_be_applied = true;
    }
    gb_channel_cancel(&call->attempt);
    if (client->calls == call) {
        client->calls = call->next;
    } else {
        call->prev->next = call->next;
    }
    if (call->next != NULL) {
        call->next->prev = call->prev;
    }
    if (call->serial != 0) {
        client->free_slots[client->free_slot_count++] = call->slot;
    }
    if (status < 0) {
        bool is_overload =
            status == GOBLIN_CLIENT_EUNAVAILABLE && gb_client_now_ms() < call->overload.until_ms;
        status = call->may_be_applied ? GOBLIN_CLIENT_EUNKNOWN : status;
        gb_explain_set(&client->last_error, "%s: %s: %s", goblin_client_strerror(status),
                       client->channels[is_overload ? call->overload.node : call->node].address,
                       is_overload ? call->overload.text : call->attempt.text);
    }
    if (status != GOBLIN_OK) {
        drop_response(call);
    }
    struct gb_client_response *response = call->response;
    call->response = NULL;
    call->done(call, status, response);
}

/* ---- the end of an attempt ----------------------------------------------------------------- */

/* Schedules the next attempt: the first retry at once, later ones after a growing pause. This
 * function never finishes the call; if the deadline has passed, the timer does. */
static void retry_later(struct gb_client_call *call)
{
    int64_t now_ms = gb_client_now_ms();
    drop_response(call);
    /* Without an identity a retry could apply the write twice, so let the call expire now. */
    if (call->may_be_applied && call->serial == 0) {
        call->deadline_ms = now_ms;
    }
    int64_t pause_ms =
        call->attempts < 2 ? 0 : (int64_t)gb_min(PAUSE_MAX_MS, (uint64_t)call->attempts * 2);
    set_timer(call, now_ms + pause_ms);
}

/* If the node has refused the attempt because of its load, remembers that for two attempt timeouts.
 * Should the call expire in that time, its error names the overload, and not whatever the last node
 * that was tried has reported. */
static void record_overload(struct gb_client_call *call)
{
    static const char *const texts[] = {GB_RPC_OVERLOADED, GB_RPC_NO_MEMORY,
                                        GB_RPC_NO_CONNECTION_MEMORY, GB_RPC_NO_CONNECTION};
    for (size_t i = 0; i < GB_ARRAY_LEN(texts); i++) {
        if (strcmp(call->attempt.text, texts[i]) == 0) {
            call->overload.text = texts[i];
            call->overload.node = call->node;
            call->overload.until_ms =
                gb_client_now_ms() + 2 * (int64_t)call->client->options.attempt_ms;
        }
    }
}

/* Handles an attempt that the node did not serve, and schedules a retry. */
static void handle_node_failure(struct gb_client_call *call)
{
    if (call->writes && !call->attempt.unsent) {
        call->may_be_applied = true;
    }
    record_overload(call);
    gb_nodes_failed(call->client, call->node);
    retry_later(call);
}

/* Handles RESOURCE_EXHAUSTED, which ends the call with -ENOSPC unless the node merely has no space
 * for another watch. In that case the other nodes are tried in turn. A new watch fails after as
 * many refusals as there are nodes. A watch that has had a response before keeps trying, with a
 * pause. */
static void handle_exhaustion(struct gb_client_call *call)
{
    bool is_full = strncmp(call->attempt.text, GB_RPC_NO_WATCH, strlen(GB_RPC_NO_WATCH)) == 0;
    bool has_tried_all = ++call->placement.refusals >= call->client->node_count;
    if (!is_full || (has_tried_all && !call->placement.was_served)) {
        gb_retry_finish(call, -ENOSPC);
        return;
    }
    int64_t now_ms = gb_client_now_ms();
    call->overload.text = GB_RPC_OVERLOADED;
    call->overload.node = call->node;
    call->overload.until_ms = now_ms + 2 * (int64_t)FULL_PAUSE_MS;
    set_timer(call, now_ms + (has_tried_all ? FULL_PAUSE_MS : 0));
}

/* Returns the header of a response of any type. The header is the first field of every response. */
static const Goblin__Proto__ResponseHeader *header_of(const void *message)
{
    const void *header = NULL;
    memcpy(&header, (const char *)message + offsetof(Goblin__Proto__Connect__Response, header),
           sizeof(header));
    return header;
}

/* Finishes or retries a call according to the code in its response header. */
static void handle_header(struct gb_client_call *call, const Goblin__Proto__ResponseHeader *header)
{
    if (header->message.len > 0) {
        (void)snprintf(call->attempt.text, sizeof(call->attempt.text), "%.*s",
                       (int)header->message.len, (const char *)header->message.data);
    }
    switch (header->code) {
    case GOBLIN__PROTO__RESPONSE_CODE__OK:
        gb_retry_finish(call, GOBLIN_OK);
        break;
    case GOBLIN__PROTO__RESPONSE_CODE__PRECOND_NOT_MATCHED:
        gb_retry_finish(call, GOBLIN_CHANGED);
        break;
    case GOBLIN__PROTO__RESPONSE_CODE__BAD_REQUEST:
        gb_retry_finish(call, -EINVAL);
        break;
    case GOBLIN__PROTO__RESPONSE_CODE__NOT_LEADER:
        gb_nodes_redirect(call->client, call->node, gb_nodes_parse_id(header->leaderhint));
        retry_later(call);
        break;
    default:
        handle_node_failure(call);
    }
}

/* Handles the end of an attempt. The response decides the outcome if there is one, and the gRPC
 * status otherwise. */
static void on_end(struct gb_channel_call *attempt)
{
    struct gb_client_call *call = (struct gb_client_call *)attempt;
    if (call->response != NULL) {
        handle_header(call, header_of(call->response->message));
        return;
    }
    switch (attempt->status) {
    case GB_RPC_UNAUTHENTICATED:
    case GB_RPC_PERMISSION_DENIED:
        gb_retry_finish(call, -EACCES);
        break;
    case GB_RPC_RESOURCE_EXHAUSTED:
        handle_exhaustion(call);
        break;
    case GB_RPC_DATA_LOSS:
        gb_retry_finish(call, GOBLIN_ECORRUPT);
        break;
    case GB_RPC_UNIMPLEMENTED:
    case GB_RPC_INVALID_ARGUMENT:
        gb_retry_finish(call, -EPROTO);
        break;
    default:
        handle_node_failure(call);
    }
}

/* Decodes a response. It is kept in call->response for on_end, except that a successful response of
 * a stream is delivered at once. */
static void on_message(struct gb_channel_call *attempt, struct goblin_slice bytes)
{
    struct gb_client_call *call = (struct gb_client_call *)attempt;
    struct goblin_client *client = call->client;
    const Goblin__Proto__ResponseHeader *header = NULL;
    drop_response(call);
    struct gb_client_response *response = call->response = malloc(sizeof(*response));
    if (response != NULL) {
        gb_rpc_arena_init(&response->arena, bytes.len);
        response->message = gb_rpc_decode(&response->arena, call->response_type, bytes);
        header = response->message != NULL ? header_of(response->message) : NULL;
    }
    if (header == NULL) {
        gb_channel_cancel(attempt);
        (void)snprintf(attempt->text, sizeof(attempt->text), "the response could not be decoded");
        handle_node_failure(call);
        return;
    }
    response->answer = (struct goblin_client_answer){.latest_version = header->latestversion};
    if (call != &client->route_call) {
        client->known_version = gb_max(client->known_version, header->latestversion);
    }
    /* The stream works: reset the retry state and restart the silence timer. */
    if (call->on_response != NULL && header->code == GOBLIN__PROTO__RESPONSE_CODE__OK) {
        call->attempts = 0;
        call->placement.refusals = 0;
        call->placement.was_served = true;
        call->deadline_ms = INT64_MAX;
        call->node_received_bytes = client->channels[call->node].received_bytes;
        set_timer(call, gb_client_now_ms() + SILENCE_MS);
        call->on_response(call, response->message);
        drop_response(call);
    }
}

/* ---- the start of an attempt --------------------------------------------------------------- */

/* Chooses a node, sets the attempt's timeout and sends the request with its metadata. The timeout
 * grows by a millisecond for each KiB of the request. */
static void begin_attempt(struct gb_client_call *call, int64_t now_ms)
{
    struct goblin_client *client = call->client;
    const char *metadata[2 * GB_CHANNEL_METADATA_MAX + 1];
    const char **at = metadata;
    char timeout[24];
    char slot[12];
    char serial[24];
    call->node = call->placement.refusals > 0 ? (call->node + 1) % client->node_count
                                              : gb_nodes_choose(client, call->any_node);
    call->node_received_bytes = client->channels[call->node].received_bytes;
    call->attempts++;
    call->attempt_id++;
    set_timer(call,
              now_ms + client->options.attempt_ms + (int64_t)(call->attempt.request.len / GB_KIB));
    if (call->on_response == NULL) {
        (void)snprintf(timeout, sizeof(timeout), "%" PRId64 "m", call->wake_ms - now_ms);
        *at++ = "grpc-timeout";
        *at++ = timeout;
    }
    if (client->authorization != NULL) {
        *at++ = "authorization";
        *at++ = client->authorization;
    }
    if (gb_client_is_balanced(client) || call->placement.refusals > 0) {
        *at++ = "goblin-any-node";
        *at++ = "1";
    }
    if (call->serial != 0) {
        (void)snprintf(slot, sizeof(slot), "%" PRIu32, call->slot);
        (void)snprintf(serial, sizeof(serial), "%" PRIu64, call->serial);
        const char *const identity[] = {"goblin-client-id", client->id, "goblin-slot", slot,
                                        "goblin-serial",    serial};
        memcpy(at, identity, sizeof(identity));
        at += 6;
    }
    *at = NULL;
    if (!gb_channel_start(&client->channels[call->node], &call->attempt, metadata)) {
        handle_node_failure(call);
    }
}

/* Gives a write its identity: a free or new slot, and the next serial number. Errors: -ENOMEM. */
static int assign_identity(struct goblin_client *client, struct gb_client_call *call)
{
    if (client->free_slot_count == 0) {
        uint32_t *slots = reallocarray(client->free_slots, client->slot_count + 1, sizeof(*slots));
        if (slots == NULL) {
            return -ENOMEM;
        }
        client->free_slots = slots;
        slots[client->free_slot_count++] = client->slot_count++;
    }
    call->slot = client->free_slots[--client->free_slot_count];
    call->serial = ++client->serial;
    return GOBLIN_OK;
}

int gb_retry_start(struct goblin_client *client, struct gb_client_call *call)
{
    if (client->closing) {
        return gb_client_fail(client, -ECANCELED);
    }
    if (call->writes && !client->options.no_retry_identity && assign_identity(client, call) < 0) {
        return gb_client_fail(client, -ENOMEM);
    }
    int64_t now_ms = gb_client_now_ms();
    call->client = client;
    call->attempt.on_message = on_message;
    call->attempt.on_end = on_end;
    call->attempt.long_lived = call->on_response != NULL;
    call->deadline_ms = call->on_response != NULL ? INT64_MAX : now_ms + client->options.timeout_ms;
    call->next = client->calls;
    if (call->next != NULL) {
        call->next->prev = call;
    }
    client->calls = call;
    begin_attempt(call, now_ms);
    return GOBLIN_OK;
}

/* ---- timers -------------------------------------------------------------------------------- */

/* Cancels an attempt that has timed out, and schedules a retry. Returns whether the node has sent
 * nothing at all, for any call, since it was last known to be alive. */
static bool time_out_attempt(struct gb_client_call *call)
{
    struct gb_channel_call *attempt = &call->attempt;
    bool silent = call->client->channels[call->node].received_bytes == call->node_received_bytes;
    gb_channel_cancel(attempt);
    attempt->unsent = attempt->sent_bytes < attempt->request.len;
    (void)snprintf(attempt->text, sizeof(attempt->text), "no answer in time");
    handle_node_failure(call);
    return silent;
}

/* Saving `next` is safe: a callback may add calls at the front of the list, but never removes
 * another call. */
void gb_retry_run_timers(struct goblin_client *client)
{
    int64_t now_ms = gb_client_now_ms();
    bool silent[GB_CLIENT_NODES_MAX] = {false};
    if (now_ms < client->wake_ms) {
        return;
    }
    client->wake_ms = INT64_MAX;
    struct gb_client_call *next = NULL;
    for (struct gb_client_call *call = client->calls; call != NULL; call = next) {
        next = call->next;
        /* A call that is not due only contributes its timer to the new client->wake_ms. */
        if (now_ms < call->wake_ms) {
            set_timer(call, call->wake_ms);
        } else if (call->attempt.connection != NULL) {
            if (time_out_attempt(call)) {
                silent[call->node] = true;
            }
        } else if (now_ms >= call->deadline_ms) {
            gb_retry_finish(call, GOBLIN_CLIENT_EUNAVAILABLE);
        } else {
            begin_attempt(call, now_ms);
        }
    }
    /* Close the connections to silent nodes, which also makes their other calls retry. */
    for (size_t i = 0; i < client->node_count; i++) {
        if (silent[i]) {
            gb_channel_drop(&client->channels[i], "the node does not answer");
        }
    }
}
