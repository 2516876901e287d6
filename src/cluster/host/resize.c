/*
 * Changing the sizes of a stopped node.
 *
 * Each store changes atomically, but there are two. So the new sizes are first written to
 * GB_LAYOUT_RESIZING, which keeps the node from starting, and that file is renamed last, when
 * the stores have all their space.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include <goblin/resize.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"
#include "cluster/host/directory.h"
#include "cluster/host/founding.h"
#include "cluster/host/space.h"
#include "cluster/host/survey.h"

enum work {
    WORK_NONE,
    WORK_RECORD, /* only the memory changes */
    WORK_STORES,
    WORK_RETURN, /* an unfinished resize goes back to the recorded size */
};

struct change {
    enum work work;
    struct gb_directory directory;
    struct gb_layout_plan from;
    struct gb_layout_plan to;
    struct gb_quota quota;
    uint64_t damaged;
    bool sparse;
};

/* ---- checking ------------------------------------------------------------------------------ */

static int check_quota(const struct change *change, struct goblin_error *error)
{
    const struct gb_quota *capacity = &change->to.capacity;
    char needed[GB_UNITS_TEXT];
    char held[GB_UNITS_TEXT];
    if (capacity->bytes < change->quota.bytes) {
        return gb_explain_option(
            error, "the cluster's quota is %s, but this --size holds only %s: give a larger one",
            gb_units_format_size(needed, sizeof(needed), change->quota.bytes),
            gb_units_format_size(held, sizeof(held), capacity->bytes));
    }
    if (change->to.record.memory_bytes != 0 && capacity->keys < change->quota.keys) {
        return gb_explain_option(error,
                                 "the cluster's quota is %" PRIu64 " keys, but this --memory holds "
                                 "only %" PRIu64 ": give a larger one",
                                 change->quota.keys, capacity->keys);
    }
    return GOBLIN_OK;
}

static int suggest_founding_anew(int fault, struct goblin_error *error)
{
    const struct goblin_error cause = *error;
    return gb_explain_fail(error, fault,
                           "%.300s. This node still waits for its cluster to be founded: if no "
                           "host was ever ready, empty their directories to found a smaller one",
                           cause.text);
}

/* At whatever size an earlier attempt has left it. */
static int open_journal(struct change *change, bool read_only, struct goblin **store,
                        struct goblin_error *error)
{
    struct goblin_options options = change->from.journal;
    options.size_bytes = options.segment_bytes = 0;
    options.memory_bytes = gb_max(options.memory_bytes, change->to.journal.memory_bytes);
    options.read_only = read_only;
    options.preallocate = false;
    int rc = gb_survey_open_journal(store, &options, error);
    return rc == -EBUSY ? gb_explain_fail(error, rc, "%s is in use: stop its node first",
                                          change->directory.path)
                        : rc;
}

