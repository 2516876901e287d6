/*
 * Routes writes and administrative calls, and delivers the responses of all calls.
 *
 * Problem: A write can arrive at any node, but only the leader can evaluate it, and the leader can
 * change at any time.
 *
 * Method: A call waits in `waiting` or `urgent`. A follower forwards it to the leader (Raft thesis,
 * section 6.2) and keeps it in `forwarded`. A leader evaluates it and keeps it in `proposed` until
 * its entry is applied. A call that certainly has not been written returns to its queue. A call
 * that reaches its deadline gets an error.
 *
 * Invariants: A call is in at most one queue, and gets one response. A forwarded call is not
 * forwarded further. A write that may have been committed is never repeated here; if its outcome
 * cannot be determined, its status is GB_KV_EUNKNOWN.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "cluster/node/consensus.h"
#include "cluster/node/fetch.h"

/* A leader counts as live for this many heartbeat intervals after its last message. */
#define LIVE_HEARTBEATS 3
#define SHORT_DIVISOR   64u  /* a short call has at most this fraction of the window */
#define CALL_BYTES      512u /* charged for a call from another node, in addition to its request */

/* The leader may not know the member with the shortest timeout, so this node's own one counts. */
static int64_t live_ms(const struct gb_node *node)
{
    return LIVE_HEARTBEATS * (int64_t)(node->options.election_ms / GB_NODE_HEARTBEATS);
}

void gb_route_push(struct gb_calls *calls, struct gb_call *call)
{
    GB_DEV_ASSERT((calls->first == NULL) == (calls->last == NULL));
    call->next = NULL;
    *(calls->last != NULL ? &calls->last->next : &calls->first) = call;
    calls->last = call;
}

/* Removes a call from a queue. `before` is its predecessor, or NULL if it is the first. */
static void unlink_call(struct gb_calls *calls, struct gb_call *before, const struct gb_call *call)
{
    GB_DEV_ASSERT((before != NULL ? before->next : calls->first) == call);
    *(before != NULL ? &before->next : &calls->first) = call->next;
    calls->last = calls->last == call ? before : calls->last;
}

struct gb_call *gb_route_pop(struct gb_calls *calls)
{
    struct gb_call *call = calls->first;
    if (call != NULL) {
        unlink_call(calls, NULL, call);
    }
    return call;
}

struct gb_call *gb_route_remove(struct gb_calls *calls, struct gb_call *call)
{
    struct gb_call *before = NULL;
    for (struct gb_call *at = calls->first; at != call; at = at->next) {
        before = at;
    }
    unlink_call(calls, before, call);
    return call;
}

void gb_route_enqueue(struct gb_node *node, struct gb_call *call)
{
    gb_route_push(call->kind == GB_CALL_WRITE ? &node->waiting : &node->urgent, call);
}

/* ---- responses ------------------------------------------------------------------------------ */

/* Returns the charge for a forwarded request of this length if it is short, and otherwise 0. */
static uint64_t short_bytes(const struct gb_node *node, size_t len)
{
    return len <= node->options.window_bytes / SHORT_DIVISOR ? CALL_BYTES + len : 0;
}

/* Sends the response to the node that forwarded the call, and frees the call. */
static void respond_to_peer(struct gb_node *node, struct gb_call *call)
{
    /* GB_MESSAGE_FORWARDED is the response to GB_MESSAGE_FORWARD. The sender finds its call by the
     * id. */
    const struct gb_message message = {
        .type = GB_MESSAGE_FORWARDED, .id = call->read_id, .body = gb_codec_slice(&call->response)};
    if (!call->response.failed) {
        gb_node_send(node, call->from, &message);
    }
    GB_ASSERT(node->remote_bytes >= CALL_BYTES + call->request.len);
    node->remote_bytes -= CALL_BYTES + call->request.len;
    node->remote_short_bytes -= short_bytes(node, call->request.len);
    gb_call_fini(call);
    free(call);
}

void gb_route_respond(struct gb_node *node, struct gb_call *call)
{
    gb_call_stamp(call, node->applied.state.version, node->leader);
    if (call->from != 0) {
        respond_to_peer(node, call);
        return;
    }
    int status = gb_call_status(call);
    if (status == GB_KV_ENOTLEADER) {
        node->counts.refused_not_leader++;
    } else if (status == GB_KV_EUNAVAILABLE) {
        node->counts.refused_unavailable++;
    } else if (status == -ENOSPC) {
        node->counts.refused_quota++;
    } else if (status == -EBUSY) {
        node->counts.refused_overload++;
    } else if (status == GB_KV_EUNKNOWN) {
        node->counts.unknown_outcomes++;
    }
    node->options.host.respond(node->options.host.arg, call);
}

void gb_route_respond_status(struct gb_node *node, struct gb_call *call, int status)
{
    gb_call_set_status(call, status);
    gb_route_respond(node, call);
}

