/* `goblin check`: runs goblin_check and prints its findings as text or as JSON. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/check.h>

#include "base/clock.h"
#include "base/json.h"
#include "base/progress.h"
#include "base/units.h"
#include "cli/access/verbs.h"
#include "cli/util/text.h"

struct check_settings {
    uint64_t workers;
    bool repair;
    bool yes;
    bool json;
};

static const struct gb_option check_options[] = {
    {.name = "workers",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct check_settings, workers),
     .value = "N",
     .least = 1,
     .most = 64,
     .help = "objects to read in parallel (default: 4)"},
    {.name = "repair",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct check_settings, repair),
     .help = "repair what can be repaired, and remove corrupt objects"},
    {.name = "yes",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct check_settings, yes),
     .help = "with --repair: reuse stale drives, replace lost ones with empty directories, and "
             "give up what cannot be read"},
    {.name = "json",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct check_settings, json),
     .help = "print the findings as a JSON object"},
    {},
};

struct check_command {
    const struct check_settings *settings;
    struct gb_progress progress;
    uint64_t shown_bytes; /* bytes already added to `progress` */
    struct gb_json json;
    bool json_started; /* the JSON document has been opened */
    bool in_repairs;   /* its "findings" array is closed and its "repairs" array is open */
    char key[GB_TEXT_KEY];
};

/* Indexed by the state of a finding. */
static const char *const states[] = {"found", "repaired", "unrepaired"};

/* Opens the JSON document if necessary. With `repairs`, also moves on from the "findings" array to
 * the "repairs" array. */
static void begin_json(struct check_command *check, bool repairs)
{
    if (!check->json_started) {
        gb_json_init(&check->json, stdout);
        gb_json_object(&check->json, NULL);
        gb_json_array(&check->json, "findings");
        check->json_started = true;
    }
    if (repairs && !check->in_repairs) {
        gb_json_end(&check->json);
        gb_json_array(&check->json, "repairs");
        check->in_repairs = true;
    }
}

static void print_json(struct check_command *check, const struct goblin_finding *finding)
{
    begin_json(check, finding->state != GOBLIN_FINDING_FOUND);
    struct gb_json *json = &check->json;
    gb_json_object(json, NULL);
    gb_json_string(json, "part", goblin_part_name(finding->part));
    if (finding->key.data != NULL) {
        gb_text_json_key(json, finding->key);
    }
    gb_json_string(json, "path", finding->path);
    gb_json_unsigned(json, "offset", finding->offset);
    gb_json_string(json, "state", states[finding->state]);
    if (finding->state == GOBLIN_FINDING_FOUND) {
        gb_json_bool(json, "harmless", finding->harmless);
        gb_json_string(json, "what", finding->what);
        gb_json_string(json, "means", finding->means);
        if (finding->remedy != NULL) {
            gb_json_string(json, "repair", finding->remedy);
        }
    } else if (finding->fault < 0) {
        gb_json_string(json, "why", goblin_strerror(finding->fault));
    }
    gb_json_end(json);
}

/* Prints the start of a finding: "bad: key" or "damaged: segment header: store/00000003.seg". */
static void print_finding_prefix(struct check_command *check, const struct goblin_finding *finding,
                                 const char *word)
{
    if (finding->part == GOBLIN_PART_OBJECT) {
        (void)printf("%s: %s", word, gb_text_format_key(check->key, finding->key, false));
    } else {
        (void)printf("%s: %s: %s", word, goblin_part_name(finding->part), finding->path);
    }
}

static const char *finding_label(const struct goblin_finding *finding)
{
    if (finding->part == GOBLIN_PART_OBJECT) {
        return "bad";
    }
    return finding->harmless ? "harmless" : "damaged";
}

static void print_text(struct check_command *check, const struct goblin_finding *finding)
{
    if (finding->state == GOBLIN_FINDING_FOUND) {
        print_finding_prefix(check, finding, finding_label(finding));
        (void)printf(": %s\n"
                     "    at %s, offset %" PRIu64 "\n"
                     "    effect: %s\n",
                     finding->what, finding->path, finding->offset, finding->means);
        (void)printf("    a repair %s\n",
                     finding->remedy != NULL ? finding->remedy : "cannot fix this");
    } else if (finding->state == GOBLIN_FINDING_REPAIRED) {
        print_finding_prefix(check, finding, "repaired");
        (void)putchar('\n');
    } else if (!finding->harmless || finding->fault < 0) {
        print_finding_prefix(check, finding, "not repaired");
        (void)printf(finding->fault < 0 ? ": %s\n" : "\n", goblin_strerror(finding->fault));
    }
}

static void on_finding(void *arg, const struct goblin_finding *finding)
{
    struct check_command *check = arg;
    gb_progress_clear(&check->progress);
    if (check->settings->json) {
        print_json(check, finding);
    } else {
        print_text(check, finding);
    }
}

static void on_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    struct check_command *check = arg;
    check->progress.total_bytes = total_bytes;
    gb_progress_add(&check->progress, done_bytes - check->shown_bytes);
    check->shown_bytes = done_bytes;
}

/* ---- the summary ---------------------------------------------------------------------------- */

