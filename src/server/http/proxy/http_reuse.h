/*
 * Decides whether a stored response, or the response to another client, may serve a request.
 * `facts` always describe the request's follower, whose response has arrived.
 *
 * Threads: the connection's event loop.
 */
#ifndef GB_SERVER_HTTP_REUSE_H
#define GB_SERVER_HTTP_REUSE_H

#include "server/http/proxy/http_origin.h"

/* Returns whether a stored response is a candidate for this request at all. A response that is
 * not must not even be revalidated, because a date does not distinguish one user's page from
 * another's. */
bool gb_http_reuse_applies(const struct gb_http_conn *conn, const struct gb_origin_kept *kept);

/* Returns whether the stale response may be served now that the origin has failed. `offline` means
 * that the origin sent no response at all. A request falls back only once. */
bool gb_http_reuse_allows_stale(const struct gb_http_conn *conn, bool offline);

/* Returns whether the fill's response is the variant that this request's headers select. */
bool gb_http_reuse_matches_variant(const struct gb_http_origin *origin,
                                   const struct gb_origin_facts *facts);

/* Returns how the request may use a response with these rules and headers now. */
enum gb_cache_use gb_http_reuse_evaluate(const struct gb_http_conn *conn,
                                         const struct gb_cache_response *cache,
                                         struct gb_http_text lines);

/* Returns whether the request may be served this response without waiting for a validation. */
bool gb_http_reuse_is_usable(const struct gb_http_conn *conn, const struct gb_cache_response *cache,
                             struct gb_http_text lines);

/* Returns whether the request may have the response of another client's fill. It may if the store
 * could serve that response without validation. With --origin, the clients that waited for the
 * headers also share an error. */
bool gb_http_reuse_may_share(const struct gb_http_conn *conn, const struct gb_origin_facts *facts);

/* Returns whether the client's range should be fetched separately, because the origin would deliver
 * it sooner than the fill of the whole object, or in another encoding. */
bool gb_http_reuse_needs_own_range(const struct gb_http_conn *conn,
                                   const struct gb_origin_facts *facts);

/* Returns whether a conditional request could permit the client to read another client's fill. That
 * takes a 200 with a strong ETag that is being stored, and a request without a signature. */
bool gb_http_reuse_may_confirm(const struct gb_http_conn *conn,
                               const struct gb_origin_facts *facts);

#endif