void gb_route_end_attempt(struct gb_node *node, struct gb_call *call)
{
    if (gb_call_status(call) == GB_FETCH_INTERRUPTED) {
        gb_fetch_postpone(node, call);
    } else {
        gb_route_respond(node, call);
    }
}

/* The explanation is sent as the value of a result. */
void gb_route_respond_error(struct gb_node *node, struct gb_call *call, int status, const char *why)
{
    const struct gb_kv_result result = {.value = {why, strlen(why)}};
    gb_call_set_status(call, status);
    gb_call_add_result(call, &result);
    gb_route_respond(node, call);
}

/* Returns whether only other work has kept a queued call waiting. An administrative call may wait
 * for a repair, and a stale read for a version that the cluster does not have. */
static bool is_overloaded(struct gb_node *node, const struct gb_call *call)
{
    bool has_leader = gb_node_leads(node)
                          ? node->leading.evaluating && gb_read_has_majority(node, 0)
                          : gb_route_reaches_leader(node);
    return node->ready && has_leader && node->health.state == GB_HEALTH_GOOD &&
           call->kind != GB_CALL_ADMIN &&
           (!call->allow_stale || call->known_version <= node->applied.state.version);
}

/* Responds with `status` to the calls in one queue that have reached their deadline. -EBUSY becomes
 * GB_KV_EUNAVAILABLE unless overload is the cause. An upload that has just got its turn still has
 * the short deadline of its wait, and is asked for again. */
static void expire_queue(struct gb_node *node, struct gb_calls *calls, int64_t now_ms, int status)
{
    struct gb_calls all = *calls;
    *calls = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        if (call->deadline_ms > now_ms) {
            gb_route_push(calls, call);
        } else if (calls == &node->waiting && call->kind == GB_CALL_PART) {
            gb_route_respond_status(node, call, -EAGAIN);
        } else {
            bool is_unavailable = status == -EBUSY && !is_overloaded(node, call);
            gb_route_respond_status(node, call, is_unavailable ? GB_KV_EUNAVAILABLE : status);
        }
    }
}

/* Gives the cluster a short time to decide the calls that end with their term. Their clients have
 * already waited for this node to step down. */
static void shorten_calls(struct gb_node *node, const struct gb_calls *calls)
{
    const int64_t soon_ms = node->now_ms + live_ms(node);
    for (struct gb_call *call = calls->first; call != NULL; call = call->next) {
        if (call->ends_with_term && call->deadline_ms > soon_ms) {
            call->deadline_ms = soon_ms;
        }
    }
}

void gb_route_expire(struct gb_node *node, int64_t now_ms)
{
    /* A replaced leader responds at once if it can be reached, and otherwise never. So shorten the
     * deadlines of the calls that were forwarded in an earlier term. */
    const struct gb_node_host *host = &node->options.host;
    for (struct gb_call *call = node->forwarded.first; call != NULL; call = call->next) {
        int64_t soon_ms = node->now_ms + live_ms(node);
        if (call->term < node->journal.head.term && call->deadline_ms > soon_ms) {
            call->deadline_ms = host->can_send(host->arg, call->to) ? soon_ms : node->now_ms;
        }
    }
    /* It is not enough that a former leader hears its successor. The link may work only one way. */
    if (!gb_node_leads(node)) {
        const struct gb_calls *queues[] = {
            &node->waiting,         &node->urgent,  &node->uploads, &node->reads.unconfirmed,
            &node->reads.unapplied, &node->pending, &node->proposed};
        for (size_t i = 0; i < GB_ARRAY_LEN(queues); i++) {
            shorten_calls(node, queues[i]);
        }
    }
    gb_fetch_dismiss(node, now_ms);
    expire_queue(node, &node->fetches.new_calls, now_ms, -EBUSY);
    expire_queue(node, &node->fetches.long_calls, now_ms, -EBUSY);
    expire_queue(node, &node->waiting, now_ms, -EBUSY);
    expire_queue(node, &node->urgent, now_ms, -EBUSY);
    expire_queue(node, &node->uploads, now_ms, -EAGAIN);
    expire_queue(node, &node->reads.unconfirmed, now_ms, GB_KV_EUNAVAILABLE);
    expire_queue(node, &node->reads.unapplied, now_ms, -EBUSY);
    expire_queue(node, &node->pending, now_ms, GB_KV_EUNAVAILABLE);
    expire_queue(node, &node->proposed, now_ms, GB_KV_EUNKNOWN);
    expire_queue(node, &node->forwarded, now_ms, GB_KV_EUNKNOWN);
}

/* A call has been written if the committed entry at its index has its term (Log Matching Property;
 * Raft paper, section 5.3). It will never be written if that entry has any other term, or if an
 * earlier committed entry has a later term; it can then be retried. A damaged node applies nothing,
 * so it responds at the commit. */
