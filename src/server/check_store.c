/*
 * Checks, for --check-config, that the start could open the store.
 *
 * Only an open shows whether the memory and the I/O backend suffice. A closed store that keeps its
 * layout is therefore opened read-only. Any other is represented by a model without objects, in a
 * temporary directory: a copy of the superblocks of a store in use, or else a new store.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <ftw.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <goblin/resize.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/parts.h"
#include "base/units.h"
#include "server/server_internal.h"
#include "server/store_options.h"

#define DRIVES_MAX   255u
#define SEGMENTS_MAX 4096u /* per drive, when a new store makes them smaller to fit a volume */

static int open_superblock(const char *dir, int flags)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s" GB_SERVER_SUPERBLOCK, dir);
    return open(path, flags | O_CLOEXEC, 0600);
}

bool gb_server_store_is_open(const struct goblin_options *store)
{
    bool is_locked = false;
    for (size_t i = 0; !is_locked && i < store->dir_count; i++) {
        int fd = open_superblock(store->dirs[i], O_RDONLY);
        if (fd >= 0) {
            is_locked = flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
            (void)close(fd);
        }
    }
    return is_locked;
}

static int try_open(struct goblin_options options, bool read_only, struct goblin_error *error)
{
    struct goblin *store = NULL;
    options.read_only = read_only;
    options.create = !read_only;
    options.preallocate = false;
    options.heads_dir = NULL;
    options.on_loss = NULL;
    int rc = goblin_open(&store, &options, error);
    if (rc < 0) {
        return rc;
    }
    return goblin_close(store);
}

/* ---- the model ------------------------------------------------------------------------------ */

