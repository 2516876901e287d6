/* From committed entries to the data store: applying, readiness, the floor and trimming. */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

#define TURN_BATCHES   8u /* of batch_bytes applied in a turn, so that peers are not kept waiting */
#define FLOOR_BYTES    (64 * GB_MIB)
#define KEPT_PERCENT   50u /* of the journal's limit stays, for followers that lag */
#define NEEDED_PERCENT 80u /* and up to this much for a copy */
#define FULL_PERCENT   90u
#define RECOVERED_BITS 40u /* of a version, which a route's version leaves out */

bool gb_apply_journal_is_at(const struct gb_node *node, unsigned percent)
{
    const struct gb_journal *journal = &node->journal;
    return journal->bytes * 100 >= node->options.journal_bytes * percent ||
           (journal->last + 1 - journal->first) * 100 >= node->options.journal_entries * percent;
}

/* ---- readiness ----------------------------------------------------------------------------- */

void gb_apply_set_ready(struct gb_node *node, bool ready)
{
    if (ready == node->ready) {
        return;
    }
    node->ready = ready;
    node->view->epoch++;
    if (!ready) {
        node->leading.deciding = false;
        node->options.host.changed(node->options.host.arg, NULL);
    }
}

void gb_apply_damaged(struct gb_node *node, const char *why)
{
    if (!node->damaged) {
        gb_node_log(node, GOBLIN_LOG_ERROR, "%s: this node needs a full copy of the data", why);
    }
    gb_propose_close(node);
    gb_apply_set_ready(node, false);
    node->damaged = true;
    node->data_sync = node->data_sync == GB_DATA_SYNC_NONE ? GB_DATA_SYNC_NONE : GB_DATA_SYNC_VOID;
}

static void publish(struct gb_node *node)
{
    const struct gb_snapshot *applied = &node->applied;
    node->view->time_ms = applied->state.time_ms;
    node->view->route_version = (applied->state.version >> RECOVERED_BITS << RECOVERED_BITS) +
                                gb_max(applied->members_index, 1);
    node->view->applied = applied->index;
}

void gb_apply_doubt(struct gb_node *node)
{
    gb_propose_close(node);
    gb_apply_set_ready(node, false);
    node->ready_ticket = gb_read_ticket(node);
    node->ready_index = 0;
}

void gb_apply_rewind(struct gb_node *node)
{
    gb_apply_doubt(node);
    gb_data_abort(&node->data.parts);
    node->applied = node->journal.head.floor;
    node->unfloored_bytes = 0;
    node->data_sync = node->data_sync == GB_DATA_SYNC_FLOOR ? GB_DATA_SYNC_VOID : node->data_sync;
    node->view->applying = node->applied.index;
    node->view->version = node->applied.state.version;
    publish(node);
}

/* Before the read index, the store may be ahead of the entries that are replayed. */
static void check_store(struct gb_node *node)
{
    if (node->damaged || node->failed || gb_health_is_out(node)) {
        return;
    }
    if (node->ready_index == 0 || node->applied.index < node->ready_index) {
        return;
    }
    if (memcmp(&node->data.totals, &node->applied.state.totals, sizeof(struct gb_totals)) != 0) {
        gb_apply_damaged(node, "the data does not match the log");
    } else if (!node->ready) {
        gb_apply_set_ready(node, true);
        gb_node_log(node, GOBLIN_LOG_INFO, "ready at index %llu",
                    (unsigned long long)node->applied.index);
    }
}

/* ---- the floor ----------------------------------------------------------------------------- */

const struct gb_snapshot *gb_apply_boundary(const struct gb_node *node)
{
    return node->data.parts.writer != NULL ? &node->before_parts : &node->applied;
}

static uint64_t first_to_keep(const struct gb_node *node)
{
    const struct gb_journal *journal = &node->journal;
    uint64_t first = journal->first;
    uint64_t bytes = journal->bytes;
    uint64_t needed = gb_copy_first_needed(node);
    /* The core looks entries up when it hears that they are synced. */
    while (first <= gb_min(journal->head.floor.index, journal->synced)) {
        uint64_t percent = first < needed ? KEPT_PERCENT : NEEDED_PERCENT;
        if (first > node->damaged_entry && bytes * 100 <= node->options.journal_bytes * percent &&
            (journal->last + 1 - first) * 100 <= node->options.journal_entries * percent) {
            break;
        }
        bytes -= gb_journal_cost(gb_journal_slot(journal, first++)->len);
    }
    return first;
}

static void trim(struct gb_node *node)
{
    if (gb_node_check(node, gb_journal_trim(&node->journal, first_to_keep(node)),
                      "trimming the journal")) {
        gb_consensus_floored(node);
    }
}

void gb_apply_sync(struct gb_node *node, enum gb_data_sync purpose)
{
    GB_ASSERT(node->data_sync == GB_DATA_SYNC_NONE);
    node->data_sync = purpose;
    node->data_sync_ms = node->now_ms;
    node->options.host.sync(node->options.host.arg, GB_NODE_DATA);
}

void gb_apply_synced(struct gb_node *node)
{
    enum gb_data_sync purpose = node->data_sync;
    node->data_sync = GB_DATA_SYNC_NONE;
    if (purpose == GB_DATA_SYNC_COPY) {
        gb_copy_synced(node);
    } else if (purpose == GB_DATA_SYNC_FLOOR) {
        GB_ASSERT(node->next_floor.index > node->journal.head.floor.index);
        node->journal.head.floor = node->next_floor;
        trim(node);
    }
}

