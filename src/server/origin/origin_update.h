/* What a fill changes in the store besides putting its response. Threads: the home loop. */
#ifndef GB_SERVER_ORIGIN_UPDATE_H
#define GB_SERVER_ORIGIN_UPDATE_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Makes the metadata and the expiry of an answer. False: it cannot be stored. */
bool gb_origin_describe(struct gb_origin_fill *fill, const struct gb_origin_head *head);
/* The answer has been put, as `version`. */
void gb_origin_update(struct gb_origin_fill *fill);
/* The origin said 304. */
void gb_origin_renew(struct gb_origin_fill *fill);
/* The answer is not stored: unless it is a server error, the stale one goes all the same. */
void gb_origin_drop_old(struct gb_origin_fill *fill);
/* An unsafe request has been answered, or may have been carried out without an answer. */
void gb_origin_invalidate(struct gb_origin_fill *fill);

/* As gb_origin_purge. While it is under way it counts in `purges`, and holds a reference. */
void gb_origin_update_purge(struct gb_origin_fill *fill, struct goblin_slice key, uint64_t version);
/* The end of such a purge; `arg` is the fill. */
void gb_origin_update_purged(void *arg, int result);

#endif
