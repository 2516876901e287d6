/*
 * Lets the leader of a Raft cluster log a value that is too long for one log entry. The sender cuts
 * the value into *parts*, and sends each in a *call*, a request with its response. The series of
 * calls for one value is an *upload* (struct gb_kv_part). Its first call has no bytes, and only
 * announces the size.
 *
 * Problem: Other writes must continue while the value is logged. No snapshot can be taken between
 * its parts, so the *journal*, the Raft log on a member's disk, must hold all entries from the
 * first part to the last. These entries are the value's *span*.
 *
 * Method: The leader accepts one upload at a time, and logs each part in an entry, with other
 * entries in between. It paces the other writes, so that they leave enough of the span for the rest
 * of the value. An upload that stalls or exceeds the span is aborted. Members may differ in size,
 * so the limits derive from the *quota*: the keys and bytes that the cluster may hold, which fit
 * its smallest member. For example, a large quota allows a span of 90% of 112 MiB, and a value of
 * 70% of that, or 70 MiB.
 *
 * Invariants: The log has at most one unfinished value. Its parts are logged in order, and only the
 * last one makes the value visible.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/node_internal.h"

/* Every member's journal is assumed to hold JOURNAL_BYTES or QUOTA_PERCENT of the byte quota,
 * whichever is less, and JOURNAL_ENTRIES entries. */
#define JOURNAL_BYTES   (112 * GB_MIB)
#define QUOTA_PERCENT   30u
#define JOURNAL_ENTRIES 16384u
#define SPAN_PERCENT    90u /* the share of such a journal that a span may take */
#define VALUE_PERCENT   70u /* the value's share of the span; the rest is for other writes */
#define KEY_ENTRY_BYTES 24u /* a request's effects may have this much per key of the quota */
/* An upload waits this many election timeouts for the previous one to end. It may then take three
 * times as long for each part. */
#define IDLE_ELECTIONS  2

/* These two return the most journal space and the most entries that a span may take. */
static uint64_t span_bytes(const struct gb_node *node)
{
    uint64_t assured = gb_min(node->applied.quota.bytes / 100 * QUOTA_PERCENT, JOURNAL_BYTES);
    return gb_min(assured, node->options.journal_bytes) / 100 * SPAN_PERCENT;
}

static uint64_t span_entries(const struct gb_node *node)
{
    return gb_min(node->options.journal_entries, JOURNAL_ENTRIES) * SPAN_PERCENT / 100;
}

static int64_t wait_limit_ms(const struct gb_node *node)
{
    return IDLE_ELECTIONS * (int64_t)node->options.election_ms;
}

/* Returns the value's share of a span in whole MiB, but at least what one request can carry. */
uint64_t gb_parts_max_value(const struct gb_node *node)
{
    uint64_t bytes = span_bytes(node) / 100 * VALUE_PERCENT / GB_MIB * GB_MIB;
    return gb_min(gb_max(bytes, GB_KV_BYTES_MAX), GB_KV_LONG_MAX);
}

/* Returns the most bytes of *effects*, the logged puts and deletes, that one request may have. A
 * follower's journal has space for one entry beyond its limit, and half a span fits that space. The
 * entry must also fit in memory, and the quota of keys is a measure of the smallest member's
 * memory. */
uint64_t gb_parts_max_effects(const struct gb_node *node)
{
    const uint64_t bytes = gb_min(span_bytes(node) / 2, node->applied.quota.keys * KEY_ENTRY_BYTES);
    return gb_min(gb_max(bytes / GB_MIB * GB_MIB, GB_KV_EFFECTS_MIN), GB_KV_EFFECTS_MAX);
}

/* Returns whether another write of `bytes` may be logged now. The *spare* space is the span less
 * the value. Other writes may use an eighth of it at once (125 per mille), and another three
 * quarters in proportion to the value's progress. So when half of the value is logged, they may
 * have taken half of the spare space. The same share limits the number of entries.
 *
 * Writes do not wait for a part that is late; the value may then run out of space instead. A part
 * that has arrived waits in `urgent`, so none is late while that queue has calls. */
bool gb_parts_has_space(const struct gb_node *node, uint64_t bytes)
{
    const struct gb_parts *parts = &node->leading.parts;
    bool late = node->urgent.first == NULL &&
                node->now_ms - parts->heard_ms > (int64_t)node->options.election_ms / 2;
    if (parts->upload == 0 || parts->first_index == 0 || late) {
        return true;
    }
    uint64_t per_mille = 125 + 750 * parts->offset / parts->size;
    uint64_t spare = span_bytes(node) - gb_min(span_bytes(node), gb_journal_cost(parts->size));
    uint64_t taken = parts->log_bytes - gb_min(parts->log_bytes, gb_journal_cost(parts->offset)) +
                     gb_journal_cost(node->leading.open_entry.len + bytes);
    return taken * 1000 <= spare * per_mille &&
           (node->journal.last + 1 - parts->first_index) * 1000 <= span_entries(node) * per_mille;
}

/* Other writes queue after the uncommitted parts, so at most two of those are allowed. indexes[0]
 * is the entry of the part before the latest. */
