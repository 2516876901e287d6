/*
 * Changing the sizes of a stopped node.
 *
 * Each store changes atomically, but there are two. So the new sizes are first written to
 * GB_LAYOUT_RESIZING, which keeps the node from starting, and that file is renamed last.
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
#include "cluster/host/survey.h"

struct change {
    struct gb_directory directory;
    struct gb_layout_plan from;
    struct gb_layout_plan to;
    struct gb_quota quota;
    uint64_t damaged;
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

/* Refuses sizes below the quota. A journal that shrinks gives up what it kept for other nodes. */
static int prepare_journal(struct change *change, struct goblin_error *error)
{
    struct goblin_options options = change->from.journal;
    struct goblin *store = NULL;
    options.size_bytes = options.segment_bytes = 0; /* an earlier attempt may have changed them */
    options.memory_bytes = gb_max(options.memory_bytes, change->to.journal.memory_bytes);
    int rc = gb_survey_open_journal(&store, &options, error);
    if (rc == -EBUSY) {
        return gb_explain_fail(error, rc, "%s is in use: stop its node first",
                               change->directory.path);
    }
    if (rc < 0) {
        return rc;
    }
    struct gb_journal journal;
    struct gb_survey survey = {.id = 0};
    rc = gb_journal_init(&journal, store, 0);
    rc = rc < 0 ? rc : gb_survey_journal(&survey, &journal);
    change->quota = survey.quota;
    int refused = rc < 0 ? GOBLIN_OK : check_quota(change, error);
    if (rc >= 0 && refused == GOBLIN_OK &&
        (journal.bytes > change->to.journal_bytes ||
         journal.last + 1 - journal.first > change->to.journal_entries)) {
        rc = gb_journal_trim(&journal, journal.head.floor.index + 1);
    }
    gb_journal_fini(&journal);
    int closed = goblin_close(store);
    rc = rc < 0 ? rc : closed;
    return rc < 0 ? gb_explain_fail(error, rc, "%s: %s", options.dirs[0], goblin_strerror(rc))
                  : refused;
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
    rc = rc < 0 ? rc : prepare_journal(change, error);
    if (rc >= 0) { /* the index must fit, also where the node's memory is unknown */
        struct gb_layout_plan *to = &change->to;
        to->data.memory_bytes *=
            gb_max(1, (change->quota.keys + to->capacity.keys - 1) / to->capacity.keys);
        change->from.data.memory_bytes = to->data.memory_bytes;
    }
    return rc;
}

/* ---- changing ------------------------------------------------------------------------------ */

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

/* 0 or an errno. */
static int announce(const struct change *change)
{
    int fd = openat(change->directory.fd, GB_LAYOUT_RESIZING,
                    O_WRONLY | O_CREAT | O_NOFOLLOW | O_TRUNC | O_CLOEXEC, 0640);
    if (fd < 0) {
        return -errno;
    }
    gb_directory_give(change->directory.path, fd);
    int rc = gb_layout_write(&change->to, fd);
    (void)close(fd);
    return rc < 0 || fsync(change->directory.fd) == 0 ? rc : -errno;
}

/* Gives the stores their old sizes again, and adds to the error whether that worked. */
static int undo(struct change *change, int fault, struct goblin_error *error)
{
    const struct goblin_error cause = *error;
    bool undone = resize_stores(change, &change->from, error) >= 0 &&
                  (unlinkat(change->directory.fd, GB_LAYOUT_RESIZING, 0) == 0 || errno == ENOENT);
    return gb_explain_fail(error, fault, "%.380s. %s", cause.text,
                           undone ? "The node keeps its old size"
                                  : "The resize is unfinished: run it again");
}

static int carry_out(struct change *change, struct goblin_error *error)
{
    int dir_fd = change->directory.fd;
    int rc = announce(change);
    if (rc < 0) {
        gb_explain_set(error, "%s/" GB_LAYOUT_RESIZING ": %s", change->directory.path,
                       strerror(-rc));
    }
    rc = rc < 0 ? rc : resize_stores(change, &change->to, error);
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
    rc = rc < 0 ? rc : carry_out(&change, error);
    (void)close(change.directory.fd);
    if (rc >= 0) {
        const struct gb_quota offer = gb_layout_offer(&change.to);
        resizing->capacity_keys = offer.keys;
        resizing->capacity_bytes = offer.bytes;
        resizing->damaged = change.damaged;
    }
    return rc;
}
