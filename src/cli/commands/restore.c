/*
 * `goblin restore`: restores a backup into a new store, a closed store or a running server, or only
 * verifies the backup.
 *
 * A failed restore should leave no partial result. A new store is built under a temporary name and
 * then renamed, and a store that was empty is cleared again. A restore into a server or with
 * --overwrite cannot be undone, so the backup is verified first if it is a file.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <goblin/resize.h>
#include <goblin/stats.h>

#include "backup/backup_parser.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/fd.h"
#include "base/modes.h"
#include "base/units.h"
#include "cli/access/remote_backup.h"
#include "cli/access/verbs.h"
#include "cli/commands/backup.h"
#include "cli/util/stream.h"
#include "server/creator.h"
#include "server/sizing.h"

#define DEFAULT_MEMORY_BYTES (256 * GB_MIB)
#define PROGRAM_BYTES        (16 * GB_MIB) /* on top of the store's memory */

struct store_restore_settings {
    uint64_t size_bytes;
    uint64_t rate_bytes_s;
    int mode; /* enum goblin_mode; negative: not given */
    bool verify;
    bool overwrite;
};

static const struct gb_option restore_options[] = {
    {.name = "verify",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct store_restore_settings, verify),
     .help = "only check the backup; DIR is not needed"},
    {.name = "overwrite",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct store_restore_settings, overwrite),
     .help = "accept a store that has objects; the backup's keys replace theirs"},
    {.name = "size",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct store_restore_settings, size_bytes),
     .value = "SIZE",
     .least = 1,
     .help = "size of a new store (default: a little over twice the backup's)"},
    {.name = "mode",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct store_restore_settings, mode),
     .value = GB_MODES_CHOICES,
     .help = "mode of a new store (default: store)"},
    {.name = "rate",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct store_restore_settings, rate_bytes_s),
     .value = "SIZE",
     .help = GB_BACKUP_RATE_HELP},
    {},
};

static void set_defaults(void *arg)
{
    struct store_restore_settings *settings = arg;
    settings->mode = -1;
}

/* The state of one restore. `fd` is the backup, and `name` is its name in messages. */
struct restoring {
    const struct gb_verb_call *call;
    const struct store_restore_settings *settings;
    const char *name;
    int fd;
    struct gb_outbuf read_ahead; /* the first bytes of the backup, read ahead by read_totals */
    struct gb_inbuf unread; /* the part of `read_ahead` that read_bytes has not yet delivered */
    struct gb_totals totals;
    struct gb_progress progress;
    struct goblin_restore_options options;
    struct goblin_backup_result result;
    struct goblin_error error;
};

/* ---- reading the backup --------------------------------------------------------------------- */

/* Supplies the bytes of the backup: first those that were read ahead, then the rest of the file. */
static int read_bytes(void *arg, void *buffer, size_t len, size_t *got)
{
    struct restoring *restoring = arg;
    if (restoring->unread.left == 0) {
        return gb_read_all(restoring->fd, buffer, len, got);
    }
    *got = gb_min(len, restoring->unread.left);
    memcpy(buffer, gb_codec_get_raw(&restoring->unread, *got).data, *got);
    return 0;
}

static void show_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct restoring *restoring = arg;
    restoring->progress.total_bytes = total_bytes;
    gb_progress_show(&restoring->progress, done_bytes);
}

/* Prints the error of a failed restore, followed by `outcome`, and returns the exit code. */
static enum gb_exit report_failure(const struct restoring *restoring, int rc, const char *outcome)
{
    bool is_bad_backup = rc == GOBLIN_ECORRUPT || rc == -ENODATA || rc == GOBLIN_ENOTSTORE;
    gb_progress_clear(&restoring->progress);
    return gb_print_error(
        is_bad_backup && restoring->settings->verify ? GB_EXIT_MISS : GB_EXIT_ERROR, "%s: %s%s",
        restoring->name, restoring->error.text,
        rc == -EEXIST ? "; --overwrite lets the backup's keys replace its own" : outcome);
}

/* Restores the whole backup into `store`, or only verifies it if `store` is NULL. */
static int read_backup(struct restoring *restoring, struct goblin *store)
{
    gb_progress_init(&restoring->progress, store != NULL ? "restore" : "verify", 0);
    int rc = goblin_restore(store, &restoring->options, &restoring->result, &restoring->error);
    gb_progress_clear(&restoring->progress);
    return rc;
}

/* Verifies a backup file and rewinds it, before a restore that cannot be undone. Skips a pipe,
 * which can be read only once. */