void gb_route_complete_writes(struct gb_node *node)
{
    uint64_t final_index = node->damaged ? node->commit : node->applied.index;
    while (node->proposed.first != NULL && !node->failed) {
        struct gb_call *call = node->proposed.first;
        uint64_t index = gb_min(call->index, final_index);
        uint64_t term = gb_journal_term(&node->journal, index);
        if (index < call->index && term <= call->term) {
            return;
        }
        (void)gb_route_pop(&node->proposed);
        if (term == call->term) {
            gb_route_respond(node, call);
        } else if (term == 0) {
            /* A copy has skipped the entry, so its term is unknown. */
            gb_route_respond_status(node, call, GB_KV_EUNKNOWN);
        } else {
            gb_route_enqueue(node, call);
        }
    }
}

/* ---- forwarding ---------------------------------------------------------------------------- */

bool gb_route_reaches_leader(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    return node->leader != 0 && node->leader != node->id &&
           node->now_ms - node->leader_heard_ms < live_ms(node) &&
           host->is_connected(host->arg, node->leader);
}

static void forward_call(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(call->from == 0 && !gb_node_leads(node));
    call->read_id = node->next_id++;
    call->to = node->leader;
    call->term = node->journal.head.term;
    const struct gb_message message = {.type = GB_MESSAGE_FORWARD,
                                       .term = call->term,
                                       .id = call->read_id,
                                       .body = gb_codec_slice(&call->request)};
    gb_node_send(node, node->leader, &message);
    gb_route_push(&node->forwarded, call);
}

/* Forwards the calls of a queue to the leader, as far as possible. Refuses those that must not be
 * forwarded. */
static void forward_queue(struct gb_node *node, struct gb_calls *calls)
{
    const struct gb_node_host *host = &node->options.host;
    struct gb_calls all = *calls;
    bool has_leader = all.first != NULL && gb_route_reaches_leader(node);
    *calls = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        if (call->from != 0 || (call->leader_only && has_leader)) {
            gb_route_respond_status(node, call, GB_KV_ENOTLEADER);
        } else if (has_leader && node->now_ms >= call->not_before_ms &&
                   host->can_send(host->arg, node->leader)) {
            forward_call(node, call);
        } else {
            gb_route_push(calls, call);
        }
    }
}

/* Handles the administrative calls and parts that can proceed, at a leader. Administrative calls do
 * not wait for space, because they may be the remedy for a full journal. */
static void evaluate_urgent(struct gb_node *node)
{
    struct gb_calls all = node->urgent;
    node->urgent = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        if (call->kind == GB_CALL_ADMIN && gb_propose_is_evaluating(node)) {
            gb_members_call(node, call);
        } else if (call->kind == GB_CALL_PART && gb_parts_can_continue(node) &&
                   gb_propose_can_evaluate(node)) {
            gb_parts_call(node, call);
        } else {
            gb_route_push(&node->urgent, call);
        }
    }
}

static bool can_evaluate(struct gb_node *node, const struct gb_call *call)
{
    return call != NULL && gb_propose_can_evaluate(node) &&
           gb_parts_has_space(node, call->request.len);
}

/* A forwarded write is valid only in the term in which it was sent. After that its sender may have
 * given it up, and its client may have written again. Its sender
 * also retries it if the link could not take a long response. */
static void evaluate_write(struct gb_node *node, struct gb_call *call)
{
    const struct gb_node_host *host = &node->options.host;
    bool is_outdated = call->term != node->leading.term;
    if (call->from != 0 && (is_outdated || host->is_backlogged(host->arg, call->from))) {
        gb_route_respond_status(node, call, GB_KV_ENOTLEADER);
    } else {
        gb_propose_call(node, call);
    }
}

static bool decode_write(struct gb_node *node, const struct gb_call *call,
                         struct gb_kv_request *request)
{
    struct goblin_slice bytes = gb_codec_slice(&call->request);
    if (call->kind == GB_CALL_PART) {
        return gb_call_decode_part(&(struct gb_kv_part){}, request, &bytes, &node->scratch) >= 0;
    }
    return call->kind == GB_CALL_WRITE && gb_call_decode(request, bytes, &node->scratch) >= 0;
}

bool gb_route_is_held(struct gb_node *node, const struct gb_call *call)
{
    struct gb_key_filter held;
    for (unsigned i = 0; i < GB_KEY_FILTER_WORDS; i++) {
        held.words[i] = node->view->held_keys[i];
    }
    struct gb_kv_request request;
    if (gb_key_filter_is_empty(&held) || call->ends_with_term ||
        !decode_write(node, call, &request)) {
        return false;
    }
    for (const struct gb_kv_op *op = request.ops; op < request.ops + request.op_count; op++) {
        if ((op->kind != GB_KV_GET && gb_key_filter_has(&held, gb_key_filter_hash(op->key))) ||
            (op->kind == GB_KV_TRANSFER &&
             gb_key_filter_has(&held, gb_key_filter_hash(op->value)))) {
            return true;
        }
    }
    return false;
}

