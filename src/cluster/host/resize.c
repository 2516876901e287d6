/*
 * Changes the disk and memory sizes of a stopped node.
 *
 * Problem: each store is resized atomically, but a node has two, and a crash between them would
 * leave sizes that do not match the node's record.
 *
 * Method: the new sizes are first written to the marker file GB_LAYOUT_RESIZING. Then both stores
 * are resized and their space is allocated. Last, the marker is renamed to GB_LAYOUT_SIZE. After an
 * error, the stores get their old sizes back and the marker is removed.
 *
 * Invariants: the node does not start while the marker exists. The marker is renamed only when the
 * stores have all their space, except that a return to the old size may leave them sparse.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <goblin/resize.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/units.h"
#include "cluster/host/directory.h"
#include "cluster/host/founding.h"
#include "cluster/host/space.h"
#include "cluster/host/summary.h"

#define PROGRESS_PERCENT 10u /* a line is reported after this much of a store, or this long */
#define PROGRESS_MS      10000

/* The latest line about the store that is being copied. */
struct progress {
    const char *store;
    uint64_t percent;
    int64_t at_ms;
};

/* How much a resize has to do. */
enum work {
    WORK_NONE,
    WORK_RECORD, /* only the recorded memory size changes */
    /* The stores get new sizes. */
    WORK_STORES,
    WORK_REVERT, /* the stores go back to the recorded size, after an unfinished resize */
};

struct resize {
    enum work work;
    struct gb_directory directory;
    /* The layouts for the recorded and the requested sizes. */
    struct gb_layout_plan from;
    struct gb_layout_plan to;
    /* The cluster's quota, read from the journal. */
    struct gb_quota quota;
    /* As in struct gb_cluster_resizing. */
    uint64_t damaged;
    bool sparse;
    void (*report)(const char *text);
    struct progress progress;
};

/* ---- progress ------------------------------------------------------------------------------ */

[[gnu::format(printf, 2, 3)]] static void report(struct resize *resize, const char *format, ...)
{
    char text[256];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    resize->progress.at_ms = gb_clock_read_ms(CLOCK_MONOTONIC);
    if (resize->report != NULL) {
        resize->report(text);
    }
}

static void report_plan(struct resize *resize)
{
    char from[GB_UNITS_TEXT];
    char to[GB_UNITS_TEXT];
    bool memory = resize->work == WORK_RECORD;
    (void)gb_units_format_size(from, sizeof(from),
                               memory ? resize->from.record.memory_bytes : resize->from.size_bytes);
    (void)gb_units_format_size(to, sizeof(to),
                               memory ? resize->to.record.memory_bytes : resize->to.size_bytes);
    report(resize, "resizing the node's %s from %s to %s", memory ? "memory" : "disk", from, to);
}

static void on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct resize *resize = arg;
    struct progress *progress = &resize->progress;
    char total[GB_UNITS_TEXT];
    uint64_t percent = done_bytes * 100 / gb_max(total_bytes, 1);
    if (done_bytes == 0 || percent >= progress->percent + PROGRESS_PERCENT ||
        gb_clock_read_ms(CLOCK_MONOTONIC) - progress->at_ms >= PROGRESS_MS) {
        progress->percent = percent;
        report(resize, "resizing the %s: %" PRIu64 "%% of %s copied", progress->store, percent,
               gb_units_format_size(total, sizeof(total), total_bytes));
    }
}

/* ---- checking ------------------------------------------------------------------------------ */

/* Fails if the new sizes cannot hold the cluster's quota. The number of keys is checked only if the
 * node's memory is known. */
