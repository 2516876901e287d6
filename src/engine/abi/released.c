/*
 * Exports the released symbols of the public calls, for existing binaries and for bindings (ADR
 * 26). Each permanently uses the struct layouts of the release that introduced it.
 */
#define GOBLIN_NO_INLINE
#define GOBLIN_SYMBOL(name)

#include <goblin/backup.h>
#include <goblin/resize.h>

#include "engine/abi/released.h"
#include "engine/abi/sizes.h"

void goblin_options_init(struct goblin_options *options)
{
    goblin_options_init_sized(options, GB_FIRST_OPTIONS_SIZE);
}

int goblin_options_check(const struct goblin_options *options, struct goblin_error *error)
{
    return goblin_options_check_sized(options, error, GB_FIRST_OPTIONS_SIZE);
}

int goblin_open(struct goblin **out, const struct goblin_options *options,
                struct goblin_error *error)
{
    return goblin_open_sized(out, options, error, GB_FIRST_OPTIONS_SIZE);
}

int goblin_put(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
               const struct goblin_put_options *options, uint64_t *version)
{
    return goblin_put_sized(store, key, value, options, version, GB_FIRST_PUT_OPTIONS_SIZE);
}

int goblin_delete(struct goblin *store, struct goblin_slice key,
                  const struct goblin_put_options *options)
{
    return goblin_delete_sized(store, key, options, GB_FIRST_PUT_OPTIONS_SIZE);
}

int goblin_amend(struct goblin *store, struct goblin_slice key,
                 const struct goblin_amendment *amendment, struct goblin_info *before)
{
    return goblin_amend_sized(store, key, amendment, before, GB_FIRST_AMENDMENT_SIZE,
                              GB_FIRST_INFO_SIZE);
}

int goblin_stat(struct goblin *store, struct goblin_slice key, struct goblin_info *info)
{
    return goblin_stat_sized(store, key, info, GB_FIRST_INFO_SIZE);
}

int goblin_reader_create(struct goblin_reader **out, struct goblin *store,
                         const struct goblin_reader_options *options)
{
    return goblin_reader_create_sized(out, store, options, GB_FIRST_READER_OPTIONS_SIZE);
}

int goblin_submit(struct goblin_reader *reader, struct goblin_request *request)
{
    return goblin_submit_sized(reader, request, GB_FIRST_REQUEST_SIZE);
}

int goblin_get(struct goblin_reader *reader, struct goblin_request *request)
{
    return goblin_get_sized(reader, request, GB_FIRST_REQUEST_SIZE);
}

int goblin_get_many(struct goblin_reader *reader, struct goblin_request *requests, size_t count,
                    int *results)
{
    return goblin_get_many_sized(reader, requests, count, results, GB_FIRST_REQUEST_SIZE);
}

int goblin_load(struct goblin_reader *reader, struct goblin_slice key, struct goblin_buffer *buffer,
                struct goblin_info *info, struct goblin_buffer *meta)
{
    return goblin_load_sized(reader, key, buffer, info, meta, GB_FIRST_INFO_SIZE);
}

int goblin_writer_begin(struct goblin_writer **out, struct goblin *store, struct goblin_slice key,
                        uint64_t size, const struct goblin_put_options *options)
{
    return goblin_writer_begin_sized(out, store, key, size, options, GB_FIRST_PUT_OPTIONS_SIZE);
}

int goblin_batch_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                        enum goblin_durability durability, size_t *which)
{
    const size_t sizes[2] = {GB_FIRST_CHANGE_SIZE, GB_FIRST_PUT_OPTIONS_SIZE};
    return goblin_batch_commit_sized(store, changes, count, durability, which, sizes);
}

int goblin_batch_try_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                            size_t *which)
{
    const size_t sizes[2] = {GB_FIRST_CHANGE_SIZE, GB_FIRST_PUT_OPTIONS_SIZE};
    return goblin_batch_try_commit_sized(store, changes, count, which, sizes);
}

int goblin_scan(struct goblin *store, const struct goblin_range *range, goblin_iterate_fn visit,
                void *arg)
{
    return goblin_scan_sized(store, range, visit, arg, GB_FIRST_RANGE_SIZE);
}

int goblin_scan_values(struct goblin_reader *reader, const struct goblin_range *range,
                       unsigned flags, goblin_scan_fn visit, void *arg)
{
    return goblin_scan_values_sized(reader, range, flags, visit, arg, GB_FIRST_RANGE_SIZE);
}

void goblin_stats(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats_sized(store, stats, GB_FIRST_STATS_SIZE);
}

const struct goblin_stats_field *goblin_stats_fields(size_t *count)
{
    return goblin_stats_fields_sized(count, GB_FIRST_STATS_SIZE);
}

