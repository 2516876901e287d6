/* The server's store and files: opening the one, and checking both without a start. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <goblin/resize.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "base/explain.h"
#include "server/server_internal.h"

#define OBJECT_BYTES    88u /* of RAM, for a 20-byte key with nothing resident */
#define INDEXED_PERCENT 85u /* of the store's memory; the rest is buffers and free blocks */

/* ---- opening ------------------------------------------------------------------------------- */

struct resizing {
    struct gb_log *log;
    uint64_t next_percent;
};

static void log_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct resizing *resizing = arg;
    uint64_t percent = done_bytes / (total_bytes / 100 + 1);
    if (percent >= resizing->next_percent) {
        const struct gb_log_field field[] = {GB_LOG_NUMBER("percent", percent)};
        gb_log_event(resizing->log, GOBLIN_LOG_INFO, "resizing", field, 1);
        resizing->next_percent = percent + 10;
    }
}

static void log_start(struct gb_server *server, const struct goblin_stats *stats)
{
    uint64_t found = stats->objects + stats->left_expired; /* some may be gone already */
    const struct gb_log_field known = GB_LOG_NUMBER("downtime_ms", stats->downtime_ms);
    const struct gb_log_field unknown = GB_LOG_TEXT("downtime_ms", "unknown");
    const struct gb_log_field fields[] = {
        stats->downtime_ms > 0 ? known : unknown,
        GB_LOG_NUMBER("objects_kept", found - gb_min(found, stats->expired_at_open)),
        GB_LOG_NUMBER("objects_dropped",
                      stats->downtime_dropped + stats->crash_dropped + stats->expired_at_open),
        GB_LOG_NUMBER("objects_expired", stats->expired_at_open),
    };
    gb_log_always(server->log, GOBLIN_LOG_INFO, "opened", fields,
                  stats->expired_at_open > 0 ? 4 : 3);
}

static void log_capacity(struct gb_server *server, const struct goblin_stats *stats,
                         uint64_t memory_bytes)
{
    const struct gb_log_field fields[] = {
        GB_LOG_NUMBER("objects", stats->objects),
        GB_LOG_NUMBER("memory_indexes_about", memory_bytes / 100 * INDEXED_PERCENT / OBJECT_BYTES),
    };
    gb_log_event(server->log, GOBLIN_LOG_INFO, "capacity", fields, 2);
}

static void log_creation(struct gb_server *server, const struct goblin_options *options,
                         const struct goblin_stats *stats)
{
    const struct gb_log_field fields[] = {
        GB_LOG_TEXT("store", options->dirs[0]),
        GB_LOG_TEXT("mode", stats->store_mode != 0 ? "store" : "cache"),
        GB_LOG_NUMBER("size_bytes", stats->disk_bytes),
    };
    gb_log_always(server->log, GOBLIN_LOG_INFO, "created", fields, 3);
}

/* Gives a cache the size, drives and mode that the options ask for. Returns GOBLIN_MISS if there is
 * no store. */
static int adapt_store(struct gb_server *server, const struct goblin_options *options,
                       struct goblin_error *error)
{
    struct resizing resizing = {.log = server->log};
    struct goblin_resize_result result = {.dropped = 0};
    struct goblin_resize_options resize = {.store = options,
                                           .on_progress = log_progress,
                                           .arg = &resizing,
                                           .check_only = true,
                                           .caches_only = true,
                                           .mode = server->options.asked_mode,
                                           .result = &result};
    int rc = goblin_resize(&resize, error);
    if (rc != GOBLIN_OK) {
        /* Whatever else is wrong, opening explains. */
        return rc == GOBLIN_EOPTION ? rc : rc == -ENOENT ? GOBLIN_MISS : GOBLIN_OK;
    }
    resize.check_only = false;
    rc = goblin_resize(&resize, error);
    if (rc == GOBLIN_OK || result.dropped > 0) {
        const struct gb_log_field field[] = {GB_LOG_NUMBER("objects_dropped", result.dropped)};
        gb_log_always(server->log, GOBLIN_LOG_INFO, "resized", field, 1);
    }
    return rc == -ENOENT ? GOBLIN_OK : rc;
}

static void explain_absence(const struct gb_server_options *options, struct goblin_error *error)
{
    if (options->no_create_flag != NULL) {
        gb_explain_set(error,
                       "%s: no store here, and %s is set; check that the drive is mounted, or "
                       "create the store with goblin init",
                       options->store.dirs[0], options->no_create_flag);
    }
}

