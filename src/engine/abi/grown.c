/*
 * Exports the calls whose structs have grown since their first release, with the struct layouts of
 * release 0.4 (ADR 26). In the public headers, GOBLIN_SYMBOL gives each of these calls an asm
 * label, so the definitions here get other symbol names than those in released.c.
 */
#define GOBLIN_NO_INLINE

#include <goblin/backup.h>
#include <goblin/resize.h>

#include "engine/abi/sizes.h"

_Static_assert(GOBLIN_VERSION_NUMBER < GOBLIN_MAKE_VERSION(0, 5, 0),
               "0.4 is released: move its symbols to released.c, with fixed sizes");

/* Calls that take only the following structs have no second symbol, so these must not grow. */
#define ASSERT_NOT_GROWN(name, first_size)                                                         \
    _Static_assert(sizeof(struct name) == (first_size), #name " has grown: use GOBLIN_SYMBOL")

ASSERT_NOT_GROWN(goblin_put_options, GB_FIRST_PUT_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_amendment, GB_FIRST_AMENDMENT_SIZE);
ASSERT_NOT_GROWN(goblin_info, GB_FIRST_INFO_SIZE);
ASSERT_NOT_GROWN(goblin_reader_options, GB_FIRST_READER_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_request, GB_FIRST_REQUEST_SIZE);
ASSERT_NOT_GROWN(goblin_change, GB_FIRST_CHANGE_SIZE);
ASSERT_NOT_GROWN(goblin_range, GB_FIRST_RANGE_SIZE);
ASSERT_NOT_GROWN(goblin_backup_options, GB_FIRST_BACKUP_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_restore_options, GB_FIRST_RESTORE_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_backup_result, GB_FIRST_BACKUP_RESULT_SIZE);

void goblin_options_init(struct goblin_options *options)
{
    goblin_options_init_sized(options, sizeof(*options));
}

int goblin_options_check(const struct goblin_options *options, struct goblin_error *error)
{
    return goblin_options_check_sized(options, error, sizeof(*options));
}

int goblin_open(struct goblin **out, const struct goblin_options *options,
                struct goblin_error *error)
{
    return goblin_open_sized(out, options, error, sizeof(*options));
}

void goblin_stats(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats_sized(store, stats, sizeof(*stats));
}

const struct goblin_stats_field *goblin_stats_fields(size_t *count)
{
    return goblin_stats_fields_sized(count, sizeof(struct goblin_stats));
}

int goblin_check(const struct goblin_check_options *options, struct goblin_check_result *result,
                 struct goblin_error *error)
{
    return goblin_check_sized(options, result, error, sizeof(*options),
                              sizeof(struct goblin_options), sizeof(*result));
}

int goblin_resize(const struct goblin_resize_options *options, struct goblin_error *error)
{
    return goblin_resize_sized(options, error, sizeof(*options), sizeof(struct goblin_options));
}
