/*
 * Applies the environment variables GOBLIN_DEFAULT_STORE, GOBLIN_DEFAULT_HTTP and
 * GOBLIN_DEFAULT_ADMIN to the settings of `goblin serve`. A container image sets them as defaults
 * for --store, --http and --admin. The command line, the configuration file and the options' own
 * variables, such as GOBLIN_HTTP, all override them. A node of a cluster uses only
 * GOBLIN_DEFAULT_ADMIN.
 */
#ifndef GB_CLI_SERVE_DEFAULTS_H
#define GB_CLI_SERVE_DEFAULTS_H

#include "cli/serve/serve_options.h"

/* Fills in the settings that are still unset. Call it after the command line, the configuration
 * file and the environment have been read. */
void gb_serve_defaults_apply(struct gb_serve_settings *settings);
/* Returns whether the user has turned off the image's HTTP listener with an empty GOBLIN_HTTP. The
 * result is meaningful only if no HTTP listener is configured. `serve` then omits its own default
 * HTTP listener too. */
bool gb_serve_defaults_exclude_http(void);

#endif
