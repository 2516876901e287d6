/*
 * Opens and closes the store for a verb, and prints store errors with their remedies. Also defines
 * the store options that all verbs share.
 */
#include "cli/access/session.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/resize.h>

#include "base/bits.h"
#include "base/clear_note.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cli/util/text.h"

const struct gb_option gb_session_options[] = {
    {.name = "memory",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct gb_session_settings, memory_bytes),
     .value = "SIZE",
     .least = 8 * GB_MIB,
     .help = "total memory limit (default: 256M; except in serve, what the store last had)"},
    {.name = "io",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, io),
     .value = "auto|uring|sync",
     .help = "I/O interface (default: auto)"},
    {.name = "caching",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, caching),
     .value = "direct|buffered",
     .help = "bypass the page cache or use it (default: direct)"},
    {.name = "heads-dir",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct gb_session_settings, heads_dir),
     .value = "DIR",
     .help = "save resident bytes here at close, for a faster warm-up"},
    {.name = "residency",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, residency),
     .value = "adaptive|fixed",
     .help =
         "keep the most useful bytes in RAM, or equal heads of all objects (default: adaptive)"},
    {.name = "index",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, index),
     .value = "hashed|packed",
     .help = "faster, or more objects in RAM (default: what the store last had, at first hashed)"},
    {.name = "link-rate",
     .kind = GB_OPTION_RATE,
     .offset = offsetof(struct gb_session_settings, link_rate_bps),
     .value = "RATE",
     .least = 1000000,
     .most = UINT64_C(10000000000000),
     .help = "size heads to keep a client's link busy, such as 1gbit (default: none)"},
    {.name = "degraded",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct gb_session_settings, degraded),
     .help = "in store mode, open even if drives or segments are missing"},
    {.name = "admit",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, admit),
     .value = "all|second",
     .help = "a cache writes all values, or only those read after their put (default: all)"},
    {.name = "write-budget",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct gb_session_settings, write_budget_day_bytes),
     .value = "SIZE",
     .least = GB_MIB,
     .help = "most bytes a cache writes to its drives per day (default: no limit)"},
    {.name = "log",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct gb_session_settings, log),
     .value = "error|warn|info",
     .help = "log level (default: warn)"},
    {},
};

const struct gb_session_settings gb_session_defaults = {
    .log = GOBLIN_LOG_WARN,
    .index = -1,
};

enum goblin_index gb_session_index(const struct gb_session_settings *settings)
{
    if (settings->index < 0) {
        return GOBLIN_INDEX_DEFAULT;
    }
    return settings->index == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED;
}

static void print_log(void *arg, enum goblin_log_level level, const char *line)
{
    static const char *const names[] = {"error: ", "warning: ", ""};
    const struct gb_session *session = arg;
    if (level <= session->log) {
        (void)gb_print_error(GB_EXIT_OK, "%s%s", names[level], line);
    }
}

/* Splits the operand at its commas into session->dirs. */
static int split_dirs(struct gb_session *session, struct goblin_error *error)
{
    session->dirs_text = strdup(session->name);
    if (session->dirs_text == NULL) {
        gb_explain_set(error, "%s: %s", session->name, goblin_strerror(-ENOMEM));
        return -ENOMEM;
    }
    for (char *rest = session->dirs_text, *dir; (dir = strsep(&rest, ",")) != NULL;) {
        if (dir[0] == '\0') {
            return gb_explain_option(error, "'%s': a directory name is empty", session->name);
        }
        if (session->dir_count == GB_SESSION_DIRS_MAX) {
            return gb_explain_option(error, "'%s': at most %u directories", session->name,
                                     GB_SESSION_DIRS_MAX);
        }
        session->dirs[session->dir_count++] = dir;
    }
    return GOBLIN_OK;
}

void gb_session_release(struct gb_session *session)
{
    free(session->dirs_text);
    session->dirs_text = NULL;
    session->dir_count = 0;
}

