/*
 * Builds a leader's entries, and sweeps expired objects.
 *
 * Problem: Each entry costs a sync and a round trip, so requests should share entries (Raft thesis,
 * section 10.2.2). A new leader also cannot evaluate requests until it knows the state at the end
 * of its log.
 *
 * Method: A new leader logs a *barrier*, an empty entry whose commit also commits all earlier
 * entries (Raft paper, sections 5.4.2 and 8). Once it has applied its whole log and set cluster
 * time, it starts evaluating. Effects collect in the *open entry*, which is closed (submitted to
 * the log) when it is full, or at the end of a tick if few entries are uncommitted. The *window*
 * limits the memory of effects that are not applied yet.
 *
 * Invariants: The open entry will have the index after the journal's last, so it is closed before
 * any other entry is submitted. Each entry of effects starts with the time, version and totals as
 * of its end.
 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/fetch.h"

/* With this many uncommitted entries, the open entry is closed only when it is full. */
#define ENTRIES_IN_FLIGHT 6u
/* The most objects that one step of the sweep visits, and the longest interval between
 * timestamps. */
#define SWEEP_OBJECTS     8192u
#define STAMP_MS_MAX      250
/* The longest hold of time. With the interval between timestamps, it leaves enough of the second
 * within which watchers must learn of an expiry. */
#define HOLD_MS_MAX       500
/* The overlay's memory for each effect, which counts against the window. */
#define EFFECT_BYTES      128u

#define LONG_RESPONSE_BYTES 1024u /* the charge for a call covers a shorter response */

static uint64_t response_bytes(const struct gb_node *node)
{
    const struct gb_long_responses *responses = &node->leading.long_responses;
    return node->applied.index < responses->last_index ? responses->bytes : 0;
}

/* Returns the memory used by effects that are not applied yet, and by their long responses. */
static uint64_t window_used(const struct gb_node *node)
{
    GB_DEV_ASSERT(node->overlay.dropped <= node->overlay.last);
    return response_bytes(node) + node->leading.window_bytes + node->leading.open_entry.len +
           (node->overlay.last - node->overlay.dropped) * EFFECT_BYTES;
}

bool gb_propose_is_evaluating(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    /* The leader must be ready and not transferring leadership. Its barrier must be applied, and a
     * majority must have confirmed a round of this term. */
    if (!gb_node_leads(node) || !node->ready || leading->successor != 0 ||
        gb_consensus_is_transferring(node) || leading->barrier == 0 ||
        node->applied.index < leading->barrier || node->reads.confirmed < leading->first_read_id) {
        return false;
    }
    if (!leading->evaluating) {
        if (node->applied.index < node->journal.last || !gb_clock_start_leading(node)) {
            return false;
        }
        leading->evaluating = true;
        leading->window_bytes = 0;
        leading->state = node->applied.state;
        leading->responses = node->data.internal;
        gb_clock_compare_wall(node);
        gb_overlay_drop(&node->overlay, UINT64_MAX);
        /* If the log ends in an unfinished value, gb_parts_abort_if_stuck will abort it. */
        leading->parts = (struct gb_parts){
            .first_index = node->data.parts.writer != NULL ? node->before_parts.index + 1 : 0};
    }
    return true;
}

bool gb_propose_can_evaluate(struct gb_node *node)
{
    return gb_propose_is_evaluating(node) && window_used(node) < node->options.window_bytes &&
           node->applied.index >= node->leading.fragments_index &&
           !gb_apply_journal_is_at(node, 100);
}

/* Returns the time of the next evaluation. That is the clock's, unless the server holds it. */
static int64_t evaluation_time_ms(const struct gb_node *node)
{
    const int64_t time_ms = gb_clock_time_ms(node);
    const int64_t held_ms = node->view->held_time_ms;
    const int64_t since_ms = node->now_ms - held_ms;
    if (held_ms != 0 && since_ms > 0 && since_ms <= HOLD_MS_MAX &&
        time_ms - since_ms >= node->leading.state.time_ms) {
        return time_ms - since_ms;
    }
    return time_ms;
}

/* Opens an entry if none is open, and advances the leader's time. Each evaluation thus uses the
 * current time, however long the entry has been open. */
static void open_entry(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    GB_ASSERT((leading->evaluating || node->failed) &&
              gb_clock_time_ms(node) >= leading->state.time_ms);
    leading->state.time_ms = evaluation_time_ms(node);
    if (leading->open_entry.len == 0) {
        gb_effect_encode_state(&leading->open_entry, &leading->state);
    }
}

