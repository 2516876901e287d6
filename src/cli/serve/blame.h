/*
 * Adds the responsible option to an error message of the server. The server knows paths and
 * addresses, but not the flags that supplied them.
 */
#ifndef GB_CLI_BLAME_H
#define GB_CLI_BLAME_H

#include "base/options.h"

/* If the message starts with the value of one of the `options`, or with one path in that value,
 * rewrites it to start with "--NAME VALUE". `settings` is the struct that holds the values. */
void gb_blame_option(const struct gb_option *options, const void *settings,
                     struct goblin_error *error);

#endif
