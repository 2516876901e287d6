/*
 * The value of an option in a configuration file or the environment: quotes, comments, lists and ~.
 *
 * How a value is read depends on what the option takes, which its name in the help says: FILE, DIR,
 * ADDRESS and so on.
 */
#ifndef GB_CLI_CONFIG_VALUE_H
#define GB_CLI_CONFIG_VALUE_H

#include "base/options.h"

/* The items of one value, in order. Zero at first. */
struct gb_config_items {
    char **texts;
    size_t count;
};

/* Appends the items of `text`, which is what follows the = of a line or is a continuation line, and
 * is modified. Errors: GOBLIN_EOPTION, explained without the option's name; -ENOMEM. */
int gb_config_value_from_line(struct gb_config_items *items, const struct gb_option *row,
                              char *text, struct goblin_error *error);

/* The same for an environment variable, which has no comments, and a comma between any items. */
int gb_config_value_from_variable(struct gb_config_items *items, const struct gb_option *row,
                                  char *text, struct goblin_error *error);

/* Whether an option that has these items may have more on the next line. */
bool gb_config_value_continues(const struct gb_config_items *items, const struct gb_option *row);

/* Whether there is no item though one is needed. A text may be empty, but most paths may not. */
bool gb_config_value_is_missing(const struct gb_config_items *items, const struct gb_option *row);

/* The items of an option that is not a list, as its one text. Owns: the caller. NULL: no memory. */
char *gb_config_value_join(const struct gb_config_items *items, const struct gb_option *row);

void gb_config_value_free(struct gb_config_items *items);

#endif
