/*
 * `goblin export`: writes every object as a file below a directory. Keys are untrusted paths, so
 * the code ensures that no key or symbolic link leads outside that directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <goblin/reader.h>
#include <goblin/stats.h>

#include "backup/dump.h"
#include "backup/joined.h"
#include "base/clear_note.h"
#include "base/clock.h"
#include "base/progress.h"
#include "base/units.h"
#include "cli/access/verbs.h"
#include "cli/util/sink.h"

struct export_settings {
    const char *prefix;
};

static const struct gb_option export_options[] = {
    {.name = "prefix",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct export_settings, prefix),
     .value = "TEXT",
     .help = "only keys with this prefix, which is left out of the file names"},
    {},
};

struct export_run {
    struct gb_session session;
    struct goblin_reader *reader;
    struct gb_progress progress;
    const char *prefix;
    int out_fd;
    uint64_t objects;
    uint64_t bytes;
    uint64_t failed;
    uint64_t damaged; /* the failures that were caused by a corrupt value */

    /* The file that is being written: its directory, name, sink and first error. */
    int dir_fd;
    const char *name;
    struct gb_sink sink; /* opened when the first bytes arrive */
    int file_error;
};

/* Returns whether `path`, of `len` bytes, is a relative path without NUL bytes and without empty,
 * "." or ".." components. */
static bool is_plain_path(const char *path, size_t len)
{
    for (const char *at = path; strlen(path) == len; at++) {
        size_t part = strcspn(at, "/");
        if (part <= 2 && strspn(at, ".") >= part) {
            return false;
        }
        at += part;
        if (*at == '\0') {
            return true;
        }
    }
    return false;
}

/* Returns whether `dir_fd` is one of the store's directories. */
static bool is_store_dir(const struct gb_session *session, int dir_fd)
{
    struct stat dir;
    struct stat st;
    for (size_t i = 0; i < session->dir_count && fstat(dir_fd, &dir) == 0; i++) {
        if (stat(session->dirs[i], &st) == 0 && st.st_dev == dir.st_dev &&
            st.st_ino == dir.st_ino) {
            return true;
        }
    }
    return false;
}

/* Creates and opens the parent directories of `path` one at a time, without following symbolic
 * links. Sets run->dir_fd to the innermost directory and run->name to the file name; `path` is
 * split in place. Returns 0 or a negative errno: -EBUSY if the path enters one of the store's
 * directories. */
static int open_parent_dirs(struct export_run *run, char *path)
{
    run->dir_fd = fcntl(run->out_fd, F_DUPFD_CLOEXEC, 0);
    int rc = run->dir_fd < 0 ? -errno : 0;
    for (run->name = strsep(&path, "/"); rc == 0 && path != NULL; run->name = strsep(&path, "/")) {
        int fd = -1;
        if (mkdirat(run->dir_fd, run->name, 0700) == 0 || errno == EEXIST) {
            fd = openat(run->dir_fd, run->name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        }
        if (fd < 0) {
            rc = -errno;
        } else if (is_store_dir(&run->session, fd)) {
            rc = -EBUSY;
        }
        (void)close(run->dir_fd);
        run->dir_fd = fd;
    }
    return rc;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct export_run *run = arg;
    if (run->sink.fd < 0) {
        run->file_error = gb_sink_open_in(&run->sink, run->dir_fd);
    } else {
        run->file_error = 0;
    }
    if (run->file_error >= 0) {
        run->file_error = gb_sink_write(&run->sink, chunk->data, chunk->len);
    }
    gb_progress_add(&run->progress, chunk->len);
    return run->file_error < 0 ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
}

/* Reads a value, followed by its parts if it has any. The store does not change meanwhile. */
static int read_joined(struct export_run *run, struct goblin_slice key,
                       const struct goblin_info *info)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct goblin_request request = {
        .key = key, .flags = GOBLIN_GET_QUIET, .on_chunk = on_chunk, .arg = run};
    struct gb_joined joined = {.count = 0};
    int result = 0;
    if (gb_parts_slots(info->marks, info->flags) != 0) {
        result = gb_joined_open(&joined, run->session.store, run->reader, key);
    }
    if (result >= 0) {
        result = goblin_get(run->reader, &request);
    }
    for (unsigned i = 1; result == GOBLIN_OK && i < joined.count; i++) {
        request.key = gb_parts_key(key, joined.objects[i].slot, buffer);
        result = goblin_get(run->reader, &request);
    }
    run->bytes += result == GOBLIN_OK && joined.count > 0 ? joined.info.size - info->size : 0;
    gb_joined_close(&joined, run->reader);
    return result;
}

/* Copies the object `key` to the file `path`. Returns GOBLIN_OK, GOBLIN_MISS or an error. */
static int write_file(struct export_run *run, struct goblin_slice key,
                      const struct goblin_info *info, char *path)
{
    run->file_error = open_parent_dirs(run, path);
    gb_sink_init(&run->sink, NULL);
    run->sink.path = run->name; /* set directly: here "-" does not mean standard output */
    int result;
    if (run->file_error < 0) {
        result = run->file_error;
    } else {
        result = read_joined(run, key, info);
    }
    result = run->file_error < 0 ? run->file_error : result;
    int close_rc = gb_sink_close(&run->sink, result == GOBLIN_OK);
    result = close_rc < 0 ? close_rc : result;
    if (run->dir_fd >= 0) {
        (void)close(run->dir_fd);
    }
    return result;
}

