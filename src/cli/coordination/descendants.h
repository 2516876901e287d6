/*
 * Signals all descendants of this process, whatever their process group. They are found through
 * /proc.
 */
#ifndef GB_CLI_DESCENDANTS_H
#define GB_CLI_DESCENDANTS_H

#include <goblin/error.h>

/* Makes this process a subreaper: orphaned descendants become its children, so none can escape from
 * its process tree. Returns 0, or a negative errno with a message in `error`. */
int gb_descendants_adopt(struct goblin_error *error);

/* Sends the signal `number` to every descendant. A process that starts during the call may be
 * missed, so repeat the call until no children remain. */
void gb_descendants_signal(int number);

#endif
