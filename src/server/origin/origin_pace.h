/*
 * Keeps slow followers from delaying fast ones.
 *
 * When a fill stops being stored, its window advances only with its slowest follower. Every
 * GB_ORIGIN_PACE_MS, if one follower is waiting for new bytes, the fill stops waiting for the
 * followers that are far behind. Those fetch the rest for themselves, which needs a strong ETag.
 * Without one, all followers keep the pace of the slowest.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_PACE_H
#define GB_SERVER_ORIGIN_PACE_H

#define GB_ORIGIN_PACE_MS 2000

struct gb_origin_fill;

/* Starts the periodic check, if it applies to this fill. Called when the window is full. */
void gb_origin_pace_watch(struct gb_origin_fill *fill);

#endif
