/* The verb backup: a closed store or a running server, to a file or a pipe. */
#include "cli/commands/backup.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/progress.h"
#include "base/units.h"
#include "cli/access/remote_backup.h"
#include "cli/access/verbs.h"
#include "cli/util/sink.h"

struct backup_settings {
    uint64_t rate_bytes_s;
};

static const struct gb_option backup_options[] = {
    {.name = "rate",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct backup_settings, rate_bytes_s),
     .value = "SIZE",
     .help = GB_BACKUP_RATE_HELP},
    {0},
};

struct saving {
    struct gb_sink sink; /* opened by the first bytes */
    struct gb_progress progress;
    int fault;
};

static int write_bytes(void *arg, const void *data, size_t len)
{
    struct saving *saving = arg;
    int result = saving->sink.fd < 0 ? gb_sink_open(&saving->sink) : 0;
    saving->fault = result < 0 ? result : gb_sink_write(&saving->sink, data, len);
    return saving->fault;
}

static void show_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct saving *saving = arg;
    saving->progress.total_bytes = total_bytes;
    gb_progress_show(&saving->progress, done_bytes);
}

int gb_backup_save(struct goblin *store, const struct gb_client_server *server, const char *path,
                   uint64_t rate_bytes_s, struct goblin_backup_result *result,
                   struct goblin_error *error)
{
    struct saving saving = {.fault = 0};
    const struct goblin_backup_options options = {.write = write_bytes,
                                                  .on_progress = show_progress,
                                                  .arg = &saving,
                                                  .rate_bytes_s = rate_bytes_s};
    gb_sink_init(&saving.sink, path);
    saving.sink.precious = true;
    gb_progress_init(&saving.progress, "backup", 0);
    int rc = store != NULL ? goblin_backup(store, &options, result, error)
                           : gb_remote_backup_save(server, &options, result, error);
    gb_progress_clear(&saving.progress);
    int closed = rc >= 0 && result->unreadable > 0 ? gb_sink_close_incomplete(&saving.sink)
                                                   : gb_sink_close(&saving.sink, rc >= 0);
    int fault = saving.fault < 0 ? saving.fault : closed;
    return fault < 0 ? gb_explain_fail(error, fault, "%s: %s", gb_sink_name(&saving.sink),
                                       strerror(-fault))
                     : rc;
}

enum gb_exit gb_backup_report(FILE *out, const char *done,
                              const struct goblin_backup_result *result)
{
    char bytes[GB_UNITS_TEXT];
    if (out != NULL) {
        (void)fprintf(out, "%s %" PRIu64 " objects, %s\n", done, result->objects,
                      gb_units_format_size(bytes, sizeof(bytes), result->bytes));
    }
    return result->unreadable == 0
               ? GB_EXIT_OK
               : gb_print_error(GB_EXIT_MISS,
                                "the backup lacks %" PRIu64
                                " objects, or more, that its store had lost or could not read",
                                result->unreadable);
}

static enum gb_exit run_backup(const struct gb_verb_call *call)
{
    const struct backup_settings *settings = call->settings;
    const char *path = call->operands[1];
    bool piped = gb_sink_is_standard(path);
    if (piped && isatty(STDOUT_FILENO)) {
        return gb_print_error(GB_EXIT_USAGE, "backup: standard output is a terminal; name a file");
    }
    struct gb_session session = {.store = NULL};
    enum gb_exit code = call->remote->address != NULL
                            ? GB_EXIT_OK
                            : gb_session_open(&session, call->operands[0], call->store,
                                              &(struct goblin_options){.read_only = true});
    if (code != GB_EXIT_OK) {
        return code;
    }
    struct goblin_backup_result result = {0};
    struct goblin_error error = {{0}};
    int rc =
        gb_backup_save(session.store, call->remote, path, settings->rate_bytes_s, &result, &error);
    code = rc < 0 ? gb_print_error(rc == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_FAULT,
                                   "backup: %s", error.text)
                  : gb_backup_report(piped ? NULL : stdout, "saved", &result);
    return gb_session_close(&session, code);
}

const struct gb_verb gb_verbs_backup = {
    .name = "backup",
    .operands = "DIR FILE|-",
    .summary = "Saves a store, or a running server's, to a file or standard output",
    .details =
        "Every key that exists throughout the backup is in it. Exit code 1 means that\n"
        "it lacks objects that were damaged or lost; an existing FILE is then kept, and the\n"
        "backup is FILE.incomplete.",
    .options = backup_options,
    .settings_bytes = sizeof(struct backup_settings),
    .operands_least = 2,
    .operands_most = 2,
    .opens_store = true,
    .asks_server = true,
    .run = run_backup,
};