/* Writes only if the journal's store is itself in the middle of a resize, which opening settles. */
static int read_quota(struct change *change, struct goblin_error *error)
{
    bool settled = faccessat(change->directory.fd, GB_LAYOUT_JOURNAL "/RESIZE", F_OK, 0) != 0;
    struct goblin *store = NULL;
    int rc = open_journal(change, settled, &store, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_journal journal;
    struct gb_survey survey = {.id = 0};
    rc = gb_journal_init(&journal, store, 0); /* it writes only when it has checked everything */
    rc = rc < 0 && rc != -EROFS ? rc : gb_survey_journal(&survey, &journal);
    change->quota = survey.quota;
    gb_journal_fini(&journal);
    (void)goblin_close(store);
    return rc < 0
               ? gb_explain_fail(error, rc, "%s: %s", change->from.journal_dir, goblin_strerror(rc))
               : GOBLIN_OK;
}

static enum work find_work(const struct change *change)
{
    const struct gb_layout_plan *from = &change->from;
    const struct gb_layout_plan *to = &change->to;
    if (from->size_bytes != to->size_bytes || from->journal_size_bytes != to->journal_size_bytes) {
        return WORK_STORES;
    }
    if (gb_layout_check_settled(change->directory.path, NULL) < 0) {
        return WORK_RETURN;
    }
    return from->record.present && from->record.memory_bytes == to->record.memory_bytes
               ? WORK_NONE
               : WORK_RECORD;
}

static int check_space(const struct change *change, struct goblin_error *error)
{
    int rc = gb_space_check(&change->to, change->directory.path, error);
    if (rc < 0) {
        const struct goblin_error cause = *error;
        bool settled = gb_layout_check_settled(change->directory.path, NULL) >= 0;
        gb_explain_set(error, "%.380s. %s", cause.text,
                       settled ? "The node keeps its old size"
                               : "An earlier resize is unfinished: run it again with the old size");
    }
    return rc;
}

static int plan(struct change *change, const struct gb_cluster_resizing *resizing,
                struct goblin_error *error)
{
    int rc = gb_layout_load(&change->from, resizing->dir, 0, error);
    if (rc < 0) {
        return rc == -ENOENT && gb_directory_check_no_store(resizing->dir, error) < 0 ? -ENOTEMPTY
                                                                                      : rc;
    }
    struct gb_layout_record record = change->from.record;
    record.present = true;
    record.memory_bytes =
        resizing->memory_bytes != 0 ? resizing->memory_bytes : record.memory_bytes;
    rc = gb_layout_make(&change->to, resizing->dir, resizing->size_bytes, record.memory_bytes,
                        error);
    change->to.record = record;
    rc = rc < 0 ? rc : read_quota(change, error);
    if (rc < 0) {
        return rc;
    }
    rc = check_quota(change, error);
    if (rc < 0) {
        return gb_founding_requires_all(resizing->dir) ? suggest_founding_anew(rc, error) : rc;
    }
    /* The index must fit, also where the node's memory is unknown. */
    struct gb_layout_plan *to = &change->to;
    to->data.memory_bytes *=
        gb_max(1, (change->quota.keys + to->capacity.keys - 1) / to->capacity.keys);
    change->from.data.memory_bytes = to->data.memory_bytes;
    change->work = find_work(change);
    return change->work == WORK_STORES ? check_space(change, error) : GOBLIN_OK;
}

/* ---- changing ------------------------------------------------------------------------------ */

/* A journal that shrinks gives up what it kept for other nodes. */
static int trim_journal(struct change *change, struct goblin_error *error)
{
    struct goblin *store = NULL;
    int rc = open_journal(change, false, &store, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_journal journal;
    rc = gb_journal_init(&journal, store, 0);
    if (rc >= 0 && (journal.bytes > change->to.journal_bytes ||
                    journal.last + 1 - journal.first > change->to.journal_entries)) {
        rc = gb_journal_trim(&journal, journal.head.floor.index + 1);
    }
    gb_journal_fini(&journal);
    int closed = goblin_close(store);
    rc = rc < 0 ? rc : closed;
    return rc < 0
               ? gb_explain_fail(error, rc, "%s: %s", change->from.journal_dir, goblin_strerror(rc))
               : GOBLIN_OK;
}

static int resize_stores(struct change *change, const struct gb_layout_plan *plan,
                         struct goblin_error *error)
{
    struct goblin_resize_result result = {0};
    struct goblin_resize_options options = {.store = &plan->journal, .result = &result};
    int rc = goblin_resize(&options, error);
    change->damaged += result.damaged;
    /* A data store that was deleted is created at the next start. */
    if (rc >= 0 && faccessat(change->directory.fd, GB_LAYOUT_DATA "/GOBLIN", F_OK, 0) != 0 &&
        faccessat(change->directory.fd, GB_LAYOUT_DATA "/RESIZE", F_OK, 0) != 0) {
        return GOBLIN_OK;
    }
    result = (struct goblin_resize_result){0};
    options.store = &plan->data;
    rc = rc < 0 ? rc : goblin_resize(&options, error);
    change->damaged += result.damaged;
    return rc;
}

/* The mark is made while it is empty, which takes no space. Then the stores' unwritten space is
 * released, so that the rest works on a full file system. */
static int announce(const struct change *change, struct goblin_error *error)
{
    int dir_fd = change->directory.fd;
    int fd = openat(dir_fd, GB_LAYOUT_RESIZING,
                    O_WRONLY | O_CREAT | O_NOFOLLOW | O_TRUNC | O_CLOEXEC, 0640);
    int rc = fd >= 0 && fsync(dir_fd) == 0 ? 0 : -errno;
    if (rc == 0) {
        gb_directory_give(change->directory.path, fd);
        if (change->work != WORK_RECORD) {
            gb_space_release(&change->from);
        }
        rc = gb_layout_write(&change->to, fd);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return rc < 0 ? gb_explain_fail(error, rc, "%s/" GB_LAYOUT_RESIZING ": %s",
                                    change->directory.path, strerror(-rc))
                  : GOBLIN_OK;
}

static int restore_stores(struct change *change, struct goblin_error *error)
{
    gb_space_release(&change->from);
    int rc = resize_stores(change, &change->from, error);
    return rc < 0 ? rc : gb_space_allocate(&change->from, error);
}

static const char *advise_on_unfinished(int fault)
{
    return fault == -ENOSPC || fault == -EDQUOT
               ? "The resize is unfinished: free the space that other files have taken since it "
                 "began, and run it again"
               : "The resize is unfinished: run it again";
}

/* Gives the stores their old sizes again, and adds to the error whether that worked. */
static int undo(struct change *change, int fault, struct goblin_error *error)
{
    const struct goblin_error cause = *error;
    bool undone = (change->work == WORK_RECORD || restore_stores(change, error) >= 0) &&
                  (unlinkat(change->directory.fd, GB_LAYOUT_RESIZING, 0) == 0 || errno == ENOENT);
    return gb_explain_fail(error, fault, "%.380s. %s", cause.text,
                           undone ? "The node keeps its old size" : advise_on_unfinished(fault));
}

static int carry_out(struct change *change, struct goblin_error *error)
{
    int dir_fd = change->directory.fd;
    int rc = announce(change, error);
    rc = rc < 0 ? rc : trim_journal(change, error);
    if (change->work != WORK_RECORD) {
        rc = rc < 0 ? rc : resize_stores(change, &change->to, error);
        rc = rc < 0 ? rc : gb_space_allocate(&change->to, error);
        change->sparse = rc == GB_SPACE_SPARSE;
        rc = change->sparse && change->work != WORK_RETURN ? -ENOSPC : rc;
    }
    if (rc < 0) {
        return undo(change, rc, error);
    }
    if (renameat(dir_fd, GB_LAYOUT_RESIZING, dir_fd, GB_LAYOUT_SIZE) != 0 || fsync(dir_fd) != 0) {
        return gb_explain_fail(error, -errno, "%s: %s. The resize is unfinished: run it again",
                               change->directory.path, strerror(errno));
    }
    return GOBLIN_OK;
}

int gb_cluster_resize(struct gb_cluster_resizing *resizing, struct goblin_error *error)
{
    struct change change = {.damaged = 0};
    int rc = gb_directory_lock(&change.directory, resizing->dir, error);
    if (rc < 0) {
        return rc;
    }
    rc = plan(&change, resizing, error);
    rc = rc < 0 || change.work == WORK_NONE ? rc : carry_out(&change, error);
    (void)close(change.directory.fd);
    if (rc >= 0) {
        const struct gb_quota offer = gb_layout_offer(&change.to);
        resizing->capacity_keys = offer.keys;
        resizing->capacity_bytes = offer.bytes;
        resizing->damaged = change.damaged;
        resizing->sparse = change.sparse;
    }
    return rc;
}
