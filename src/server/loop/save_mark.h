/*
 * Tells any thread whether the changes that an event loop had made at some moment have been saved.
 *
 * A change that is only buffered in memory is *saved* once the store has recorded it in a file, so
 * that a kill of the process is safe (goblin_list_changes). Each loop saves between its iterations
 * and numbers these saves (loop_save.c). A *mark* holds the number of a loop's next save, and has
 * *passed* once that save or a later one has succeeded. For example, a loop that has saved 41 times
 * makes a change and takes the mark 42. Another thread that finds the loop's count at 42 or more
 * knows that the change is saved.
 *
 * Redis transactions use marks to find out whether they have read a write that a kill could still
 * undo (txn/local/txn_unsaved.c).
 */
#ifndef GB_SERVER_SAVE_MARK_H
#define GB_SERVER_SAVE_MARK_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct gb_loop;

/* A zeroed mark has passed. Any other mark is valid until its loop is destroyed. */
struct gb_save_mark {
    const _Atomic uint64_t *succeeded; /* the number of the loop's last successful save */
    uint64_t number;
};

/* Returns a mark that passes when the loop's next save has succeeded. Threads: that of the loop. */
struct gb_save_mark gb_loop_mark_save(struct gb_loop *loop);

static inline bool gb_save_mark_has_passed(struct gb_save_mark mark)
{
    return mark.succeeded == NULL || atomic_load(mark.succeeded) >= mark.number;
}

#endif