static void finish_json(struct check_command *check, const struct goblin_check_result *result,
                        double seconds)
{
    begin_json(check, true);
    struct gb_json *json = &check->json;
    gb_json_end(json);
    gb_json_unsigned(json, "objects", result->objects);
    gb_json_unsigned(json, "bytes", result->bytes);
    gb_json_unsigned(json, "segments", result->segments);
    gb_json_unsigned(json, "segments_unsealed", result->unsealed);
    gb_json_unsigned(json, "damaged", result->damaged);
    gb_json_unsigned(json, "harmless", result->harmless);
    gb_json_unsigned(json, "bad_objects", result->bad_objects);
    gb_json_unsigned(json, "repaired", result->repaired);
    gb_json_unsigned(json, "unrepaired", result->unrepaired);
    gb_json_unsigned(json, "removed", result->removed);
    gb_json_unsigned(json, "expired", result->expired);
    gb_json_unsigned(json, "checksum_errors", result->checksum_errors);
    gb_json_unsigned(json, "read_errors", result->read_errors);
    gb_json_rounded(json, "seconds", seconds, 3);
    gb_json_rounded(json, "mib_s", seconds > 0 ? (double)result->bytes / 1048576 / seconds : 0, 1);
    gb_json_end(json);
    (void)gb_json_finish(json); /* a write error stays set on stdout, which gb_command_run checks */
}

static void finish_text(const struct check_command *check, const struct goblin_check_result *result,
                        uint64_t elapsed_ns)
{
    double seconds = (double)elapsed_ns / 1e9;
    uint64_t rate = seconds > 0 ? (uint64_t)((double)result->bytes / seconds) : 0;
    char objects[GB_UNITS_TEXT];
    char bytes[GB_UNITS_TEXT];
    char time[GB_UNITS_TEXT];
    char rate_text[GB_UNITS_TEXT];
    (void)printf("read %s objects, %s in %s, %s/s\n",
                 gb_units_format_count(objects, sizeof(objects), result->objects),
                 gb_units_format_size(bytes, sizeof(bytes), result->bytes),
                 gb_units_format_duration(time, sizeof(time), elapsed_ns),
                 gb_units_format_size(rate_text, sizeof(rate_text), rate));
    (void)printf("%" PRIu64 " bad, %" PRIu64 " of them removed; %" PRIu64 " expired; %" PRIu64
                 " checksum errors, %" PRIu64 " read errors\n",
                 result->bad_objects, result->removed, result->expired, result->checksum_errors,
                 result->read_errors);
    if (result->damaged + result->harmless > result->bad_objects) {
        (void)printf("%" PRIu64 " damaged, %" PRIu64 " harmless findings; ",
                     result->damaged - result->bad_objects, result->harmless);
        if (check->settings->repair) {
            (void)printf("%" PRIu64 " repaired in total\n", result->repaired);
        } else {
            (void)printf("run again with --repair to fix what can be fixed\n");
        }
    }
}

static enum gb_exit check_store(struct check_command *check, const struct gb_verb_call *call)
{
    struct gb_session session;
    struct goblin_error error = {};
    struct goblin_options options = {.readd_drives = check->settings->yes};
    int result = gb_session_prepare(&session, call->operands[0], call->store, &options, &error);
    struct goblin_check_result summary;
    if (result == GOBLIN_OK) {
        const struct goblin_check_options check_opts = {
            .store = &options,
            .repair = check->settings->repair,
            .reads = (unsigned)check->settings->workers,
            .on_finding = on_finding,
            .on_progress = gb_progress_visible() ? on_progress : NULL,
            .arg = check,
        };
        gb_progress_init(&check->progress, "check", 0);
        result = goblin_check(&check_opts, &summary, &error);
        gb_progress_clear(&check->progress);
        gb_session_release(&session);
    }
    if (result != GOBLIN_OK) {
        return gb_session_print_open_error(result, &error);
    }
    uint64_t elapsed_ns = gb_clock_ns() - check->progress.start_ns;
    if (check->settings->json) {
        finish_json(check, &summary, (double)elapsed_ns / 1e9);
    } else {
        finish_text(check, &summary, elapsed_ns);
    }
    return summary.damaged > 0 ? GB_EXIT_MISS : GB_EXIT_OK;
}

static enum gb_exit run_check(const struct gb_verb_call *call)
{
    const struct check_settings *settings = call->settings;
    if (settings->yes && !settings->repair) {
        return gb_print_error(GB_EXIT_USAGE, "check: --yes requires --repair");
    }
    struct check_command *check = calloc(1, sizeof(*check));
    if (check == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "check: %s", strerror(ENOMEM));
    }
    check->settings = settings;
    enum gb_exit code = check_store(check, call);
    free(check);
    return code;
}

const struct gb_verb gb_verbs_check = {
    .name = "check",
    .operands = "DIR",
    .summary = "Checks a whole store, and reports or repairs damage",
    .details =
        "Verifies every structure and every byte of every object. Exit code 1 means that\n"
        "damage was found, even if it was repaired; a second check then finds nothing.\n"
        "Harmless findings, such as the remains of a crash, do not count. Nothing is written\n"
        "without --repair. The store must not be open for writing elsewhere.",
    .options = check_options,
    .settings_bytes = sizeof(struct check_settings),
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .run = run_check,
};
