/*
 * Implements goblin_check. The store is first opened read-only and inspected, which yields a list
 * of findings. For a repair, it is then opened for writing, without background threads, repaired
 * and closed.
 */
#include "engine/check/check.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/check/check_internal.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/gc/health_probe.h"
#include "engine/open.h"
#include "engine/util/error_kinds.h"

/* ---- reporting findings --------------------------------------------------------------------- */

/* For each kind of problem: its description, its consequence and its remedy (NULL: none). */
static const struct {
    enum goblin_part part;
    bool harmless;
    const char *what;
    const char *means;
    const char *remedy;
} problems[] = {
    [GB_PROBLEM_DRIVE_MISSING] = {GOBLIN_PART_DRIVE, false, "the drive is missing",
                                  "its objects are unavailable; the others are intact", NULL},
    [GB_PROBLEM_DRIVE_STALE] =
        {GOBLIN_PART_DRIVE, false, "the drive is missing: it is stale, or its directory is empty",
         "its objects are lost; the others are intact",
         "erases and reuses the directory, if confirmed (--yes, or readd_drives in the library)"},
    [GB_PROBLEM_COPIED] = {GOBLIN_PART_DRIVE, false,
                           "the store was copied while it was open, or after a crash",
                           "none if the copy began after a crash; otherwise objects may be missing "
                           "or out of date, so use goblin backup instead",
                           "accepts the copy as it is"},
    [GB_PROBLEM_RESTORING] = {GOBLIN_PART_DRIVE, false, "a restore into the store did not finish",
                              "objects are missing; repeat the restore with --overwrite",
                              "accepts the store as it is"},
    [GB_PROBLEM_FOREIGN_FILE] = {GOBLIN_PART_FILE, true, "this file does not belong to the store",
                                 "nothing", NULL},
    [GB_PROBLEM_SUPERBLOCK] = {GOBLIN_PART_IDENTITY, false,
                               "one of the two superblock copies is corrupt",
                               "the other copy is used; without it the drive would be missing",
                               "rewrites both copies"},
    [GB_PROBLEM_CHECKPOINT] = {GOBLIN_PART_CHECKPOINT, false, "the checkpoint is corrupt",
                               "its copy or the log is used instead", "rewrites it"},
    [GB_PROBLEM_CHECKPOINT_PARTIAL] = {GOBLIN_PART_CHECKPOINT, true, "an unfinished checkpoint",
                                       "nothing", "removes it"},
    [GB_PROBLEM_CHECKPOINT_LOST] = {GOBLIN_PART_CHECKPOINT, false,
                                    "the checkpoint that recorded an earlier loss is missing",
                                    "replaced or deleted values may reappear",
                                    "accepts the newest remaining values"},
    [GB_PROBLEM_DRIVE_UNREADABLE] =
        {GOBLIN_PART_DRIVE, false, "the drive could not be read",
         "its objects are unavailable, but may be intact",
         "gives the drive up, if confirmed (--yes, or readd_drives in the library)"},
    [GB_PROBLEM_UNREADABLE] =
        {GOBLIN_PART_FILE, false, "the segment file could not be read",
         "its objects are unavailable, but may be intact",
         "gives the segment up, if confirmed (--yes, or readd_drives in the library)"},
    [GB_PROBLEM_BAD_BLOCK] = {GOBLIN_PART_FILE, false, "a block of the file could not be read",
                              "it was not checked, and may be intact", NULL},
    [GB_PROBLEM_SHORT] = {GOBLIN_PART_FILE, false, "the segment file is shorter than a segment",
                          "records past its end are lost", "restores its length"},
    [GB_PROBLEM_SHORT_FREE] = {GOBLIN_PART_FILE, true,
                               "the file of a free segment is shorter than a segment", "nothing",
                               "restores its length"},
    [GB_PROBLEM_LONG] = {GOBLIN_PART_FILE, true, "the segment file is longer than a segment",
                         "none: the extra bytes were never part of the store", "truncates it"},
    [GB_PROBLEM_HEADER] = {GOBLIN_PART_HEADER, false, "one of the segment's two headers is corrupt",
                           "the other header is used; without it the segment would be lost",
                           "rewrites it"},
    [GB_PROBLEM_HEADER_EMPTY] =
        {GOBLIN_PART_HEADER, true,
         "one of the segment's two headers is empty, which a crash can cause",
         "none: the other header is used", "rewrites it"},
    [GB_PROBLEM_HEADER_FREE] = {GOBLIN_PART_HEADER, true, "a header of a free segment is not empty",
                                "nothing", "wipes it"},
    [GB_PROBLEM_HEADERS] = {GOBLIN_PART_HEADER, false, "both headers of the segment are corrupt",
                            "the segment cannot be read: its objects are lost, and in store mode "
                            "values that it replaced or deleted may reappear",
                            "frees the segment and accepts the loss"},
    [GB_PROBLEM_EMPTIED] = {GOBLIN_PART_FILE, false, "the segment is empty, but has held data",
                            "objects in it are lost", "records the loss"},
    [GB_PROBLEM_FOOTER] = {GOBLIN_PART_SUMMARY, false, "the segment's footer is corrupt",
                           "opening must scan the whole segment, which takes longer",
                           "removes the footer"},
    [GB_PROBLEM_SUMMARY] = {GOBLIN_PART_SUMMARY, false, "the segment's record summary is corrupt",
                            "opening must scan the whole segment, which takes longer",
                            "removes the summary"},
    [GB_PROBLEM_RECORD] = {GOBLIN_PART_RECORD, false, "the record's header is corrupt",
                           "the segment's summary is used; without it the record would be lost",
                           "rewrites it from the summary"},
    [GB_PROBLEM_DISCARDED] = {GOBLIN_PART_RECORD, false, "the record is damaged and was discarded",
                              "its change is lost: the key has its older value, if it had one",
                              "erases the record and accepts the older value"},
    [GB_PROBLEM_TORN] = {GOBLIN_PART_RECORD, true,
                         "the record is incomplete, which a crash can cause, and was discarded",
                         "its change is lost: the key has its older value",
                         "erases the record and accepts the older value"},
    [GB_PROBLEM_OBJECT] = {GOBLIN_PART_OBJECT, false, NULL, "the object is lost",
                           "removes it, so that no older value of its key reappears"},
    [GB_PROBLEM_OBJECT_UNREADABLE] = {GOBLIN_PART_OBJECT, false, "it could not be read",
                                      "it may be intact; if the error persists, delete the key",
                                      NULL},
};

