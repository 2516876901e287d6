/*
 * The variables GOBLIN_DEFAULT_STORE, _HTTP and _ADMIN, which a container image sets. Every other
 * source overrides them, and a cluster node uses only the last.
 */
#ifndef GB_CLI_SERVE_DEFAULTS_H
#define GB_CLI_SERVE_DEFAULTS_H

#include "cli/serve/serve_options.h"

/* Call it after all other sources have been read. */
void gb_serve_defaults_apply(struct gb_serve_settings *settings);
/* Returns whether an empty GOBLIN_HTTP has cancelled the image's listener, if there is no other. */
bool gb_serve_defaults_exclude_http(void);

#endif