int gb_session_prepare(struct gb_session *session, const char *name,
                       const struct gb_session_settings *settings, struct goblin_options *options,
                       struct goblin_error *error)
{
    *session = (struct gb_session){.name = name, .log = (enum goblin_log_level)settings->log};
    int result = split_dirs(session, error);
    if (result != GOBLIN_OK) {
        gb_session_release(session);
        return result;
    }
    options->dirs = session->dirs;
    options->dir_count = session->dir_count;
    options->heads_dir = settings->heads_dir;
    options->degraded = settings->degraded;
    options->memory_bytes = settings->memory_bytes;
    options->io = (enum goblin_io)settings->io;
    options->caching = (enum goblin_caching)settings->caching;
    options->residency = (enum goblin_residency)settings->residency;
    options->index = gb_session_index(settings);
    options->admit = (enum goblin_admit)settings->admit;
    options->write_budget_day_bytes = settings->write_budget_day_bytes;
    options->link_rate_bps = settings->link_rate_bps;
    options->log = print_log;
    options->log_arg = session;
    return GOBLIN_OK;
}

int gb_session_recover_resize(const struct goblin_options *options, struct goblin_error *error)
{
    const struct goblin_resize_options unchanged = {
        .store = options, .from_dirs = options->dirs, .from_dir_count = options->dir_count};
    int result = goblin_resize(&unchanged, error);
    return result < 0 ? result : GOBLIN_OK;
}

/* Handles a delayed flush_all that a server recorded in the store (base/clear_note.h). If the flush
 * is due, clears the store now; otherwise the next server would do so and also remove the data that
 * this verb writes. Only warns if the flush is not yet due or the store is read-only. Closes the
 * store on failure. */
static int apply_delayed_flush(struct gb_session *session, bool read_only,
                               struct goblin_error *error)
{
    struct goblin_info note;
    if (goblin_stat(session->store, GOBLIN_LITERAL(GB_CLEAR_NOTE_KEY), &note) != GOBLIN_OK ||
        (note.marks & GB_CLEAR_NOTE_MARK) == 0) {
        return GOBLIN_OK;
    }
    /* The flags of the note hold the time of the flush, in seconds since 1970. */
    bool due = note.flags <= gb_wall_ms() / 1000;
    if (read_only) {
        print_log(session, GOBLIN_LOG_WARN,
                  due ? "a delayed flush_all is due: these objects are no longer served"
                      : "a delayed flush_all is pending");
        return GOBLIN_OK;
    }
    print_log(session, GOBLIN_LOG_WARN,
              due ? "a delayed flush_all is due, so the store is emptied first"
                  : "a delayed flush_all is pending; unless the store is cleared, it will also "
                    "remove what is written now");
    int result = GOBLIN_OK;
    if (due) {
        result = goblin_clear(session->store);
    }
    if (result < 0) {
        gb_explain_set(error, "a delayed flush_all: %s", goblin_strerror(result));
        (void)goblin_close(session->store);
    }
    return result;
}

int gb_session_try_open(struct gb_session *session, const char *name,
                        const struct gb_session_settings *settings,
                        const struct goblin_options *options, struct goblin_error *error)
{
    struct goblin_options merged = *options;
    merged.maintenance = true;
    /* A command succeeds only once it has closed the store, so a kill loses nothing that it has
     * acknowledged. */
    merged.lose_writes_on_kill = true;
    int result = gb_session_prepare(session, name, settings, &merged, error);
    if (result == GOBLIN_OK) {
        result = goblin_open(&session->store, &merged, error);
    }
    if (result == -EINPROGRESS) {
        result = gb_session_recover_resize(&merged, error);
        if (result >= 0) {
            result = goblin_open(&session->store, &merged, error);
        }
    }
    if (result == GOBLIN_OK) {
        result = apply_delayed_flush(session, merged.read_only, error);
    }
    if (result == -EBUSY && settings->busy_advice != NULL && error != NULL) {
        gb_explain_set(error, "%s%s", error->text, settings->busy_advice);
    }
    if (result != GOBLIN_OK) {
        session->store = NULL;
        gb_session_release(session);
    }
    return result;
}

