/* Reads a node's summary from its journal, and reads and writes the summary file. */
#include "cluster/host/summary.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <goblin/resize.h>
#include <goblin/stats.h>

#include "base/explain.h"
#include "base/publish.h"
#include "cluster/host/directory.h"
#include "cluster/store/data.h"
#include "cluster/store/journal.h"

#define SUMMARY "summary" /* docs/internals/cluster-format.md defines its two lines */

/* ---- the journal --------------------------------------------------------------------------- */

/* If `rc` means that the journal in `dir` is lost or damaged, adds advice on replacing the node to
 * `error`. Returns `rc`. */
static int add_journal_advice(int rc, const char *dir, struct goblin_error *error)
{
    char superblock[PATH_MAX];
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", dir);
    if (rc == -ENOENT && access(superblock, F_OK) == 0) {
        return rc; /* the store exists, so this error came from a read */
    }
    if (rc == -ENOENT) {
        gb_explain_set(error, "%s is missing or empty", dir);
    } else if (rc != GOBLIN_ENOTSTORE && rc != GOBLIN_ESEGMENT && rc != GOBLIN_EDRIVE &&
               rc != GOBLIN_ECORRUPT) {
        return rc;
    }
    return gb_explain_fail(error, rc, "%.280s. Without its journal, " GB_LAYOUT_NEW_ID,
                           error->text);
}

int gb_summary_open_journal(struct goblin **out, const struct goblin_options *options,
                            struct goblin_error *error)
{
    return add_journal_advice(goblin_open(out, options, error), options->dirs[0], error);
}

int gb_summary_find_journal(const struct gb_layout_plan *plan, struct goblin_error *error)
{
    /* A resize with `check_only` compares the options with the superblock and takes no lock. */
    const struct goblin_resize_options check = {
        .store = &plan->journal, .check_only = true, .caches_only = true};
    return add_journal_advice(goblin_resize(&check, error), plan->journal_dir, error);
}

int gb_summary_from_journal(struct gb_summary *summary, struct gb_journal *journal)
{
    struct gb_snapshot snapshot = journal->head.snapshot;
    int rc = 0;
    /* Apply the later changes of members and quota to a copy of the snapshot. */
    for (uint64_t index = snapshot.index + 1; rc >= 0 && index <= journal->last; index++) {
        enum gb_entry_type type = gb_journal_slot(journal, index)->type;
        if (type == GB_ENTRY_MEMBERS || type == GB_ENTRY_QUOTA) {
            struct gb_message_entry entry;
            rc = gb_journal_read(journal, index, &entry);
            if (rc >= 0) {
                rc = gb_data_apply_entry(NULL, type, entry.term, entry.payload, &snapshot);
            }
        }
    }
    summary->id = journal->head.id;
    summary->cluster_id = journal->head.cluster_id;
    const struct gb_kv_member *self = gb_effect_find_member(&snapshot.members, journal->head.id);
    summary->quota = snapshot.quota;
    summary->members = snapshot.members;
    (void)snprintf(summary->peer, sizeof(summary->peer), "%s", self != NULL ? self->peer : "");
    return rc;
}

static uint64_t count_deletes(const struct gb_message_entry *entry)
{
    struct gb_inbuf in = gb_codec_reader(entry->payload);
    struct gb_state state;
    struct gb_effect effect;
    uint64_t count = 0;
    if (entry->type == GB_ENTRY_EFFECTS) {
        gb_effect_decode_state(&in, &state);
        while (gb_effect_next(&in, &effect)) {
            if (effect.kind == GB_EFFECT_DELETE) {
                count++;
            }
        }
    }
    return count;
}

/* The store had all of the snapshot's keys when it was synced, and only deletes in later entries
 * can have removed any. So keys are missing if the present keys plus those deletes are too few. */
