/* The verb load: every file below a directory as an object, by several workers. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "backup/codec.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/json.h"
#include "base/units.h"
#include "cli/access/verbs.h"
#include "cli/commands/crew.h"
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
     .most = GB_CREW_MAX,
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
    {0},
};

struct load {
    const struct gb_verb_call *call;
    const struct load_settings *settings;
    const char *source;
    struct gb_session session; /* not open with --server */
    struct goblin_put_options options;
    struct gb_crew crew;
    struct gb_progress progress;
    pthread_rwlock_t
        turn;             /* shared while a file is stored; exclusive for one that needs all room */
    pthread_mutex_t lock; /* over `stored` */
    struct gb_outbuf stored; /* of each file: whether it was present, its size and its key */
    uint64_t skipped;        /* not regular files; the foreman's */
    _Atomic uint64_t objects;
    _Atomic uint64_t bytes;
    _Atomic uint64_t present; /* left as they were */
    _Atomic uint64_t failed;
    _Atomic bool stopped; /* the store itself failed, which was said; files are only counted */
};

static void complain(struct load *load, const char *path, const char *why)
{
    atomic_fetch_add(&load->failed, 1);
    gb_progress_clear(&load->progress);
    (void)gb_print_error(GB_EXIT_FAULT, "%s: %s", path, why);
}

static bool is_remote(const struct load *load)
{
    return load->call->remote->address != NULL;
}

static const char *prefix_of(const struct load *load)
{
    return load->settings->prefix != NULL ? load->settings->prefix : "";
}

/* After any other fault the store takes nothing more. */
static bool is_about_the_file(const struct load *load, int fault)
{
    if (is_remote(load)) {
        return fault != -EACCES && fault != -ENOTCONN;
    }
    return fault == GOBLIN_EKEY || fault == GOBLIN_ETOOBIG || fault == GOBLIN_ESIZE ||
           fault == -ENOSPC;
}

struct file {
    struct goblin_slice key;
    const char *path;
    struct gb_stream_source source;
    struct goblin_error error;
};

