/*
 * Reads options from a configuration file and from the environment, for verbs that run as services.
 *
 * Options have the same names as on the command line. The file is in INI format, and its sections
 * are optional: in [http], `tokens` means --http-tokens if that option exists, and otherwise
 * --tokens. Environment variables use capitals and underscores: GOBLIN_STORE_SIZE. The command line
 * overrides the environment, which overrides the file. config_ini.h and config_value.h describe the
 * syntax.
 */
#ifndef GB_CLI_CONFIG_H
#define GB_CLI_CONFIG_H

#include <stddef.h>

#include "base/options.h"

/* The options --config and --check-config. */
extern const struct gb_option gb_config_options[];

struct gb_config_entry;

/* Holds the values of gb_config_options, and owns the strings that were loaded for other options.
 * Zero-initialize it. */
struct gb_config {
    const char *file;                /* --config; NULL: use $GOBLIN_CONFIG, if set */
    bool check;                      /* --check-config */
    void (*warn)(const char *text);  /* NULL: no warnings */
    const char *path;                /* the file that was read; NULL: none */
    struct gb_config_entry *entries; /* every loaded value, in the order of loading */
    size_t entry_count;
};

/* Returns the value of an environment variable, or NULL if it is unset or empty. */
const char *gb_config_variable(const char *name);

/* Sets the options in `groups` from the file, if there is one, and then from the environment.
 * Returns GOBLIN_OK, or an error whose message names the file and line, or the variable. */
int gb_config_load(struct gb_config *config, const struct gb_option_group *groups,
                   size_t group_count, struct goblin_error *error);

/* Adds the source of a bad value to an error message. If the message starts with "--NAME VALUE",
 * and that value came from the file or the environment, prefixes the message with the file and
 * line, or with the variable. */
void gb_config_locate(const struct gb_config *config, struct goblin_error *error);

/* Frees the loaded strings. Settings that point to them become invalid. */
void gb_config_free(struct gb_config *config);

#endif
