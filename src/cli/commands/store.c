/* `goblin init`, `stats` and `clear`: the verbs that act on a whole store. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/stats.h>

#include "base/bits.h"
#include "base/json.h"
#include "base/modes.h"
#include "base/units.h"
#include "cli/access/verbs.h"
#include "cli/commands/topview.h"

/* ---- init ---------------------------------------------------------------------------------- */

struct store_init_settings {
    uint64_t size_bytes;
    uint64_t segment_bytes;
    uint64_t lanes;
    int mode;
};

static const struct gb_option init_options[] = {
    {.name = "size",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct store_init_settings, size_bytes),
     .value = "SIZE",
     .least = 1,
     .help = "total disk space over all drives (required)"},
    {.name = "segment",
     .kind = GB_OPTION_SIZE,
     .offset = offsetof(struct store_init_settings, segment_bytes),
     .value = "SIZE",
     .least = GB_MIB,
     .most = GB_GIB,
     .help = "segment size, a power of two (default: chosen from the store's size)"},
    {.name = "lanes",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct store_init_settings, lanes),
     .value = "N",
     .least = 1,
     .most = 16,
     .help = "independent append streams (default: chosen from CPUs, drives and memory)"},
    {.name = "mode",
     .kind = GB_OPTION_CHOICE,
     .offset = offsetof(struct store_init_settings, mode),
     .value = GB_MODES_CHOICES,
     .help = "when full, evict any object, none, or those with an expiry (default: cache)"},
    {},
};

static enum gb_exit run_init(const struct gb_verb_call *call)
{
    const struct store_init_settings *init = call->settings;
    const char *name = call->operands[0];
    if (init->size_bytes == 0) {
        return gb_print_error(GB_EXIT_USAGE, "init: --size is required, for example --size 100G");
    }
    struct gb_session session;
    struct goblin_error error = {};
    /* Try a read-only open first, because an open with `create` also accepts an existing store. */
    int result = gb_session_try_open(&session, name, call->store,
                                     &(struct goblin_options){.read_only = true}, &error);
    if (result == GOBLIN_OK) {
        (void)gb_session_close(&session, GB_EXIT_OK);
        return gb_print_error(GB_EXIT_ERROR,
                              "%s: a store already exists here; goblin clear empties it", name);
    }
    if (result != -ENOENT) {
        return gb_session_print_open_error(result, &error);
    }
    const struct goblin_options options = {
        .create = true,
        .size_bytes = init->size_bytes,
        .segment_bytes = init->segment_bytes,
        .lanes = (unsigned)init->lanes,
        .mode = (enum goblin_mode)init->mode,
    };
    enum gb_exit code = gb_session_open(&session, name, call->store, &options);
    if (code != GB_EXIT_OK) {
        return code;
    }
    return gb_session_close(&session, code);
}

const struct gb_verb gb_verbs_init = {
    .name = "init",
    .operands = "DIR[,DIR2...]",
    .summary = "Creates a store in an empty or new directory",
    .details =
        "Use one directory per drive. A directory that holds other files is refused and left\n"
        "unchanged.",
    .options = init_options,
    .settings_bytes = sizeof(struct store_init_settings),
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .run = run_init,
};

/* ---- stats --------------------------------------------------------------------------------- */

struct stats_settings {
    bool json;
};

static const struct gb_option stats_options[] = {
    {.name = "json",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct stats_settings, json),
     .help = "print one JSON object"},
    {},
};

static uint64_t stats_value(const struct goblin_stats *stats,
                            const struct goblin_stats_field *field)
{
    uint64_t value;
    memcpy(&value, (const char *)stats + field->offset, sizeof(value));
    return value;
}

static void print_stats_json(const struct goblin_stats *stats)
{
    size_t count;
    const struct goblin_stats_field *fields = goblin_stats_fields(&count);
    struct gb_json json;
    gb_json_init(&json, stdout);
    gb_json_object(&json, NULL);
    for (size_t i = 0; i < count; i++) {
        gb_json_unsigned(&json, fields[i].name, stats_value(stats, &fields[i]));
    }
    gb_json_end(&json);
    /* A write error stays set on stdout, which gb_command_run checks. */
    (void)gb_json_finish(&json);
}

