/*
 * Creates a node, either empty or from a backup (gb_cluster_init), and turns a surviving node into
 * a new cluster (gb_cluster_recover).
 */
#include "cluster/host/setup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include <xxhash.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "cluster/host/directory.h"
#include "cluster/host/founding.h"
#include "cluster/host/summary.h"
#include "cluster/store/backup_file.h"
#include "cluster/store/bootstrap.h"
#include "cluster/store/layout.h"

/* A backup may need this percentage of the quota, because the responses that are stored for retries
 * may exceed the quota. */
#define BACKUP_PERCENT 110u

static int compare_member_ids(const void *a, const void *b)
{
    uint64_t x = ((const struct gb_kv_member *)a)->id;
    uint64_t y = ((const struct gb_kv_member *)b)->id;
    return gb_order_u64(x, y);
}

/* Fills in the journal head of a founding member. Every cluster starts from a snapshot at index 1,
 * because libraft mishandles a log that starts with an entry. The cluster's id is a hash of that
 * snapshot and the name, so founders that were configured differently do not form one cluster. */
static int init_founding_head(struct gb_journal_head *head,
                              const struct gb_cluster_init_options *options,
                              const struct gb_quota *quota, struct goblin_error *error)
{
    struct gb_snapshot *snapshot = &head->snapshot;
    const char *name = options->name != NULL ? options->name : "";
    head->term = 1;
    *snapshot = (struct gb_snapshot){
        .index = 1, .term = 1, .members_index = 1, .members = options->members, .quota = *quota};
    qsort(snapshot->members.list, snapshot->members.count, sizeof(snapshot->members.list[0]),
          compare_member_ids);
    if (gb_effect_find_member(&snapshot->members, options->id) == NULL) {
        return gb_explain_option(error, "id %llu is not among the members",
                                 (unsigned long long)options->id);
    }
    /* Encode the snapshot to hash it, and decode it again to validate the members. */
    struct gb_outbuf out = {.data = NULL};
    struct gb_snapshot decoded;
    gb_effect_encode_snapshot(&out, snapshot);
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&out));
    gb_effect_decode_snapshot(&in, &decoded);
    head->cluster_id = XXH3_64bits_withSeed(out.data, out.len, XXH3_64bits(name, strlen(name))) | 1;
    gb_codec_free(&out);
    if (in.failed) {
        return gb_explain_option(error, "members need distinct ids and peer addresses");
    }
    return 0;
}

/* Draws a random nonzero id. Returns 0 or a negative errno. */
static int draw_id(uint64_t *id)
{
    int rc = getrandom(id, sizeof(*id), 0) == (ssize_t)sizeof(*id) ? 0 : -errno;
    *id |= 1;
    return rc;
}

static bool is_interrupted(const struct gb_cluster_init_options *options)
{
    return options->interrupted != NULL && *options->interrupted != 0;
}

struct backup_source {
    const struct gb_cluster_init_options *options;
    int fd;
};

/* Reads from the backup for fopencookie. Fails with EINTR once the command is interrupted. */
static ssize_t read_unless_interrupted(void *arg, char *to, size_t len)
{
    const struct backup_source *source = arg;
    errno = EINTR;
    if (is_interrupted(source->options)) {
        return -1;
    }
    return read(source->fd, to, len);
}

/* Reads the whole backup into `data`, or only verifies it if `data` is NULL. `last` receives the
 * backup's last page, which has the cluster's state. */