/* After a failure, the model lacks this drive. */
static void copy_superblock(const char *from_dir, const char *to_dir)
{
    int from = open_superblock(from_dir, O_RDONLY);
    if (from < 0) {
        return;
    }
    int to = -1;
    if (mkdir(to_dir, 0700) == 0) {
        to = open_superblock(to_dir, O_WRONLY | O_CREAT);
    }
    if (to >= 0) {
        (void)sendfile(to, from, NULL, GB_MIB);
        (void)close(to);
    }
    (void)close(from);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static bool make_scratch(char out[PATH_MAX], const char *parent)
{
    return parent != NULL && parent[0] != '\0' &&
           snprintf(out, PATH_MAX, "%s/goblin-check.XXXXXX", parent) < PATH_MAX &&
           mkdtemp(out) != NULL;
}

/* Opens a model of the store in a temporary directory: new, or `copies` of its superblocks. */
static int open_model(const struct goblin_options *store, bool copies, struct goblin_error *error)
{
    char root[PATH_MAX];
    char *dirs[DRIVES_MAX];
    if (!make_scratch(root, getenv("TMPDIR")) && !make_scratch(root, "/var/tmp") &&
        !make_scratch(root, "/dev/shm")) {
        return GOBLIN_OK;
    }
    size_t count = 0;
    for (; count < store->dir_count && asprintf(&dirs[count], "%s/%zu", root, count) > 0; count++) {
        if (copies) {
            copy_superblock(store->dirs[count], dirs[count]);
        }
    }
    struct goblin_options model = *store;
    model.dirs = (const char *const *)dirs;
    int rc;
    if (count == store->dir_count) {
        rc = try_open(model, copies, error);
    } else {
        rc = gb_explain_fail(error, -ENOMEM, "no memory");
    }
    while (count > 0) {
        free(dirs[--count]);
    }
    (void)nftw(root, remove_entry, 4, FTW_DEPTH | FTW_PHYS);
    return rc;
}

/* Returns only errors that the real store would have too, not those of the temporary directory. */
static int try_model(const struct goblin_options *store, bool copies, struct goblin_error *error)
{
    int rc = open_model(store, copies, error);
    if (rc >= 0 || rc == GOBLIN_EOPTION || rc == -ENOMEM) {
        return rc;
    }
    if (store->io != GOBLIN_IO_URING) {
        return GOBLIN_OK;
    }
    /* The error is that of io_uring unless the model has the same one without it. */
    struct goblin_options without = *store;
    without.io = GOBLIN_IO_SYNC;
    return open_model(&without, copies, NULL) == rc ? GOBLIN_OK : rc;
}

/* ---- the drives ----------------------------------------------------------------------------- */

/* Checks that the drive's superblock and segments can be written. */
static int check_files_in(const char *path, struct goblin_error *error)
{
    DIR *dir = opendir(path);
    if (dir == NULL) {
        int rc = -errno;
        if (rc == -ENOENT) {
            return GOBLIN_OK;
        }
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    int rc = GOBLIN_OK;
    for (const struct dirent *file = readdir(dir); rc >= 0 && file != NULL; file = readdir(dir)) {
        bool is_ours = strcmp(file->d_name, &GB_SERVER_SUPERBLOCK[1]) == 0 ||
                       fnmatch("*.seg", file->d_name, 0) == 0;
        if (is_ours && faccessat(dirfd(dir), file->d_name, R_OK | W_OK, AT_EACCESS) != 0 &&
            errno != ENOENT) {
            rc = -errno;
            (void)gb_explain_fail(error, rc, "%s/%s: %s", path, file->d_name, strerror(-rc));
        }
    }
    (void)closedir(dir);
    return rc;
}

static int check_drive(const struct goblin_options *store, size_t drive, struct goblin_error *error)
{
    char path[PATH_MAX];
    const char *dir = store->dirs[drive];
    for (size_t i = 0; i < drive; i++) {
        if (gb_server_is_same_path(store->dirs[i], dir)) {
            return gb_explain_fail(error, -EINVAL, "%s: the directory is given twice", dir);
        }
    }
    gb_server_find_ancestor(path, dir);
    int rc = gb_server_check_dir(path);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", dir, strerror(-rc));
    }
    return check_files_in(dir, error);
}

/* Checks that the volumes have the minimum space for a new store: a segment for each lane,
 * two in store mode, and two more. */
static int check_space(const struct goblin_options *store, struct goblin_error *error)
{
    uint64_t free_bytes = 0;
    for (size_t i = 0; i < store->dir_count; i++) {
        char path[PATH_MAX];
        struct statvfs volume;
        gb_server_find_ancestor(path, store->dirs[i]);
        if (statvfs(path, &volume) != 0 || volume.f_blocks == 0) {
            return GOBLIN_OK;
        }
        free_bytes += (uint64_t)volume.f_bfree * volume.f_frsize;
    }
    uint64_t smallest =
        gb_min(store->size_bytes / gb_max(store->dir_count, 1) / SEGMENTS_MAX, GB_GIB);
    uint64_t segment = store->segment_bytes != 0 ? store->segment_bytes : gb_max(smallest, GB_MIB);
    uint64_t lanes = gb_max(store->lanes, 1) * (store->mode == GOBLIN_MODE_CACHE ? 1 : 2);
    if (free_bytes >= gb_min((lanes + 2) * segment, store->size_bytes)) {
        return GOBLIN_OK;
    }
    char text[2][GB_UNITS_TEXT];
    return gb_explain_fail(error, -ENOSPC, "%s: %s: %s are free, too little to begin a store of %s",
                           store->dirs[0], strerror(ENOSPC),
                           gb_units_format_size(text[0], GB_UNITS_TEXT, free_bytes),
                           gb_units_format_size_exact(text[1], GB_UNITS_TEXT, store->size_bytes));
}

enum goblin_mode gb_server_store_mode(const struct goblin_options *store)
{
    struct goblin_options same = {.dirs = store->dirs, .dir_count = store->dir_count};
    const struct goblin_resize_options check = {.store = &same, .check_only = true};
    for (same.mode = GOBLIN_MODE_STORE; same.mode <= GOBLIN_MODE_VOLATILE; same.mode++) {
        if (goblin_resize(&check, NULL) == GOBLIN_EXISTS) {
            return same.mode;
        }
    }
    return GOBLIN_MODE_CACHE;
}

static bool needs_all_drives(const struct goblin_options *store)
{
    return !store->degraded && gb_server_store_mode(store) != GOBLIN_MODE_CACHE;
}

/* Opens the existing store read-only, whatever layout `target` asks for. */
static int open_to_read(struct goblin **out, const struct goblin_options *target,
                        struct goblin_error *error)
{
    const struct goblin_options options = {.dirs = target->dirs,
                                           .dir_count = target->dir_count,
                                           .memory_bytes = target->memory_bytes,
                                           .index = target->index,
                                           .read_only = true,
                                           .maintenance = true,
                                           .total_memory = target->total_memory,
                                           .total_memory_arg = target->total_memory_arg};
    return goblin_open(out, &options, error);
}

static int read_stats(const struct goblin_options *target, struct goblin_stats *stats,
                      struct goblin_error *error)
{
    struct goblin *store = NULL;
    const int rc = open_to_read(&store, target, error);
    if (rc < 0) {
        return rc;
    }
    goblin_stats(store, stats);
    return goblin_close(store);
}

bool gb_server_store_is_empty(const struct goblin_options *store)
{
    if (store->max_downtime_ms < 0) {
        return true; /* every open empties it */
    }
    struct goblin_stats stats = {.objects = 0};
    const int rc = read_stats(store, &stats, NULL);
    return rc == -ENOENT || (rc >= 0 && stats.objects == 0);
}

struct lasting {
    struct goblin *store;
    uint64_t bytes;
};

/* A part (base/parts.h) has no expiry of its own, and leaves with its owner. */
static int add_if_lasting(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct lasting *lasting = arg;
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct goblin_info owner = *info;
    if (gb_parts_is_part(key, info->marks, info->flags) &&
        goblin_stat(lasting->store, gb_parts_owner(key, buffer), &owner) != GOBLIN_OK) {
        return 0;
    }
    if (owner.expires_ms == 0) {
        lasting->bytes += key.len + info->meta_len + info->size;
    }
    return 0;
}

/* Measures the objects that the target's mode may not evict, whatever mode the store has now. */
static int measure_kept(const struct goblin_options *target, uint64_t *bytes,
                        struct goblin_error *error)
{
    struct lasting lasting = {.bytes = 0};
    int rc = open_to_read(&lasting.store, target, error);
    if (rc < 0) {
        return rc;
    }
    if (target->mode == GOBLIN_MODE_VOLATILE) {
        uint64_t cursor = 0;
        rc = goblin_iterate(lasting.store, &cursor, 0, add_if_lasting, &lasting);
        *bytes = lasting.bytes;
    } else {
        struct goblin_stats stats;
        goblin_stats(lasting.store, &stats);
        *bytes = stats.live_bytes;
    }
    const int closed = goblin_close(lasting.store);
    return rc < 0 ? rc : closed;
}

/* A cache that becomes a store must keep all its objects, and a volatile store that shrinks its
 * lasting ones. One that is in use cannot be checked. */
static int check_conversion(const struct goblin_options *target, struct goblin_error *error)
{
    uint64_t kept_bytes = 0;
    const int rc = measure_kept(target, &kept_bytes, error);
    if (rc < 0 || target->size_bytes == 0 || kept_bytes <= target->size_bytes) {
        return rc == -ENOMEM ? rc : GOBLIN_OK;
    }
    char text[2][GB_UNITS_TEXT];
    return gb_explain_fail(error, -ENOSPC, "the objects do not fit in %s: they take %s",
                           gb_units_format_size_exact(text[0], GB_UNITS_TEXT, target->size_bytes),
                           gb_units_format_size(text[1], GB_UNITS_TEXT, kept_bytes));
}

/* `state` is the result of comparing the store with the options, as goblin_resize returns it. */
static int check_opening(const struct gb_server_options *options, int state,
                         struct goblin_error *error)
{
    struct gb_host host;
    struct gb_sizing sizing;
    gb_host_read(&host);
    gb_sizing_plan(&sizing, options, &host);
    struct goblin_options store = options->store;
    store.memory_bytes = sizing.store_memory_bytes;
    gb_store_options_complete(&store, (uint32_t)options->origin.page_bytes);
    struct gb_memory_advice advice = {.options = options};
    gb_memory_advice_attach(&advice, &store);
    int rc = GOBLIN_OK;
    if (state == GOBLIN_EXISTS) {
        rc = try_open(store, true, error);
        if (rc == -EBUSY) {
            rc = try_model(&store, true, error);
        }
    } else if (store.size_bytes != 0) {
        rc = try_model(&store, false, error);
    }
    if (rc >= 0 && state == GOBLIN_OK && store.mode != GOBLIN_MODE_CACHE) {
        rc = check_conversion(&store, error);
    }
    if (rc < 0) {
        gb_memory_advice_explain(&advice, rc, error);
    }
    return rc;
}

int gb_server_check_store(const struct gb_server_options *options, struct goblin_error *error)
{
    const struct goblin_options *store = &options->store;
    const struct goblin_resize_options check = {
        .store = store, .check_only = true, .caches_only = true, .mode = options->requested_mode};
    const int state = goblin_resize(&check, error);
    if (state == -ENOENT) {
        gb_server_explain_missing_store(options, error);
    }
    bool creates = state == -ENOENT && store->create;
    int rc = state;
    if (creates) {
        rc = check_space(store, error);
    }
    /* A cache that stays as it is may run without some of its drives. */
    bool needs_all = state != GOBLIN_EXISTS || needs_all_drives(store);
    size_t unusable = 0;
    for (size_t i = 0; rc >= 0 && i < store->dir_count; i++) {
        int drive_rc = check_drive(store, i, error);
        if (drive_rc >= 0) {
            continue;
        }
        unusable++;
        if (needs_all || unusable == store->dir_count) {
            rc = drive_rc;
        }
    }
    if (rc < 0) {
        return rc;
    }
    return check_opening(options, state, error);
}
