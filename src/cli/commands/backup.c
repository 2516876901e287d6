/* `goblin backup`: saves a closed store, or that of a running server, to a file or a pipe. */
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
    {},
};

struct backup_output {
    struct gb_sink sink; /* opened when the first bytes arrive */
    struct gb_progress progress;
    int sink_error;
};

static int write_bytes(void *arg, const void *data, size_t len)
{
    struct backup_output *output = arg;
    int result = 0;
    if (output->sink.fd < 0) {
        result = gb_sink_open(&output->sink);
    }
    if (result < 0) {
        output->sink_error = result;
    } else {
        output->sink_error = gb_sink_write(&output->sink, data, len);
    }
    return output->sink_error;
}

static void show_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct backup_output *output = arg;
    output->progress.total_bytes = total_bytes;
    gb_progress_show(&output->progress, done_bytes);
}

int gb_backup_save(struct goblin *store, const struct gb_client_server *server, const char *path,
                   uint64_t rate_bytes_s, struct goblin_backup_result *result,
                   struct goblin_error *error)
{
    struct backup_output output = {.sink_error = 0};
    const struct goblin_backup_options options = {.write = write_bytes,
                                                  .on_progress = show_progress,
                                                  .arg = &output,
                                                  .rate_bytes_s = rate_bytes_s};
    gb_sink_init(&output.sink, path);
    output.sink.durable = true;
    gb_progress_init(&output.progress, "backup", 0);
    int rc;
    if (store != NULL) {
        rc = goblin_backup(store, &options, result, error);
    } else {
        rc = gb_remote_backup_save(server, &options, result, error);
    }
    gb_progress_clear(&output.progress);
    int close_rc;
    if (rc >= 0 && result->unreadable > 0) {
        close_rc = gb_sink_close_incomplete(&output.sink);
    } else {
        close_rc = gb_sink_close(&output.sink, rc >= 0);
    }
    int sink_error = output.sink_error < 0 ? output.sink_error : close_rc;
    if (sink_error < 0) {
        return gb_explain_fail(error, sink_error, "%s: %s", gb_sink_name(&output.sink),
                               strerror(-sink_error));
    }
    return rc;
}

enum gb_exit gb_backup_report(FILE *out, const char *action,
                              const struct goblin_backup_result *result)
{
    char bytes[GB_UNITS_TEXT];
    if (out != NULL) {
        (void)fprintf(out, "%s %" PRIu64 " objects, %s\n", action, result->objects,
                      gb_units_format_size(bytes, sizeof(bytes), result->bytes));
    }
    if (result->unreadable == 0) {
        return GB_EXIT_OK;
    }
    return gb_print_error(GB_EXIT_MISS,
                          "the backup lacks %" PRIu64
                          " objects, or more, that its store had lost or could not read",
                          result->unreadable);
}

static enum gb_exit run_backup(const struct gb_verb_call *call)
{
    const struct backup_settings *settings = call->settings;
    const char *path = call->operands[1];
    bool piped = gb_sink_is_stdout(path);
    if (piped && isatty(STDOUT_FILENO)) {
        return gb_print_error(GB_EXIT_USAGE, "backup: standard output is a terminal; name a file");
    }
    struct gb_session session = {.store = NULL};
    enum gb_exit code = GB_EXIT_OK;
    if (call->remote->address == NULL) {
        code = gb_session_open(&session, call->operands[0], call->store,
                               &(struct goblin_options){.read_only = true});
    }
    if (code != GB_EXIT_OK) {
        return code;
    }
    struct goblin_backup_result result = {};
    struct goblin_error error = {};
    int rc =
        gb_backup_save(session.store, call->remote, path, settings->rate_bytes_s, &result, &error);
    if (rc < 0) {
        code = gb_print_error(rc == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "backup: %s",
                              error.text);
    } else {
        code = gb_backup_report(piped ? NULL : stdout, "saved", &result);
    }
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
    .operands_min = 2,
    .operands_max = 2,
    .opens_store = true,
    .supports_remote = true,
    .run = run_backup,
};