static int put_file(struct load *load, struct file *file)
{
    struct gb_stream_source *source = &file->source;
    (void)lseek(source->fd, 0, SEEK_SET);
    if (!is_remote(load)) {
        int result = gb_stream_put(load->session.store, file->key, source, &load->options, NULL);
        gb_explain_set(&file->error, "%s",
                       result == -ENOSPC && source->source_fault == 0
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

/* Unfinished values share limited space and memory, so one that is refused tries again alone. */
static int put_in_turn(struct load *load, struct file *file)
{
    struct goblin_info info;
    if (load->settings->if_absent && !is_remote(load) &&
        goblin_stat(load->session.store, file->key, &info) == GOBLIN_OK) {
        return GOBLIN_EXISTS;
    }
    (void)pthread_rwlock_rdlock(&load->turn);
    int result = put_file(load, file);
    (void)pthread_rwlock_unlock(&load->turn);
    if (result == -ENOSPC || result == -ENOMEM) {
        (void)pthread_rwlock_wrlock(&load->turn);
        result = put_file(load, file);
        (void)pthread_rwlock_unlock(&load->turn);
    }
    return result;
}

static void count_file(struct load *load, const struct file *file, int result)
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
    } else if (file->source.source_fault != 0 || is_about_the_file(load, result)) {
        complain(load, file->path, file->error.text);
    } else {
        atomic_fetch_add(&load->failed, 1);
        if (!atomic_exchange(&load->stopped, true)) {
            gb_progress_clear(&load->progress);
            (void)(is_remote(load) ? gb_print_error(GB_EXIT_FAULT, "%s", file->error.text)
                                   : gb_session_say(&load->session, "put", &file->key, result));
        }
    }
}

static void load_file(struct load *load, const char *relative, unsigned char *buffer)
{
    char *path = NULL;
    char *key_text = NULL;
    if (asprintf(&path, "%s/%s", load->source, relative) < 0) {
        path = NULL;
    }
    int key_len = asprintf(&key_text, "%s%s", prefix_of(load), relative);
    if (path == NULL || key_len < 0 || buffer == NULL) {
        key_text = key_len < 0 ? NULL : key_text;
        complain(load, relative, strerror(ENOMEM));
        goto free_texts;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (fd < 0) {
        complain(load, path, strerror(errno));
        goto free_texts;
    }
    struct file file = {
        .key = {key_text, (size_t)key_len},
        .path = path,
        .source = {.fd = fd, .size = gb_stream_size(fd), .progress = &load->progress},
    };
    file.source.buffer = buffer;
    count_file(load, &file, put_in_turn(load, &file));
    (void)close(fd);

free_texts:
    free(key_text);
    free(path);
}

static void *work(void *arg)
{
    struct load *load = arg;
    unsigned char *buffer = malloc(GB_STREAM_BUFFER);
    struct gb_crew_job job;
    while (gb_crew_take(&load->crew, &job)) {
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

static int give_file(void *arg, const struct gb_walk_file *file)
{
    struct load *load = arg;
    if (file->fault != 0) {
        complain(load, file->path, strerror(file->fault));
        return 0;
    }
    return gb_crew_give(&load->crew, file->relative, strlen(file->relative) + 1);
}

static int add_size(void *arg, const struct gb_walk_file *file)
{
    *(uint64_t *)arg += file->size;
    return 0;
}

/* What the progress bar counts towards; not worth a walk when nobody looks. */
static uint64_t total_size(struct load *load)
{
    uint64_t total = 0;
    uint64_t skipped;
    if (gb_progress_visible()) {
        (void)gb_walk_run(load->source, load->session.dirs, load->session.dir_count, add_size,
                          &total, &skipped);
    }
    return total;
}

static void print_summary(const struct load *load, uint64_t elapsed_ns)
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

/* ---- what is there at the end -------------------------------------------------------------- */

static void find_missing(struct load *load)
{
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&load->stored));
    size_t skip = strlen(prefix_of(load));
    while (in.left > 0) {
        struct goblin_info info;
        bool present = gb_codec_get(&in, 1) != 0;
        uint64_t size = gb_codec_get(&in, 8);
        const struct goblin_slice key = gb_codec_get_sized(&in);
        int result = is_remote(load) ? gb_remote_find(load->call->remote, key)
                                     : goblin_stat(load->session.store, key, &info);
        if (result != GOBLIN_OK) {
            load->failed++;
            load->bytes -= size;
            atomic_fetch_sub(present ? &load->present : &load->objects, 1);
            (void)gb_print_error(GB_EXIT_FAULT, "%s/%.*s: %s", load->source, (int)(key.len - skip),
                                 (const char *)key.data + skip,
                                 result == GOBLIN_MISS
                                     ? "not in the store any more: evicted or expired"
                                     : "the server does not confirm that it has it");
        }
    }
}

/* What a cache has in RAM alone goes when it closes, so then it is opened again. */
static enum gb_exit settle(struct load *load)
{
    enum gb_exit code = GB_EXIT_OK;
    if (!is_remote(load)) {
        struct goblin_stats stats;
        int synced = load->stopped ? GOBLIN_OK : goblin_sync(load->session.store);
        code = synced < 0 ? gb_session_say(&load->session, "sync", NULL, synced) : code;
        goblin_stats(load->session.store, &stats);
        if (stats.ram_only_objects + stats.left_disk + stats.left_ram > 0) {
            code = gb_session_close(&load->session, code);
            if (gb_session_open(&load->session, load->call->operands[0], load->call->store,
                                &(struct goblin_options){.read_only = true}) != GB_EXIT_OK) {
                return GB_EXIT_FAULT;
            }
        }
    }
    if (load->stored.failed) {
        return gb_print_error(GB_EXIT_FAULT,
                              "load: no memory to check which files are in the store");
    }
    find_missing(load);
    return code;
}

/* Walks, waits for the workers and makes it last. */
static enum gb_exit load_all(struct load *load)
{
    const struct load_settings *settings = load->settings;
    unsigned workers = settings->workers != 0 ? (unsigned)settings->workers : WORKERS_DEFAULT;
    gb_progress_init(&load->progress, "load", total_size(load));
    int result = gb_crew_start(&load->crew, workers, work, load);
    if (result < 0) {
        return gb_print_error(GB_EXIT_FAULT, "load: start workers: %s", strerror(-result));
    }
    result = gb_walk_run(load->source, load->session.dirs, load->session.dir_count, give_file, load,
                         &load->skipped);
    gb_crew_finish(&load->crew);
    gb_progress_clear(&load->progress);
    enum gb_exit code = settle(load);
    if (result < 0) {
        code = gb_print_error(GB_EXIT_FAULT, "%s: %s", load->source, strerror(-result));
    }
    print_summary(load, gb_clock_ns() - load->progress.start_ns);
    return load->failed != 0 ? GB_EXIT_FAULT : code;
}

/* This client checks the address once, and keeps libcurl set up while the workers make theirs. */
static enum gb_exit load_into_server(struct load *load)
{
    struct gb_client client;
    struct goblin_error error;
    int result = gb_client_init(&client, load->call->remote, &error);
    if (result < 0) {
        return gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_FAULT, "%s",
                              error.text);
    }
    enum gb_exit code = load_all(load);
    gb_client_fini(&client);
    return code;
}

static enum gb_exit run_load(const struct gb_verb_call *call)
{
    const struct load_settings *settings = call->settings;
    struct load load = {
        .call = call,
        .settings = settings,
        .source = call->operands[1],
        .options = {.expires_ms = settings->ttl_ms != 0 ? gb_wall_ms() + settings->ttl_ms : 0,
                    .condition = settings->if_absent ? GOBLIN_IF_ABSENT : GOBLIN_ALWAYS},
        .turn = PTHREAD_RWLOCK_WRITER_NONRECURSIVE_INITIALIZER_NP,
        .lock = PTHREAD_MUTEX_INITIALIZER,
    };
    enum gb_exit code = is_remote(&load)
                            ? load_into_server(&load)
                            : gb_session_open(&load.session, call->operands[0], call->store,
                                              &(struct goblin_options){0});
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
    .operands_least = 2,
    .operands_most = 2,
    .opens_store = true,
    .asks_server = true,
    .run = run_load,
};
