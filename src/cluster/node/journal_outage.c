/*
 * Reads journal entries, and handles a device that fails those reads.
 *
 * A failed read is not fatal: the caller retries, and the device is read at most once per heartbeat
 * interval. If the failures persist, the node reports that it is not ready and transfers
 * leadership. A damaged entry is dropped if it has been applied, and is fatal otherwise.
 */
#include <errno.h>

#include <goblin/stats.h>

#include "base/assert.h"
#include "cluster/node/node_internal.h"

/* An outage ends after this many heartbeat intervals without a failure. */
#define QUIET_HEARTBEATS     3
/* An applied entry that stays unreadable for this many election timeouts is dropped. */
#define BAD_SECTOR_ELECTIONS 5

bool gb_journal_outage_blocks(const struct gb_node *node, uint64_t index)
{
    return node->journal_outage.error != 0 && !gb_journal_is_cached(&node->journal, index) &&
           node->now_ms - node->journal_outage.failed_ms < gb_node_heartbeat_ms(node);
}

bool gb_journal_outage_persists(const struct gb_node *node)
{
    return node->journal_outage.error != 0 &&
           node->journal_outage.failed_ms - node->journal_outage.since_ms >=
               (int64_t)node->options.election_ms;
}

static void record_failure(struct gb_node *node, int error)
{
    struct gb_journal_outage *outage = &node->journal_outage;
    if (outage->error == 0) {
        gb_node_log(node, GOBLIN_LOG_WARN, "the journal could not be read: %s; trying again",
                    goblin_strerror(error));
        outage->since_ms = node->now_ms;
    }
    outage->error = error;
    outage->failed_ms = node->now_ms;
}

/* Handles an entry that is permanently unreadable. If the data store has its effects, it is trimmed
 * together with the earlier entries, once a snapshot covers it. A follower that lacks the entry
 * then needs a full copy. If the node still has to apply the entry, it fails. */
static void handle_damaged_entry(struct gb_node *node, uint64_t index)
{
    if (index > (node->damaged ? node->journal.head.snapshot.index : node->applied.index)) {
        gb_node_log(node, GOBLIN_LOG_ERROR, "%s", GB_NODE_JOURNAL_DAMAGED);
        (void)gb_node_check(node, GOBLIN_ECORRUPT, "reading the journal");
    } else if (index > node->damaged_entry) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "entry %llu of the journal is damaged or unreadable; it has been applied, "
                    "and is dropped",
                    (unsigned long long)index);
        node->damaged_entry = index;
        if (index > node->journal.head.snapshot.index) {
            node->snapshot_requested = true;
        }
    }
}

static bool is_drive_failing(const struct gb_node *node)
{
    struct goblin_stats stats;
    goblin_stats(node->options.journal, &stats);
    return stats.reads_failing != 0;
}

/* Returns whether an applied entry has long been unreadable while the rest of the drive works.
 * Dropping such an entry loses nothing, but may cost a follower a full copy. */
static bool is_on_bad_sector(struct gb_node *node, uint64_t index)
{
    struct gb_journal_outage *outage = &node->journal_outage;
    if (outage->index != index || is_drive_failing(node)) {
        outage->index = index;
        outage->index_since_ms = node->now_ms;
    }
    return !node->damaged && index <= node->applied.index &&
           node->now_ms - outage->index_since_ms >=
               BAD_SECTOR_ELECTIONS * (int64_t)node->options.election_ms;
}

bool gb_journal_outage_read(struct gb_node *node, uint64_t index, struct gb_message_entry *entry)
{
    GB_DEV_ASSERT(node->failed ||
                  (index >= gb_journal_oldest(&node->journal) && index <= node->journal.last));
    if (gb_journal_outage_blocks(node, index)) {
        return false;
    }
    int rc = gb_journal_read(&node->journal, index, entry);
    node->journal_outage.index =
        rc == 0 && node->journal_outage.index == index ? 0 : node->journal_outage.index;
    if (rc == GOBLIN_ECORRUPT || (rc == -EIO && is_on_bad_sector(node, index))) {
        handle_damaged_entry(node, index);
    } else if (rc < 0) {
        record_failure(node, rc);
    }
    return rc == 0;
}

void gb_journal_outage_tick(struct gb_node *node)
{
    struct gb_journal_outage *outage = &node->journal_outage;
    if (outage->error == 0 ||
        node->now_ms - outage->failed_ms < QUIET_HEARTBEATS * gb_node_heartbeat_ms(node)) {
        return;
    }
    /* A leader that has stepped down no longer reads old entries, so the absence of failures proves
     * nothing. The store's health probes continue, and decide whether the outage has ended. */
    if (is_drive_failing(node)) {
        outage->failed_ms = node->now_ms - gb_node_heartbeat_ms(node);
        outage->index = 0;
    } else {
        gb_node_log(node, GOBLIN_LOG_INFO, "reads of the journal no longer fail");
        outage->error = 0;
    }
}