/* Evaluates a write whose values have been fetched, or requeues it if it is held or this node is
 * no longer evaluating. Returns whether it did either. It runs before the other writes, which could
 * otherwise take all the space in every tick. */
static bool resume_write(struct gb_node *node, struct gb_call *call)
{
    if (gb_call_only_reads(call->kind)) {
        return false;
    }
    if (!gb_propose_is_evaluating(node) || gb_route_is_held(node, call)) {
        gb_route_enqueue(node, call);
    } else if (can_evaluate(node, call)) {
        evaluate_write(node, call);
    } else {
        return false;
    }
    return true;
}

/* Evaluates the waiting writes for one time slice, and returns whether that has expired. Held ones
 * keep their places. */
static bool evaluate_waiting(struct gb_node *node)
{
    gb_slice_begin(node, GB_SLICE_US);
    for (struct gb_call *held = NULL;;) {
        struct gb_call *call = held != NULL ? held->next : node->waiting.first;
        if (!can_evaluate(node, call)) {
            return false;
        }
        if (gb_route_is_held(node, call)) {
            held = call;
            continue;
        }
        unlink_call(&node->waiting, held, call);
        /* gb_parts_admit puts the first part of an upload here, behind the writes that were
         * waiting. */
        if (call->kind == GB_CALL_PART) {
            gb_parts_call(node, call);
        } else {
            evaluate_write(node, call);
        }
        if (gb_slice_has_expired(node)) {
            return true;
        }
    }
}

bool gb_route_tick(struct gb_node *node)
{
    bool more = gb_fetch_resume(node, resume_write);
    if (!gb_node_leads(node)) {
        forward_queue(node, &node->urgent);
        forward_queue(node, &node->waiting);
        return more;
    }
    evaluate_urgent(node);
    return evaluate_waiting(node) || more;
}

/* Accepts a call that another node has forwarded. Such calls may take window_bytes of memory;
 * administrative calls and parts are accepted up to twice that. Short calls always have a quarter
 * of it. */
static void receive_forwarded_call(struct gb_node *node, uint64_t from,
                                   const struct gb_message *message)
{
    struct gb_call *call = calloc(1, sizeof(*call));
    if (call == NULL) {
        return;
    }
    bool is_write = message->body.len > 0 && *(const char *)message->body.data == GB_CALL_WRITE;
    uint64_t limit = (is_write ? 1 : 2) * node->options.window_bytes;
    bool has_reserve = short_bytes(node, message->body.len) > 0 &&
                       node->remote_short_bytes < node->options.window_bytes / 4;
    /* The body is missing if the host had no memory for it. */
    bool fits = message->body.len > 0 && (node->remote_bytes < limit || has_reserve);
    int rc = -EBUSY;
    if (fits) {
        rc = gb_call_init_forwarded(call, message->body);
    }
    call->from = from;
    call->read_id = message->id;
    call->term = message->term;
    node->remote_bytes += CALL_BYTES + call->request.len;
    node->remote_short_bytes += short_bytes(node, call->request.len);
    if (rc < 0) {
        /* Report overload as GB_KV_ENOTLEADER, which makes the sender retry. */
        gb_route_respond_status(node, call, rc == -EBUSY ? GB_KV_ENOTLEADER : rc);
    } else {
        gb_node_call(node, call);
    }
}

/* Completes a call that this node has forwarded, or requeues it if the receiver refused it with
 * GB_KV_ENOTLEADER. The response is ignored if the call has expired. */
static void receive_response(struct gb_node *node, const struct gb_message *message)
{
    struct gb_call *before = NULL;
    struct gb_call *call = node->forwarded.first;
    for (; call != NULL && call->read_id != message->id; call = call->next) {
        before = call;
    }
    if (call == NULL) {
        return;
    }
    unlink_call(&node->forwarded, before, call);
    gb_codec_reset(&call->response);
    gb_codec_put_raw(&call->response, message->body);
    if (gb_call_status(call) == GB_KV_ENOTLEADER) {
        call->not_before_ms = node->now_ms + GB_NODE_TICK_MS;
        gb_route_enqueue(node, call);
    } else if (call->response.failed) {
        gb_route_respond_status(node, call, GB_KV_EUNKNOWN);
    } else {
        gb_route_respond(node, call);
    }
}

void gb_route_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    if (message->type == GB_MESSAGE_FORWARD) {
        receive_forwarded_call(node, from, message);
    } else {
        receive_response(node, message);
    }
}
