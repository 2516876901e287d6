/*
 * `goblin load`: stores every regular file below a directory as an object.
 *
 * The main thread walks the directory and queues the relative paths for a pool of workers,
 * which store the files locally or upload them to a server. A cache may evict objects during the
 * load, so the workers record each key, and the main thread finally checks that all of them are
 * still present.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/codec.h"
#include "base/explain.h"
#include "base/json.h"
#include "base/units.h"
#include "cli/access/verbs.h"
#include "cli/commands/thread_pool.h"
#include "cli/commands/walk.h"
#include "cli/util/stream.h"
#include "cli/util/text.h"

enum { WORKERS_DEFAULT = 4 };

struct load_settings {
    uint64_t workers;
    const char *prefix;
    int64_t ttl_ms;
    bool if_absent;
    bool json;
};

static const struct gb_option load_options[] = {
    {.name = "workers",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct load_settings, workers),
     .value = "N",
     .least = 1,
     .most = GB_THREAD_POOL_MAX,
     .help = "files to read in parallel (default: 4)"},
    {.name = "prefix",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct load_settings, prefix),
     .value = "TEXT",
     .help = "prefix for every key"},
    {.name = "ttl",
     .kind = GB_OPTION_DURATION,
     .offset = offsetof(struct load_settings, ttl_ms),
     .value = "TIME",
     .least = 1,
     .most = INT64_MAX / 2,
     .help = "expire the objects after this time (default: never)"},
    {.name = "if-absent",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct load_settings, if_absent),
     .help = "skip objects that already exist"},
    {.name = "json",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct load_settings, json),
     .help = "print the summary as a JSON object"},
    {},
};

struct load_command {
    const struct gb_verb_call *call;
    const struct load_settings *settings;
    const char *source;
    struct gb_session session; /* not open with --server */
    struct goblin_put_options options;
    struct gb_thread_pool pool;
    struct gb_progress progress;
    pthread_rwlock_t
        /* Held shared while a file is stored, and exclusively to retry a file that needs all the
         * space. */
        upload_lock;
    pthread_mutex_t lock; /* guards `stored` */
    /* For each stored file: whether its key already existed (1 byte), its size (8 bytes) and its
     * key. */
    struct gb_outbuf stored;
    uint64_t skipped; /* entries that are not regular files; main thread only */
    _Atomic uint64_t objects;
    _Atomic uint64_t bytes;
    _Atomic uint64_t present; /* keys that already existed and were left unchanged */
    _Atomic uint64_t failed;
    /* The store or server itself failed, and the error has been printed. The remaining files are
     * only counted as failed. */
    _Atomic bool stopped;
};

static void report_file_error(struct load_command *load, const char *path, const char *reason)
{
    atomic_fetch_add(&load->failed, 1);
    gb_progress_clear(&load->progress);
    (void)gb_print_error(GB_EXIT_ERROR, "%s: %s", path, reason);
}

static bool is_remote(const struct load_command *load)
{
    return load->call->remote->address != NULL;
}

static const char *prefix_of(const struct load_command *load)
{
    return load->settings->prefix != NULL ? load->settings->prefix : "";
}

/* Returns whether the error `rc` concerns only one file. After any other error, the store accepts
 * no more writes. */
static bool is_file_error(const struct load_command *load, int rc)
{
    if (is_remote(load)) {
        return rc != -EACCES && rc != -ENOTCONN;
    }
    return rc == GOBLIN_EKEY || rc == GOBLIN_ETOOBIG || rc == GOBLIN_ESIZE || rc == -ENOSPC;
}

struct file {
    struct goblin_slice key;
    const char *path;
    struct gb_stream_source source;
    struct goblin_error error;
};

/* Makes one attempt to store a file, reading it from its start. Returns the result of the put, with
 * any message in file->error. */
