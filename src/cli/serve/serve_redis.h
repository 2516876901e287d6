/*
 * Validates the Redis options of `goblin serve`, and creates the server's Redis *protocol* from
 * them: the object that all Redis listeners share, with their passwords, TLS settings and limits.
 * serve.c calls this once, before the server starts. Options that contradict each other, such as
 * --redis-tls without a certificate, give GOBLIN_EOPTION and a message for the user.
 */
#ifndef GB_CLI_SERVE_REDIS_H
#define GB_CLI_SERVE_REDIS_H

#include "cli/serve/serve_options.h"
#include "server/redis/redis.h"

/* Creates the protocol in *out, or leaves *out unchanged if there is no Redis listener. TLS uses
 * the certificates of `http`.
 * Errors: GOBLIN_EOPTION, and those of gb_redis_create. */
int gb_serve_redis_create(struct gb_redis **out, const struct gb_serve_settings *settings,
                          const struct gb_http_options *http, struct goblin_error *error);

#endif
