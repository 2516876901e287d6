/*
 * Keeps the entries that absent or lagging members need, as far as the journal's space allows.
 *
 * Problem: The journal's own entries cost memory and a disk block each, so they cover only seconds
 * of small writes. A member that is away for longer would need a full copy.
 *
 * Method: Each member reports its *resume index*, the entry after which it could continue after a
 * crash (reports.c). While a member is absent, silent, not ready or far behind, every other node
 * adds the committed entries from the lowest resume index on to its archive (archive.h), since any
 * of them may be leading when the member returns. The entries are recent, so they are mostly taken
 * from memory. Once the log no longer reaches a member, that member is ignored. A backup counts
 * like a member. An archive that is not extended ends when the journal is trimmed beyond it.
 *
 * Invariants: A healthy cluster writes no archive. Only entries that are committed and synced are
 * added, so none is ever replaced. After each tick, libraft knows the log's oldest entry.
 */
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

/* A ready member is far behind if it lacks 1/LAG_SHARE of the journal's limit of entries. */
#define LAG_SHARE      16u
/* Bundles grow with the journal, up to BUNDLE_BATCHES times batch_bytes, to keep them few. */
#define BUNDLES_WANTED 4096u
#define BUNDLE_BATCHES 4u
/* A member is silent if 1/SILENT_SHARE of a journal has been applied since its last report. */
#define SILENT_SHARE   4u

void gb_retain_init(struct gb_node *node)
{
    const struct gb_node_options *options = &node->options;
    node->journal.space_bytes = options->retained_bytes;
    node->journal.archive.bundle_bytes =
        gb_min(gb_max(options->retained_bytes / BUNDLES_WANTED, options->batch_bytes),
               BUNDLE_BATCHES * options->batch_bytes);
    node->reports.unheard_index = node->journal.last;
}

/* What the other members need of the log. */
struct retention_demand {
    uint64_t first; /* the first entry that one of them needs; UINT64_MAX: none */
    bool is_at_risk;
};

/* Returns whether a member or a backup that lacks `lag` entries, and was last heard from at
 * `heard_space`, may soon be behind the journal. */
static bool is_far_behind(const struct gb_node *node, uint64_t lag, uint64_t heard_space)
{
    return lag > node->options.journal_entries / LAG_SHARE ||
           node->applied_space - heard_space > node->options.journal_bytes / SILENT_SHARE;
}

static void add_member(const struct gb_node *node, uint64_t id, struct retention_demand *demand)
{
    const struct gb_member_report *report = gb_reports_latest(node, id);
    uint64_t oldest = gb_journal_oldest(&node->journal);
    uint64_t resume = 0;
    uint64_t last = gb_consensus_match(node, id);
    bool is_at_risk = false;
    if (report != NULL) {
        resume = report->resume_index;
        last = gb_max(last, report->last_index);
        is_at_risk = gb_reports_current(node, id) == NULL || !report->ready ||
                     is_far_behind(node, report->lag, report->heard_space);
    } else {
        resume = last;
        last = gb_max(last, node->reports.unheard_index);
        is_at_risk = node->ready && !node->options.host.is_connected(node->options.host.arg, id);
    }
    if (gb_max(resume, last) + 1 >= oldest) {
        demand->first = gb_min(demand->first, gb_max(resume, oldest));
        if (is_at_risk) {
            demand->is_at_risk = true;
        }
    }
}

static bool backup_needs_log(const struct gb_node *node)
{
    return node->backup.id != 0 &&
           node->backup_export.index + 1 >= gb_journal_oldest(&node->journal);
}

/* Returns the first entry that a copy or a backup needs, or UINT64_MAX. */
static uint64_t first_for_exports(const struct gb_node *node)
{
    return gb_min(gb_copy_first_needed(node),
                  backup_needs_log(node) ? node->backup_export.index + 1 : UINT64_MAX);
}

static struct retention_demand find_demand(const struct gb_node *node)
{
    const uint64_t applied = node->applied.index;
    struct retention_demand demand = {
        .first = first_for_exports(node),
        .is_at_risk = backup_needs_log(node) &&
                      is_far_behind(node, applied - gb_min(node->backup_export.index, applied),
                                    node->backup.current_space)};
    for (unsigned i = 0; i < node->members.count; i++) {
        if (node->members.list[i].id != node->id) {
            add_member(node, node->members.list[i].id, &demand);
        }
    }
    return demand;
}

uint64_t gb_retain_first_needed(const struct gb_node *node)
{
    const struct retention_demand demand = find_demand(node);
    return demand.is_at_risk && node->options.retained_bytes > 0 ? demand.first
                                                                 : first_for_exports(node);
}

/* Adds entries from `first` on to the archive, for one time slice. Returns true if more can be
 * added at once. */
static bool extend_archive(struct gb_node *node, uint64_t first)
{
    struct gb_journal *journal = &node->journal;
    uint64_t last = gb_min(node->applied.index, journal->synced);
    uint64_t index = gb_max(gb_max(first, gb_archive_last(&journal->archive) + 1),
                            gb_max(journal->first, node->damaged_entry + 1));
    struct gb_message_entry entry;
    gb_slice_begin(node, GB_SLICE_US);
    for (; index <= last && gb_journal_outage_read(node, index, &entry); index++) {
        gb_journal_archive(journal, index, &entry);
        if (gb_slice_has_expired(node)) {
            return index < last;
        }
    }
    return false;
}

bool gb_retain_tick(struct gb_node *node)
{
    struct gb_archive *archive = &node->journal.archive;
    const struct retention_demand demand = find_demand(node);
    bool extends = demand.is_at_risk && node->options.retained_bytes > 0 && !node->failed;
    bool more = extends && extend_archive(node, demand.first);
    /* As much stays as the journal would keep without an archive. */
    gb_archive_shrink(archive, node->options.journal_bytes / 2, demand.first);
    const struct gb_archive_bundle *damaged = gb_archive_find(archive, node->damaged_entry);
    if (damaged != NULL) {
        gb_archive_shrink(archive, 0, damaged->last + 1);
    }
    if (!node->failed && gb_consensus_oldest(node) < gb_journal_oldest(&node->journal)) {
        gb_consensus_on_snapshot(node);
    }
    return more;
}
