/* The sizes that the extensible structs had when each symbol that takes them was released. */
#ifndef GB_ENGINE_SIZES_H
#define GB_ENGINE_SIZES_H

#include "engine/util/native.h"

/* The size of a struct when its last field was `last` and its alignment that of `widest`. */
#define GB_SIZE_THROUGH(name, last, widest)                                                        \
    ((offsetof(struct name, last) + sizeof(((struct name *)0)->last) + alignof(widest) - 1) /      \
     alignof(widest) * alignof(widest))

#define GB_FIRST_OPTIONS_SIZE        GB_SIZE_THROUGH(goblin_options, clock_arg, uint64_t)
#define GB_FIRST_PUT_OPTIONS_SIZE    GB_SIZE_THROUGH(goblin_put_options, nowait, uint64_t)
#define GB_FIRST_AMENDMENT_SIZE      GB_SIZE_THROUGH(goblin_amendment, nowait, uint64_t)
#define GB_FIRST_INFO_SIZE           GB_SIZE_THROUGH(goblin_info, accesses, uint64_t)
#define GB_FIRST_READER_OPTIONS_SIZE GB_SIZE_THROUGH(goblin_reader_options, threads, unsigned)
#define GB_FIRST_REQUEST_SIZE        GB_SIZE_THROUGH(goblin_request, internal, uint64_t)
#define GB_FIRST_CHANGE_SIZE         GB_SIZE_THROUGH(goblin_change, version, uint64_t)
#define GB_FIRST_RANGE_SIZE          GB_SIZE_THROUGH(goblin_range, reverse, size_t)
#define GB_FIRST_STATS_SIZE          GB_SIZE_THROUGH(goblin_stats, warming, uint64_t)
#define GB_FIRST_CHECK_OPTIONS_SIZE  GB_SIZE_THROUGH(goblin_check_options, arg, size_t)
#define GB_FIRST_CHECK_RESULT_SIZE   GB_SIZE_THROUGH(goblin_check_result, read_errors, uint64_t)

/* Sizes for the calls that release 0.2 introduced. */
#define GB_SECOND_OPTIONS_SIZE        GB_SIZE_THROUGH(goblin_options, max_downtime_ms, uint64_t)
#define GB_FIRST_BACKUP_OPTIONS_SIZE  GB_SIZE_THROUGH(goblin_backup_options, rate_bytes_s, uint64_t)
#define GB_FIRST_RESTORE_OPTIONS_SIZE GB_SIZE_THROUGH(goblin_restore_options, reserved, uint64_t)
#define GB_FIRST_BACKUP_RESULT_SIZE   GB_SIZE_THROUGH(goblin_backup_result, unreadable, uint64_t)
#define GB_FIRST_RESIZE_OPTIONS_SIZE  GB_SIZE_THROUGH(goblin_resize_options, reserved, size_t)

/* Sizes for the symbols that end in _v4. */
#define GB_V4_OPTIONS_SIZE        GB_SIZE_THROUGH(goblin_options, record_bytes, uint64_t)
#define GB_V4_STATS_SIZE          GB_SIZE_THROUGH(goblin_stats, packed_index, uint64_t)
#define GB_V4_RESIZE_OPTIONS_SIZE (offsetof(struct goblin_resize_options, result) + sizeof(void *))

/* Sizes for the symbols that release 0.5 introduced. */
#define GB_V5_STATS_SIZE         GB_SIZE_THROUGH(goblin_stats, memory_fill_permille, uint64_t)
#define GB_FIRST_HIT_REPORT_SIZE GB_SIZE_THROUGH(goblin_hit_report, reserved, uint64_t)

/* Sizes for the symbols that end in _v6. */
#define GB_V6_OPTIONS_SIZE GB_SIZE_THROUGH(goblin_options, spare, uint64_t)

#endif
