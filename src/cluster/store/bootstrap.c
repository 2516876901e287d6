/* Creates the journal of a new node, and recovers a cluster from one node: see bootstrap.h. */
#include "cluster/store/bootstrap.h"

#include <errno.h>
#include <string.h>

#include "cluster/store/roster.h"
#include "cluster/store/store_walk.h"

/* Versions that are derived from the clock start here. New clusters count from below this
 * number. */
#define CLOCK_VERSION_BASE (UINT64_C(1) << 52)
#define VERSIONS_PER_MS    1024u /* more versions than a cluster can issue in a millisecond */
#define VERSION_JUMP       (UINT64_C(1) << 40)
#define READ_BYTES         (1u << 20)

int gb_bootstrap_journal(struct goblin *store, const struct gb_journal_head *head,
                         uint64_t incarnation, int64_t clock_offset_ms)
{
    struct gb_roster roster = {.incarnation = incarnation};
    int rc = gb_journal_put_clock(store, (struct gb_journal_clock){clock_offset_ms, head->term});
    if (rc >= 0) {
        rc = gb_roster_save(&roster, store, head->cluster_id);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_journal_create(store, head);
}

/* Normally the version is derived from the wall clock. The old version can be ahead of that if it
 * came from a wrong clock or from a standalone store. It is then raised by a fixed amount, plus a
 * margin for the time since the state was logged. */
uint64_t gb_bootstrap_version(const struct gb_state *state, int64_t wall_ms)
{
    uint64_t now_ms = wall_ms > 0 ? (uint64_t)wall_ms : 0;
    uint64_t by_clock = CLOCK_VERSION_BASE + now_ms * VERSIONS_PER_MS;
    if (by_clock > state->version) {
        return by_clock;
    }
    uint64_t since_ms = wall_ms > state->time_ms ? (uint64_t)(wall_ms - state->time_ms) : 0;
    return state->version + VERSION_JUMP + since_ms * VERSIONS_PER_MS;
}

/* ---- recovery from one node ----------------------------------------------------------------- */

/* Advances `snapshot` to the end of the journal, and applies the entries to `data` unless that
 * is NULL. At a damaged entry it returns GB_BOOTSTRAP_EFORGOTTEN, or with `force` stops and
 * succeeds. */
static int replay_journal(struct gb_journal *journal, struct gb_data *data, bool force,
                          struct gb_snapshot *snapshot)
{
    int rc = 0;
    while (rc == 0 && snapshot->index < journal->last) {
        struct gb_message_entry entry;
        rc = gb_journal_read(journal, snapshot->index + 1, &entry);
        if (rc == GOBLIN_ECORRUPT) {
            return force ? 0 : GB_BOOTSTRAP_EFORGOTTEN;
        }
        if (rc >= 0) {
            rc = gb_data_apply_entry(data, entry.type, entry.term, entry.payload, snapshot);
        }
    }
    return rc;
}

/* Reads every value in the store, and counts those that are damaged. */
static int count_damaged(struct gb_data *data, uint64_t *damaged)
{
    struct gb_store_walk walk = {
        .piece_bytes = READ_BYTES, .sections = 1, .reads_max = GB_BULK_ITEMS_MAX};
    struct gb_bulk bulk = {.store = data->store};
    struct gb_outbuf values = {.data = NULL};
    int rc = 0;
    while (!gb_store_walk_has_ended(&walk) && rc == 0) {
        gb_codec_reset(&values);
        rc = gb_store_walk_step(&walk, &bulk, &values, READ_BYTES);
        if (rc == GOBLIN_ECORRUPT) {
            gb_store_walk_skip(&walk);
            ++*damaged;
            rc = 0;
        }
    }
    gb_codec_free(&values);
    gb_codec_free(&walk.keys);
    gb_bulk_fini(&bulk);
    return rc;
}

/* Returns GB_BOOTSTRAP_EFORGOTTEN if the node was created again or rolled back. Only the roster
 * shows this: the data and the log of such a node agree, although both lack writes. */
static int check_roster(struct gb_journal *journal)
{
    struct gb_roster roster;
    int rc = gb_roster_load(&roster, journal);
    if (rc < 0) {
        return rc;
    }
    bool forgotten = roster.standing == GB_STANDING_ROLLED_BACK ||
                     gb_roster_is_recreated(&roster, journal->head.id);
    return forgotten ? GB_BOOTSTRAP_EFORGOTTEN : 0;
}

/*
 * Replays and verifies the node's data, then rewrites the journal for a new one-member cluster.
 *
 * Until the new snapshot is saved, the node still belongs to the old cluster, but has uncommitted
 * entries applied. If the recovery stops there, the node's totals reveal that.
 */
static int form_new_cluster(struct gb_journal *journal, struct gb_data *data,
                            struct gb_bootstrap_recovery *recovery)
{
    struct gb_journal_head *head = &journal->head;
    struct gb_snapshot snapshot = head->snapshot;
    /* Without `force`, a node with an unfinished copy is refused. Its log is still replayed,
     * without the data, to report the number of logged keys. */
    bool refused = head->data_is_empty && !recovery->force;
    int rc = 0;
    if (!refused && !recovery->force) {
        rc = check_roster(journal);
    }
    if (rc >= 0) {
        rc = replay_journal(journal, refused ? NULL : data, recovery->force, &snapshot);
    }
    rc = rc < 0 || refused ? rc : count_damaged(data, &recovery->damaged);
    recovery->keys = data->totals.keys;
    recovery->logged_keys = snapshot.state.totals.keys;
    bool matches = memcmp(&data->totals, &snapshot.state.totals, sizeof(data->totals)) == 0;
    if (!recovery->force && (!matches || recovery->damaged > 0)) {
        refused = true;
    }
    if (rc < 0 || refused) {
        return rc < 0 ? rc : GB_BOOTSTRAP_EINCOMPLETE;
    }
    rc = goblin_sync(data->store);
    /* Without a checkpoint, recovery after a crash may discard the damaged objects. */
    if (rc >= 0) {
        rc = goblin_checkpoint(data->store);
    }
    if (rc < 0) {
        return rc;
    }
    /* Start the new cluster in the next term, from a snapshot one index past the old log. The
     * snapshot lists only this member, and has the store's actual totals. */
    *head = (struct gb_journal_head){
        .cluster_id = recovery->cluster_id, .id = recovery->member.id, .term = head->term + 1};
    snapshot.members_index = ++snapshot.index;
    snapshot.term = head->term;
    snapshot.members = (struct gb_kv_members){.count = 1, .list = {recovery->member}};
    snapshot.members.list[0].voter = true;
    snapshot.state.version = gb_bootstrap_version(&snapshot.state, recovery->wall_ms);
    snapshot.state.totals = data->totals;
    struct gb_roster roster = {.incarnation = recovery->incarnation};
    struct gb_journal_clock clock = journal->clock;
    clock.term = head->term;
    rc = gb_journal_install_snapshot(journal, &snapshot);
    if (rc >= 0) {
        rc = gb_journal_put_clock(journal->store, clock);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_roster_save(&roster, journal->store, head->cluster_id);
}

int gb_bootstrap_recover(struct goblin *journal_store, struct goblin *data_store,
                         struct gb_bootstrap_recovery *recovery)
{
    struct gb_journal journal;
    struct gb_data data = {.store = NULL};
    int rc = gb_journal_init(&journal, journal_store, 0);
    if (rc == GOBLIN_ECORRUPT && gb_journal_lacks_synced(&journal)) {
        if (recovery->force) {
            rc = gb_journal_drop_tail(&journal);
        } else {
            rc = GB_BOOTSTRAP_EFORGOTTEN;
        }
    }
    rc = rc >= 0 && journal.head.snapshot.index == 0 ? -ENODATA : rc;
    if (rc >= 0) {
        rc = gb_data_init(&data, data_store);
    }
    if (rc >= 0) {
        rc = form_new_cluster(&journal, &data, recovery);
    }
    gb_data_fini(&data);
    gb_journal_fini(&journal);
    return rc;
}