static int read_backup(const struct gb_cluster_init_options *options, struct gb_data *data,
                       struct gb_backup_page *last, struct goblin_error *error)
{
    const char *path = options->backup;
    struct stat status;
    if (stat(path, &status) == 0 && !S_ISREG(status.st_mode)) {
        return gb_explain_option(error, "%s is not a regular file", path);
    }
    struct backup_source source = {options, open(path, O_RDONLY | O_CLOEXEC)};
    if (source.fd < 0) {
        return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
    }
    FILE *file =
        fopencookie(&source, "r", (cookie_io_functions_t){.read = read_unless_interrupted});
    int rc;
    if (file != NULL) {
        rc = gb_backup_file_read(file, path, data, last, error);
    } else {
        rc = gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    if (file != NULL) {
        (void)fclose(file);
    }
    (void)close(source.fd);
    return rc;
}

/* Verifies the backup and checks that it fits the quota, before anything is created. Copies the
 * backup's state into the initial snapshot, with a raised version, and gives the cluster a random
 * id. */
static int adopt_backup(struct gb_journal_head *head, const struct gb_cluster_init_options *options,
                        struct goblin_error *error)
{
    struct gb_snapshot *snapshot = &head->snapshot;
    const struct gb_totals *totals = &snapshot->state.totals;
    struct gb_backup_page last = {.id = 0};
    int rc = read_backup(options, NULL, &last, error);
    snapshot->state = last.state;
    if (options->missing_objects != NULL) {
        *options->missing_objects = last.unreadable;
    }
    uint64_t keys = gb_max(totals->keys, totals->key_bytes / GB_QUOTA_KEY_BYTES);
    if (rc == 0 && (keys > snapshot->quota.keys * BACKUP_PERCENT / 100 ||
                    totals->bytes > snapshot->quota.bytes * BACKUP_PERCENT / 100)) {
        return gb_explain_option(error,
                                 "the backup needs a quota of %llu keys and %llu bytes, but "
                                 "--memory and --size give %llu keys and %llu bytes",
                                 (unsigned long long)keys, (unsigned long long)totals->bytes,
                                 (unsigned long long)snapshot->quota.keys,
                                 (unsigned long long)snapshot->quota.bytes);
    }
    if (rc >= 0) {
        rc = draw_id(&head->cluster_id);
    }
    snapshot->state.version = gb_bootstrap_version(&snapshot->state, gb_wall_ms());
    return rc;
}

/* Loads the backup into the new data store. */
static int load_backup(struct goblin *store, const struct gb_cluster_init_options *options,
                       struct gb_backup_page *last, struct goblin_error *error)
{
    struct gb_data data;
    int rc = gb_data_init(&data, store);
    if (rc < 0) {
        rc = gb_explain_fail(error, rc, "%s", goblin_strerror(rc));
    } else {
        rc = read_backup(options, &data, last, error);
    }
    gb_data_fini(&data);
    return rc;
}

/* Creates the data store, loads the backup if there is one, and then creates the journal with
 * `head` and a new incarnation. */
static int create_stores(struct gb_layout_plan *plan, struct gb_journal_head *head,
                         const struct gb_cluster_init_options *options, struct goblin_error *error)
{
    struct goblin *store = NULL;
    int rc = goblin_open(&store, &plan->data, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_backup_page last = {.id = 0};
    if (options->backup != NULL) {
        rc = load_backup(store, options, &last, error);
    } else {
        rc = 0;
    }
    head->snapshot.state.totals = last.state.totals;
    int closed = goblin_close(store);
    if (rc == 0 && closed < 0) {
        return gb_explain_fail(error, closed, "%s: %s", plan->data_dir, goblin_strerror(closed));
    }
    plan->journal.create = true;
    if (rc >= 0) {
        rc = goblin_open(&store, &plan->journal, error);
    }
    if (rc < 0) {
        return rc;
    }
    uint64_t incarnation = 0;
    rc = draw_id(&incarnation);
    if (rc >= 0) {
        rc = gb_bootstrap_journal(store, head, incarnation, last.clock_offset_ms);
    }
    closed = goblin_close(store);
    rc = rc < 0 ? rc : closed;
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", plan->journal_dir, goblin_strerror(rc));
    }
    return 0;
}

/* Creates the node's directory and stores. Removes the stores again after an error or an
 * interruption. */
static int create_node_dir(struct gb_layout_plan *plan, struct gb_journal_head *head,
                           const struct gb_cluster_init_options *options,
                           struct goblin_error *error)
{
    struct gb_directory directory;
    int rc = gb_directory_begin(&directory, options->dir, error);
    if (rc < 0) {
        return rc;
    }
    rc = create_stores(plan, head, options, error);
    if (rc >= 0 && options->await_all) {
        rc = gb_founding_require_all(options->dir);
        if (rc < 0) {
            rc = gb_explain_fail(error, rc, "%s: %s", options->dir, strerror(-rc));
        }
    }
    if (is_interrupted(options)) {
        rc = gb_explain_fail(error, -EINTR, "interrupted");
    }
    if (rc < 0) {
        gb_directory_abort(&directory);
        return rc;
    }
    return gb_directory_commit(&directory, plan, error);
}

/* Returns whether some member has the same id and peer address in both lists. */
static bool share_a_member(const struct gb_kv_members *a, const struct gb_kv_members *b)
{
    for (unsigned i = 0; i < a->count; i++) {
        const struct gb_kv_member *other = gb_effect_find_member(b, a->list[i].id);
        if (other != NULL && strcmp(other->peer, a->list[i].peer) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether the existing node in `summary` belongs to the cluster that `head` describes. A
 * cluster's id is derived from its first addresses and sizes, which may have changed since. So for
 * a founding member an equal name also counts. If the node has no recorded name, an equal peer
 * address counts: its own, or that of another member, because the node itself may have moved. */
static bool is_same_cluster(const struct gb_layout_plan *plan, const struct gb_summary *summary,
                            const struct gb_journal_head *head, uint64_t name_hash)
{
    const struct gb_kv_member *self = gb_effect_find_member(&head->snapshot.members, head->id);
    if (summary->cluster_id == head->cluster_id || self == NULL) {
        return summary->cluster_id == head->cluster_id;
    }
    if (plan->record.name_hash != 0) {
        return plan->record.name_hash == name_hash;
    }
    return strcmp(self->peer, summary->peer) == 0 ||
           share_a_member(&summary->members, &head->snapshot.members);
}

/* Returns GOBLIN_EXISTS if `dir` holds the node that `head` describes, and stores that node's
 * cluster id in `head`. Otherwise returns an error that describes the directory's contents. */
static int match_existing_node(const char *dir, struct gb_journal_head *head, uint64_t name_hash,
                               struct goblin_error *error)
{
    struct gb_layout_plan plan = {.size_bytes = 0};
    struct gb_summary summary = {.id = 0};
    int rc = gb_layout_load(&plan, dir, 0, error);
    if (rc == -ENOENT) {
        return gb_explain_fail(error, -EEXIST, "%s holds other data: use an empty directory", dir);
    }
    /* After an unfinished resize, the journal has either its old or its new size. Opening it for
     * writing, with any size accepted, resolves which. */
    if (rc >= 0 && gb_layout_check_no_resize(dir, error) < 0) {
        struct goblin *journal = NULL;
        plan.journal.size_bytes = plan.journal.segment_bytes = 0;
        rc = gb_summary_open_journal(&journal, &plan.journal, error);
        (void)goblin_close(journal);
    }
    if (rc >= 0) {
        rc = gb_summary_load(&summary, &plan, dir, error);
    }
    if (rc < 0) {
        return rc;
    }
    /* The node is running, and no summary file gives its id. */
    if (summary.id == 0) {
        return gb_explain_fail(error, -EBUSY, "%s is in use: stop its node first", dir);
    }
    if (summary.id != head->id || !is_same_cluster(&plan, &summary, head, name_hash)) {
        const char *expected = "the cluster that --name and --member describe";
        if (summary.id != head->id) {
            expected = "the node that --id names";
        } else if (name_hash == 0) {
            expected = "the cluster that --join names";
        }
        return gb_explain_fail(
            error, -EEXIST, "%s holds node %llu of cluster %016llx, which is not %s", dir,
            (unsigned long long)summary.id, (unsigned long long)summary.cluster_id, expected);
    }
    head->cluster_id = summary.cluster_id;
    return GOBLIN_EXISTS;
}

static int check_addresses(const struct gb_kv_members *members, struct goblin_error *error)
{
    for (unsigned i = 0; i < members->count; i++) {
        const char *conflict = gb_kv_member_conflict(&members->list[i], members);
        if (conflict != NULL) {
            return gb_explain_option(error, "member %llu: %s",
                                     (unsigned long long)members->list[i].id, conflict);
        }
    }
    return GOBLIN_OK;
}

/* Returns a nonzero hash of a cluster's name, or 0 for NULL. */
static uint64_t hash_name(const char *name)
{
    return name != NULL ? XXH3_64bits(name, strlen(name)) | 1 : 0;
}

int gb_setup_make_greeting(struct gb_greeting *greeting,
                           const struct gb_cluster_init_options *options,
                           struct goblin_error *error)
{
    struct gb_layout_plan plan;
    struct gb_journal_head head = {.id = options->id};
    int rc = gb_layout_make(&plan, options->dir, options->size_bytes, options->memory_bytes, error);
    if (rc >= 0) {
        rc = init_founding_head(&head, options, &plan.capacity, error);
    }
    *greeting = (struct gb_greeting){.sender.id = options->id,
                                     .phase = GB_PHASE_BLANK,
                                     .name_hash = hash_name(options->name),
                                     .proposed_id = head.cluster_id};
    return rc;
}

int gb_cluster_init(const struct gb_cluster_init_options *options, uint64_t *cluster_id,
                    struct goblin_error *error)
{
    struct gb_layout_plan plan;
    struct gb_journal_head head = {
        .cluster_id = options->join, .id = options->id, .data_is_empty = options->join != 0};
    int rc = gb_layout_make(&plan, options->dir, options->size_bytes, options->memory_bytes, error);
    if (rc >= 0 && (options->id == 0 || options->id > INT32_MAX)) {
        rc = gb_explain_option(error, "a node's id must be between 1 and %d", INT32_MAX);
    }
    if (rc >= 0 && options->join == 0) {
        rc = init_founding_head(&head, options, &plan.capacity, error);
    }
    plan.record.name_hash = hash_name(options->name);
    if (rc >= 0) {
        rc = gb_directory_check_vacant(options->dir, error);
    }
    rc = rc < 0 || !options->if_absent ? rc : gb_directory_check_no_store(options->dir, error);
    if (rc >= 0) {
        rc = check_addresses(&head.snapshot.members, error);
    }
    if (rc >= 0 && options->backup != NULL) {
        rc = adopt_backup(&head, options, error);
    }
    if (rc >= 0) {
        rc = create_node_dir(&plan, &head, options, error);
    }
    if (rc == -EEXIST && options->if_absent) {
        rc = match_existing_node(options->dir, &head, plan.record.name_hash, error);
    }
    if (cluster_id != NULL) {
        *cluster_id = head.cluster_id;
    }
    return rc;
}

/* ---- recovering ---------------------------------------------------------------------------- */

/* Runs gb_bootstrap_recover with a new cluster id and incarnation, and explains its errors. */
static int recover_stores(struct goblin *journal, struct goblin *data,
                          struct gb_cluster_recovery *recovery, struct goblin_error *error)
{
    struct gb_bootstrap_recovery found = {
        .member = recovery->member, .wall_ms = gb_wall_ms(), .force = recovery->force};
    int rc = draw_id(&found.cluster_id);
    if (rc >= 0) {
        rc = draw_id(&found.incarnation);
    }
    if (rc >= 0) {
        rc = gb_bootstrap_recover(journal, data, &found);
    }
    recovery->cluster_id = found.cluster_id;
    recovery->keys = found.keys;
    recovery->logged_keys = found.logged_keys;
    if (rc == GB_BOOTSTRAP_EINCOMPLETE && found.damaged > 0) {
        return gb_explain_fail(error, -ENODATA,
                               "%s: the data is incomplete: it has %llu of %llu keys, %llu of them "
                               "damaged. Recover another survivor, or accept the loss with --force",
                               recovery->dir, (unsigned long long)found.keys,
                               (unsigned long long)found.logged_keys,
                               (unsigned long long)found.damaged);
    }
    if (rc == GB_BOOTSTRAP_EINCOMPLETE) {
        return gb_explain_fail(
            error, -ENODATA,
            "%s: the data is incomplete: it has %llu of %llu keys%s. Recover "
            "another survivor, or accept the loss with --force",
            recovery->dir, (unsigned long long)found.keys, (unsigned long long)found.logged_keys,
            found.keys < found.logged_keys ? "" : ", but not as the log has them");
    }
    if (rc == GB_BOOTSTRAP_EFORGOTTEN) {
        return gb_explain_fail(
            error, -ENODATA,
            "%s: the data is incomplete: the node was created again or started from an old "
            "copy, or its journal is damaged. Recover another survivor, or accept the loss with "
            "--force",
            recovery->dir);
    }
    const char *why = rc == -ENODATA ? "the node has never received data" : goblin_strerror(rc);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", recovery->dir, why);
    }
    return GOBLIN_OK;
}

int gb_cluster_recover(struct gb_cluster_recovery *recovery, struct goblin_error *error)
{
    struct gb_layout_plan plan = {.size_bytes = 0};
    struct goblin *journal = NULL;
    struct goblin *data = NULL;
    int rc = gb_layout_load(&plan, recovery->dir, 0, error);
    /* The memory that the node ran with is not given here, so allow the data store a generous
     * budget. */
    plan.data.memory_bytes = gb_max(plan.data.memory_bytes, gb_min(plan.size_bytes, 256 * GB_GIB));
    if (rc >= 0) {
        rc = gb_layout_check_no_resize(recovery->dir, error);
    }
    if (rc >= 0) {
        rc = gb_summary_open_journal(&journal, &plan.journal, error);
    }
    if (rc >= 0) {
        rc = gb_directory_ensure_data(recovery->dir, error);
    }
    if (rc >= 0) {
        rc = goblin_open(&data, &plan.data, error);
    }
    if (rc >= 0) {
        rc = recover_stores(journal, data, recovery, error);
    }
    (void)goblin_close(data); /* errors are harmless: both stores were synced */
    (void)goblin_close(journal);
    return rc;
}