bool gb_parts_can_continue(const struct gb_node *node)
{
    return node->commit >= node->leading.parts.indexes[0];
}

/* Returns whether no upload is in progress, and the log has no unfinished value. */
static bool is_idle(const struct gb_parts *parts)
{
    return parts->upload == 0 && parts->first_index == 0;
}

/* Ends the current upload, and logs an abort if any part was logged. After the last part, that
 * abort has no effect. */
static void end_upload(struct gb_node *node)
{
    if (node->leading.parts.first_index != 0) {
        gb_propose_effect(node, &(struct gb_effect){.kind = GB_EFFECT_ABORT});
    }
    node->leading.parts = (struct gb_parts){.upload = 0};
}

/* Aborts an upload that has exceeded its span, has sent no part for too long, or was forwarded by a
 * node that has disconnected. */
void gb_parts_abort_if_stuck(struct gb_node *node)
{
    GB_DEV_ASSERT(node->leading.evaluating);
    const struct gb_parts *parts = &node->leading.parts;
    bool too_long =
        parts->first_index != 0 && (parts->log_bytes > span_bytes(node) ||
                                    node->journal.last >= parts->first_index + span_entries(node));
    const struct gb_node_host *host = &node->options.host;
    bool idle =
        node->urgent.first == NULL && node->now_ms - parts->heard_ms > 3 * wait_limit_ms(node);
    bool gone = parts->from != 0 && !host->is_connected(host->arg, parts->from);
    /* Without an upload, this aborts any value that an earlier leader has left unfinished. */
    if (parts->upload == 0 || too_long || idle || gone) {
        end_upload(node);
    }
}

void gb_parts_admit(struct gb_node *node)
{
    if (node->uploads.first != NULL && is_idle(&node->leading.parts)) {
        /* Queue the upload after the writes that are already waiting. */
        gb_route_push(&node->waiting, gb_route_pop(&node->uploads));
    }
}

/* Handles the first call of an upload, which has no bytes. Starts the upload, or queues the call if
 * another upload is in progress or the key `is_held`. A key is held while a commit group, a set of
 * Redis transactions that commit together, keeps other writes away from it. */
static void begin_upload(struct gb_node *node, struct gb_call *call, const struct gb_kv_part *part,
                         bool is_held)
{
    if (part->size > gb_parts_max_value(node)) {
        gb_route_respond_status(node, call, GOBLIN_ETOOBIG);
    } else if (is_idle(&node->leading.parts) && !is_held) {
        node->leading.parts = (struct gb_parts){.upload = part->upload,
                                                .size = part->size,
                                                .from = call->from,
                                                .heard_ms = node->now_ms};
        gb_route_respond_status(node, call, GOBLIN_OK);
    } else {
        int64_t soon_ms = node->now_ms + wait_limit_ms(node);
        call->deadline_ms = soon_ms < call->deadline_ms ? soon_ms : call->deadline_ms;
        gb_route_push(&node->uploads, call);
    }
}

/* Logs a part. The last part is evaluated as a write. An earlier part promises the client nothing,
 * so its response need not wait for a commit. */
static void log_part(struct gb_node *node, struct gb_call *call, const struct gb_kv_part *part,
                     const struct gb_kv_op *op)
{
    struct gb_parts *parts = &node->leading.parts;
    const struct gb_effect effect = {
        .kind = GB_EFFECT_PART,
        .key = op->key,
        .meta = op->meta,
        .value = op->value,
        .info = {.version = 1, .size = part->size},
        .offset = part->offset,
    };
    if (part->offset == 0) {
        parts->first_index = node->journal.last + 1;
        parts->log_bytes = 0;
    }
    parts->indexes[0] = parts->indexes[1];
    parts->indexes[1] = node->journal.last + 1;
    parts->offset += op->value.len;
    parts->heard_ms = node->now_ms;
    if (gb_effect_ends_value(&effect)) {
        gb_propose_call(node, call);
        end_upload(node);
    } else {
        gb_propose_effect(node, &effect);
        gb_route_respond_status(node, call, GOBLIN_OK);
    }
}

void gb_parts_call(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->leading.evaluating);
    const struct gb_parts *parts = &node->leading.parts;
    struct gb_kv_part part;
    struct gb_kv_request request;
    const bool is_held = gb_route_is_held(node, call);
    struct goblin_slice bytes = gb_codec_slice(&call->request);
    int rc = gb_call_decode_part(&part, &request, &bytes, &node->scratch);
    if (rc < 0) {
        gb_route_respond_status(node, call, rc);
    } else if (request.ops[0].value.len == 0) {
        begin_upload(node, call, &part, is_held);
    } else if (part.upload != parts->upload || part.offset != parts->offset ||
               part.size != parts->size) {
        /* The upload was aborted, or began under another leader. The sender starts again. */
        gb_route_respond_status(node, call, -EAGAIN);
    } else if (is_held && part.offset + request.ops[0].value.len == part.size) {
        end_upload(node); /* the commit group that holds its key may need an upload itself */
        gb_route_respond_status(node, call, -EAGAIN);
    } else {
        log_part(node, call, &part, request.ops);
    }
}