static const char *failure_reason(bool is_plain, int result)
{
    if (!is_plain) {
        return "the key is not a plain relative path";
    }
    if (result == -ELOOP) {
        return "a symbolic link is in its place";
    }
    return result == GOBLIN_MISS ? "it cannot be read" : goblin_strerror(result);
}

/* Returns whether the object is what remains of a collection that has lost a table. */
static bool is_broken(struct export_run *run, struct goblin_slice key,
                      const struct goblin_info *info)
{
    if (gb_parts_slots(info->marks, info->flags) == 0) {
        return false;
    }
    struct gb_joined joined = {.count = 0};
    const int rc = gb_joined_open(&joined, run->session.store, run->reader, key);
    const bool lacks_part = rc == 0 && gb_joined_is_broken(&joined);
    gb_joined_close(&joined, run->reader);
    return lacks_part;
}

/* Exports one object, as the callback of goblin_iterate. A failure is printed and counted, and the
 * iteration continues. */
static int export_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct export_run *run = arg;
    size_t prefix_len = strlen(run->prefix);
    /* Skip keys without the prefix, parts, and the server's internal record of a delayed clear. */
    if (key.len < prefix_len || memcmp(key.data, run->prefix, prefix_len) != 0 ||
        gb_clear_note_matches(key.data, key.len, info->marks) ||
        gb_parts_is_part(key, info->marks, info->flags) || is_broken(run, key, info)) {
        return 0;
    }
    char path[GOBLIN_KEY_MAX + 1];
    memcpy(path, (const char *)key.data + prefix_len, key.len - prefix_len);
    path[key.len - prefix_len] = '\0';
    bool is_plain = is_plain_path(path, key.len - prefix_len);
    int result = GOBLIN_EKEY;
    if (is_plain) {
        result = write_file(run, key, info, path);
    }
    if (result == GOBLIN_OK) {
        run->objects++;
        run->bytes += info->size;
    } else if (result != GOBLIN_MISS || info->expires_ms == 0 || info->expires_ms > gb_wall_ms()) {
        /* Anything else is a failure, except for a miss on an object that has expired meanwhile. */
        char text[GB_TEXT_KEY];
        run->failed++;
        if (result == GOBLIN_ECORRUPT) {
            run->damaged++;
        }
        gb_progress_clear(&run->progress);
        (void)gb_print_error(GB_EXIT_ERROR, "'%s': not exported: %s",
                             gb_text_format_key(text, key, false),
                             failure_reason(is_plain, result));
    }
    return 0;
}

static enum gb_exit export_all(struct export_run *run, const char *out)
{
    if (is_store_dir(&run->session, run->out_fd)) {
        return gb_print_error(GB_EXIT_USAGE, "export: %s is the store's own directory", out);
    }
    struct goblin_stats stats;
    uint64_t cursor = 0;
    char bytes[GB_UNITS_TEXT];
    goblin_stats(run->session.store, &stats);
    gb_progress_init(&run->progress, "export", run->prefix[0] == '\0' ? stats.live_user_bytes : 0);
    int result = goblin_reader_create(&run->reader, run->session.store, NULL);
    if (result >= 0) {
        result = goblin_iterate(run->session.store, &cursor, 0, export_object, run);
    }
    goblin_reader_destroy(run->reader);
    gb_progress_clear(&run->progress);
    if (result < 0) {
        return gb_session_print_error(&run->session, "export", NULL, result);
    }
    (void)printf("exported %" PRIu64 " objects, %s; %" PRIu64 " failed\n", run->objects,
                 gb_units_format_size(bytes, sizeof(bytes), run->bytes), run->failed);
    if (gb_dump_count_losses(&stats) > 0) {
        return gb_print_error(
            GB_EXIT_ERROR, "the export lacks %" PRIu64 " objects, or more, that its store has lost",
            gb_dump_count_losses(&stats));
    }
    if (run->failed > run->damaged) {
        return GB_EXIT_ERROR;
    }
    return run->damaged > 0 ? GB_EXIT_DAMAGED : GB_EXIT_OK;
}

static enum gb_exit run_export(const struct gb_verb_call *call)
{
    const struct export_settings *settings = call->settings;
    const char *out = call->operands[1];
    struct export_run run = {.prefix = settings->prefix != NULL ? settings->prefix : ""};
    enum gb_exit code = gb_session_open(&run.session, call->operands[0], call->store,
                                        &(struct goblin_options){.read_only = true});
    if (code != GB_EXIT_OK) {
        return code;
    }
    if (mkdir(out, 0700) == 0 || errno == EEXIST) {
        run.out_fd = open(out, O_PATH | O_DIRECTORY | O_CLOEXEC);
    } else {
        run.out_fd = -1;
    }
    if (run.out_fd < 0) {
        code = gb_print_error(GB_EXIT_ERROR, "%s: %s", out, strerror(errno));
    } else {
        code = export_all(&run, out);
        (void)close(run.out_fd);
    }
    return gb_session_close(&run.session, code);
}

const struct gb_verb gb_verbs_export = {
    .name = "export",
    .operands = "DIR OUT",
    .summary = "Writes every object as a file below a directory",
    .details = "A file's path below OUT is its key. Keys that are not plain relative paths are\n"
               "reported, and links below OUT are not followed. Exit code 3 means that some\n"
               "objects were not written, or that the store has lost some; 4, that only\n"
               "damaged values were left out. Only their owner can read the files.",
    .options = export_options,
    .settings_bytes = sizeof(struct export_settings),
    .operands_min = 2,
    .operands_max = 2,
    .opens_store = true,
    .run = run_export,
};
