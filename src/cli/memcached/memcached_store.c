/*
 * Creates the persistent or temporary directories for the store of `goblin memcached`. See
 * memcached_store.h.
 */
#include "cli/memcached/memcached_store.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <sysexits.h>
#include <unistd.h>

#include <goblin/resize.h>

#include "base/bits.h"
#include "base/macros.h"
#include "base/units.h"
#include "cli/util/diagnostics.h"
#include "cli/util/mounts.h"

#define SUFFIX           ".goblin"
#define SCRATCH_PER_BYTE 16u /* a temporary store on disk is this many times -m */

/* ---- a persistent store --------------------------------------------------------------------- */

static size_t count_drives(const struct gb_memcached_settings *settings)
{
    return settings->store_count > 0 ? settings->store_count : settings->memory_file != NULL;
}

/* Writes the directory of drive number `drive` to `out`. Normally that is the ext_path itself. The
 * path may instead name one of memcached's files; the directory is then PATH.goblin, and stays so
 * after the file is removed. -e always names a file. Returns true if the directory is PATH.goblin.
 * A name that is too long is left for mkdir to reject. */
static bool format_drive_path(char out[PATH_MAX], const struct gb_memcached_settings *settings,
                              size_t drive)
{
    const char *given = settings->store_count > 0 ? settings->stores[drive] : settings->memory_file;
    struct stat status;
    (void)snprintf(out, PATH_MAX, "%s" SUFFIX, given);
    bool next_to_file =
        settings->store_count == 0 ||
        (stat(given, &status) == 0 ? !S_ISDIR(status.st_mode) : access(out, F_OK) == 0);
    if (!next_to_file) {
        (void)snprintf(out, PATH_MAX, "%s", given);
    }
    return next_to_file;
}

int gb_memcached_store_check_drives(const struct gb_memcached_settings *settings)
{
    for (size_t i = 0; i < count_drives(settings); i++) {
        char dir[PATH_MAX];
        struct goblin_error error;
        (void)format_drive_path(dir, settings, i);
        if (gb_mounts_check_service(dir, &error) < 0) {
            (void)gb_print_error(GB_EXIT_ERROR, "memcached: %s", error.text);
            return EX_OSERR;
        }
    }
    return GB_DAEMON_CONTINUE;
}

void gb_memcached_store_prepare(const struct gb_memcached_settings *settings,
                                const struct gb_daemon_user *user)
{
    for (size_t i = 0; user->must_switch && !settings->no_create && i < count_drives(settings);
         i++) {
        char dir[PATH_MAX];
        (void)format_drive_path(dir, settings, i);
        /* Root may lack CAP_CHOWN or CAP_DAC_OVERRIDE. Then leave it to the final user to create
         * the directory. */
        if (mkdir(dir, 0700) == 0 && lchown(dir, user->uid, user->gid) != 0) {
            (void)rmdir(dir);
        }
    }
}

/* Creates the drives' directories and lists them in store->dirs. Returns their number, or -1 on
 * failure. memcached needs no permission on the directory that holds its file, so a drive that
 * cannot be created next to such a file is skipped instead of causing a failure. */
static int make_drives(struct gb_memcached_store *store,
                       const struct gb_memcached_settings *settings)
{
    int count = 0;
    for (size_t i = 0; i < count_drives(settings); i++) {
        char *dir = store->paths[count];
        bool next_to_file = format_drive_path(dir, settings, i);
        if (settings->no_create || mkdir(dir, 0700) == 0 || errno == EEXIST) {
            store->given[count] = i;
            store->dirs[count++] = dir;
            continue;
        }
        (void)gb_print_error(GB_EXIT_ERROR, "memcached: %s: %s%s", dir, strerror(errno),
                             next_to_file ? "; continuing without it" : "");
        if (!next_to_file) {
            return -1;
        }
    }
    return count;
}

/* Returns the size of a store on `count` drives. All drives of a store hold equal shares, so the
 * smallest decides. Warns of the space that the others leave unused. */
static uint64_t fit_drives(const struct gb_memcached_store *store,
                           const struct gb_memcached_settings *settings, size_t count)
{
    const uint64_t *sizes = settings->drive_bytes;
    size_t smallest = store->given[0];
    for (size_t i = 1; i < count; i++) {
        smallest = sizes[store->given[i]] < sizes[smallest] ? store->given[i] : smallest;
    }
    for (size_t i = 0; i < count; i++) {
        char text[3][GB_UNITS_TEXT];
        size_t drive = store->given[i];
        if (sizes[drive] > sizes[smallest]) {
            (void)gb_print_error(
                GB_EXIT_OK,
                "memcached: -o ext_path=%s:%s: %s will stay unused, because each drive holds only "
                "as "
                "much as the smallest, %s:%s",
                settings->stores[drive],
                gb_units_format_size_exact(text[0], GB_UNITS_TEXT, sizes[drive]),
                gb_units_format_size_exact(text[1], GB_UNITS_TEXT, sizes[drive] - sizes[smallest]),
                settings->stores[smallest],
                gb_units_format_size_exact(text[2], GB_UNITS_TEXT, sizes[smallest]));
        }
    }
    return gb_min(sizes[smallest] * count, settings->store_bytes);
}

