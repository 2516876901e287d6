/*
 * Loads options from a file and from the environment, and records the source of each value for
 * later error messages. See config.h.
 */
#include "cli/config/config.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"
#include "base/units.h"
#include "cli/config/config_ini.h"
#include "cli/config/config_value.h"

#define NAME_BYTES 96u
#define PREFIX     "GOBLIN_"

const struct gb_option gb_config_options[] = {
    {.name = "config",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct gb_config, file),
     .value = "FILE",
     .help = "read options from an INI file; the environment and command line override it"},
    {.name = "check-config",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct gb_config, check),
     .help = "validate the options and exit"},
    {},
};

/* One loaded value, or one item of a list. */
struct gb_config_entry {
    const struct gb_option *row;
    char *text;    /* owned; the verb's settings point to this string */
    unsigned line; /* the line in the file; 0: from the environment */
};

struct loader {
    struct gb_config *config;
    const struct gb_option_group *groups;
    size_t group_count;
};

/* Warns if the file has already set the option of `entry`, and its latest value is different. */
static void warn_of_repetition(const struct gb_config *config, const struct gb_config_entry *entry)
{
    for (size_t i = config->entry_count; i-- > 0;) {
        const struct gb_config_entry *earlier = &config->entries[i];
        if (earlier->row != entry->row) {
            continue;
        }
        if (strcmp(earlier->text, entry->text) != 0) {
            struct goblin_error warning;
            gb_explain_set(&warning,
                           "%.300s:%u: %s overrides the value on line %u; remove one of them",
                           config->path, entry->line, entry->row->name, earlier->line);
            config->warn(warning.text);
        }
        return;
    }
}

/* Records a copy of `text` as a new entry and sets the option `row` to it. `arg` is the struct
 * loader. `line` is 0 for a value from the environment. */
static int set_option(void *arg, const struct gb_option *row, const char *text, unsigned line,
                      struct goblin_error *error)
{
    struct loader *loader = arg;
    struct gb_config *config = loader->config;
    struct gb_config_entry entry = {.row = row, .text = strdup(text), .line = line};
    struct gb_config_entry *entries = NULL;
    if (entry.text != NULL) {
        entries = realloc(config->entries, (config->entry_count + 1) * sizeof(*entries));
    }
    if (entries == NULL) {
        free(entry.text);
        return -ENOMEM;
    }
    config->entries = entries;
    if (line != 0 && row->kind != GB_OPTION_LIST && config->warn != NULL) {
        warn_of_repetition(config, &entry);
    }
    entries[config->entry_count++] = entry;
    return gb_options_set(loader->groups, loader->group_count, row->name, entry.text,
                          line != 0 ? GB_SOURCE_FILE : GB_SOURCE_ENVIRONMENT, error);
}

/* ---- the environment ----------------------------------------------------------------------- */

/* Writes the name of an option's environment variable: "store-size" becomes "GOBLIN_STORE_SIZE". */
static void format_variable(char out[NAME_BYTES], const char *name)
{
    size_t len = (size_t)snprintf(out, NAME_BYTES, PREFIX "%s", name);
    for (size_t i = strlen(PREFIX); i < len && i < NAME_BYTES; i++) {
        if (out[i] == '-') {
            out[i] = '_';
        } else {
            out[i] = (char)toupper((unsigned char)out[i]);
        }
    }
}

/* Sets the option `row` from the value of its variable. An empty variable counts as unset. */
static int set_from_variable(struct loader *loader, const struct gb_option *row, const char *text,
                             struct goblin_error *error)
{
    struct gb_config_items items = {};
    char *copy = strdup(text);
    int result = -ENOMEM;
    if (copy != NULL) {
        result = gb_config_value_from_variable(&items, row, copy, error);
    }
    for (size_t i = 0; result >= 0 && i < items.count; i++) {
        result = set_option(loader, row, items.texts[i], 0, error);
    }
    gb_config_value_free(&items);
    free(copy);
    if (result == -ENOMEM) {
        return gb_explain_fail(error, result, "%s", strerror(ENOMEM));
    }
    return result;
}

/* Warns if `setting`, a "NAME=VALUE" string from the environment, looks like a misspelt option.
 * Other programs use the prefix too, so only a name that is close to an option's name is
 * reported. */
