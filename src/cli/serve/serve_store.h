/* The options of goblin serve that describe its store. */
#ifndef GB_CLI_SERVE_STORE_H
#define GB_CLI_SERVE_STORE_H

#include "cli/access/session.h"
#include "server/server.h"

#define GB_SERVE_NOT_GIVEN (-1)

struct gb_serve_store_settings {
    uint64_t store_bytes;
    uint64_t segment_bytes;
    uint64_t lanes;
    int store_mode; /* or GB_SERVE_NOT_GIVEN */
    int durability; /* an enum goblin_durability minus 1, or GB_SERVE_NOT_GIVEN */
    int64_t flush_ms;
    int64_t checkpoint_ms;
    int64_t max_downtime_ms; /* or GB_SERVE_NOT_GIVEN */
    bool no_create;
};

/* Sets the store options in `out` from `settings`. Examines the directories of `session` to decide
 * whether the store is new, and gives a new store the default size if none was specified. */
void gb_serve_store_fill(struct gb_server_options *out, const struct gb_session *session,
                         const struct gb_serve_store_settings *settings);

/* Makes a new store volatile if it serves Redis, whose applications keep settings and counters
 * beside their cache. An option that names a mode, or that only a cache accepts, takes precedence.
 * Call it after gb_serve_store_fill. */
void gb_serve_store_choose_mode(struct gb_server_options *server, bool serves_redis,
                                bool has_slots);

/* Fails if a service's directory is empty because its drive is not mounted yet. With --degraded,
 * only prevents that anything is created. */
int gb_serve_store_check_drives(struct goblin_options *store, struct goblin_error *error);

#endif
