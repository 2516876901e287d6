/* The limit on the keys of the hashed index. Only the catalog (catalog.h) uses it. */
#ifndef GB_ENGINE_HASHED_MEMORY_H
#define GB_ENGINE_HASHED_MEMORY_H

#include "engine/core/catalog/catalog.h"

/* These implement the catalog's calls of the same names. */
bool gb_hashed_keys_fit(const struct goblin *store, uint64_t memory_bytes, enum gb_keys keys);
double gb_hashed_fill(const struct goblin *store);
uint64_t gb_hashed_key_capacity(const struct goblin *store);
bool gb_hashed_shrink(struct goblin *store, int64_t change);
int gb_hashed_ensure_memory(struct goblin *store, uint32_t keys, uint64_t key_bytes, bool nowait);
int gb_hashed_overdraw(struct goblin *store, uint32_t keys);
bool gb_hashed_would_grow(const struct goblin *store, const struct gb_item *old,
                          const struct gb_record *record);

#endif