static void warn_if_misspelt(const struct loader *loader, const char *setting)
{
    char name[NAME_BYTES];
    char variable[NAME_BYTES];
    size_t len = strcspn(setting, "=");
    if (!gb_has_prefix(setting, PREFIX) || len >= NAME_BYTES) {
        return;
    }
    (void)snprintf(name, sizeof(name), "%s", setting + strlen(PREFIX));
    for (char *at = name; *at != '\0'; at++) {
        *at = (char)(*at == '_' ? '-' : tolower((unsigned char)*at));
    }
    const char *similar = gb_options_suggest(loader->groups, loader->group_count, name);
    if (similar == NULL) {
        return;
    }
    format_variable(variable, similar);
    if (strlen(variable) != len || memcmp(variable, setting, len) != 0) {
        struct goblin_error warning;
        gb_explain_set(&warning, "%.*s is ignored; did you mean %s?", (int)len, setting, variable);
        loader->config->warn(warning.text);
    }
}

static int load_environment(struct loader *loader, struct goblin_error *error)
{
    for (char **setting = environ; loader->config->warn != NULL && *setting != NULL; setting++) {
        warn_if_misspelt(loader, *setting);
    }
    for (size_t i = 0; i < loader->group_count; i++) {
        for (const struct gb_option *row = loader->groups[i].options; row->name != NULL; row++) {
            char variable[NAME_BYTES];
            format_variable(variable, row->name);
            const char *text = getenv(variable);
            if (text != NULL && set_from_variable(loader, row, text, error) < 0) {
                gb_explain_wrap(error, "%s", variable);
                return GOBLIN_EOPTION;
            }
        }
    }
    return GOBLIN_OK;
}

/* ---- loading, and locating errors ----------------------------------------------------------- */

const char *gb_config_variable(const char *name)
{
    const char *text = getenv(name);
    return text != NULL && text[0] != '\0' ? text : NULL;
}

int gb_config_load(struct gb_config *config, const struct gb_option_group *groups,
                   size_t group_count, struct goblin_error *error)
{
    struct loader loader = {.config = config, .groups = groups, .group_count = group_count};
    const struct gb_config_ini ini = {groups, group_count, set_option, &loader, config->warn};
    config->path = config->file != NULL ? config->file : gb_config_variable(PREFIX "CONFIG");
    int result = GOBLIN_OK;
    if (config->path != NULL) {
        result = gb_config_ini_read(&ini, config->path, error);
    }
    if (result < 0) {
        return result;
    }
    return load_environment(&loader, error);
}

/* Returns the rest of `message` if it starts with "--NAME TEXT" and a colon, a space or its end
 * follows. Otherwise returns NULL. */
static const char *skip_option_prefix(const char *message, const char *name, const char *text)
{
    struct goblin_error start;
    gb_explain_set(&start, "--%s %s", name, text);
    size_t len = strlen(start.text);
    bool matches = strncmp(message, start.text, len) == 0 && strchr(": ", message[len]) != NULL;
    return matches ? message + len : NULL;
}

/* Returns whether the error message starts with the option and value of `entry`. The server prints
 * sizes in their shortest form, so this also matches that form, and replaces it with the text that
 * the user wrote. */
static bool match_entry(const struct gb_config_entry *entry, struct goblin_error *error)
{
    const char *name = entry->row->name;
    const char *rest = skip_option_prefix(error->text, name, entry->text);
    char size[GB_UNITS_TEXT];
    uint64_t bytes = 0;
    if (rest == NULL && entry->row->kind == GB_OPTION_SIZE &&
        gb_units_parse_size(entry->text, &bytes) == 0) {
        rest = skip_option_prefix(error->text, name,
                                  gb_units_format_size_exact(size, sizeof(size), bytes));
    }
    if (rest != NULL) {
        gb_explain_set(error, "--%s %s%s", name, entry->text, rest);
    }
    return rest != NULL;
}

void gb_config_locate(const struct gb_config *config, struct goblin_error *error)
{
    for (size_t i = config->entry_count; i-- > 0;) {
        const struct gb_config_entry *entry = &config->entries[i];
        if (!match_entry(entry, error)) {
            continue;
        }
        char variable[NAME_BYTES];
        format_variable(variable, entry->row->name);
        if (entry->line == 0) {
            gb_explain_wrap(error, "%s", variable);
        } else {
            gb_explain_wrap(error, "%.200s:%u", config->path, entry->line);
        }
        return;
    }
}

void gb_config_free(struct gb_config *config)
{
    for (size_t i = 0; i < config->entry_count; i++) {
        free(config->entries[i].text);
    }
    free(config->entries);
    *config = (struct gb_config){};
}
