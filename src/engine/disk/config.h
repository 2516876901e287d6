/* Options with every default filled in. */
#ifndef GB_ENGINE_CONFIG_H
#define GB_ENGINE_CONFIG_H

#include <goblin/options.h>

#include "engine/format/format.h"

#define GB_LANES_MAX 16u

#define GB_MEMORY_DEFAULT (UINT64_C(256) << 20)

/* Replaces the zeros of checked options by defaults, those that depend on each other included. */
void gb_config_resolve(struct goblin_options *options);

/* The lanes of a new store whose memory and segment size are resolved. */
unsigned gb_config_lanes(const struct goblin_options *options, unsigned cpus);

/* Takes what was fixed at creation from a drive's identity. GOBLIN_EOPTION and a text when the
 * options ask for something else. */
int gb_config_adopt(struct goblin_options *options, const struct gb_identity *identity,
                    struct goblin_error *error);

/* Segments a store of `size_bytes` has on each of `drives` drives. */
uint32_t gb_config_slots(uint64_t size_bytes, uint64_t segment_bytes, unsigned drives);

/* Checks a list of directories, one per drive. Returns 0, or GOBLIN_EOPTION with an explanation
 * that starts with `name`. */
int gb_config_check_dirs(const char *name, const char *const *dirs, size_t count,
                         struct goblin_error *error);

#endif
