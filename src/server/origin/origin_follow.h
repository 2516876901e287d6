/* Followers, as the rest of the origin sees them: see origin_internal.h. */
#ifndef GB_SERVER_ORIGIN_FOLLOW_H
#define GB_SERVER_ORIGIN_FOLLOW_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Bytes of a fill that were read back from its stream; charged to the network budget. */
struct gb_origin_backlog {
    uint64_t position;
    size_t len;
    unsigned char bytes[];
};

struct gb_origin_follower {
    struct gb_origin_fill *fill;
    struct gb_loop *loop;
    void (*wake)(void *arg);
    gb_origin_interim_fn interim;
    void *arg;
    struct gb_post post;

    /* Under the fill's lock. */
    struct gb_origin_follower *next;
    struct gb_origin_follower *prev;
    uint64_t position;
    struct gb_origin_backlog *backlog; /* owned; NULL: none */
    uint64_t ticket; /* its place among those who wait for a backlog; 0: it does not */
    bool fetches;    /* the one that is being read is for it */
    bool first;      /* who began the fill */
    bool late;
    bool refused;
    bool dropped; /* the fill does not wait for it (origin_pace.h) */
    bool waits;   /* wants to be woken */
    bool queued;  /* its post is on its way */
    bool left;
};

/* Passes a 1xx response to the follower who began the fill, and so is on its loop. */
void gb_origin_pass_interim(struct gb_origin_fill *fill, int status, struct gb_http_text lines);
/* Wakes who waits. Under the lock, on the home loop. */
void gb_origin_wake_locked(struct gb_origin_fill *fill);
/* Refuses all but the first, who began it. Under the lock. */
void gb_origin_refuse_locked(struct gb_origin_fill *fill);
/* How many bytes may still come. Under the lock. */
size_t gb_origin_room_locked(const struct gb_origin_fill *fill);
/* Whether a follower still needs bytes that have left the window. */
bool gb_origin_has_laggard(struct gb_origin_fill *fill);
/* The follower who has waited longest for a backlog, and where it is to begin; false: none. */
bool gb_origin_next_laggard(struct gb_origin_fill *fill, uint64_t *position);
/* Gives it to that follower, or frees it. NULL is fine. */
void gb_origin_hand_backlog(struct gb_origin_fill *fill, struct gb_origin_backlog *backlog);
void gb_origin_free_backlog(struct gb_loop *loop, struct gb_origin_backlog *backlog);
/* Pins the fill's object, or what `from` pins. NULL: it cannot be had, and is read by key. */
struct goblin_pin *gb_origin_pin(const struct gb_origin_fill *fill, struct gb_loop *loop,
                                 const struct goblin_pin *from);
/* Gives the window back if all of it is in the store, and pinned there. */
void gb_origin_yield(struct gb_origin_fill *fill, struct gb_loop *loop);
struct gb_origin_follower *gb_origin_follower_create(struct gb_origin_fill *fill,
                                                     struct gb_loop *loop);

#endif
