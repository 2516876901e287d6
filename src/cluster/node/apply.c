/*
 * Applies committed entries to the data store, decides when the node is ready, takes snapshots and
 * trims the journal.
 *
 * Problem: Entries are applied without a sync, so after a crash the data store may hold any subset
 * of the recent effects. The node must bring the store back to a known state before it serves
 * reads, and must keep the journal from growing without limit.
 *
 * Method: To take a snapshot (Raft paper, section 7), the node syncs the data store and records the
 * applied index, members and totals in the journal; no objects are copied. Earlier entries may then
 * be trimmed. After a restart, the node applies all entries after the snapshot again, which is
 * harmless because effects are idempotent. It becomes *ready* when it has applied up to a fresh
 * read index (read.c) and the store's totals equal those in the log. If they differ, the store is
 * *damaged* and needs a full copy.
 *
 * Invariants: Entries are applied in order, and only after they are committed (Raft paper, section
 * 5.3). The snapshot's index never exceeds the applied index, and is never between the parts of a
 * long value. The journal keeps every entry after the snapshot. A damaged node is not ready and
 * applies nothing.
 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

/* A tick applies at most this many times batch_bytes, so that peers are not kept waiting. */
#define TICK_BATCHES   8u
/* A snapshot is due after this much of the journal has been applied, at the latest. */
#define SNAPSHOT_BYTES (64 * GB_MIB)
/* Trimming keeps this share of the journal's limit, for followers that lag. */
#define KEPT_PERCENT   50u
#define NEEDED_PERCENT 80u /* the share kept if a member or a copy needs the entries */
/* From this share on, snapshots and trimming no longer wait. */
#define FULL_PERCENT   90u
/* The route version omits these low bits of the object version. Its high bits make it rise when a
 * cluster is recovered, which raises the object version. */
#define RECOVERED_BITS 40u

bool gb_apply_journal_is_at(const struct gb_node *node, unsigned percent)
{
    const struct gb_journal *journal = &node->journal;
    return journal->bytes * 100 >= node->options.journal_bytes * percent ||
           (journal->last + 1 - journal->first) * 100 >= node->options.journal_entries * percent;
}

/* ---- readiness ----------------------------------------------------------------------------- */

void gb_apply_set_ready(struct gb_node *node, bool ready)
{
    GB_DEV_ASSERT(!ready || (!node->damaged && !node->failed));
    if (ready == node->ready) {
        return;
    }
    node->ready = ready;
    node->view->epoch++;
    GB_DEV_ASSERT((node->view->epoch % 2 == 1) == ready);
    if (!ready) {
        node->leading.evaluating = false;
        gb_value_cache_invalidate(&node->fetches.values);
        node->options.host.changed(node->options.host.arg, NULL);
    }
}

void gb_apply_mark_damaged(struct gb_node *node, const char *why)
{
    if (!node->damaged) {
        gb_node_log(node, GOBLIN_LOG_ERROR, "%s: this node needs a full copy of the data", why);
        (void)gb_copy_forget(node);
    }
    gb_propose_close_entry(node);
    gb_apply_set_ready(node, false);
    node->damaged = true;
    /* A running sync must no longer complete a snapshot or a copy. */
    node->data_sync = node->data_sync == GB_DATA_SYNC_NONE ? GB_DATA_SYNC_NONE : GB_DATA_SYNC_PLAIN;
}

void gb_apply_publish_quota(struct gb_node *node)
{
    const struct gb_quota *quota = &node->applied.quota;
    const struct gb_totals *all = &node->data.totals;
    const struct gb_totals *internal = &node->data.internal;
    const bool is_current = node->applied.term == node->journal.head.term;
    const uint64_t keys = quota->keys - (all->keys - internal->keys);
    const uint64_t key_bytes =
        quota->keys * GB_QUOTA_KEY_BYTES - (all->key_bytes - internal->key_bytes);
    const uint64_t bytes = quota->bytes - (all->bytes - internal->bytes);
    node->view->quota.keys_left = is_current ? (int64_t)keys : INT64_MAX;
    node->view->quota.key_bytes_left = is_current ? (int64_t)key_bytes : INT64_MAX;
    node->view->quota.bytes_left = is_current ? (int64_t)bytes : INT64_MAX;
}

/* Publishes the applied state in the view, for the event loops. */
static void publish_applied(struct gb_node *node)
{
    const struct gb_snapshot *applied = &node->applied;
    node->view->time_ms = applied->state.time_ms;
    node->view->route_version = (applied->state.version >> RECOVERED_BITS << RECOVERED_BITS) +
                                gb_max(applied->members_index, 1);
    gb_apply_publish_quota(node);
    node->view->applied = applied->index;
}

void gb_apply_require_check(struct gb_node *node)
{
    gb_propose_close_entry(node);
    gb_apply_set_ready(node, false);
    node->ready_read_id = gb_read_request_id(node);
    node->ready_index = 0;
}