int gb_server_open_store(struct gb_server *server, struct goblin_error *error)
{
    struct goblin_options options = server->options.store;
    if (options.log == NULL) {
        options.log = gb_log_engine;
        options.log_arg = server->log;
    }
    options.catch_sigbus = true;
    options.defer_listing = true;
    /* A test turns its clock to make objects expire, and a cluster has a time of its own. */
    options.steady_expiry = options.clock == NULL && !options.keep_expired;
    int existed = adapt_store(server, &options, error);
    int rc = existed < 0 ? existed : goblin_open(&server->store, &options, error);
    if (existed == GOBLIN_MISS && rc == -ENOENT) {
        explain_absence(&server->options, error);
    }
    if (rc >= 0) {
        struct goblin_stats stats;
        goblin_stats(server->store, &stats);
        server->context.mode = stats.store_mode != 0 ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
        server->context.value_limit_bytes = stats.disk_bytes / 2;
        if (existed == GOBLIN_MISS) {
            log_creation(server, &options, &stats);
        }
        log_start(server, &stats);
        log_capacity(server, &stats, options.memory_bytes);
    }
    return rc;
}

/* ---- checking ------------------------------------------------------------------------------ */

/* Whether `path` can be written, or created. `deep`: with the directories above it. */
static int check_writable(const char *path, bool deep, struct goblin_error *error)
{
    char at[PATH_MAX];
    (void)snprintf(at, sizeof(at), "%s", path);
    for (unsigned up = 0; faccessat(AT_FDCWD, at, W_OK, AT_EACCESS) != 0; up++) {
        char *slash = strrchr(at, '/');
        if (errno != ENOENT || (up > 0 && !deep) || strcmp(at, ".") == 0) {
            return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
        }
        if (slash == NULL) {
            (void)snprintf(at, sizeof(at), ".");
        } else {
            slash[slash == at] = '\0';
        }
    }
    return GOBLIN_OK;
}

static int check_store(const struct gb_server_options *options, struct goblin_error *error)
{
    const struct goblin_options *store = &options->store;
    const struct goblin_resize_options check = {
        .store = store, .check_only = true, .caches_only = true, .mode = options->asked_mode};
    int rc = goblin_resize(&check, error);
    if (rc == -ENOENT) {
        explain_absence(options, error);
    }
    bool creates = rc == -ENOENT && store->create;
    rc = creates ? GOBLIN_OK : rc;
    /* Of several drives, a cache may do without some. */
    for (size_t i = 0; rc >= 0 && i < store->dir_count && (creates || store->dir_count == 1); i++) {
        rc = check_writable(store->dirs[i], true, error);
    }
    return rc;
}

/* An address that is in use passes: the server may be running. */
static int check_address(const char *address, struct goblin_error *error)
{
    const char *path = strncmp(address, "unix:", 5) == 0 ? address + 5 : address;
    if (path != address || path[0] == '/') {
        return check_writable(path, false, error);
    }
    struct gb_listen_place places[GB_LISTEN_PLACES_MAX];
    const struct gb_listen_options how = {.sockets = 1, .backlog = 1};
    int count = gb_listen_open(places, address, &how, error);
    for (int i = 0; i < count; i++) {
        gb_listen_close(&places[i]);
    }
    return count == -EADDRINUSE ? GOBLIN_OK : count;
}

int gb_server_check_files(const struct gb_server_options *options, struct goblin_error *error)
{
    const char *const files[] = {options->pid_file, options->port_file, options->log.file,
                                 options->log.access_file, options->log.slow_file};
    int rc = check_store(options, error);
    for (size_t i = 0; rc >= 0 && i < sizeof(files) / sizeof(files[0]); i++) {
        struct stat status;
        if (files[i] == NULL || strcmp(files[i], "-") == 0) {
            continue;
        }
        rc = stat(files[i], &status) == 0 && S_ISDIR(status.st_mode)
                 ? gb_explain_fail(error, -EISDIR, "%s: %s", files[i], strerror(EISDIR))
                 : check_writable(files[i], false, error);
    }
    for (size_t i = 0; rc >= 0 && i < options->listen_count; i++) {
        rc = check_address(options->listen[i].address, error);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}
