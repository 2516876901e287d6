/* Several operations of one kind on the device at once, for who waits for all of them anyway: of
 * syncs that are under way together the device does most only once. */
#ifndef GB_ENGINE_IO_MANY_H
#define GB_ENGINE_IO_MANY_H

#include "engine/io/io.h"

#define GB_IO_MANY_MAX 16u

/* Carries the operations out; results[i] is 0 before, and afterwards 0 or the fault of
 * operations[i], whose tag does not matter. One that has a fault already is left out. `*queue` has
 * a depth of GB_IO_MANY_MAX and is the caller's, who ends it by gb_io_many_end. Without one, which
 * is also what a fault of the queue itself leaves, one operation follows the other. Blocks. */
void gb_io_many(struct gb_queue **queue, const struct gb_operation *operations, unsigned count,
                int *results);

void gb_io_many_end(struct gb_queue **queue);

#endif