void gb_apply_rewind(struct gb_node *node)
{
    gb_apply_require_check(node);
    gb_data_abort(&node->data.parts);
    node->applied = node->journal.head.snapshot;
    node->bytes_since_snapshot = 0;
    /* Cancel a pending snapshot, which describes the state before the rewind. */
    node->data_sync =
        node->data_sync == GB_DATA_SYNC_SNAPSHOT ? GB_DATA_SYNC_PLAIN : node->data_sync;
    node->view->applying = node->applied.index;
    node->view->version = node->applied.state.version;
    publish_applied(node);
}

/* Compares the store's totals with those in the log, and makes the node ready or damaged. The check
 * starts at the read index: before that, the store may be ahead of the entries being replayed. */
static void check_store(struct gb_node *node)
{
    if (node->damaged || node->failed || gb_health_is_withdrawn(node)) {
        return;
    }
    if (node->ready_index == 0 || node->applied.index < node->ready_index) {
        return;
    }
    if (memcmp(&node->data.totals, &node->applied.state.totals, sizeof(struct gb_totals)) != 0) {
        gb_apply_mark_damaged(node, "the data does not match the log");
    } else if (!node->ready) {
        gb_apply_set_ready(node, true);
        gb_node_log(node, GOBLIN_LOG_INFO, "ready at index %llu",
                    (unsigned long long)node->applied.index);
    }
}

/* ---- snapshots and trimming ----------------------------------------------------------------- */

const struct gb_snapshot *gb_apply_boundary(const struct gb_node *node)
{
    return node->data.parts.writer != NULL ? &node->before_parts : &node->applied;
}

/* Returns the first entry that trimming keeps. Old entries are dropped until the journal is within
 * its share of the limit and the damaged entry is gone, but never an entry after the snapshot.
 * Entries that the archive has are dropped too, which leaves it their space. */
static uint64_t first_to_keep(const struct gb_node *node)
{
    const struct gb_journal *journal = &node->journal;
    uint64_t first = journal->first;
    uint64_t bytes = journal->bytes;
    uint64_t needed = gb_retain_first_needed(node);
    /* Unsynced entries stay too, because libraft looks them up when it learns that they are
     * synced. */
    while (first <= gb_min(journal->head.snapshot.index, journal->synced)) {
        uint64_t percent = first < needed ? KEPT_PERCENT : NEEDED_PERCENT;
        bool is_archived = gb_archive_find(&journal->archive, first) != NULL;
        if (!is_archived && first > node->damaged_entry &&
            bytes * 100 <= node->options.journal_bytes * percent &&
            (journal->last + 1 - first) * 100 <= node->options.journal_entries * percent) {
            break;
        }
        bytes -= gb_journal_cost(gb_journal_slot(journal, first++)->len);
    }
    return first;
}