/* While the journal has room, a floor waits for a copy's receiver to take the present one. */
static void raise_floor(struct gb_node *node)
{
    uint64_t entries = gb_apply_boundary(node)->index - node->journal.head.floor.index;
    bool full = gb_apply_journal_is_at(node, FULL_PERCENT);
    bool due = node->unfloored_bytes >= gb_min(FLOOR_BYTES, node->options.journal_bytes / 4) ||
               entries >= node->options.journal_entries / 4 || node->floor_asked || full;
    if (node->data_sync != GB_DATA_SYNC_NONE || node->failed) {
        return;
    }
    bool drops_damage = node->damaged_entry >= node->journal.first &&
                        node->damaged_entry <= node->journal.head.floor.index;
    if (drops_damage || (full && first_to_keep(node) > node->journal.first)) {
        trim(node);
    } else if (due && entries > 0 && !node->damaged && (full || !gb_copy_holds_floor(node))) {
        node->next_floor = *gb_apply_boundary(node);
        node->unfloored_bytes = 0;
        node->floor_asked = false;
        gb_apply_sync(node, GB_DATA_SYNC_FLOOR);
    }
}

/* ---- applying ------------------------------------------------------------------------------ */

int gb_apply_add_effects(struct gb_node *node, uint64_t *index, size_t bytes)
{
    GB_ASSERT(*index + 1 >= node->journal.first);
    while (*index < node->applied.index && node->body.len < bytes) {
        struct gb_message_entry entry;
        if (!gb_journal_outage_read(node, *index + 1, &entry)) {
            return GB_KV_EREAD;
        }
        ++*index;
        if (entry.type == GB_ENTRY_EFFECTS) {
            struct gb_inbuf in = gb_codec_reader(entry.payload);
            (void)gb_codec_get_raw(&in, GB_STATE_BYTES);
            gb_codec_put_raw(&node->body, gb_codec_get_raw(&in, in.left));
        }
    }
    return 0;
}

static int apply_entry(struct gb_node *node, const struct gb_message_entry *entry)
{
    struct gb_snapshot *applied = &node->applied;
    if (entry->type == GB_ENTRY_QUOTA) {
        node->floor_asked = true; /* so that a new member learns the quota before it takes a copy */
        int rc = gb_data_apply_entry(NULL, entry->type, entry->term, entry->payload, applied);
        return gb_quota_check(node, &applied->quota) ? rc : -ENOSPC;
    }
    if (entry->type != GB_ENTRY_MEMBERS) {
        return gb_data_apply_entry(&node->data, entry->type, entry->term, entry->payload, applied);
    }
    const struct gb_kv_members before = applied->members;
    int rc = gb_data_apply_entry(&node->data, entry->type, entry->term, entry->payload, applied);
    gb_health_members_applied(node, &before);
    return rc;
}

/* Back to the last entry that left no value unfinished. The store is ahead of it, as in a
 * replay. */
static void step_back(struct gb_node *node)
{
    gb_apply_doubt(node);
    gb_data_abort(&node->data.parts);
    node->applied = node->before_parts;
    node->view->applying = node->applied.index;
    node->view->version = node->applied.state.version;
    publish(node);
}

static size_t apply_next(struct gb_node *node)
{
    struct gb_message_entry entry;
    uint64_t index = node->applied.index + 1;
    GB_ASSERT(index >= node->journal.first && index <= node->journal.last);
    if (!gb_journal_outage_read(node, index, &entry)) {
        return 0;
    }
    node->view->applying = index;
    if (entry.type == GB_ENTRY_EFFECTS) {
        struct gb_inbuf in = gb_codec_reader(entry.payload);
        struct gb_state state;
        gb_effect_decode_state(&in, &state);
        node->view->version = state.version;
        node->leading.window_bytes -= gb_min(node->leading.window_bytes, entry.payload.len);
    }
    node->copying.valid_through = 0;
    bool was_whole = node->data.parts.writer == NULL;
    const struct gb_state state_before = node->applied.state;
    uint64_t term_before = node->applied.term;
    int rc = apply_entry(node, &entry);
    bool deferred =
        rc < 0 && entry.type == GB_ENTRY_EFFECTS && gb_data_outage_defers(node, index, rc);
    if (was_whole && (node->data.parts.writer != NULL || deferred)) {
        node->before_parts = node->applied;
        node->before_parts.index = index - 1;
        node->before_parts.term = term_before;
        node->before_parts.state = state_before;
    }
    if (deferred) {
        step_back(node);
    } else if (gb_node_check(node, rc, "applying an entry")) {
        if (node->ready) {
            node->options.host.passed(node->options.host.arg, node->applied.state.time_ms);
        }
        publish(node);
        gb_overlay_drop(&node->overlay, index);
        node->unfloored_bytes += gb_journal_cost(entry.payload.len);
        node->counts.applied_entries++;
    }
    return entry.payload.len + GB_STATE_BYTES;
}

/* Replaying on a fresh copy takes keys back in time, after which it could not skip to a floor. */
static bool can_apply(const struct gb_node *node)
{
    bool awaits_offer =
        node->copying.valid_through != 0 && node->now_ms < node->copying.offered_until_ms;
    return node->applied.index < node->commit && !node->damaged && !node->failed && !awaits_offer &&
           !gb_journal_outage_blocks(node, node->applied.index + 1) && !gb_data_outage_blocks(node);
}

bool gb_apply_turn(struct gb_node *node)
{
    check_store(node);
    gb_slice_begin(node, GB_SLICE_US);
    for (size_t bytes = 0; bytes < TURN_BATCHES * node->options.batch_bytes && can_apply(node);) {
        bytes += apply_next(node);
        check_store(node);
        if (gb_slice_is_over(node)) {
            break;
        }
    }
    raise_floor(node);
    return can_apply(node);
}
