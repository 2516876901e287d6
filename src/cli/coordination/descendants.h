/* All processes that descend from this one, whatever their process group, as /proc lists them. */
#ifndef GB_CLI_DESCENDANTS_H
#define GB_CLI_DESCENDANTS_H

#include <goblin/error.h>

/* Makes this process the parent of its descendants' orphans, so that none can leave. Returns 0 or
 * an error, explained. */
int gb_descendants_adopt(struct goblin_error *error);

/* One that is started meanwhile may be missed: repeat it until there are no children. */
void gb_descendants_signal(int number);

#endif
