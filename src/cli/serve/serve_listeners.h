/*
 * Turns the options of `goblin serve` into its list of listeners, and applies the rule that keeps
 * keys from clients without a credential (server/exposure.h).
 *
 * A list of addresses whose source is GB_SOURCE_DEFAULT was not asked for by the user, but comes
 * from an image or from `goblin cluster start`.
 */
#ifndef GB_CLI_SERVE_LISTENERS_H
#define GB_CLI_SERVE_LISTENERS_H

#include "cli/serve/serve_options.h"
#include "server/server.h"

/* Fills `listen` and `listen_count`, except for each listener's `options`.
 * Errors: those of gb_tokens_load and gb_exposure_apply; GOBLIN_EOPTION for a wrong --open. */
int gb_serve_listeners_fill(struct gb_server_options *out, const struct gb_serve_settings *settings,
                            struct goblin_error *error);

#endif