const char *goblin_part_name(enum goblin_part part)
{
    static const char *const names[] = {
        "drive", "file", "identity", "checkpoint", "segment header", "summary", "record", "object",
    };
    return names[part];
}

/* Passes a finding to the caller's on_finding callback, if there is one. */
static void report_finding(const struct gb_check *check, const struct gb_finding *finding,
                           enum goblin_finding_state state, int error)
{
    const struct goblin_finding report = {
        .part = problems[finding->problem].part,
        .state = state,
        .harmless = problems[finding->problem].harmless,
        .path = finding->path,
        .offset = finding->offset,
        .key = {finding->key_len > 0 ? finding->key : NULL, finding->key_len},
        .what = finding->description,
        .means = problems[finding->problem].means,
        .remedy = problems[finding->problem].remedy,
        .fault = error,
    };
    if (check->options->on_finding != NULL) {
        check->options->on_finding(check->options->arg, &report);
    }
}

void gb_check_add_finding(struct gb_check *check, const struct gb_finding *finding,
                          struct goblin_slice key)
{
    struct gb_finding *found = malloc(sizeof(*found) + key.len);
    if (found == NULL) {
        check->error = -ENOMEM;
        return;
    }
    *found = *finding;
    found->next = NULL;
    found->description =
        finding->description != NULL ? finding->description : problems[finding->problem].what;
    found->key_len = key.len;
    if (key.len > 0) {
        memcpy(found->key, key.data, key.len);
    }
    GB_DEV_ASSERT(*check->last == NULL);
    *check->last = found;
    check->last = &found->next;
    if (problems[found->problem].harmless) {
        check->result->harmless++;
    } else {
        check->result->damaged++;
    }
    if (problems[found->problem].part == GOBLIN_PART_OBJECT) {
        check->result->bad_objects++;
    }
    report_finding(check, found, GOBLIN_FINDING_FOUND, 0);
}

bool gb_check_is_bad_block(struct gb_check *check, unsigned drive, int error)
{
    /* Probe the drive: if other reads work, only this block is bad. */
    int outage = gb_error_is_device(error) ? gb_health_probe_reads(check->store, drive) : error;
    check->error = check->error < 0 ? check->error : outage;
    return outage == 0;
}

void gb_check_report_repair(struct gb_check *check, const struct gb_finding *finding, bool repaired,
                            int error)
{
    if (repaired) {
        check->result->repaired++;
    } else {
        check->result->unrepaired++;
    }
    report_finding(check, finding, repaired ? GOBLIN_FINDING_REPAIRED : GOBLIN_FINDING_UNREPAIRED,
                   error);
}