/* Returns advice to append to the library's message about a failed open, or "". */
static const char *open_remedy(int rc)
{
    switch (rc) {
    case -ENOENT:
        return " with goblin init DIR --size SIZE";
    case GOBLIN_ENOTSTORE:
        return ". Check the path, or run goblin init on an empty directory";
    default:
        return "";
    }
}

struct goblin_error gb_session_field_to_flag(int rc, const struct goblin_error *error,
                                             const char *size_flag)
{
    static const char open_prefix[] = "open store: ";
    const struct {
        const char *field;
        const char *flag;
    } names[] = {
        {"size_bytes", size_flag},
        {"segment_bytes", "--segment"},
        {"lanes", "--lanes"},
        {"mode", strcmp(size_flag, "--store-size") == 0 ? "--store-mode" : "--mode"},
        {"memory_bytes", "--memory"},
        {"memory", "--memory"},
        {"admit", "--admit"},
        {"write_budget_day_bytes", "--write-budget"},
        {"max_downtime_ms", "--max-downtime"},
    };
    struct goblin_error named = *error;
    const char *text = error->text;
    if (gb_has_prefix(text, open_prefix)) {
        text += strlen(open_prefix);
    }
    /* The library's message about a rejected option begins with the name of the field. */
    size_t len = strcspn(text, " :");
    for (size_t i = 0; rc == GOBLIN_EOPTION && i < GB_ARRAY_LEN(names); i++) {
        if (strlen(names[i].field) == len && strncmp(text, names[i].field, len) == 0) {
            gb_explain_set(&named, "%s%s", names[i].flag, text + len);
        }
    }
    return named;
}

enum gb_exit gb_session_print_open_error(int rc, const struct goblin_error *error)
{
    const struct goblin_error named = gb_session_field_to_flag(rc, error, "--size");
    return gb_print_error(rc == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "%s%s", named.text,
                          open_remedy(rc));
}

enum gb_exit gb_session_open(struct gb_session *session, const char *name,
                             const struct gb_session_settings *settings,
                             const struct goblin_options *options)
{
    struct goblin_error error = {};
    int result = gb_session_try_open(session, name, settings, options, &error);
    if (result == GOBLIN_OK) {
        return GB_EXIT_OK;
    }
    return gb_session_print_open_error(result, &error);
}

enum gb_exit gb_session_close(struct gb_session *session, enum gb_exit code)
{
    if (session->store == NULL) {
        return code;
    }
    int result = goblin_close(session->store);
    session->store = NULL;
    if (result < 0) {
        code = gb_session_print_error(session, "close", NULL, result);
    }
    gb_session_release(session);
    return code;
}

/* Returns advice to append to the message about a failed operation, or "". */
static const char *operation_remedy(int rc)
{
    switch (rc) {
    case -ENOSPC:
        return "; the store is full, or its file system, or unfinished uploads take half of it: "
               "free some space, or enlarge the store with goblin resize";
    case -EDQUOT:
        return "; the daily write budget is used up: try later or increase --write-budget";
    case -ENOMEM:
        return "; increase --memory";
    case GOBLIN_ETOOBIG:
        return "; create a larger store with goblin init --size";
    case GOBLIN_ECORRUPT:
        return "; run goblin check to find the damage";
    case GOBLIN_ESIZE:
        return "; the source changed while it was being read";
    default:
        return "";
    }
}

enum gb_exit gb_session_print_error(const struct gb_session *session, const char *operation,
                                    const struct goblin_slice *key, int rc)
{
    if (key == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "%s: %s: %s%s", session->name, operation,
                              goblin_strerror(rc), operation_remedy(rc));
    }
    char text[GB_TEXT_KEY];
    return gb_print_error(GB_EXIT_ERROR, "%s: %s '%s': %s%s", session->name, operation,
                          gb_text_format_key(text, *key, false), goblin_strerror(rc),
                          operation_remedy(rc));
}
