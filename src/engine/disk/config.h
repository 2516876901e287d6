/*
 * Validates a store's options, fills in their defaults, and reconciles them with an existing store.
 */
#ifndef GB_ENGINE_CONFIG_H
#define GB_ENGINE_CONFIG_H

#include <goblin/options.h>

#include "base/bits.h"
#include "engine/format/format.h"

#define GB_DEFAULT_CHECKPOINT_S 300u

#define GB_LANES_MAX 16u

#define GB_MEMORY_DEFAULT (UINT64_C(256) << 20)

/* Replaces each zero in the options by its default, including defaults that depend on other
 * options. The options must have passed goblin_options_check. */
void gb_config_resolve(struct goblin_options *options);

/* Returns the size limit of a batch for resolved options. A lane's part of it fits in one segment,
 * and the smaller segments of store mode do not lower it. */
uint64_t gb_config_batch_bytes(const struct goblin_options *options);

/* Returns the size of a stream's blocks for resolved options. It does not grow with record_bytes,
 * which would leave memory for fewer streams. */
uint32_t gb_config_stream_block_bytes(const struct goblin_options *options);

/* Returns the largest payload that fits in one record, for resolved options. */
static inline uint32_t gb_config_inline_max(const struct goblin_options *options)
{
    uint64_t block = gb_min(options->write_block_bytes, options->segment_bytes / 4);
    return (uint32_t)gb_align_down(block - 3 * (uint64_t)GB_BLOCK, GB_BLOCK);
}

/* Returns the size of an arena block for resolved options. */
uint32_t gb_config_arena_block_bytes(const struct goblin_options *options);

/* Returns the default number of lanes for a new store. memory_bytes and segment_bytes must already
 * be resolved. */
unsigned gb_config_lanes(const struct goblin_options *options, unsigned cpus);

/* Copies the settings that were fixed at creation (size, segment size, lanes and mode) from a
 * drive's superblock into the options. Returns GOBLIN_EOPTION, with an explanation, if the options
 * conflict with them. */
int gb_config_adopt_superblock(struct goblin_options *options, const struct gb_identity *identity,
                               struct goblin_error *error);

/* Returns the number of segment slots on each drive of a store of `size_bytes` with `drives`
 * drives. */
uint32_t gb_config_slots(uint64_t size_bytes, uint64_t segment_bytes, unsigned drives);

/* Checks a list of directories, one per drive. Returns 0, or GOBLIN_EOPTION with an explanation
 * that starts with `name`. */
int gb_config_check_dirs(const char *name, const char *const *dirs, size_t count,
                         struct goblin_error *error);

/* Returns the words that follow "the store is" for a valid mode. */
const char *gb_config_mode_phrase(enum goblin_mode mode);

#endif
