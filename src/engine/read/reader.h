/* The creation of readers, for the engine's own use. */
#ifndef GB_ENGINE_READER_H
#define GB_ENGINE_READER_H

#include <goblin/reader.h>

/* Returns the memory that a reader with default options needs. */
uint64_t gb_reader_default_bytes(struct goblin *store);

/* Returns the memory that the first `count` readers of an empty store take with these options. */
uint64_t gb_reader_planned_bytes(struct goblin *store, const struct goblin_reader_options *options,
                                 unsigned count);

/* Like goblin_reader_create, but makes only one attempt, and does not stop the warmer for memory.
 * `options` must not be NULL. */
int gb_reader_try_create(struct goblin_reader **out, struct goblin *store,
                         const struct goblin_reader_options *options);

bool gb_reader_is_any_open(struct goblin *store);

#endif