static int verify_file(struct restoring *restoring)
{
    off_t at = lseek(restoring->fd, 0, SEEK_CUR);
    if (gb_stream_size(restoring->fd) == GOBLIN_SIZE_UNKNOWN) {
        return 0;
    }
    int rc = read_backup(restoring, NULL);
    if (rc >= 0 && lseek(restoring->fd, at, SEEK_SET) < 0) {
        return gb_explain_fail(&restoring->error, -errno, "%s", strerror(errno));
    }
    return rc;
}

/* Reads ahead until the first page of the backup is complete. That page holds the totals of keys
 * and bytes, from which a new store is sized. */
static int read_totals(struct restoring *restoring)
{
    struct gb_backup_parser parser = {.pages = 0};
    int rc = 0;
    while (rc == 0 && parser.pages == 0) {
        size_t got = 0;
        unsigned char buffer[16384];
        rc = gb_read_all(restoring->fd, buffer, sizeof(buffer), &got);
        const struct goblin_slice bytes = {buffer, got};
        gb_codec_put_raw(&restoring->read_ahead, bytes);
        rc = restoring->read_ahead.failed ? -ENOMEM : rc;
        if (rc < 0) {
            rc = gb_explain_fail(&restoring->error, rc, "%s", strerror(-rc));
        } else if (got == 0) {
            rc = gb_backup_parser_finish(&parser, NULL, &restoring->error);
        } else {
            rc = gb_backup_parser_feed(&parser, bytes, &restoring->error);
        }
    }
    restoring->unread = gb_codec_reader(gb_codec_slice(&restoring->read_ahead));
    restoring->totals = parser.page.state.totals;
    gb_backup_parser_fini(&parser);
    return rc;
}

/* ---- filling the store ---------------------------------------------------------------------- */

static enum goblin_mode mode_of(const struct store_restore_settings *settings)
{
    return settings->mode < 0 ? GOBLIN_MODE_STORE : (enum goblin_mode)settings->mode;
}

/* Checks that an existing store has the mode given by --mode; otherwise prints an error and closes
 * the session. The options of goblin_open cannot require a cache, so this uses a check-only resize,
 * which compares the superblocks. GOBLIN_OK from that call means that the mode differs. */
static enum gb_exit check_mode(struct gb_session *session,
                               const struct store_restore_settings *settings)
{
    const enum goblin_mode mode = mode_of(settings);
    const struct goblin_options store = {.dirs = session->dirs, .dir_count = session->dir_count};
    const struct goblin_resize_options options = {
        .store = &store, .check_only = true, .mode = &mode};
    if (settings->mode < 0 || goblin_resize(&options, NULL) != GOBLIN_OK) {
        return GB_EXIT_OK;
    }
    const char *name = gb_modes_name(mode);
    return gb_session_close(session,
                            gb_print_error(GB_EXIT_USAGE,
                                           "--mode %s: %s has another mode; omit the option, or "
                                           "convert it with goblin resize --mode %s",
                                           name, session->name, name));
}

/* Estimates the memory for the keys of a backup, and for `other_keys` of the same mean length. */
static uint64_t estimate_memory(const struct gb_totals *totals, uint64_t other_keys, bool packed)
{
    uint64_t keys = totals->keys + other_keys;
    uint64_t key_bytes =
        totals->key_bytes + other_keys * (totals->key_bytes / gb_max(1, totals->keys));
    return gb_align_up(packed ? 64 * keys + key_bytes / 2 * 3 : 160 * keys + 2 * key_bytes, GB_MIB);
}

/* Returns the memory for a restore without --memory: `usual_bytes` or, on a small host, as much as
 * a server would get. Keys that need more may take nearly all of the host's memory. */
static uint64_t fit_memory(uint64_t usual_bytes, uint64_t key_bytes)
{
    struct gb_host host;
    gb_host_read(&host);
    uint64_t max_bytes = host.memory_bytes - gb_min(host.memory_bytes, PROGRAM_BYTES);
    return gb_max(gb_sizing_default_memory(&host, usual_bytes),
                  gb_min(key_bytes, gb_align_down(max_bytes, GB_MIB)));
}

/* Without --memory, reopens a store with another memory limit, if its present limit does not fit
 * the host or, in store mode, may not hold both its own keys and the backup's. */
