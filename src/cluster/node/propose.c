/* A leader's entries: when it may decide, the time of an entry, when one closes, and expiry. */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

#define ENTRIES_IN_FLIGHT 6u /* beyond them an entry waits until it is full */
#define SWEEP_OBJECTS     8192u
#define STAMP_MS_MOST     250
#define EFFECT_BYTES      128u /* of overlay, which the window counts too */

static uint64_t window_of(const struct gb_node *node)
{
    return node->leading.window_bytes + node->leading.open.len +
           (node->overlay.last - node->overlay.dropped) * EFFECT_BYTES;
}

bool gb_propose_is_deciding(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    if (!gb_node_leads(node) || !node->ready || leading->handing_to != 0 ||
        gb_consensus_is_transferring(node) || leading->barrier == 0 ||
        node->applied.index < leading->barrier || node->reads.confirmed < leading->first_ticket) {
        return false;
    }
    if (!leading->deciding) {
        if (node->applied.index < node->journal.last || !gb_clock_lead(node)) {
            return false;
        }
        leading->deciding = true;
        leading->window_bytes = 0;
        leading->state = node->applied.state;
        leading->answers = node->data.internal;
        gb_clock_compare(node);
        gb_overlay_drop(&node->overlay, UINT64_MAX);
        leading->parts = (struct gb_parts){
            .first_index = node->data.parts.writer != NULL ? node->before_parts.index + 1 : 0};
    }
    return true;
}

bool gb_propose_can_decide(struct gb_node *node)
{
    return gb_propose_is_deciding(node) && window_of(node) < node->options.window_bytes &&
           !gb_apply_journal_is_at(node, 100);
}

/* Each decision takes the present time, however long the entry has been open. */
static void open_entry(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    GB_ASSERT((leading->deciding || node->failed) &&
              gb_clock_time_ms(node) >= leading->state.time_ms);
    leading->state.time_ms = gb_clock_time_ms(node);
    if (leading->open.len == 0) {
        gb_effect_encode_state(&leading->open, &leading->state);
    }
}

void gb_propose_close(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    struct gb_outbuf *open = &leading->open;
    size_t len = open->len;
    if (len == 0 || !gb_node_check(node, open->failed ? -ENOMEM : 0, "building an entry")) {
        return;
    }
    open->len = 0; /* the state at its end replaces that at its start */
    gb_effect_encode_state(open, &leading->state);
    gb_consensus_submit(node, GB_ENTRY_EFFECTS, (struct goblin_slice){open->data, len});
    gb_codec_reset(open);
    leading->stamped_ms = node->now_ms;
    leading->window_bytes += len;
    leading->parts.log_bytes += gb_journal_cost(len);
    leading->first_stamp = leading->first_stamp != 0 ? leading->first_stamp : node->journal.last;
    node->counts.proposed_entries++;
}

/* Even an answer that writes nothing waits for its entry: a deposed leader must not give it. */
void gb_propose_call(struct gb_node *node, struct gb_call *call)
{
    open_entry(node);
    gb_slice_begin_attempt(node);
    if (!gb_evaluate_write(node, call)) {
        gb_route_end_attempt(node, call);
        return;
    }
    call->index = node->journal.last + 1;
    call->term = node->leading.term;
    gb_route_push(&node->decided, call);
    node->counts.proposed_requests++;
    if (node->leading.open.len >= node->options.batch_bytes) {
        gb_propose_close(node);
    }
}

void gb_propose_effect(struct gb_node *node, const struct gb_effect *effect)
{
    open_entry(node);
    gb_effect_encode(&node->leading.open, effect);
    gb_propose_close(node);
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

/* Expired objects are invisible at once; this frees their space. */
static void sweep(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    gb_slice_begin(node, GB_SLICE_US);
    for (unsigned seen = 0; seen < SWEEP_OBJECTS && leading->open.len < node->options.batch_bytes;
         seen += 64) {
        if (goblin_iterate(node->data.store, &leading->sweep_cursor, 64, sweep_object, node) < 0 ||
            leading->sweep_cursor == 0 || gb_slice_is_over(node)) {
            return;
        }
    }
}

/* While any key can expire, entries tell the time. The sweep hurries while room is short. */
static void keep_time(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    int64_t period_ms = (int64_t)gb_min(node->options.election_ms / 4, STAMP_MS_MOST);
    bool expiring = leading->state.totals.expiring > 0;
    if (leading->first_stamp == 0 ||
        (expiring && node->now_ms - leading->stamped_ms >= period_ms)) {
        open_entry(node);
    }
    if (!expiring || node->now_ms < leading->sweep_at_ms || !gb_parts_has_room(node, 0)) {
        return;
    }
    size_t len_before = leading->open.len;
    open_entry(node);
    size_t len = leading->open.len;
    sweep(node);
    bool found = leading->open.len > len;
    bool hurries = found || gb_evaluate_is_crowded(node) ||
                   node->now_ms - leading->refused_ms < (int64_t)node->options.election_ms;
    leading->open.len = found ? leading->open.len : len_before;
    leading->sweep_at_ms = node->now_ms + (hurries ? GB_NODE_TICK_MS : period_ms);
}

void gb_propose_turn(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    if (gb_node_leads(node) && leading->barrier == 0 && !node->failed) {
        if (gb_journal_term(&node->journal, node->journal.last) != leading->term) {
            gb_consensus_submit(node, GB_ENTRY_BARRIER, (struct goblin_slice){"", 0});
        }
        leading->barrier = node->journal.last;
    }
    if (gb_propose_is_deciding(node)) { /* also with a full journal, which only this may relieve */
        gb_parts_watch(node);
    }
    if (gb_propose_can_decide(node)) {
        keep_time(node);
    }
    if (node->journal.last - node->commit < ENTRIES_IN_FLIGHT ||
        leading->open.len >= node->options.batch_bytes) {
        gb_propose_close(node);
    }
}
