/* Opening and closing a Goblin store, shared by the object and key-value engines. */
#ifndef GB_BENCH_GOBLIN_DB_H
#define GB_BENCH_GOBLIN_DB_H

#include <goblin/goblin.h>

/* Opens the store in `dir`/data with `options`, logging warnings and errors to standard error.
 * Errors: those of goblin_open, always explained. */
int gb_goblin_db_open(struct goblin **store, const char *dir, const struct goblin_options *options,
                      struct goblin_error *error);

/* Waits until what was in RAM before the store was closed is there again. */
void gb_goblin_db_warm(struct goblin *store);

/* Returns 0 or the error of goblin_close. NULL is fine. */
int gb_goblin_db_close(struct goblin *store);

#endif