static enum gb_exit adapt_memory(const struct restoring *restoring, struct gb_session *session,
                                 const struct goblin_options *options)
{
    struct gb_session_settings store = *restoring->call->store;
    const char *name = session->name;
    struct goblin_stats stats;
    goblin_stats(session->store, &stats);
    uint64_t key_bytes = estimate_memory(&restoring->totals, stats.objects, stats.packed_index);
    uint64_t present_bytes = stats.memory_budget_bytes;
    uint64_t bytes =
        fit_memory(present_bytes, gb_max(present_bytes, stats.store_mode != 0 ? key_bytes : 0));
    bool will_be_refused = stats.objects > 0 && !restoring->settings->overwrite;
    if (store.memory_bytes != 0 || will_be_refused || bytes == present_bytes) {
        return GB_EXIT_OK;
    }
    char size[GB_UNITS_TEXT];
    (void)gb_units_format_size(size, sizeof(size), bytes);
    if (bytes > present_bytes) {
        (void)gb_print_error(GB_EXIT_OK, "%s: raising the memory limit to %s for the backup's keys",
                             name, size);
    } else {
        (void)gb_print_error(GB_EXIT_OK, "%s: lowering the memory limit to %s for this host", name,
                             size);
    }
    store.memory_bytes = bytes;
    enum gb_exit code = gb_session_close(session, GB_EXIT_OK);
    if (code != GB_EXIT_OK) {
        return code;
    }
    return gb_session_open(session, name, &store, options);
}

/* Opens the store `name`. If there is none, creates one that is large enough for the backup. */
static enum gb_exit open_store(struct restoring *restoring, struct gb_session *session,
                               const char *name)
{
    const struct store_restore_settings *settings = restoring->settings;
    const struct gb_totals *totals = &restoring->totals;
    struct gb_session_settings store = *restoring->call->store;
    struct goblin_error error = {};
    /* Keep expired objects, because a later page of a cluster's backup may extend their expiry. */
    struct goblin_options options = {.keep_expired = true, .size_bytes = settings->size_bytes};
    int rc = gb_session_try_open(session, name, &store, &options, &error);
    if (rc != -ENOENT) {
        enum gb_exit code;
        if (rc < 0) {
            code = gb_session_print_open_error(rc, &error);
        } else {
            code = check_mode(session, settings);
        }
        if (code != GB_EXIT_OK) {
            return code;
        }
        return adapt_memory(restoring, session, &options);
    }
    if (store.memory_bytes == 0) {
        store.memory_bytes = fit_memory(
            DEFAULT_MEMORY_BYTES, estimate_memory(totals, 0, store.index == GOBLIN_INDEX_PACKED));
    }
    options.create = true;
    options.mode = mode_of(settings);
    /* By default, use over twice the backup's size, so that there is space to replace any
     * object. */
    options.size_bytes = settings->size_bytes != 0
                             ? settings->size_bytes
                             : gb_align_up(totals->bytes / 4 * 9 + 64 * GB_MIB, 64 * GB_MIB);
    return gb_session_open(session, name, &store, &options);
}

/* Only a cache has admission. */
static const char *advise_on_space(struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    if (stats.store_mode != 0) {
        return "; nothing was restored: it needs a larger store (--size) or "
               "more free space on the file system";
    }
    return "; nothing was restored: it needs a larger store (--size), "
           "more free space on the file system, or --admit all";
}

static enum gb_exit fill_store(struct restoring *restoring, const char *name)
{
    struct gb_session session;
    enum gb_exit code = open_store(restoring, &session, name);
    if (code != GB_EXIT_OK) {
        return code;
    }
    int rc = read_backup(restoring, session.store);
    if (rc < 0) {
        /* Without --overwrite the store was empty, so clearing it undoes the restore. -EEXIST means
         * that the store had objects, which must stay. */
        bool undone =
            rc != -EEXIST && !restoring->settings->overwrite && goblin_clear(session.store) >= 0;
        const char *outcome = "; nothing was restored";
        if (!undone) {
            outcome = "; the store may hold a part of the backup";
        } else if (rc == -ENOSPC || rc == GOBLIN_ETOOBIG) {
            outcome = advise_on_space(session.store);
        }
        code = report_failure(restoring, rc, outcome);
    } else {
        /* So that no later start empties the store by default. */
        gb_creator_write(
            &(struct goblin_options){.dirs = session.dirs, .dir_count = session.dir_count},
            GB_CREATOR_NONE);
    }
    return gb_session_close(&session, code);
}

static int remove_entry(const char *path, const struct stat *st, int kind, struct FTW *place)
{
    (void)st;
    (void)kind;
    (void)place;
    return remove(path);
}

/* Restores into DIR.partial-PID and renames that to `dir` when it is complete, so that not even a
 * kill leaves a partial store at `dir`. */
