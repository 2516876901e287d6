/*
 * The changes that a fill makes to the store in addition to putting its response.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_UPDATE_H
#define GB_SERVER_ORIGIN_UPDATE_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Builds the metadata and the expiry of the response in fill->object. Returns false if the response
 * cannot be stored. */
bool gb_origin_build_meta(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* Writes the separate headers and the marker, where needed, after the response has been stored as
 * object.version. Then lets the fill finish. */
void gb_origin_update(struct gb_origin_fill *fill);
/* Updates the stored response with the headers of a 304, or discards it if that is not possible. */
void gb_origin_apply_304(struct gb_origin_fill *fill);
/* Deletes the stale response when the new one is not stored. Keeps it if the new response, such as
 * a server error, does not supersede it. */
void gb_origin_drop_old(struct gb_origin_fill *fill);
/* Purges the keys that an unsafe request invalidates, once the origin has accepted the request or
 * may have executed it without responding. Does nothing for other fills, or a second time. */
void gb_origin_invalidate(struct gb_origin_fill *fill);

/* Calls gb_origin_purge. A pending purge counts in fill->updates and holds a reference to the
 * fill. */
void gb_origin_update_purge(struct gb_origin_fill *fill, struct goblin_slice key, uint64_t version);
/* Completes such an update; `arg` is the fill. */
void gb_origin_update_done(void *arg, int result);

#endif
