/* `goblin put`: stores a file, or standard input, as one object. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <goblin/stats.h>

#include "base/clock.h"
#include "base/json.h"
#include "cli/access/verbs.h"
#include "cli/util/stream.h"
#include "cli/util/text.h"

struct put_settings {
    int64_t ttl_ms;
    uint64_t flags;
    const char *meta;
    bool if_absent;
    bool if_present;
    uint64_t if_version; /* 0: no condition; no object has version 0 */
    int durability;      /* 0: none, 1: written, 2: synced */
    bool hex;
    bool json;
};

static const struct gb_option put_options[] = {
    {.name = "ttl",
     .kind = GB_OPTION_DURATION,
     .offset = offsetof(struct put_settings, ttl_ms),
     .value = "TIME",
     .least = 1,
     .most = INT64_MAX / 2,
     .help = "expire the object after this time (default: never)"},
    {.name = "flags",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct put_settings, flags),
     .value = "N",
     .most = UINT32_MAX,
     .help = "a number stored with the object (default: 0)"},
    {.name = "meta",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct put_settings, meta),
     .value = "TEXT",
     .help = "metadata stored with the object, up to 4096 bytes"},
    {.name = "if-absent",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct put_settings, if_absent),
     .help = "store only if the key does not exist"},
    {.name = "if-present",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct put_settings, if_present),
     .help = "store only if the key exists"},
    {.name = "if-version",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct put_settings, if_version),
     .value = "N",
     .least = 1,
     .help = "store only if the current version is N"},
    {.name = "durability",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct put_settings, durability),
     .value = "none|written|synced",
     .help = "return at once, after the write, or after fdatasync (default: none)"},
    {.name = "hex",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct put_settings, hex),
     .help = "KEY is in hex"},
    {.name = "json",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct put_settings, json),
     .help = "print the result, version and size as a JSON object"},
    {},
};

static enum gb_exit check_settings(const struct put_settings *settings)
{
    const bool has_presence_condition = settings->if_absent || settings->if_present;
    if ((settings->if_absent && settings->if_present) ||
        (has_presence_condition && settings->if_version != 0)) {
        return gb_print_error(GB_EXIT_USAGE,
                              "put: use only one of --if-absent, --if-present and --if-version");
    }
    if (settings->meta != NULL && strlen(settings->meta) > GOBLIN_META_MAX) {
        return gb_print_error(GB_EXIT_USAGE, "put: --meta is %zu bytes long; the limit is %u",
                              strlen(settings->meta), GOBLIN_META_MAX);
    }
    return GB_EXIT_OK;
}

static enum goblin_condition condition_of(const struct put_settings *settings)
{
    if (settings->if_absent) {
        return GOBLIN_IF_ABSENT;
    }
    if (settings->if_present) {
        return GOBLIN_IF_PRESENT;
    }
    return settings->if_version != 0 ? GOBLIN_IF_VERSION : GOBLIN_ALWAYS;
}

static struct goblin_put_options make_options(const struct put_settings *settings)
{
    return (struct goblin_put_options){
        .meta = {settings->meta, settings->meta != NULL ? strlen(settings->meta) : 0},
        .expires_ms = settings->ttl_ms != 0 ? gb_wall_ms() + settings->ttl_ms : 0,
        .flags = (uint32_t)settings->flags,
        .condition = condition_of(settings),
        .if_version = settings->if_version,
        .durability = (enum goblin_durability)(GOBLIN_DURABILITY_NONE + settings->durability),
    };
}

/* Prints the outcome of a put that was stored or whose condition failed, and returns the exit code.
 * `result` is the non-negative result of goblin_put. */
static enum gb_exit report_result(const struct put_settings *settings, struct goblin_slice key,
                                  int result, uint64_t version, uint64_t size)
{
    static const char *const names[] = {"missing", "stored", "exists", "changed"};
    if (settings->json) {
        struct gb_json json;
        gb_json_init(&json, stdout);
        gb_json_object(&json, NULL);
        gb_text_json_key(&json, key);
        gb_json_string(&json, "answer", names[result]);
        if (result != GOBLIN_MISS) {
            gb_json_unsigned(&json, "version", version);
        }
        if (result == GOBLIN_OK) {
            gb_json_unsigned(&json, "size", size);
        }
        gb_json_end(&json);
        (void)gb_json_finish(&json);
    }
    char text[GB_TEXT_KEY];
    (void)gb_text_format_key(text, key, false);
    switch (result) {
    case GOBLIN_OK:
        return GB_EXIT_OK;
    case GOBLIN_MISS:
        return gb_print_error(GB_EXIT_MISS, "'%s': not stored: there is no such object", text);
    case GOBLIN_EXISTS:
        return gb_print_error(GB_EXIT_MISS,
                              "'%s': not stored: it already exists, with version %llu", text,
                              (unsigned long long)version);
    default:
        return gb_print_error(GB_EXIT_MISS, "'%s': not stored: its version is %llu, not %llu", text,
                              (unsigned long long)version,
                              (unsigned long long)settings->if_version);
    }
}