static int check_quota(const struct resize *resize, struct goblin_error *error)
{
    const struct gb_quota *capacity = &resize->to.capacity;
    char needed[GB_UNITS_TEXT];
    char held[GB_UNITS_TEXT];
    if (capacity->bytes < resize->quota.bytes) {
        return gb_explain_option(
            error, "the cluster's quota is %s, but this --size holds only %s: give a larger one",
            gb_units_format_size(needed, sizeof(needed), resize->quota.bytes),
            gb_units_format_size(held, sizeof(held), capacity->bytes));
    }
    if (resize->to.record.memory_bytes != 0 && capacity->keys < resize->quota.keys) {
        return gb_explain_option(error,
                                 "the cluster's quota is %" PRIu64 " keys, but this --memory holds "
                                 "only %" PRIu64 ": give a larger one",
                                 resize->quota.keys, capacity->keys);
    }
    return GOBLIN_OK;
}

/* Extends the message in `error` with advice for a node whose cluster was never founded. Returns
 * `code`. */
static int suggest_new_cluster(int code, struct goblin_error *error)
{
    const struct goblin_error cause = *error;
    return gb_explain_fail(error, code,
                           "%.300s. This node still waits for its cluster to be founded: if no "
                           "host was ever ready, empty their directories to found a smaller one",
                           cause.text);
}

/* Opens the journal's store at its current size, which an unfinished resize may have changed. */
static int open_journal(struct resize *resize, bool read_only, struct goblin **store,
                        struct goblin_error *error)
{
    struct goblin_options options = resize->from.journal;
    options.size_bytes = options.segment_bytes = 0;
    options.memory_bytes = gb_max(options.memory_bytes, resize->to.journal.memory_bytes);
    options.read_only = read_only;
    options.preallocate = false;
    int rc = gb_summary_open_journal(store, &options, error);
    if (rc == -EBUSY) {
        return gb_explain_fail(error, rc, "%s is in use: stop its node first",
                               resize->directory.path);
    }
    return rc;
}

/* Reads the cluster's quota from the journal. Opens the journal read-only, unless its store is
 * itself in the middle of a resize, which only a writable open resolves. */