void gb_propose_close_entry(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    struct gb_outbuf *open = &leading->open_entry;
    size_t len = open->len;
    if (len == 0 || !gb_node_check(node, open->failed ? -ENOMEM : 0, "building an entry")) {
        return;
    }
    open->len = 0; /* Overwrite the state at the start of the entry with the final state. */
    gb_effect_encode_state(open, &leading->state);
    gb_consensus_submit(node, GB_ENTRY_EFFECTS, (struct goblin_slice){open->data, len});
    gb_codec_reset(open);
    leading->stamped_ms = node->now_ms;
    leading->window_bytes += len;
    leading->parts.log_bytes += gb_journal_cost(len);
    leading->first_stamp = leading->first_stamp != 0 ? leading->first_stamp : node->journal.last;
    node->counts.proposed_entries++;
}

/* Even a response without effects waits for its entry to commit. Otherwise a deposed leader could
 * respond from outdated data (Raft paper, section 8). */
void gb_propose_call(struct gb_node *node, struct gb_call *call)
{
    open_entry(node);
    gb_fetch_begin_attempt(node, call);
    if (!gb_evaluate_write(node, call)) {
        gb_route_end_attempt(node, call);
        return;
    }
    call->index = node->journal.last + 1;
    call->term = node->leading.term;
    GB_DEV_ASSERT(node->failed || node->proposed.last == NULL ||
                  node->proposed.last->index <= call->index);
    gb_route_push(&node->proposed, call);
    node->counts.proposed_requests++;
    if (call->response.len > LONG_RESPONSE_BYTES) {
        node->leading.long_responses =
            (struct gb_long_responses){response_bytes(node) + call->response.len, call->index};
    }
    gb_codec_reset(&node->data.buffer);
    if (node->leading.open_entry.len >= node->options.batch_bytes) {
        gb_propose_close_entry(node);
    }
}

void gb_propose_effect(struct gb_node *node, const struct gb_effect *effect)
{
    GB_DEV_ASSERT(effect->kind == GB_EFFECT_PART || effect->kind == GB_EFFECT_ABORT);
    open_entry(node);
    gb_effect_encode(&node->leading.open_entry, effect);
    gb_propose_close_entry(node);
}

/* ---- expiry -------------------------------------------------------------------------------- */

static int sweep_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_node *node = arg;
    if (gb_effect_is_expired(info, node->leading.state.time_ms) || gb_kv_is_internal(key)) {
        gb_evaluate_sweep(node, key);
    }
    return 0;
}

/* Visits the next objects of the store, deletes the expired ones and trims stored responses.
 * Expired objects are invisible at once; this frees their space. */
static void sweep(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    gb_slice_begin(node, GB_SLICE_US);
    for (unsigned seen = 0;
         seen < SWEEP_OBJECTS && leading->open_entry.len < node->options.batch_bytes; seen += 64) {
        if (goblin_iterate(node->data.store, &leading->sweep_cursor, 64, sweep_object, node) < 0 ||
            leading->sweep_cursor == 0 || gb_slice_has_expired(node)) {
            return;
        }
    }
}

/* Logs timestamps and runs the sweep. A key expires only when an entry with a later time is
 * applied, so an entry is opened periodically while any key has an expiry, and once at the start of
 * the term. The sweep runs more often while it finds work or space is short. */
static void stamp_and_sweep(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    int64_t period_ms = (int64_t)gb_min(node->options.election_ms / 4, STAMP_MS_MAX);
    bool expiring = leading->state.totals.expiring > 0;
    if (leading->first_stamp == 0 ||
        (expiring && node->now_ms - leading->stamped_ms >= period_ms)) {
        open_entry(node);
    }
    if (!expiring || node->now_ms < leading->sweep_at_ms || !gb_parts_has_space(node, 0)) {
        return;
    }
    size_t len_before = leading->open_entry.len;
    open_entry(node);
    size_t len = leading->open_entry.len;
    sweep(node);
    bool found = leading->open_entry.len > len;
    bool urgent = found || gb_evaluate_needs_trim(node) ||
                  node->now_ms - node->view->quota.refused_ms < (int64_t)node->options.election_ms;
    /* If the entry was opened only for a sweep that found nothing, discard it. */
    leading->open_entry.len = found ? leading->open_entry.len : len_before;
    leading->sweep_at_ms = node->now_ms + (urgent ? GB_NODE_TICK_MS : period_ms);
}

void gb_propose_tick(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    /* Log the term's barrier, unless libraft has already appended an entry in this term. */
    if (gb_node_leads(node) && leading->barrier == 0 && !node->failed) {
        if (gb_journal_term(&node->journal, node->journal.last) != leading->term) {
            gb_consensus_submit(node, GB_ENTRY_BARRIER, (struct goblin_slice){"", 0});
        }
        leading->barrier = node->journal.last;
    }
    /* This also runs with a full journal, which perhaps only an abort can relieve. */
    if (gb_propose_is_evaluating(node)) {
        gb_parts_abort_if_stuck(node);
    }
    if (gb_propose_can_evaluate(node)) {
        stamp_and_sweep(node);
    }
    if (node->journal.last - node->commit < ENTRIES_IN_FLIGHT ||
        leading->open_entry.len >= node->options.batch_bytes) {
        gb_propose_close_entry(node);
    }
}