static void trim_journal(struct gb_node *node)
{
    if (gb_node_check(node, gb_journal_trim(&node->journal, first_to_keep(node)),
                      "trimming the journal")) {
        gb_consensus_on_snapshot(node);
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
    GB_DEV_ASSERT(node->data_sync != GB_DATA_SYNC_NONE);
    enum gb_data_sync purpose = node->data_sync;
    node->data_sync = GB_DATA_SYNC_NONE;
    if (purpose == GB_DATA_SYNC_COPY) {
        gb_copy_synced(node);
    } else if (purpose == GB_DATA_SYNC_PROGRESS) {
        gb_copy_save_progress(node);
    } else if (purpose == GB_DATA_SYNC_SNAPSHOT) {
        GB_ASSERT(node->next_snapshot.index > node->journal.head.snapshot.index);
        node->journal.head.snapshot = node->next_snapshot;
        trim_journal(node);
    }
}

/* Trims the journal if it is nearly full or has a damaged entry, or else starts a snapshot if one
 * is due. While the journal has space, a new snapshot waits until the receiver of a copy has
 * installed the current one. */
static void maybe_snapshot(struct gb_node *node)
{
    uint64_t entries = gb_apply_boundary(node)->index - node->journal.head.snapshot.index;
    bool full = gb_apply_journal_is_at(node, FULL_PERCENT);
    bool due =
        node->bytes_since_snapshot >= gb_min(SNAPSHOT_BYTES, node->options.journal_bytes / 4) ||
        entries >= node->options.journal_entries / 4 || node->snapshot_requested || full;
    if (node->data_sync != GB_DATA_SYNC_NONE || node->failed) {
        return;
    }
    bool drops_damage = node->damaged_entry >= node->journal.first &&
                        node->damaged_entry <= node->journal.head.snapshot.index;
    if (drops_damage || (full && first_to_keep(node) > node->journal.first)) {
        trim_journal(node);
    } else if (due && entries > 0 && !node->damaged && (full || !gb_copy_holds_snapshot(node))) {
        node->next_snapshot = *gb_apply_boundary(node);
        node->bytes_since_snapshot = 0;
        node->snapshot_requested = false;
        gb_apply_sync(node, GB_DATA_SYNC_SNAPSHOT);
    }
}

/* ---- applying ------------------------------------------------------------------------------ */

/* Applies one entry, and advances node->applied even if that fails. Returns 0 or an error. */
static int apply_entry(struct gb_node *node, const struct gb_message_entry *entry)
{
    struct gb_snapshot *applied = &node->applied;
    if (entry->type == GB_ENTRY_QUOTA) {
        /* Take a snapshot, so that its offer shows a new member the quota before it receives a
         * copy. */
        node->snapshot_requested = true;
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

/* Moves the applied state back to the last entry that left no long value unfinished, so that the
 * entries after it are applied again. The store is then ahead of the applied state, as in a
 * replay. */
static void rewind_to_boundary(struct gb_node *node)
{
    gb_apply_require_check(node);
    gb_data_abort(&node->data.parts);
    node->applied = node->before_parts;
    node->view->applying = node->applied.index;
    node->view->version = node->applied.state.version;
    publish_applied(node);
}

/* Reads and applies the next committed entry. Returns the bytes to charge to the tick's budget, or
 * 0 if the entry could not be read. */
static size_t apply_next(struct gb_node *node)
{
    GB_DEV_ASSERT(node->applied.index < node->commit && !node->damaged);
    struct gb_message_entry entry;
    uint64_t index = node->applied.index + 1;
    GB_ASSERT(index >= node->journal.first && index <= node->journal.last);
    if (!gb_journal_outage_read(node, index, &entry) || !gb_copy_forget(node)) {
        return 0;
    }
    /* Announce the entry before the store changes; the event loops read the store concurrently. */
    node->view->applying = index;
    if (entry.type == GB_ENTRY_EFFECTS) {
        struct gb_inbuf in = gb_codec_reader(entry.payload);
        struct gb_state state;
        gb_effect_decode_state(&in, &state);
        node->view->version = state.version;
        node->leading.window_bytes -= gb_min(node->leading.window_bytes, entry.payload.len);
    }
    bool at_boundary = node->data.parts.writer == NULL;
    const struct gb_state state_before = node->applied.state;
    uint64_t term_before = node->applied.term;
    int rc = apply_entry(node, &entry);
    bool deferred =
        rc < 0 && entry.type == GB_ENTRY_EFFECTS && gb_data_outage_defers(node, index, rc);
    /* If this entry starts a long value or must be retried, save the state before it. An entry of
     * effects changes only the index, the term and `state`. */
    if (at_boundary && (node->data.parts.writer != NULL || deferred)) {
        node->before_parts = node->applied;
        node->before_parts.index = index - 1;
        node->before_parts.term = term_before;
        node->before_parts.state = state_before;
    }
    if (deferred) {
        rewind_to_boundary(node);
    } else if (gb_node_check(node, rc, "applying an entry")) {
        if (node->ready) {
            node->options.host.time_passed(node->options.host.arg, node->applied.state.time_ms);
        }
        publish_applied(node);
        gb_overlay_drop(&node->overlay, index);
        node->bytes_since_snapshot += gb_journal_cost(entry.payload.len);
        node->applied_space += gb_max(gb_journal_cost(entry.payload.len),
                                      node->options.journal_bytes / node->options.journal_entries);
        node->counts.applied_entries++;
    }
    return entry.payload.len + GB_STATE_BYTES;
}

/* Returns whether the next entry can be applied now. A node with a fresh copy waits for the
 * leader's snapshot offer: replaying old entries would set keys back to older values, and the node
 * could then no longer skip ahead to the snapshot. Without a recent offer, it waits until its log
 * reaches the last one or is full. */
static bool can_apply(const struct gb_node *node)
{
    const struct gb_copy_in *copy = &node->copy_in;
    bool awaits_offer =
        copy->valid_through != 0 &&
        (node->now_ms < copy->offered_until_ms ||
         (node->journal.last < copy->offered_index && !gb_apply_journal_is_at(node, 100)));
    return node->applied.index < node->commit && !node->damaged && !node->failed && !awaits_offer &&
           node->view->pauses == 0 && !gb_journal_outage_blocks(node, node->applied.index + 1) &&
           !gb_data_outage_blocks(node);
}

bool gb_apply_tick(struct gb_node *node)
{
    check_store(node);
    gb_slice_begin(node, GB_SLICE_US);
    for (size_t bytes = 0; bytes < TICK_BATCHES * node->options.batch_bytes && can_apply(node);) {
        bytes += apply_next(node);
        check_store(node);
        if (gb_slice_has_expired(node)) {
            break;
        }
    }
    maybe_snapshot(node);
    return can_apply(node);
}
