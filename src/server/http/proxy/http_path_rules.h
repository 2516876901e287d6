/*
 * Applies the rules by path (path_rules.h) to a proxy's request.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_PATH_RULES_H
#define GB_SERVER_HTTP_PATH_RULES_H

#include "server/http/message/http_conn.h"

/* Shortens the request's key, and adjusts `origin->client`, which must describe its headers. */
void gb_http_path_rules_apply(struct gb_http_conn *conn);

#endif