static int read_quota(struct resize *resize, struct goblin_error *error)
{
    bool settled = faccessat(resize->directory.fd, GB_LAYOUT_JOURNAL "/RESIZE", F_OK, 0) != 0;
    struct goblin *store = NULL;
    int rc = open_journal(resize, settled, &store, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_journal journal;
    struct gb_summary summary = {.id = 0};
    /* -EROFS is harmless: gb_journal_init writes only after it has checked everything. */
    rc = gb_journal_init(&journal, store, 0);
    if (rc >= 0 || rc == -EROFS) {
        rc = gb_summary_from_journal(&summary, &journal);
    }
    resize->quota = summary.quota;
    gb_journal_fini(&journal);
    (void)goblin_close(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", resize->from.journal_dir, goblin_strerror(rc));
    }
    return GOBLIN_OK;
}

static enum work find_work(const struct resize *resize)
{
    const struct gb_layout_plan *from = &resize->from;
    const struct gb_layout_plan *to = &resize->to;
    if (from->size_bytes != to->size_bytes || from->journal_size_bytes != to->journal_size_bytes) {
        return WORK_STORES;
    }
    if (gb_layout_check_no_resize(resize->directory.path, NULL) < 0) {
        return WORK_REVERT;
    }
    return from->record.present && from->record.memory_bytes == to->record.memory_bytes
               ? WORK_NONE
               : WORK_RECORD;
}

/* Checks that the file system has space for the new sizes. If not, adds the node's state to the
 * error message. */
static int check_space(const struct resize *resize, struct goblin_error *error)
{
    int rc = gb_space_check(&resize->to, resize->directory.path, error);
    if (rc < 0) {
        const struct goblin_error cause = *error;
        bool settled = gb_layout_check_no_resize(resize->directory.path, NULL) >= 0;
        gb_explain_set(error, "%.380s. %s", cause.text,
                       settled ? "The node keeps its old size"
                               : "An earlier resize is unfinished: run it again with the old size");
    }
    return rc;
}

/* Computes both layouts, checks the new one against the quota and the free space, and sets
 * `resize->work`. */
static int plan_resize(struct resize *resize, const struct gb_cluster_resizing *resizing,
                       struct goblin_error *error)
{
    int rc = gb_layout_load(&resize->from, resizing->dir, 0, error);
    if (rc < 0) {
        /* If there is no node, report the more specific error for the directory of a store. */
        return rc == -ENOENT && gb_directory_check_no_store(resizing->dir, error) < 0 ? -ENOTEMPTY
                                                                                      : rc;
    }
    struct gb_layout_record record = resize->from.record;
    record.present = true;
    record.memory_bytes =
        resizing->memory_bytes != 0 ? resizing->memory_bytes : record.memory_bytes;
    rc = gb_layout_make(&resize->to, resizing->dir, resizing->size_bytes, record.memory_bytes,
                        error);
    resize->to.record = record;
    if (rc >= 0) {
        rc = read_quota(resize, error);
    }
    if (rc < 0) {
        return rc;
    }
    rc = check_quota(resize, error);
    if (rc < 0) {
        if (gb_founding_requires_all(resizing->dir)) {
            return suggest_new_cluster(rc, error);
        }
        return rc;
    }
    /* Give the data store enough memory for an index of the quota's keys. The layout's default may
     * be too small if the node's memory is unknown. */
    struct gb_layout_plan *to = &resize->to;
    to->data.memory_bytes *=
        gb_max(1, (resize->quota.keys + to->capacity.keys - 1) / to->capacity.keys);
    resize->from.data.memory_bytes = to->data.memory_bytes;
    resize->work = find_work(resize);
    if (resize->work == WORK_STORES) {
        return check_space(resize, error);
    }
    return GOBLIN_OK;
}

/* ---- resizing ------------------------------------------------------------------------------- */

/* If the journal exceeds its new limits, drops the entries up to the snapshot, which it kept only
 * for other nodes. */
static int trim_journal(struct resize *resize, struct goblin_error *error)
{
    struct goblin *store = NULL;
    int rc = open_journal(resize, false, &store, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_journal journal;
    rc = gb_journal_init(&journal, store, 0);
    if (rc >= 0 && journal.bytes + journal.archive.bytes > resize->to.journal_bytes &&
        resize->to.journal_bytes < resize->from.journal_bytes) {
        gb_archive_clear(&journal.archive);
    }
    if (rc >= 0 && (journal.bytes > resize->to.journal_bytes ||
                    journal.last + 1 - journal.first > resize->to.journal_entries)) {
        rc = gb_journal_trim(&journal, journal.head.snapshot.index + 1);
    }
    gb_journal_fini(&journal);
    int closed = goblin_close(store);
    rc = rc < 0 ? rc : closed;
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", resize->from.journal_dir, goblin_strerror(rc));
    }
    return GOBLIN_OK;
}

/* Resizes the journal and then the data store to the sizes in `plan`, and counts damaged
 * objects. */
static int resize_stores(struct resize *resize, const struct gb_layout_plan *plan,
                         struct goblin_error *error)
{
    struct goblin_resize_result result = {};
    struct goblin_resize_options options = {
        .store = &plan->journal, .result = &result, .on_progress = on_progress, .arg = resize};
    resize->progress.store = "journal";
    int rc = goblin_resize(&options, error);
    resize->damaged += result.damaged;
    /* Skip a data store that was deleted. The next start creates it. */
    if (rc >= 0 && faccessat(resize->directory.fd, GB_LAYOUT_DATA "/GOBLIN", F_OK, 0) != 0 &&
        faccessat(resize->directory.fd, GB_LAYOUT_DATA "/RESIZE", F_OK, 0) != 0) {
        return GOBLIN_OK;
    }
    result = (struct goblin_resize_result){};
    options.store = &plan->data;
    resize->progress.store = "data";
    if (rc >= 0) {
        rc = goblin_resize(&options, error);
    }
    resize->damaged += result.damaged;
    return rc;
}

/* Creates the marker and writes the new sizes to it. The marker is first created empty, which takes
 * no space. The stores' unwritten space is released next, so that the remaining steps work on a
 * full file system. */
static int write_marker(const struct resize *resize, struct goblin_error *error)
{
    int dir_fd = resize->directory.fd;
    int fd = openat(dir_fd, GB_LAYOUT_RESIZING,
                    O_WRONLY | O_CREAT | O_NOFOLLOW | O_TRUNC | O_CLOEXEC, 0640);
    int rc = fd >= 0 && fsync(dir_fd) == 0 ? 0 : -errno;
    if (rc == 0) {
        gb_directory_set_owner(resize->directory.path, fd);
        if (resize->work != WORK_RECORD) {
            gb_space_release(&resize->from);
        }
        rc = gb_layout_write(&resize->to, fd);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s/" GB_LAYOUT_RESIZING ": %s", resize->directory.path,
                               strerror(-rc));
    }
    return GOBLIN_OK;
}

