/* Serves the reads that have a read index (read.c), once the node has applied that index. */
#include <errno.h>

#include "cluster/node/fetch.h"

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

static void flush_messages(const struct gb_node *node)
{
    if (node->options.host.flush != NULL) {
        node->options.host.flush(node->options.host.arg);
    }
}

static bool can_serve(struct gb_node *node, const struct gb_call *call)
{
    return node->ready && node->applied.index >= call->index &&
           node->now_ms >= call->not_before_ms &&
           (!call->allow_stale || node->applied.state.version >= call->known_version) &&
           (!call->leader_only || gb_node_leads(node)) &&
           (call->kind != GB_CALL_RANGE || !gb_range_awaits_sort(node)) &&
           (call->kind != GB_CALL_ADMIN || !node->jobs[GB_JOB_BACKUP].running);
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
        gb_fetch_begin_attempt(node, call);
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

/* Serves a read whose values have been fetched. It waits while new ones would be refused. */
static bool resume_read(struct gb_node *node, struct gb_call *call)
{
    const struct gb_node_host *host = &node->options.host;
    if (!gb_call_only_reads(call->kind) || host->is_busy(host->arg)) {
        return false;
    }
    flush_messages(node);
    serve_read(node, call);
    return true;
}

bool gb_serve_tick(struct gb_node *node)
{
    if (!gb_node_leads(node)) {
        redirect_reads(node);
    }
    bool more = gb_fetch_resume(node, resume_read);
    if (node->reads.unapplied.first == NULL) {
        return more;
    }
    flush_messages(node);
    return serve_queue(node) || more;
}
