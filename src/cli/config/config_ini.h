/*
 * Parses the lines of a configuration file: sections, NAME = VALUE, continuation lines and
 * comments.
 *
 * Indentation has no meaning for a line that sets an option or starts a section. Any other indented
 * line continues the preceding option, provided that the option is a list or has no value yet.
 */
#ifndef GB_CLI_CONFIG_INI_H
#define GB_CLI_CONFIG_INI_H

#include "base/options.h"

/* The options that a file may set, and the callback that receives their values. */
struct gb_config_ini {
    const struct gb_option_group *groups;
    size_t group_count;
    /* Called for each value, and for each item of a list, in file order. To stop the parser, it
     * returns a negative code and puts a message in `error`. */
    int (*on_value)(void *arg, const struct gb_option *row, const char *text, unsigned line,
                    struct goblin_error *error);
    void *arg;
    void (*warn)(const char *text); /* NULL: no warnings */
};

/* Parses the file at `path`. Returns GOBLIN_OK, or an error whose message names the path and, if a
 * line caused the error, that line. */
int gb_config_ini_read(const struct gb_config_ini *ini, const char *path,
                       struct goblin_error *error);

#endif