static bool has_suffix(const char *name, const char *suffix)
{
    size_t len = strlen(name);
    return len > strlen(suffix) && strcmp(name + len - strlen(suffix), suffix) == 0;
}

static void format_value(char *text, const char *name, uint64_t value)
{
    if (has_suffix(name, "_bytes")) {
        (void)gb_units_format_size(text, GB_UNITS_TEXT, value);
    } else {
        (void)gb_units_format_count(text, GB_UNITS_TEXT, value);
    }
}

/* Prints the statistics as a table. Counters restart at 0 with every open, so those that are 0
 * carry no information and are omitted. */
static void print_stats_text(const struct goblin_stats *stats)
{
    size_t count;
    const struct goblin_stats_field *fields = goblin_stats_fields(&count);
    for (size_t i = 0; i < count; i++) {
        uint64_t value = stats_value(stats, &fields[i]);
        if (fields[i].counter && value == 0) {
            continue;
        }
        char text[GB_UNITS_TEXT];
        format_value(text, fields[i].name, value);
        (void)printf("%-28s %12s  %s\n", fields[i].name, text, fields[i].help);
    }
}

static enum gb_exit run_stats(const struct gb_verb_call *call)
{
    const struct stats_settings *settings = call->settings;
    struct gb_session session = {.store = NULL};
    struct goblin_stats stats;
    char *metrics = NULL;
    enum gb_exit code;
    if (call->remote->address != NULL) {
        code = gb_remote_stats(call->remote, &stats, &metrics);
    } else {
        code = gb_session_open(&session, call->operands[0], call->store,
                               &(struct goblin_options){.read_only = true});
    }
    if (code != GB_EXIT_OK) {
        free(metrics);
        return code;
    }
    if (session.store != NULL) {
        goblin_stats(session.store, &stats);
    }
    if (settings->json) {
        print_stats_json(&stats);
    } else {
        print_stats_text(&stats);
        if (metrics != NULL) { /* a closed store has no gets to explain */
            (void)putchar('\n');
            gb_topview_write_misses(stdout, metrics);
        }
    }
    free(metrics);
    return gb_session_close(&session, GB_EXIT_OK);
}

const struct gb_verb gb_verbs_stats = {
    .name = "stats",
    .operands = "DIR",
    .summary = "Prints a store's statistics: objects, disk and memory",
    .options = stats_options,
    .settings_bytes = sizeof(struct stats_settings),
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .supports_remote = true,
    .run = run_stats,
};

/* ---- clear --------------------------------------------------------------------------------- */

struct clear_settings {
    bool yes;
};

static const struct gb_option clear_options[] = {
    {.name = "yes",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct clear_settings, yes),
     .help = "confirm the removal (required)"},
    {},
};

static enum gb_exit run_clear(const struct gb_verb_call *call)
{
    const struct clear_settings *settings = call->settings;
    const char *name = call->operands[0];
    if (!settings->yes) {
        return gb_print_error(GB_EXIT_USAGE,
                              "clear: this removes every object in %s; add --yes to confirm", name);
    }
    struct gb_session session;
    enum gb_exit code = gb_session_open(&session, name, call->store, &(struct goblin_options){});
    if (code != GB_EXIT_OK) {
        return code;
    }
    int result = goblin_clear(session.store);
    if (result < 0) {
        code = gb_session_print_error(&session, "clear", NULL, result);
    }
    return gb_session_close(&session, code);
}

const struct gb_verb gb_verbs_clear = {
    .name = "clear",
    .operands = "DIR --yes",
    .summary = "Removes every object, durably",
    .options = clear_options,
    .settings_bytes = sizeof(struct clear_settings),
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .run = run_clear,
};