static int restore_stores(struct resize *resize, struct goblin_error *error)
{
    gb_space_release(&resize->from);
    int rc = resize_stores(resize, &resize->from, error);
    if (rc < 0) {
        return rc;
    }
    return gb_space_allocate(&resize->from, error);
}

static const char *advise_on_unfinished(int code)
{
    return code == -ENOSPC || code == -EDQUOT
               ? "The resize is unfinished: free the space that other files have taken since it "
                 "began, and run it again"
               : "The resize is unfinished: run it again";
}

/* Restores the old sizes after the error `code`, and adds to the message whether that worked.
 * Returns `code`. */
static int undo_resize(struct resize *resize, int code, struct goblin_error *error)
{
    const struct goblin_error cause = *error;
    bool undone = (resize->work == WORK_RECORD || restore_stores(resize, error) >= 0) &&
                  (unlinkat(resize->directory.fd, GB_LAYOUT_RESIZING, 0) == 0 || errno == ENOENT);
    return gb_explain_fail(error, code, "%.380s. %s", cause.text,
                           undone ? "The node keeps its old size" : advise_on_unfinished(code));
}

/* Performs the planned resize, and undoes it if a step before the final rename fails. */
static int execute_resize(struct resize *resize, struct goblin_error *error)
{
    int dir_fd = resize->directory.fd;
    report_plan(resize);
    int rc = write_marker(resize, error);
    if (rc >= 0) {
        rc = trim_journal(resize, error);
    }
    if (resize->work != WORK_RECORD) {
        if (rc >= 0) {
            rc = resize_stores(resize, &resize->to, error);
        }
        if (rc >= 0) {
            rc = gb_space_allocate(&resize->to, error);
        }
        resize->sparse = rc == GB_SPACE_SPARSE;
        /* Sparse stores are accepted only on the way back to the old size. */
        rc = resize->sparse && resize->work != WORK_REVERT ? -ENOSPC : rc;
    }
    if (rc < 0) {
        return undo_resize(resize, rc, error);
    }
    if (renameat(dir_fd, GB_LAYOUT_RESIZING, dir_fd, GB_LAYOUT_SIZE) != 0 || fsync(dir_fd) != 0) {
        return gb_explain_fail(error, -errno, "%s: %s. The resize is unfinished: run it again",
                               resize->directory.path, strerror(errno));
    }
    report(resize, "the resize is finished");
    return GOBLIN_OK;
}

int gb_cluster_resize(struct gb_cluster_resizing *resizing, struct goblin_error *error)
{
    struct resize resize = {.report = resizing->report};
    int rc = gb_directory_lock(&resize.directory, resizing->dir, error);
    if (rc < 0) {
        return rc;
    }
    rc = plan_resize(&resize, resizing, error);
    if (rc >= 0 && resize.work != WORK_NONE) {
        rc = execute_resize(&resize, error);
    }
    (void)close(resize.directory.fd);
    if (rc >= 0) {
        const struct gb_quota offer = gb_layout_offered_quota(&resize.to);
        resizing->capacity_keys = offer.keys;
        resizing->capacity_bytes = offer.bytes;
        resizing->damaged = resize.damaged;
        resizing->sparse = resize.sparse;
    }
    return rc;
}
