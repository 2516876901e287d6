/* Looking at a node's journal, or at its summary. */
#include "cluster/host/survey.h"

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

#define SUMMARY "summary" /* docs/internals/cluster-format.md has its two lines */

/* ---- the journal --------------------------------------------------------------------------- */

static int advise(int rc, const char *dir, struct goblin_error *error)
{
    char superblock[PATH_MAX];
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", dir);
    if (rc == -ENOENT && access(superblock, F_OK) == 0) {
        return rc; /* the error of a read */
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

int gb_survey_open_journal(struct goblin **out, const struct goblin_options *options,
                           struct goblin_error *error)
{
    return advise(goblin_open(out, options, error), options->dirs[0], error);
}

int gb_survey_find_journal(const struct gb_layout_plan *plan, struct goblin_error *error)
{
    const struct goblin_resize_options check = {
        .store = &plan->journal, .check_only = true, .caches_only = true};
    return advise(goblin_resize(&check, error), plan->journal_dir, error);
}

int gb_survey_journal(struct gb_survey *survey, struct gb_journal *journal)
{
    struct gb_snapshot at = journal->head.floor;
    int rc = 0;
    for (uint64_t index = at.index + 1; rc >= 0 && index <= journal->last; index++) {
        enum gb_entry_type type = gb_journal_slot(journal, index)->type;
        if (type == GB_ENTRY_MEMBERS || type == GB_ENTRY_QUOTA) {
            struct gb_message_entry entry;
            rc = gb_journal_read(journal, index, &entry);
            rc = rc < 0 ? rc : gb_data_apply_entry(NULL, type, entry.term, entry.payload, &at);
        }
    }
    survey->id = journal->head.id;
    survey->cluster_id = journal->head.cluster_id;
    const struct gb_kv_member *self = gb_effect_find_member(&at.members, journal->head.id);
    survey->quota = at.quota;
    (void)snprintf(survey->peer, sizeof(survey->peer), "%s", self != NULL ? self->peer : "");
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
            count += effect.kind == GB_EFFECT_DELETE;
        }
    }
    return count;
}

/* The store had the floor's keys when it was synced, and only later deletes can have taken any. */
bool gb_survey_lacks_keys(struct goblin *journal_store, struct goblin *data)
{
    struct gb_journal journal;
    struct goblin_stats stats;
    goblin_stats(data, &stats);
    int rc = gb_journal_init(&journal, journal_store, 0);
    uint64_t needed = journal.head.floor.state.totals.keys;
    uint64_t explained = stats.objects;
    for (uint64_t index = journal.head.floor.index + 1;
         rc >= 0 && index <= journal.last && explained < needed; index++) {
        struct gb_message_entry entry;
        rc = gb_journal_read(&journal, index, &entry);
        explained += rc < 0 ? 0 : count_deletes(&entry);
    }
    gb_journal_fini(&journal);
    return rc >= 0 && explained < needed;
}

/* ---- the summary --------------------------------------------------------------------------- */

void gb_survey_publish(struct gb_survey *written, const struct gb_survey *survey, const char *dir)
{
    if (written->quota.keys == survey->quota.keys && written->quota.bytes == survey->quota.bytes &&
        strcmp(written->peer, survey->peer) == 0) {
        return;
    }
    char path[PATH_MAX];
    struct gb_publish out;
    *written = *survey;
    (void)snprintf(path, sizeof(path), "%s/" SUMMARY, dir);
    if (gb_publish_open(&out, path) == 0) {
        gb_directory_give(dir, fileno(out.file));
        (void)fprintf(out.file, "%" PRIu64 " %" PRIu64 " %s\n%" PRIu64 " %" PRIu64 "\n",
                      survey->quota.keys, survey->quota.bytes, survey->peer, survey->id,
                      survey->cluster_id);
        (void)gb_publish_close(&out);
    }
}

static int read_summary(struct gb_survey *survey, const char *dir)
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
    survey->quota.keys = strtoull(at, &at, 10);
    survey->quota.bytes = strtoull(at, &at, 10);
    if (!got || *at != ' ' || strchr(at, '\n') == NULL) {
        return GOBLIN_MISS;
    }
    (void)snprintf(survey->peer, sizeof(survey->peer), "%.*s", (int)strcspn(at + 1, "\n"), at + 1);
    at += strcspn(at, "\n");
    survey->id = strtoull(at, &at, 10);
    survey->cluster_id = strtoull(at, &at, 10);
    return GOBLIN_OK;
}

/* ---- both ---------------------------------------------------------------------------------- */

int gb_survey_take(struct gb_survey *survey, const struct gb_layout_plan *plan, const char *dir,
                   struct goblin_error *error)
{
    struct goblin_options options = plan->journal;
    struct goblin *store = NULL;
    options.read_only = true;
    options.preallocate = false;
    int rc = gb_survey_open_journal(&store, &options, error);
    if (rc < 0) {
        return rc == -EBUSY ? read_summary(survey, dir) : rc;
    }
    struct gb_journal journal;
    rc = gb_journal_init(&journal, store, 0); /* it writes only when it has checked everything */
    rc = rc < 0 && rc != -EROFS ? rc : gb_survey_journal(survey, &journal);
    gb_journal_fini(&journal);
    (void)goblin_close(store);
    if (rc < 0) {
        gb_explain_set(error, "%s: %s", plan->journal_dir, goblin_strerror(rc));
        return advise(rc, plan->journal_dir, error);
    }
    return GOBLIN_OK;
}

int gb_survey_listen_address(const char **out, const struct gb_survey *survey,
                             const struct gb_cluster_options *options, struct goblin_error *error)
{
    *out = options->peer_listen != NULL ? options->peer_listen : survey->peer;
    if (options->peer_listen == NULL && survey->peer[0] == '\0') {
        return gb_explain_option(error, "this node does not know its peer address, because it has "
                                        "not joined yet or was removed: give --peer-listen");
    }
    return GOBLIN_OK;
}
