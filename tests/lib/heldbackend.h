/*
 * The local backend, but for one write that waits until the test releases it, as a write does that
 * is queued for a worker. One server at a time can have it.
 */
#ifndef GB_TESTS_HELDBACKEND_H
#define GB_TESTS_HELDBACKEND_H

#include "lib/serve.h"

enum gb_held_write {
    GB_HELD_NOTHING,
    GB_HELD_PUT,  /* the next put */
    GB_HELD_EDIT, /* the next edit that stores, after it has decided */
};

/* Before the server starts. */
void gb_held_install(struct gb_serve *serve, enum gb_held_write write);
bool gb_held_is_waiting(void);
/* Carries out the write that is waiting, if any. */
void gb_held_release(void);

#endif
