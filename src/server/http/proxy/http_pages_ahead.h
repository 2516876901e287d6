/*
 * Follows the fills of the pages that a response has fetched ahead. A fill keeps its window for as
 * long as it has a follower, so the page can be sent from there instead of being read back from the
 * drive.
 *
 * Windows are scarce. The caller leaves the fills when its client is slow, and they are left anyway
 * if the response takes no page for GB_HTTP_AHEAD_HOLD_MS. The fills then still store their pages.
 *
 * The socket's send buffer is read-ahead too: the kernel accepts several pages for a client that
 * reads nothing. While fetches wait for memory, that buffer is kept short, so that slow clients do
 * not delay others with pages that they will not need for a long time.
 *
 * Threads: only the thread of the connection's loop.
 */
#ifndef GB_SERVER_HTTP_PAGES_AHEAD_H
#define GB_SERVER_HTTP_PAGES_AHEAD_H

#include "server/conn/conn.h"
#include "server/origin/origin.h"

#define GB_HTTP_AHEAD_SLOTS   16u
#define GB_HTTP_AHEAD_HOLD_MS 250

#define GB_HTTP_AHEAD_UNSENT_BYTES 262144 /* in a socket whose buffer is kept short */

/* Zeroed, and with `loop` set, it follows no fill. A page's number selects its slot. */
struct gb_http_ahead {
    struct gb_loop *loop;
    struct gb_conn *limited;     /* the socket, once its buffer is kept short */
    struct gb_deadline deadline; /* armed while any slot may be in use */
    struct {
        struct gb_origin_follower *follower; /* NULL: the slot is free */
        uint64_t page;
    } slots[GB_HTTP_AHEAD_SLOTS];
};

/* Takes over the follower of a page's fill, which may be NULL. Leaves the fill if the page's slot
 * is in use. */
void gb_http_ahead_add(struct gb_http_ahead *ahead, uint64_t page,
                       struct gb_origin_follower *follower);
bool gb_http_ahead_has(const struct gb_http_ahead *ahead, uint64_t page);
/* Returns the page's follower if the origin has begun to send the page. Otherwise leaves the fill,
 * if there is one, and returns NULL. */
struct gb_origin_follower *gb_http_ahead_take(struct gb_http_ahead *ahead, uint64_t page);
/* Leaves all fills. */
void gb_http_ahead_leave(struct gb_http_ahead *ahead);
/* Keeps the socket's send buffer short until gb_http_ahead_end. */
void gb_http_ahead_limit(struct gb_http_ahead *ahead, struct gb_conn *socket);
/* Leaves all fills, and lifts that limit. */
void gb_http_ahead_end(struct gb_http_ahead *ahead);

#endif
