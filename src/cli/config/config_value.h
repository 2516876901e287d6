/*
 * Parses the value of an option from a configuration file or the environment. It handles quotes,
 * comments, lists and a leading ~ in paths.
 *
 * The rules depend on the kind of value, which is identified by the option's placeholder in the
 * help text: FILE, DIR, ADDRESS and so on.
 */
#ifndef GB_CLI_CONFIG_VALUE_H
#define GB_CLI_CONFIG_VALUE_H

#include "base/options.h"

/* The items of one value, in order. Owns the strings. Zero-initialize it. */
struct gb_config_items {
    char **texts;
    size_t count;
};

/* Appends the items in `text`, which is the part of a line after the =, or a continuation line.
 * Modifies `text`. Errors: GOBLIN_EOPTION, with a message that omits the option's name; -ENOMEM. */
int gb_config_value_from_line(struct gb_config_items *items, const struct gb_option *row,
                              char *text, struct goblin_error *error);

/* Like gb_config_value_from_line, for the value of an environment variable. Such a value has no
 * comments, and only commas separate its items. */
int gb_config_value_from_variable(struct gb_config_items *items, const struct gb_option *row,
                                  char *text, struct goblin_error *error);

/* Returns whether an option that has these items may have more on the next line. */
bool gb_config_value_can_continue(const struct gb_config_items *items, const struct gb_option *row);

/* Returns whether the value is empty although the option needs one. Text options may be empty, but
 * most paths may not. */
bool gb_config_value_is_missing(const struct gb_config_items *items, const struct gb_option *row);

/* Joins the items of an option that is not a list into one string, which the caller frees. Returns
 * NULL if memory runs out. */
char *gb_config_value_join(const struct gb_config_items *items, const struct gb_option *row);

void gb_config_value_free(struct gb_config_items *items);

#endif