/* Returns the name of a given option that --server does not support, or NULL. */
static const char *find_local_only_option(const struct put_settings *settings)
{
    if (settings->flags != 0) {
        return "flags";
    }
    if (settings->meta != NULL) {
        return "meta";
    }
    if (settings->if_version != 0) {
        return "if-version";
    }
    return settings->json ? "json" : NULL;
}

static enum gb_exit put_to_server(const struct gb_verb_call *call, struct goblin_slice key, int fd,
                                  const char *path)
{
    const struct put_settings *settings = call->settings;
    const char *local = find_local_only_option(settings);
    if (local != NULL) {
        return gb_remote_reject_option("put", local);
    }
    return gb_remote_put(call->remote, key,
                         &(struct gb_remote_put){
                             .fd = fd,
                             .path = path,
                             .ttl_ms = settings->ttl_ms,
                             .if_absent = settings->if_absent,
                             .if_present = settings->if_present,
                             .durability = settings->durability,
                         });
}

/* Returns whether the admission policy kept the new object off the disk. Such an object is lost
 * when the store is closed. */
static bool is_in_ram_only(struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    return stats.ram_only_objects + stats.left_admission > 0;
}

/* Stores the contents of `fd` under `key`, locally or on a server. `path` names `fd` in
 * messages. */
static enum gb_exit put_source(const struct gb_verb_call *call, struct goblin_slice key, int fd,
                               const char *path)
{
    const struct put_settings *settings = call->settings;
    if (call->remote->address != NULL) {
        return put_to_server(call, key, fd, path);
    }
    struct gb_session session;
    enum gb_exit code =
        gb_session_open(&session, call->operands[0], call->store, &(struct goblin_options){});
    if (code != GB_EXIT_OK) {
        return code;
    }
    struct gb_progress progress;
    struct gb_stream_source source = {
        .fd = fd,
        .size = gb_stream_size(fd),
        .buffer = malloc(GB_STREAM_BUFFER),
        .progress = &progress,
    };
    gb_progress_init(&progress, "put", source.size != GOBLIN_SIZE_UNKNOWN ? source.size : 0);
    const struct goblin_put_options options = make_options(settings);
    uint64_t version = 0;
    int result = -ENOMEM;
    if (source.buffer != NULL) {
        result = gb_stream_put(session.store, key, &source, &options, &version);
    }
    gb_progress_clear(&progress);
    if (source.read_error != 0) {
        code = gb_print_error(GB_EXIT_ERROR, "%s: %s", path, strerror(-source.read_error));
    } else if (result < 0) {
        code = gb_session_print_error(&session, "put", &key, result);
    } else if (result == GOBLIN_OK && is_in_ram_only(session.store)) {
        code = gb_print_error(GB_EXIT_ERROR,
                              "put: not stored: --admit or --write-budget keeps it off the disk");
    } else {
        code = report_result(settings, key, result, version, source.bytes);
    }
    free(source.buffer);
    return gb_session_close(&session, code);
}

static enum gb_exit run_put(const struct gb_verb_call *call)
{
    const struct put_settings *settings = call->settings;
    const char *path = call->operands[2];
    unsigned char storage[GOBLIN_KEY_MAX];
    struct goblin_slice key;
    struct goblin_error error;
    enum gb_exit code = check_settings(settings);
    if (code != GB_EXIT_OK) {
        return code;
    }
    if (gb_text_parse_key(call->operands[1], settings->hex, storage, &key, &error) < 0) {
        return gb_print_error(GB_EXIT_USAGE, "put: %s", error.text);
    }
    if (strcmp(path, "-") == 0) {
        return put_source(call, key, STDIN_FILENO, "standard input");
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s", path, strerror(errno));
    }
    code = put_source(call, key, fd, path);
    (void)close(fd);
    return code;
}

const struct gb_verb gb_verbs_put = {
    .name = "put",
    .operands = "DIR KEY FILE|-",
    .summary = "Stores a file, or standard input, as one object",
    .details = "The object becomes visible atomically, once all of it has been read. Exit code 1\n"
               "means that a condition was not met.",
    .options = put_options,
    .settings_bytes = sizeof(struct put_settings),
    .operands_min = 3,
    .operands_max = 3,
    .opens_store = true,
    .supports_remote = true,
    .run = run_put,
};
