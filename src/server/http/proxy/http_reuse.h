/*
 * Whether a stored response, or the response to another client, may serve a request.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_HTTP_REUSE_H
#define GB_SERVER_HTTP_REUSE_H

#include "server/http/proxy/http_origin.h"

bool gb_http_reuse_applies(const struct gb_http_conn *conn, const struct gb_origin_kept *kept);

bool gb_http_reuse_allows_stale(const struct gb_http_conn *conn, bool offline);

bool gb_http_reuse_matches_variant(const struct gb_http_origin *origin,
                                   const struct gb_origin_facts *facts);

bool gb_http_reuse_is_usable(const struct gb_http_conn *conn,
                             const struct gb_cache_response *cache);

bool gb_http_reuse_may_share(const struct gb_http_conn *conn, const struct gb_origin_facts *facts);

bool gb_http_reuse_needs_own_range(const struct gb_http_conn *conn,
                                   const struct gb_origin_facts *facts);

bool gb_http_reuse_may_confirm(const struct gb_http_conn *conn,
                               const struct gb_origin_facts *facts);

#endif