static enum gb_exit fill_new_directory(struct restoring *restoring, const char *dir)
{
    char partial[PATH_MAX];
    size_t len = strlen(dir);
    while (len > 1 && dir[len - 1] == '/') {
        len--;
    }
    if (snprintf(partial, sizeof(partial), "%.*s.partial-%ld", (int)len, dir, (long)getpid()) >=
        PATH_MAX) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", dir, strerror(ENAMETOOLONG));
    }
    if (access(partial, F_OK) == 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: left by an interrupted restore; remove it",
                              partial);
    }
    enum gb_exit code = fill_store(restoring, partial);
    if (code == GB_EXIT_OK && rename(partial, dir) != 0) {
        code = gb_print_error(GB_EXIT_ERROR, "%s: %s", dir, strerror(errno));
    }
    if (code != GB_EXIT_OK) {
        (void)nftw(partial, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
        return code;
    }
    /* Sync the parent directory, to make the rename durable. */
    (void)snprintf(partial, sizeof(partial), "%s/..", dir);
    int fd = open(partial, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)fsync(fd); /* some file systems cannot sync a directory */
        (void)close(fd);
    }
    return code;
}

/* Verifies the backup, or restores it to the server or directory that the command line names. */
static enum gb_exit verify_or_restore(struct restoring *restoring)
{
    const struct gb_verb_call *call = restoring->call;
    bool remote = call->remote->address != NULL;
    if (restoring->settings->verify) {
        int rc = read_backup(restoring, NULL);
        if (rc < 0) {
            return report_failure(restoring, rc, "");
        }
        return GB_EXIT_OK;
    }
    int rc = 0;
    if (remote || restoring->settings->overwrite) {
        rc = verify_file(restoring);
    }
    if (rc >= 0) {
        rc = read_totals(restoring);
    }
    if (rc < 0) {
        return report_failure(restoring, rc, "; nothing was restored");
    }
    if (remote) {
        gb_progress_init(&restoring->progress, "restore", 0);
        rc = gb_remote_backup_restore(call->remote, &restoring->options, &restoring->result,
                                      &restoring->error);
        gb_progress_clear(&restoring->progress);
        if (rc >= 0 && restoring->error.text[0] != '\0') {
            (void)gb_print_error(GB_EXIT_OK, "warning: %s", restoring->error.text);
        }
        if (rc < 0) {
            return report_failure(restoring, rc, "; the restore is not complete");
        }
        return GB_EXIT_OK;
    }
    const char *dir = call->operands[1];
    struct stat st;
    bool is_new = dir[0] != '\0' && strchr(dir, ',') == NULL && lstat(dir, &st) != 0;
    if (is_new) {
        return fill_new_directory(restoring, dir);
    }
    return fill_store(restoring, dir);
}

static enum gb_exit run_restore(const struct gb_verb_call *call)
{
    const struct store_restore_settings *settings = call->settings;
    bool remote = call->remote->address != NULL;
    if (call->operand_count < 2 && (remote || !settings->verify)) {
        return gb_print_error(GB_EXIT_USAGE,
                              "restore: too few operands; usage: goblin restore FILE|- DIR");
    }
    if (remote && (settings->size_bytes != 0 || settings->mode >= 0)) {
        return gb_remote_reject_option("restore", settings->mode >= 0 ? "mode" : "size");
    }
    if (settings->verify && (call->operand_count > 1 || settings->size_bytes != 0 ||
                             settings->mode >= 0 || settings->overwrite)) {
        (void)gb_print_error(GB_EXIT_OK,
                             "restore: --verify checks the backup and restores nothing");
    }
    /* With --server, the first operand is the server's address. */
    const char *path = call->operands[remote ? 1 : 0];
    bool piped = strcmp(path, "-") == 0;
    struct restoring restoring = {
        .call = call,
        .settings = settings,
        .name = piped ? "standard input" : path,
        .fd = piped ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC),
        .options = {.read = read_bytes,
                    .on_progress = show_progress,
                    .arg = &restoring,
                    .rate_bytes_s = settings->rate_bytes_s,
                    .overwrite = settings->overwrite},
    };
    if (restoring.fd < 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", path, strerror(errno));
    }
    enum gb_exit code = verify_or_restore(&restoring);
    gb_codec_free(&restoring.read_ahead);
    if (!piped) {
        (void)close(restoring.fd);
    }
    if (code != GB_EXIT_OK) {
        return code;
    }
    return gb_backup_report(stdout, settings->verify ? "verified" : "restored", &restoring.result);
}

const struct gb_verb gb_verbs_restore = {
    .name = "restore",
    .operands = "FILE|- DIR",
    .summary = "Restores a backup into a new store, an empty one or a running server",
    .details = "A store is created if DIR has none. The backup may be a cluster's. With --verify,\n"
               "exit code 1 means that the backup is truncated or damaged.",
    .options = restore_options,
    .settings_bytes = sizeof(struct store_restore_settings),
    .set_defaults = set_defaults,
    .operands_min = 1,
    .operands_max = 2,
    .opens_store = true,
    .supports_remote = true,
    .run = run_restore,
};