static int put_file(struct load_command *load, struct file *file)
{
    struct gb_stream_source *source = &file->source;
    (void)lseek(source->fd, 0, SEEK_SET);
    if (!is_remote(load)) {
        int result = gb_stream_put(load->session.store, file->key, source, &load->options, NULL);
        gb_explain_set(&file->error, "%s",
                       result == -ENOSPC && source->read_error == 0
                           ? "No space left: the store is full, or too small for the file"
                           : goblin_strerror(result));
        return result;
    }
    const struct gb_remote_put put = {.fd = source->fd,
                                      .path = "reading",
                                      .ttl_ms = load->settings->ttl_ms,
                                      .if_absent = load->settings->if_absent,
                                      .durability =
                                          GOBLIN_DURABILITY_SYNCED - GOBLIN_DURABILITY_NONE};
    source->bytes = source->size != GOBLIN_SIZE_UNKNOWN ? source->size : 0;
    gb_progress_add(&load->progress, source->bytes);
    return gb_remote_store(load->call->remote, file->key, &put, &file->error);
}

/* Stores a file, concurrently with the other workers. Unfinished uploads share limited space and
 * memory, so a file that is refused for lack of either is retried once while no other file is being
 * stored. */
static int put_with_retry(struct load_command *load, struct file *file)
{
    struct goblin_info info;
    if (load->settings->if_absent && !is_remote(load) &&
        goblin_stat(load->session.store, file->key, &info) == GOBLIN_OK) {
        return GOBLIN_EXISTS;
    }
    (void)pthread_rwlock_rdlock(&load->upload_lock);
    int result = put_file(load, file);
    (void)pthread_rwlock_unlock(&load->upload_lock);
    if (result == -ENOSPC || result == -ENOMEM) {
        (void)pthread_rwlock_wrlock(&load->upload_lock);
        result = put_file(load, file);
        (void)pthread_rwlock_unlock(&load->upload_lock);
    }
    return result;
}

/* Records the result of storing a file. The first error of the store itself stops the load. */
static void count_file(struct load_command *load, const struct file *file, int result)
{
    if (result >= 0) {
        bool present = result == GOBLIN_EXISTS;
        atomic_fetch_add(present ? &load->present : &load->objects, 1);
        atomic_fetch_add(&load->bytes, present ? 0 : file->source.bytes);
        (void)pthread_mutex_lock(&load->lock);
        gb_codec_put(&load->stored, present, 1);
        gb_codec_put(&load->stored, present ? 0 : file->source.bytes, 8);
        gb_codec_put_sized(&load->stored, file->key);
        (void)pthread_mutex_unlock(&load->lock);
    } else if (file->source.read_error != 0 || is_file_error(load, result)) {
        report_file_error(load, file->path, file->error.text);
    } else {
        atomic_fetch_add(&load->failed, 1);
        if (!atomic_exchange(&load->stopped, true)) {
            gb_progress_clear(&load->progress);
            if (is_remote(load)) {
                (void)gb_print_error(GB_EXIT_ERROR, "%s", file->error.text);
            } else {
                (void)gb_session_print_error(&load->session, "put", &file->key, result);
            }
        }
    }
}

static void load_file(struct load_command *load, const char *relative, unsigned char *buffer)
{
    char *path = NULL;
    char *key_text = NULL;
    if (asprintf(&path, "%s/%s", load->source, relative) < 0) {
        path = NULL;
    }
    int key_len = asprintf(&key_text, "%s%s", prefix_of(load), relative);
    if (path == NULL || key_len < 0 || buffer == NULL) {
        key_text = key_len < 0 ? NULL : key_text;
        report_file_error(load, relative, strerror(ENOMEM));
        goto free_texts;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) {
        report_file_error(load, path, strerror(errno));
        goto free_texts;
    }
    struct file file = {
        .key = {key_text, (size_t)key_len},
        .path = path,
        .source = {.fd = fd, .size = gb_stream_size(fd), .progress = &load->progress},
    };
    file.source.buffer = buffer;
    count_file(load, &file, put_with_retry(load, &file));
    (void)close(fd);

free_texts:
    free(key_text);
    free(path);
}

/* The main function of a worker thread. Each job is the relative path of a file. */
static void *run_worker(void *arg)
{
    struct load_command *load = arg;
    unsigned char *buffer = malloc(GB_STREAM_BUFFER);
    struct gb_thread_pool_job job;
    while (gb_thread_pool_take(&load->pool, &job)) {
        if (load->stopped) {
            atomic_fetch_add(&load->failed, 1);
        } else {
            load_file(load, job.bytes, buffer);
        }
        free(job.bytes);
    }
    free(buffer);
    return NULL;
}

