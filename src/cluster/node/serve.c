/* Serves the reads that have a read index (read.c), once the node has applied that index. */
#include <errno.h>

#include "cluster/node/slice.h"

/* Returns whether the call must be served by the leader, and another node leads. */
static bool must_redirect(struct gb_node *node, const struct gb_call *call)
{
    return call->leader_only && !gb_node_leads(node) && gb_route_reaches_leader(node);
}

/* Refuses the unconfirmed reads that only the leader may serve, once another node leads. */
static void redirect_reads(struct gb_node *node)
{
    struct gb_calls all = node->reads.unconfirmed;
    node->reads.unconfirmed = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        if (must_redirect(node, call)) {
            gb_route_respond_status(node, call, GB_KV_ENOTLEADER);
        } else {
            gb_route_push(&node->reads.unconfirmed, call);
        }
    }
}

static bool can_serve(const struct gb_node *node, const struct gb_call *call)
{
    return node->ready && node->applied.index >= call->index &&
           node->now_ms >= call->not_before_ms &&
           (!call->allow_stale || node->applied.state.version >= call->known_version) &&
           (!call->leader_only || gb_node_leads(node));
}

/* Serves a read, or returns it to the queue if it cannot be served yet. */
static void serve_read(struct gb_node *node, struct gb_call *call)
{
    const struct gb_node_host *host = &node->options.host;
    if (must_redirect(node, call)) {
        gb_route_respond_status(node, call, GB_KV_ENOTLEADER);
    } else if (!can_serve(node, call)) {
        gb_route_push(&node->reads.unapplied, call);
    } else if (call->kind == GB_CALL_FENCE) {
        gb_route_respond_status(node, call, GOBLIN_OK);
    } else if (host->is_busy(host->arg)) {
        gb_route_respond_status(node, call, -EBUSY);
    } else if (call->kind == GB_CALL_ADMIN) {
        gb_backup_source_serve(node, call);
    } else {
        gb_slice_begin_attempt(node);
        if (call->kind == GB_CALL_RANGE) {
            gb_range_read(node, call);
        } else {
            gb_evaluate_read(node, call);
        }
        /* A range with too many expired keys is retried after the sweep has had some time. */
        if (gb_call_status(call) == -EAGAIN) {
            gb_codec_free(&call->response);
            call->not_before_ms = node->now_ms + gb_node_heartbeat_ms(node);
            gb_route_push(&node->reads.unapplied, call);
        } else {
            gb_route_end_attempt(node, call);
        }
    }
}

/* Serves the queued reads for one time slice. A fence only permits an event loop to read the store
 * and costs nothing, so fences are served after the slice too. Returns true if calls that could be
 * served remain. */
static bool serve_queue(struct gb_node *node)
{
    struct gb_calls all = node->reads.unapplied;
    bool expired = false;
    bool more = false;
    node->reads.unapplied = (struct gb_calls){.first = NULL};
    gb_slice_begin(node, GB_SLICE_US);
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        const enum gb_call_kind kind = call->kind;
        if (kind == GB_CALL_FENCE || !can_serve(node, call)) {
            serve_read(node, call);
        } else if (expired) {
            gb_route_push(&node->reads.unapplied, call);
            more = true;
        } else {
            serve_read(node, call);
            /* A page of a backup takes a whole slice of its own. */
            expired = kind == GB_CALL_ADMIN || gb_slice_has_expired(node);
        }
    }
    return more;
}

/* Gives the first long call another attempt if it is a read. Returns whether it did. */
static bool resume_long_read(struct gb_node *node)
{
    const struct gb_call *call = node->slices.long_calls.first;
    if (call == NULL || call->kind == GB_CALL_WRITE) {
        return false;
    }
    gb_slice_resume(node, serve_read);
    return true;
}

bool gb_serve_tick(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    if (!gb_node_leads(node)) {
        redirect_reads(node);
    }
    if (node->reads.unapplied.first == NULL && node->slices.long_calls.first == NULL) {
        return false;
    }
    if (host->flush != NULL) {
        host->flush(host->arg);
    }
    bool more = serve_queue(node);
    return resume_long_read(node) || more;
}
