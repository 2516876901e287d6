/*
 * Slow followers that hold up others.
 *
 * A fill that stops being stored moves with its slowest follower. Every GB_ORIGIN_PACE_MS, if one
 * follower is waiting for bytes, those far behind it stop counting. They fetch the rest for
 * themselves, which needs a strong ETag; without one, all keep the slowest pace.
 *
 * Threads: the fill's home loop.
 */
#ifndef GB_SERVER_ORIGIN_PACE_H
#define GB_SERVER_ORIGIN_PACE_H

#define GB_ORIGIN_PACE_MS 2000

struct gb_origin_fill;

/* The window is full. */
void gb_origin_pace_watch(struct gb_origin_fill *fill);

#endif