static int queue_file(void *arg, const struct gb_walk_file *file)
{
    struct load_command *load = arg;
    if (file->fault != 0) {
        report_file_error(load, file->path, strerror(file->fault));
        return 0;
    }
    return gb_thread_pool_submit(&load->pool, file->relative, strlen(file->relative) + 1);
}

static int add_size(void *arg, const struct gb_walk_file *file)
{
    *(uint64_t *)arg += file->size;
    return 0;
}

/* Returns the total size of the files, for the progress bar. Returns 0 without the extra walk if no
 * progress bar is shown. */
static uint64_t total_size(struct load_command *load)
{
    uint64_t total = 0;
    uint64_t skipped;
    if (gb_progress_visible()) {
        (void)gb_walk_run(load->source, load->session.dirs, load->session.dir_count, add_size,
                          &total, &skipped);
    }
    return total;
}

static void print_summary(const struct load_command *load, uint64_t elapsed_ns)
{
    double seconds = (double)elapsed_ns / 1e9;
    double rate = seconds > 0 ? (double)load->bytes / seconds : 0;
    if (load->settings->json) {
        struct gb_json json;
        gb_json_init(&json, stdout);
        gb_json_object(&json, NULL);
        gb_json_unsigned(&json, "objects", load->objects);
        gb_json_unsigned(&json, "bytes", load->bytes);
        gb_json_unsigned(&json, "present", load->present);
        gb_json_unsigned(&json, "skipped", load->skipped);
        gb_json_unsigned(&json, "failed", load->failed);
        gb_json_rounded(&json, "seconds", seconds, 3);
        gb_json_rounded(&json, "mib_s", rate / 1048576, 1);
        gb_json_end(&json);
        (void)gb_json_finish(&json);
        return;
    }
    char objects[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    char time[GB_UNITS_TEXT];
    char rate_text[GB_UNITS_TEXT];
    (void)printf("loaded %s objects, %s in %s, %s/s",
                 gb_units_format_count(objects, sizeof(objects), load->objects),
                 gb_units_format_size(bytes, sizeof(bytes), load->bytes),
                 gb_units_format_duration(time, sizeof(time), elapsed_ns),
                 gb_units_format_size(rate_text, sizeof(rate_text), (uint64_t)rate));
    (void)printf("; %" PRIu64 " already existed, %" PRIu64 " were not regular files, %" PRIu64
                 " failed\n",
                 load->present, load->skipped, load->failed);
}

/* ---- verifying the result ------------------------------------------------------------------- */

/* Looks up every key in load->stored, and reports and counts the missing ones as failed. */
static void find_missing(struct load_command *load)
{
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&load->stored));
    size_t prefix_len = strlen(prefix_of(load));
    while (in.left > 0) {
        struct goblin_info info;
        bool present = gb_codec_get(&in, 1) != 0;
        uint64_t size = gb_codec_get(&in, 8);
        const struct goblin_slice key = gb_codec_get_sized(&in);
        int result;
        if (is_remote(load)) {
            result = gb_remote_find(load->call->remote, key);
        } else {
            result = goblin_stat(load->session.store, key, &info);
        }
        if (result != GOBLIN_OK) {
            load->failed++;
            load->bytes -= size;
            atomic_fetch_sub(present ? &load->present : &load->objects, 1);
            (void)gb_print_error(GB_EXIT_ERROR, "%s/%.*s: %s", load->source,
                                 (int)(key.len - prefix_len), (const char *)key.data + prefix_len,
                                 result == GOBLIN_MISS
                                     ? "not in the store any more: evicted or expired"
                                     : "the server does not confirm that it has it");
        }
    }
}

/* Syncs a local store and checks that the loaded objects are present. A cache loses its RAM-only
 * objects when it closes. So if it has any, or has evicted objects, it is closed and reopened
 * before the check. */
