/*
 * The state of a follower, and the functions by which a fill wakes and feeds its followers.
 * origin.h has the functions that a client calls.
 */
#ifndef GB_SERVER_ORIGIN_FOLLOW_H
#define GB_SERVER_ORIGIN_FOLLOW_H

#include "server/origin/origin.h"

struct gb_origin_fill;

/* Body bytes that were read back from the fill's stream for a follower that has fallen behind the
 * window. Charged to the network budget. */
struct gb_origin_backlog {
    uint64_t position;
    size_t len;
    unsigned char bytes[];
};

/* The bytes that the reader of a page fill wants, as offsets in the object (origin_page_fill.h). */
struct gb_origin_reading {
    uint64_t start;    /* its first position; UINT64_MAX: not known yet */
    uint64_t end;      /* UINT64_MAX: not known yet */
    uint64_t reported; /* its position when it last woke the page fill */
};

struct gb_origin_follower {
    struct gb_origin_fill *fill;
    struct gb_loop *loop;
    void (*wake)(void *arg);
    gb_origin_interim_fn interim;
    void *arg;
    struct gb_post post; /* runs `wake` on the follower's loop */

    /* Guarded by the fill's lock. */
    struct gb_origin_follower *next;
    struct gb_origin_follower *prev;
    uint64_t position; /* of the next body byte that it needs */
    struct gb_origin_reading reading;
    struct gb_origin_backlog *backlog; /* owned; NULL: none */
    uint64_t backlog_number;           /* its place in the line for a backlog; 0: not waiting */
    bool backlog_pending;              /* the backlog that is being read is for this follower */
    bool first;                        /* it started the fill */
    bool late;                         /* it joined after the outcome was published */
    bool excluded;                     /* the response is for the first follower only */
    bool dropped;                      /* the fill does not wait for it (origin_pace.h) */
    bool wants_wake;                   /* it was made to wait, so the next event wakes it */
    bool wake_posted;                  /* `post` is queued on its loop */
    bool left;                         /* it has left; if `post` is queued, that frees it */
};

/* Passes a 1xx response to the first follower, which runs on the home loop. */
void gb_origin_pass_interim(struct gb_origin_fill *fill, int status, struct gb_http_text lines);
/* Wakes the followers that wait. The caller is the home loop and holds the fill's lock. */
void gb_origin_wake_followers_locked(struct gb_origin_fill *fill);
/* Excludes all present and future followers except the first. The caller holds the fill's lock. */
void gb_origin_exclude_others_locked(struct gb_origin_fill *fill);
/* Returns how many more bytes the window can accept. The caller holds the fill's lock. */
size_t gb_origin_space_locked(const struct gb_origin_fill *fill);
/* Of the followers that the fill still waits for. */
struct gb_origin_positions {
    uint64_t slowest; /* UINT64_MAX if there is none */
    uint64_t fastest;
    uint64_t needed_from; /* like `slowest`, but with dropped followers, which may still read */
    unsigned count;
};
struct gb_origin_positions gb_origin_find_positions(struct gb_origin_fill *fill);
/* Selects the follower that has waited longest for a backlog, and sets *position to the first byte
 * that it needs. Returns false if none waits. */
bool gb_origin_next_slow_follower(struct gb_origin_fill *fill, uint64_t *position);
/* Gives the backlog to the selected follower, or frees it if that one has left. After NULL the
 * follower requests a backlog again when it is next woken. */
void gb_origin_deliver_backlog(struct gb_origin_fill *fill, struct gb_origin_backlog *backlog);
void gb_origin_free_backlog(struct gb_loop *loop, struct gb_origin_backlog *backlog);
/* Pins the fill's stored object. Returns NULL if that fails; the object is then read by its key. */
struct goblin_pin *gb_origin_pin(const struct gb_origin_fill *fill);
/* Frees the window early, if the whole body is in the store and can be pinned there. */
void gb_origin_release_window(struct gb_origin_fill *fill, struct gb_loop *loop);
/* Adds a follower on `loop`. The caller must add a reference to the fill for it. Returns NULL if
 * out of memory. */
struct gb_origin_follower *gb_origin_follower_create(struct gb_origin_fill *fill,
                                                     struct gb_loop *loop);

#endif
