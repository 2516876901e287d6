/*
 * The lines of a configuration file: sections, NAME = VALUE, continuation lines and comments.
 *
 * Indentation has no meaning for a line that sets an option or starts a section. Any other indented
 * line continues the option above it, if that is a list or has no value yet.
 */
#ifndef GB_CLI_CONFIG_INI_H
#define GB_CLI_CONFIG_INI_H

#include "base/options.h"

struct gb_config_ini {
    const struct gb_option_group *groups;
    size_t group_count;
    /* Gets each value, and each item of a list, in the file's order. A negative result, explained,
     * ends the reading. */
    int (*take)(void *arg, const struct gb_option *row, const char *text, unsigned line,
                struct goblin_error *error);
    void *arg;
};

/* Returns GOBLIN_OK, or an error explained with the path and, if one is to blame, the line. */
int gb_config_ini_read(const struct gb_config_ini *ini, const char *path,
                       struct goblin_error *error);

#endif