static enum gb_exit sync_and_verify(struct load_command *load)
{
    enum gb_exit code = GB_EXIT_OK;
    if (!is_remote(load)) {
        struct goblin_stats stats;
        int synced = GOBLIN_OK;
        if (!load->stopped) {
            synced = goblin_sync(load->session.store);
        }
        if (synced < 0) {
            code = gb_session_print_error(&load->session, "sync", NULL, synced);
        }
        goblin_stats(load->session.store, &stats);
        if (stats.ram_only_objects + stats.left_disk + stats.left_ram > 0) {
            code = gb_session_close(&load->session, code);
            if (gb_session_open(&load->session, load->call->operands[0], load->call->store,
                                &(struct goblin_options){.read_only = true}) != GB_EXIT_OK) {
                return GB_EXIT_ERROR;
            }
        }
    }
    if (load->stored.failed) {
        return gb_print_error(GB_EXIT_ERROR,
                              "load: no memory to check which files are in the store");
    }
    find_missing(load);
    return code;
}

/* Queues every file, waits for the workers, syncs and verifies the result, and prints the
 * summary. */
static enum gb_exit load_all(struct load_command *load)
{
    const struct load_settings *settings = load->settings;
    unsigned workers = settings->workers != 0 ? (unsigned)settings->workers : WORKERS_DEFAULT;
    gb_progress_init(&load->progress, "load", total_size(load));
    int result = gb_thread_pool_start(&load->pool, workers, run_worker, load);
    if (result < 0) {
        return gb_print_error(GB_EXIT_ERROR, "load: start workers: %s", strerror(-result));
    }
    result = gb_walk_run(load->source, load->session.dirs, load->session.dir_count, queue_file,
                         load, &load->skipped);
    gb_thread_pool_finish(&load->pool);
    gb_progress_clear(&load->progress);
    enum gb_exit code = sync_and_verify(load);
    if (result < 0) {
        code = gb_print_error(GB_EXIT_ERROR, "%s: %s", load->source, strerror(-result));
    }
    print_summary(load, gb_clock_ns() - load->progress.start_ns);
    return load->failed != 0 ? GB_EXIT_ERROR : code;
}

/* Loads into a server. The client here sends no request: it validates the address once, and keeps
 * libcurl initialized while the workers create their own clients. */
static enum gb_exit load_into_server(struct load_command *load)
{
    struct gb_client client;
    struct goblin_error error;
    int result = gb_client_init(&client, load->call->remote, &error);
    if (result < 0) {
        return gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "%s",
                              error.text);
    }
    enum gb_exit code = load_all(load);
    gb_client_fini(&client);
    return code;
}

static enum gb_exit run_load(const struct gb_verb_call *call)
{
    const struct load_settings *settings = call->settings;
    struct load_command load = {
        .call = call,
        .settings = settings,
        .source = call->operands[1],
        .options = {.expires_ms = settings->ttl_ms != 0 ? gb_wall_ms() + settings->ttl_ms : 0,
                    .condition = settings->if_absent ? GOBLIN_IF_ABSENT : GOBLIN_ALWAYS},
        .upload_lock = PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP,
        .lock = PTHREAD_MUTEX_INITIALIZER,
    };
    enum gb_exit code;
    if (is_remote(&load)) {
        code = load_into_server(&load);
    } else {
        code = gb_session_open(&load.session, call->operands[0], call->store,
                               &(struct goblin_options){});
    }
    if (load.session.store != NULL) {
        code = gb_session_close(&load.session, load_all(&load));
    }
    gb_codec_free(&load.stored);
    return code;
}

const struct gb_verb gb_verbs_load = {
    .name = "load",
    .operands = "DIR SRC",
    .summary = "Stores every regular file below a directory",
    .details = "A file's key is its path below SRC. Symbolic links and special files are skipped.\n"
               "What is stored is synced. Exit code 3 means that some files are not in the store\n"
               "at the end: they failed, or a cache has evicted them.",
    .options = load_options,
    .settings_bytes = sizeof(struct load_settings),
    .operands_min = 2,
    .operands_max = 2,
    .opens_store = true,
    .supports_remote = true,
    .run = run_load,
};