/* ---- checking and repairing ----------------------------------------------------------------- */

static int open_store(struct gb_check *check, const struct goblin_options *options,
                      struct goblin_error *error)
{
    int rc = goblin_options_check(options, error);
    struct gb_io *io = NULL;
    if (rc >= 0) {
        rc = gb_drives_choose_io(&io, options, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_store_load(&check->store, options, io, error);
}

/* Opens the store read-only, collects the findings and closes it. Returns 0, or the error that kept
 * the check from finishing. */
static int inspect_store(struct gb_check *check, struct goblin_error *error)
{
    struct goblin_options options = *check->options->store;
    options.create = false;
    options.read_only = true;
    options.degraded = true;
    options.maintenance = true;
    options.readd_drives = false;
    options.heads_dir = NULL;
    int rc = open_store(check, &options, error);
    if (rc < 0) {
        return rc;
    }
    gb_check_files(check);
    if (check->error == 0) {
        gb_check_objects(check);
    }
    struct goblin_stats stats;
    goblin_stats(check->store, &stats);
    check->result->checksum_errors = stats.checksum_errors;
    check->result->read_errors = stats.read_errors;
    rc = goblin_close(check->store);
    /* Objects that were evicted for lack of memory have not been checked. */
    if (check->error == 0 && stats.left_ram > 0) {
        return gb_explain_fail(error, -ENOMEM,
                               "check: memory of %llu bytes is too small to look at every object: "
                               "increase the memory limit",
                               (unsigned long long)stats.memory_budget_bytes);
    }
    rc = check->error < 0 ? check->error : rc;
    if (rc < 0) {
        gb_explain_set(error, "check: %s", goblin_strerror(rc));
    }
    return rc;
}

/* Returns the first finding of a loss that requires the option `degraded` to open the store, or
 * NULL. With `only_unreadable`, considers only data that could not be read and may be intact. */
static const struct gb_finding *find_loss(const struct gb_check *check, bool only_unreadable)
{
    for (const struct gb_finding *finding = check->first; finding != NULL;
         finding = finding->next) {
        enum gb_problem problem = finding->problem;
        bool certain = problem == GB_PROBLEM_DRIVE_MISSING || problem == GB_PROBLEM_DRIVE_STALE ||
                       problem == GB_PROBLEM_HEADERS || problem == GB_PROBLEM_CHECKPOINT_LOST ||
                       problem == GB_PROBLEM_CHECKPOINT;
        if (problem == GB_PROBLEM_UNREADABLE || problem == GB_PROBLEM_DRIVE_UNREADABLE ||
            (certain && !only_unreadable)) {
            return finding;
        }
    }
    return NULL;
}

/* Opens the store for writing, repairs the findings and closes it. A writable open makes every loss
 * permanent, so `degraded` is set only if the check found a loss. Unreadable data is given up only
 * with the caller's confirmation, readd_drives. */
static int repair_store(struct gb_check *check, struct goblin_error *error)
{
    struct goblin_options options = *check->options->store;
    const struct gb_finding *unreadable = find_loss(check, true);
    if (unreadable != NULL && !options.readd_drives) {
        return gb_explain_fail(
            error, -EIO,
            "repair: %s could not be read, so nothing was changed; fix the drive, "
            "or give up what it holds with --yes (readd_drives in the library)",
            unreadable->path);
    }
    options.create = false;
    options.read_only = false;
    options.lose_writes_on_kill = true; /* a repair syncs its changes */
    options.degraded = find_loss(check, false) != NULL;
    options.maintenance = true;
    int rc = open_store(check, &options, error);
    if (rc < 0) {
        gb_explain_wrap(error, "repair");
        return rc;
    }
    gb_check_repair(check);
    rc = goblin_close(check->store);
    rc = check->error < 0 ? check->error : rc;
    if (rc < 0) {
        gb_explain_set(error, "repair: %s", goblin_strerror(rc));
    }
    return rc;
}

int gb_check_run(const struct goblin_check_options *options, struct goblin_check_result *result,
                 struct goblin_error *error)
{
    *result = (struct goblin_check_result){};
    struct gb_check check = {.options = options, .result = result};
    check.last = &check.first;
    int rc = inspect_store(&check, error);
    if (rc >= 0 && options->repair && check.first != NULL) {
        rc = repair_store(&check, error);
    }
    while (check.first != NULL) {
        struct gb_finding *next = check.first->next;
        free(check.first);
        check.first = next;
    }
    return rc < 0 ? rc : GOBLIN_OK;
}
