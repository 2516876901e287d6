/* Tells any thread whether a loop has listed (goblin_list_changes) its changes up to a moment. */
#ifndef GB_SERVER_SAVE_MARK_H
#define GB_SERVER_SAVE_MARK_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gb_loop;

/* A zeroed mark has passed. Any other is valid until its loop is destroyed. */
struct gb_save_mark {
    const _Atomic uint64_t *succeeded; /* the number of the loop's last successful listing */
    uint64_t number;
};

/* Returns a mark that passes when the loop's next listing has succeeded. Threads: the loop's. */
struct gb_save_mark gb_loop_mark_save(struct gb_loop *loop);

static inline bool gb_save_mark_has_passed(struct gb_save_mark mark)
{
    return mark.succeeded == NULL || atomic_load(mark.succeeded) >= mark.number;
}

#endif
