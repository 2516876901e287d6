/* Opening and closing a Goblin store, shared by the object and key-value engines. */
#ifndef GB_BENCH_GOBLIN_DB_H
#define GB_BENCH_GOBLIN_DB_H

#include <goblin/goblin.h>

/* Opens the store in `dir`/data with `options`, logging warnings and errors to standard error.
 * Errors: those of goblin_open; `error` always has a message. */
int gb_goblin_db_open(struct goblin **store, const char *dir, const struct goblin_options *options,
                      struct goblin_error *error);

/* Waits until warming has finished, so that the bytes that were resident before the last close are
 * in RAM again. */
void gb_goblin_db_warm(struct goblin *store);

/* Closes the store, which may be NULL. Returns 0 or the error of goblin_close. */
int gb_goblin_db_close(struct goblin *store);

#endif
