/*
 * Stops the build when a struct grows beyond the newest symbol that takes it (ADR 26). Each call
 * that takes that struct then needs a new symbol: name it with GOBLIN_SYMBOL in the public header,
 * and define the call here, with sizeof. It moves to released.c with the release.
 */
#define GOBLIN_NO_INLINE

#include <goblin/backup.h>
#include <goblin/capacity.h>
#include <goblin/resize.h>
#include <goblin/stats.h>

#include "engine/abi/sizes.h"

static_assert(GOBLIN_VERSION_NUMBER < GOBLIN_MAKE_VERSION(0, 8, 0),
              "0.7 is released: move its symbols to released.c, with fixed sizes");

#define ASSERT_NOT_GROWN(name, size)                                                               \
    static_assert(sizeof(struct name) == (size), #name " has grown: use GOBLIN_SYMBOL")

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
ASSERT_NOT_GROWN(goblin_check_options, GB_FIRST_CHECK_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_check_result, GB_FIRST_CHECK_RESULT_SIZE);
ASSERT_NOT_GROWN(goblin_resize_options, GB_V4_RESIZE_OPTIONS_SIZE);
ASSERT_NOT_GROWN(goblin_hit_report, GB_FIRST_HIT_REPORT_SIZE);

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

void goblin_stats(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats_sized(store, stats, sizeof(*stats));
}

const struct goblin_stats_field *goblin_stats_fields(size_t *count)
{
    return goblin_stats_fields_sized(count, sizeof(struct goblin_stats));
}

int goblin_capacity(struct goblin *store, const struct goblin_workload *workload, uint64_t *objects)
{
    return goblin_capacity_sized(store, workload, objects, sizeof(*workload));
}

int goblin_fetch(struct goblin *store, struct goblin_slice key, struct goblin_buffer *buffer,
                 struct goblin_info *info, struct goblin_buffer *meta)
{
    return goblin_fetch_sized(store, key, buffer, info, meta, sizeof(*info));
}
