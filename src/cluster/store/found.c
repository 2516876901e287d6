/* The first state of a node. */
#include "cluster/store/found.h"

#include <errno.h>
#include <string.h>

#include "cluster/store/roster.h"

#define CLOCK_VERSIONS  (UINT64_C(1) << 52) /* new clusters count from below this */
#define VERSIONS_PER_MS 1024u               /* more than a cluster can use */
#define BLIND_VERSIONS  (UINT64_C(1) << 40)
#define READ_BYTES      (1u << 20)

int gb_found_journal(struct goblin *store, const struct gb_journal_head *head, uint64_t incarnation,
                     int64_t clock_offset_ms)
{
    struct gb_roster roster = {.own = incarnation};
    int rc = gb_journal_put_clock(store, (struct gb_journal_clock){clock_offset_ms, head->term});
    rc = rc < 0 ? rc : gb_roster_save(&roster, store, head->cluster_id);
    return rc < 0 ? rc : gb_journal_create(store, head);
}

/* Versions that are ahead of the clock come from a wrong clock or from a single store. They get a
 * fixed jump, and what has passed of the time since. */
uint64_t gb_found_version(const struct gb_state *state, int64_t wall_ms)
{
    uint64_t now_ms = wall_ms > 0 ? (uint64_t)wall_ms : 0;
    uint64_t by_clock = CLOCK_VERSIONS + now_ms * VERSIONS_PER_MS;
    if (by_clock > state->version) {
        return by_clock;
    }
    uint64_t since_ms = wall_ms > state->time_ms ? (uint64_t)(wall_ms - state->time_ms) : 0;
    return state->version + BLIND_VERSIONS + since_ms * VERSIONS_PER_MS;
}

/* ---- recovering ---------------------------------------------------------------------------- */

/* Moves `floor` to the end of the journal, or with `force` to its first damaged entry. With `data`,
 * the entries are applied to it. */
static int replay(struct gb_journal *journal, struct gb_data *data, bool force,
                  struct gb_snapshot *floor)
{
    int rc = 0;
    while (rc == 0 && floor->index < journal->last) {
        struct gb_message_entry entry;
        rc = gb_journal_read(journal, floor->index + 1, &entry);
        if (rc == GOBLIN_ECORRUPT) {
            return force ? 0 : GB_FOUND_EFORGOTTEN;
        }
        rc = rc < 0 ? rc : gb_data_apply_entry(data, entry.type, entry.term, entry.payload, floor);
    }
    return rc;
}

static int count_damaged(struct gb_data *data, uint64_t *damaged)
{
    struct gb_walk walk = {.cursor = 0};
    struct gb_outbuf values = {.data = NULL};
    int rc = 0;
    while (!walk.ended && rc == 0) {
        gb_codec_reset(&values);
        rc = gb_data_walk(data, &walk, &values, READ_BYTES);
        if (rc == GOBLIN_ECORRUPT) {
            gb_data_walk_skip(&walk);
            ++*damaged;
            rc = 0;
        }
    }
    gb_codec_free(&values);
    gb_codec_free(&walk.keys);
    return rc;
}

/* On a node that was created again or rolled back, data and log agree, but both lack writes. */
static int check_past(struct gb_journal *journal)
{
    struct gb_roster roster;
    int rc = gb_roster_load(&roster, journal);
    if (rc < 0) {
        return rc;
    }
    bool forgotten = roster.standing == GB_STANDING_ROLLED_BACK ||
                     gb_roster_is_recreated(&roster, journal->head.id);
    return forgotten ? GB_FOUND_EFORGOTTEN : 0;
}

/* Until the floor is saved the node is still the old one, but with uncommitted entries applied: its
 * totals then tell. */
static int refound(struct gb_journal *journal, struct gb_data *data,
                   struct gb_found_recovery *recovery)
{
    struct gb_journal_head *head = &journal->head;
    struct gb_snapshot floor = head->floor;
    bool refused = head->data_is_empty && !recovery->force;
    int rc = refused || recovery->force ? 0 : check_past(journal);
    rc = rc < 0 ? rc : replay(journal, refused ? NULL : data, recovery->force, &floor);
    rc = rc < 0 || refused ? rc : count_damaged(data, &recovery->damaged);
    recovery->keys = data->totals.keys;
    recovery->logged_keys = floor.state.totals.keys;
    bool matches = memcmp(&data->totals, &floor.state.totals, sizeof(data->totals)) == 0;
    refused |= !recovery->force && (!matches || recovery->damaged > 0);
    if (rc < 0 || refused) {
        return rc < 0 ? rc : GB_FOUND_EINCOMPLETE;
    }
    rc = goblin_sync(data->store);
    rc = rc < 0 ? rc : goblin_checkpoint(data->store); /* or a crash may discard damaged objects */
    if (rc < 0) {
        return rc;
    }
    *head = (struct gb_journal_head){
        .cluster_id = recovery->cluster_id, .id = recovery->member.id, .term = head->term + 1};
    floor.members_index = ++floor.index;
    floor.term = head->term;
    floor.members = (struct gb_kv_members){.count = 1, .list = {recovery->member}};
    floor.members.list[0].voter = true;
    floor.state.version = gb_found_version(&floor.state, recovery->wall_ms);
    floor.state.totals = data->totals;
    struct gb_roster roster = {.own = recovery->incarnation};
    struct gb_journal_clock clock = journal->clock;
    clock.term = head->term;
    rc = gb_journal_restart(journal, &floor);
    rc = rc < 0 ? rc : gb_journal_put_clock(journal->store, clock);
    return rc < 0 ? rc : gb_roster_save(&roster, journal->store, head->cluster_id);
}

int gb_found_recover(struct goblin *journal_store, struct goblin *data_store,
                     struct gb_found_recovery *recovery)
{
    struct gb_journal journal;
    struct gb_data data = {.store = NULL};
    int rc = gb_journal_init(&journal, journal_store, 0);
    if (rc == GOBLIN_ECORRUPT && gb_journal_lacks_synced(&journal)) {
        rc = recovery->force ? gb_journal_drop_tail(&journal) : GB_FOUND_EFORGOTTEN;
    }
    rc = rc >= 0 && journal.head.floor.index == 0 ? -ENODATA : rc;
    rc = rc < 0 ? rc : gb_data_init(&data, data_store);
    rc = rc < 0 ? rc : refound(&journal, &data, recovery);
    gb_data_fini(&data);
    gb_journal_fini(&journal);
    return rc;
}