int goblin_check(const struct goblin_check_options *options, struct goblin_check_result *result,
                 struct goblin_error *error)
{
    return goblin_check_sized(options, result, error, GB_FIRST_CHECK_OPTIONS_SIZE,
                              GB_FIRST_OPTIONS_SIZE, GB_FIRST_CHECK_RESULT_SIZE);
}

void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted, void *arg)
{
    goblin_watch_evictions_sized(store, evicted, arg, GB_FIRST_INFO_SIZE);
}

int goblin_backup(struct goblin *store, const struct goblin_backup_options *options,
                  struct goblin_backup_result *result, struct goblin_error *error)
{
    return goblin_backup_sized(store, options, result, error, GB_FIRST_BACKUP_OPTIONS_SIZE,
                               GB_FIRST_BACKUP_RESULT_SIZE);
}

int goblin_restore(struct goblin *store, const struct goblin_restore_options *options,
                   struct goblin_backup_result *result, struct goblin_error *error)
{
    return goblin_restore_sized(store, options, result, error, GB_FIRST_RESTORE_OPTIONS_SIZE,
                                GB_FIRST_BACKUP_RESULT_SIZE);
}

int goblin_resize(const struct goblin_resize_options *options, struct goblin_error *error)
{
    return goblin_resize_sized(options, error, GB_FIRST_RESIZE_OPTIONS_SIZE,
                               GB_SECOND_OPTIONS_SIZE);
}

int goblin_submit_pinned(struct goblin_reader *reader, struct goblin_request *request,
                         const struct goblin_pin *pin)
{
    return goblin_submit_pinned_sized(reader, request, pin, GB_FIRST_REQUEST_SIZE);
}

/* ---- the calls whose structs had grown by release 0.4 ---------------------------------------- */

void goblin_options_init_v4(struct goblin_options *options)
{
    goblin_options_init_sized(options, GB_V4_OPTIONS_SIZE);
}

int goblin_options_check_v4(const struct goblin_options *options, struct goblin_error *error)
{
    return goblin_options_check_sized(options, error, GB_V4_OPTIONS_SIZE);
}

int goblin_open_v4(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error)
{
    return goblin_open_sized(out, options, error, GB_V4_OPTIONS_SIZE);
}

void goblin_stats_v4(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats_sized(store, stats, GB_V4_STATS_SIZE);
}

const struct goblin_stats_field *goblin_stats_fields_v4(size_t *count)
{
    return goblin_stats_fields_sized(count, GB_V4_STATS_SIZE);
}

int goblin_check_v4(const struct goblin_check_options *options, struct goblin_check_result *result,
                    struct goblin_error *error)
{
    return goblin_check_sized(options, result, error, GB_FIRST_CHECK_OPTIONS_SIZE,
                              GB_V4_OPTIONS_SIZE, GB_FIRST_CHECK_RESULT_SIZE);
}

int goblin_resize_v4(const struct goblin_resize_options *options, struct goblin_error *error)
{
    return goblin_resize_sized(options, error, GB_V4_RESIZE_OPTIONS_SIZE, GB_V4_OPTIONS_SIZE);
}

/* ---- the symbols of release 0.5 -------------------------------------------------------------- */

void goblin_stats_v5(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats_sized(store, stats, GB_V5_STATS_SIZE);
}

const struct goblin_stats_field *goblin_stats_fields_v5(size_t *count)
{
    return goblin_stats_fields_sized(count, GB_V5_STATS_SIZE);
}

void goblin_hit_report(struct goblin *store, struct goblin_hit_report *report)
{
    goblin_hit_report_sized(store, report, GB_FIRST_HIT_REPORT_SIZE);
}

/* ---- the symbols of release 0.6 -------------------------------------------------------------- */

void goblin_options_init_v6(struct goblin_options *options)
{
    goblin_options_init_sized(options, GB_V6_OPTIONS_SIZE);
}

int goblin_options_check_v6(const struct goblin_options *options, struct goblin_error *error)
{
    return goblin_options_check_sized(options, error, GB_V6_OPTIONS_SIZE);
}

int goblin_open_v6(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error)
{
    return goblin_open_sized(out, options, error, GB_V6_OPTIONS_SIZE);
}

int goblin_check_v6(const struct goblin_check_options *options, struct goblin_check_result *result,
                    struct goblin_error *error)
{
    return goblin_check_sized(options, result, error, GB_FIRST_CHECK_OPTIONS_SIZE,
                              GB_V6_OPTIONS_SIZE, GB_FIRST_CHECK_RESULT_SIZE);
}

int goblin_resize_v6(const struct goblin_resize_options *options, struct goblin_error *error)
{
    return goblin_resize_sized(options, error, GB_V4_RESIZE_OPTIONS_SIZE, GB_V6_OPTIONS_SIZE);
}