bool gb_summary_lacks_keys(struct goblin *journal_store, struct goblin *data)
{
    struct gb_journal journal;
    struct goblin_stats stats;
    goblin_stats(data, &stats);
    int rc = gb_journal_init(&journal, journal_store, 0);
    uint64_t needed = journal.head.snapshot.state.totals.keys;
    uint64_t accounted = stats.objects;
    for (uint64_t index = journal.head.snapshot.index + 1;
         rc >= 0 && index <= journal.last && accounted < needed; index++) {
        struct gb_message_entry entry;
        rc = gb_journal_read(&journal, index, &entry);
        accounted += rc < 0 ? 0 : count_deletes(&entry);
    }
    gb_journal_fini(&journal);
    return rc >= 0 && accounted < needed;
}

/* ---- the summary file ----------------------------------------------------------------------- */

void gb_summary_write(struct gb_summary *written, const struct gb_summary *summary, const char *dir)
{
    if (written->quota.keys == summary->quota.keys &&
        written->quota.bytes == summary->quota.bytes && strcmp(written->peer, summary->peer) == 0) {
        return;
    }
    char path[PATH_MAX];
    struct gb_publish out;
    *written = *summary;
    (void)snprintf(path, sizeof(path), "%s/" SUMMARY, dir);
    if (gb_publish_open(&out, path) == 0) {
        gb_directory_set_owner(dir, fileno(out.file));
        (void)fprintf(out.file, "%" PRIu64 " %" PRIu64 " %s\n%" PRIu64 " %" PRIu64 "\n",
                      summary->quota.keys, summary->quota.bytes, summary->peer, summary->id,
                      summary->cluster_id);
        (void)gb_publish_close(&out);
    }
}

/* Parses the summary file. Returns GOBLIN_MISS if it is absent or malformed. */
static int read_summary(struct gb_summary *summary, const char *dir)
{
    char path[PATH_MAX];
    char line[GB_KV_ADDRESS_MAX + 128] = "";
    (void)snprintf(path, sizeof(path), "%s/" SUMMARY, dir);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return GOBLIN_MISS;
    }
    bool got = fread(line, 1, sizeof(line) - 1, file) > 0;
    (void)fclose(file);
    char *at = line;
    summary->quota.keys = strtoull(at, &at, 10);
    summary->quota.bytes = strtoull(at, &at, 10);
    if (!got || *at != ' ' || strchr(at, '\n') == NULL) {
        return GOBLIN_MISS;
    }
    (void)snprintf(summary->peer, sizeof(summary->peer), "%.*s", (int)strcspn(at + 1, "\n"),
                   at + 1);
    at += strcspn(at, "\n");
    summary->id = strtoull(at, &at, 10);
    summary->cluster_id = strtoull(at, &at, 10);
    return GOBLIN_OK;
}

/* ---- reading from either source ------------------------------------------------------------- */

int gb_summary_load(struct gb_summary *summary, const struct gb_layout_plan *plan, const char *dir,
                    struct goblin_error *error)
{
    struct goblin_options options = plan->journal;
    struct goblin *store = NULL;
    options.read_only = true;
    options.preallocate = false;
    int rc = gb_summary_open_journal(&store, &options, error);
    if (rc < 0) {
        if (rc == -EBUSY) {
            return read_summary(summary, dir);
        }
        return rc;
    }
    struct gb_journal journal;
    /* -EROFS is harmless: gb_journal_init writes only after it has checked everything. */
    rc = gb_journal_init(&journal, store, 0);
    if (rc >= 0 || rc == -EROFS) {
        rc = gb_summary_from_journal(summary, &journal);
    }
    gb_journal_fini(&journal);
    (void)goblin_close(store);
    if (rc < 0) {
        gb_explain_set(error, "%s: %s", plan->journal_dir, goblin_strerror(rc));
        return add_journal_advice(rc, plan->journal_dir, error);
    }
    return GOBLIN_OK;
}

int gb_summary_listen_address(const char **out, const struct gb_summary *summary,
                              const struct gb_cluster_options *options, struct goblin_error *error)
{
    *out = options->peer_listen != NULL ? options->peer_listen : summary->peer;
    if (options->peer_listen == NULL && summary->peer[0] == '\0') {
        return gb_explain_option(error, "this node does not know its peer address, because it has "
                                        "not joined yet or was removed: give --peer-listen");
    }
    return GOBLIN_OK;
}
