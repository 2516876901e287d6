/* The released symbols that the public headers name only in asm labels. */
#ifndef GB_ENGINE_RELEASED_H
#define GB_ENGINE_RELEASED_H

#include <goblin/check.h>
#include <goblin/resize.h>
#include <goblin/stats.h>

void goblin_options_init_v4(struct goblin_options *options);
int goblin_options_check_v4(const struct goblin_options *options, struct goblin_error *error);
int goblin_open_v4(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error);
void goblin_stats_v4(struct goblin *store, struct goblin_stats *stats);
const struct goblin_stats_field *goblin_stats_fields_v4(size_t *count);
int goblin_check_v4(const struct goblin_check_options *options, struct goblin_check_result *result,
                    struct goblin_error *error);
int goblin_resize_v4(const struct goblin_resize_options *options, struct goblin_error *error);

void goblin_stats_v5(struct goblin *store, struct goblin_stats *stats);
const struct goblin_stats_field *goblin_stats_fields_v5(size_t *count);

void goblin_options_init_v6(struct goblin_options *options);
int goblin_options_check_v6(const struct goblin_options *options, struct goblin_error *error);
int goblin_open_v6(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error);
int goblin_check_v6(const struct goblin_check_options *options, struct goblin_check_result *result,
                    struct goblin_error *error);
int goblin_resize_v6(const struct goblin_resize_options *options, struct goblin_error *error);

#endif
