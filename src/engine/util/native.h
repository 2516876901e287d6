/*
 * The implementations of the public calls that take extensible structs (ADR 26). They expect the
 * *native* struct layouts, those of this build of the library; abi/sized.c converts the structs of
 * callers that were built for other releases. Each function behaves like the goblin_ call of the
 * same name, and is defined in the layer that does the work.
 */
#ifndef GB_ENGINE_NATIVE_H
#define GB_ENGINE_NATIVE_H

#include <goblin/batch.h>
#include <goblin/check.h>
#include <goblin/eviction.h>
#include <goblin/hit_ratio.h>
#include <goblin/reader.h>
#include <goblin/scan.h>
#include <goblin/stats.h>
#include <goblin/writer.h>

int gb_native_options_check(const struct goblin_options *options, struct goblin_error *error);
int gb_native_open(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error);
int gb_native_put(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
                  const struct goblin_put_options *options, uint64_t *version);
int gb_native_delete(struct goblin *store, struct goblin_slice key,
                     const struct goblin_put_options *options);
int gb_native_amend(struct goblin *store, struct goblin_slice key,
                    const struct goblin_amendment *amendment, struct goblin_info *before);
int gb_native_stat(struct goblin *store, struct goblin_slice key, struct goblin_info *info);
int gb_native_reader_create(struct goblin_reader **out, struct goblin *store,
                            const struct goblin_reader_options *options);
int gb_native_load(struct goblin_reader *reader, struct goblin_slice key,
                   struct goblin_buffer *buffer, struct goblin_info *info,
                   struct goblin_buffer *meta);
int gb_native_fetch(struct goblin *store, struct goblin_slice key, struct goblin_buffer *buffer,
                    struct goblin_info *info, struct goblin_buffer *meta);
int gb_native_writer_begin(struct goblin_writer **out, struct goblin *store,
                           struct goblin_slice key, uint64_t size,
                           const struct goblin_put_options *options);
int gb_native_batch_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                           enum goblin_durability durability, size_t *which);
int gb_native_batch_try_commit(struct goblin *store, struct goblin_change *changes, size_t count,
                               size_t *which);
int gb_native_scan(struct goblin *store, const struct goblin_range *range, goblin_iterate_fn visit,
                   void *arg);
int gb_native_scan_values(struct goblin_reader *reader, const struct goblin_range *range,
                          unsigned flags, goblin_scan_fn visit, void *arg);
void gb_native_stats(struct goblin *store, struct goblin_stats *stats);
void gb_native_hit_report(struct goblin *store, struct goblin_hit_report *report);
int gb_native_check(const struct goblin_check_options *options, struct goblin_check_result *result,
                    struct goblin_error *error);

/* Requests are not converted, because the library keeps pointers to them. A request may therefore
 * end after its field `internal`. The requests of gb_native_get_many are `stride` bytes apart. */
int gb_native_submit(struct goblin_reader *reader, struct goblin_request *request);
int gb_native_submit_pinned(struct goblin_reader *reader, struct goblin_request *request,
                            const struct goblin_pin *pin);
int gb_native_get(struct goblin_reader *reader, struct goblin_request *request);
int gb_native_get_many(struct goblin_reader *reader, struct goblin_request *requests, size_t count,
                       int *results, size_t stride);

/* Returns descriptions of the fields of struct goblin_stats, in order, and their *count. */
const struct goblin_stats_field *gb_native_stats_fields(size_t *count);

#endif
