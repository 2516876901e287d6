/* Names the option behind an error of the server, which knows paths and addresses but no flags. */
#ifndef GB_CLI_BLAME_H
#define GB_CLI_BLAME_H

#include "base/options.h"

/* If the message starts with the text of one of the `options`, or with one path of it, makes it
 * start with "--NAME TEXT". */
void gb_blame_option(const struct gb_option *options, const void *settings,
                     struct goblin_error *error);

#endif