bool gb_memcached_store_keep_size(const struct gb_memcached_settings *settings,
                                  struct goblin_options *options)
{
    struct goblin_options former = {
        .dirs = options->dirs,
        .dir_count = options->dir_count,
        .size_bytes = settings->store_bytes * options->dir_count / gb_max(settings->store_count, 1),
    };
    const struct goblin_resize_options check = {.store = &former, .check_only = true};
    if (settings->store_count == 0 || former.size_bytes == options->size_bytes ||
        goblin_resize(&check, NULL) != GOBLIN_EXISTS) {
        return false;
    }
    char text[2][GB_UNITS_TEXT];
    (void)gb_print_error(
        GB_EXIT_OK,
        "memcached: -o ext_path: the existing store could not be resized, and still takes up to %s "
        "on every drive; stop the server and run goblin resize --size %s on its directories",
        gb_units_format_size(text[0], GB_UNITS_TEXT, former.size_bytes / former.dir_count),
        gb_units_format_size_exact(text[1], GB_UNITS_TEXT, options->size_bytes));
    options->size_bytes = former.size_bytes;
    return true;
}

/* ---- a temporary store --------------------------------------------------------------------- */

/* Creates a temporary directory in `parent`, and returns the size for a store there, or 0 on
 * failure. The size is `memory_bytes` on tmpfs and a multiple of that on disk, but at most three
 * quarters of the free space. */
static uint64_t try_scratch(struct gb_scratch *scratch, const char *parent, uint64_t memory_bytes)
{
    struct statfs fs;
    gb_scratch_sweep(parent);
    int result = statfs(parent, &fs) == 0 ? 0 : -errno;
    bool in_ram = result == 0 && fs.f_type == TMPFS_MAGIC;
    uint64_t bytes = in_ram ? memory_bytes : memory_bytes * SCRATCH_PER_BYTE;
    if (result == 0 && fs.f_blocks > 0) { /* a file system without a size limit reports 0 blocks */
        uint64_t free_bytes = (uint64_t)fs.f_bavail * (uint64_t)fs.f_bsize;
        bytes = gb_min(bytes, gb_align_down(free_bytes / 4 * 3, GB_MIB));
    }
    if (result == 0) {
        if (bytes < GB_MEMCACHED_STORE_MIN_BYTES) {
            result = -ENOSPC;
        } else {
            result = gb_scratch_open(scratch, parent);
        }
    }
    if (result < 0) {
        (void)gb_print_error(GB_EXIT_OK, "memcached: no temporary store in %s: %s", parent,
                             strerror(-result));
        return 0;
    }
    char size[GB_UNITS_TEXT];
    (void)gb_print_error(GB_EXIT_OK, "memcached: no ext_path: using the temporary store %s (%s%s)",
                         scratch->path, gb_units_format_size(size, sizeof(size), bytes),
                         in_ram ? " of RAM, in addition to -m" : "");
    return bytes;
}

/* Creates a temporary directory in the first usable location. Returns the size for the store, or 0
 * on failure. */
static uint64_t make_scratch(struct gb_scratch *scratch, uint64_t memory_bytes)
{
    const char *const parents[] = {getenv("TMPDIR"), "/var/tmp", "/tmp", "/dev/shm"};
    uint64_t bytes = 0;
    for (size_t i = 0; bytes == 0 && i < GB_ARRAY_LEN(parents); i++) {
        if (parents[i] != NULL && parents[i][0] != '\0') {
            bytes = try_scratch(scratch, parents[i], memory_bytes);
        }
    }
    if (bytes == 0) {
        (void)gb_print_error(GB_EXIT_ERROR,
                             "memcached: the store needs a writable directory: set TMPDIR "
                             "or give -o ext_path=DIR:SIZE");
    }
    return bytes;
}

/* ---- opening and closing -------------------------------------------------------------------- */

int gb_memcached_store_open(struct gb_memcached_store *store,
                            const struct gb_memcached_settings *settings,
                            struct goblin_options *options)
{
    int count = make_drives(store, settings);
    if (count < 0) {
        return EX_OSERR;
    }
    options->dirs = store->dirs;
    options->dir_count = count > 0 ? (size_t)count : 1;
    if (count == 0) {
        store->dirs[0] = store->scratch.path;
        options->size_bytes = make_scratch(&store->scratch, settings->memory_bytes);
    } else if (settings->store_count > 0) {
        options->size_bytes = fit_drives(store, settings, options->dir_count);
    } else {
        options->size_bytes = settings->memory_bytes; /* the size of memcached's file for -e */
    }
    return options->size_bytes > 0 ? GB_DAEMON_CONTINUE : EX_OSERR;
}

void gb_memcached_store_close(struct gb_memcached_store *store)
{
    int result = gb_scratch_close(&store->scratch);
    if (result < 0) {
        (void)gb_print_error(GB_EXIT_OK, "memcached: the temporary store was not removed: %s",
                             strerror(-result));
    }
}
