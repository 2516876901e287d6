/*
 * What a store has done and what it holds. Counters only grow from open; gauges are as of now.
 * Both come from one list, so that a program can print them all without knowing them.
 *
 * Every object that was there at open or put since is either there now or counted once by the
 * reason for its removal: objects at open + puts = objects + the sum of left_*, except left_drive,
 * which counts what opening did not find.
 */
#ifndef GOBLIN_STATS_H
#define GOBLIN_STATS_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Every statistic in the order of struct goblin_stats, as COUNTER(name, help) or GAUGE(name, help).
 * A new one of either kind goes at the end of this list: the two below are closed. */
#define GOBLIN_STATS(COUNTER, GAUGE)                                                               \
    GOBLIN_FIRST_COUNTERS(COUNTER)                                                                 \
    GOBLIN_FIRST_GAUGES(GAUGE)                                                                     \
    COUNTER(values_reverted, "damaged records discarded at open, uncovering an older value")       \
    COUNTER(crash_dropped, "objects dropped at open because a crash lost a change to them")        \
    COUNTER(downtime_dropped, "objects dropped at open because the cache was down too long")       \
    GAUGE(downtime_ms, "how long a cache was down before this open, at most; 0: unknown")          \
    COUNTER(damage_at_open, "damage found at open that may have cost objects beyond left_drive")   \
    GAUGE(restore_unfinished, "1 while the store holds part of a restore")                         \
    GAUGE(store_mode, "1 in store or volatile mode, 0 for a cache")                                \
    GAUGE(disk_fill_permille, "disk space that puts cannot use; at 1000 store mode refuses them")  \
    COUNTER(misses_expired, "first misses of keys that had recently expired")                      \
    COUNTER(misses_cleared, "first misses of keys that had recently been cleared")                 \
    GAUGE(reads_failing, "1 while a drive fails reads; it is probed until it recovers")            \
    GAUGE(writes_failing, "1 while errors prevent writes or syncs; 0 if the store is just full")   \
    COUNTER(expired_at_open, "objects that had expired when the store was opened")                 \
    GAUGE(packed_index, "1 with the packed index, 0 with the hashed one")                          \
    GAUGE(memory_fill_permille, "memory for keys in use; near 1000 they are refused or evicted")   \
    GAUGE(volatile_mode, "1 in volatile mode, in which store_mode is 1 too")                       \
    GAUGE(lasting_objects, "objects that the store's mode does not allow it to evict")             \
    GAUGE(lasting_bytes, "the part of live_bytes that belongs to lasting_objects")                 \
    COUNTER(tables_evicted, "hidden tables of large collections among the evicted objects")

/* Those of one kind, as X(name, help). */
#define GOBLIN_COUNTERS(X) GOBLIN_STATS(X, GOBLIN_STATS_SKIP)
#define GOBLIN_GAUGES(X)   GOBLIN_STATS(GOBLIN_STATS_SKIP, X)
#define GOBLIN_STATS_SKIP(name, help)

#define GOBLIN_FIRST_COUNTERS(X)                                                                   \
    X(gets, "get requests")                                                                        \
    X(hits, "gets that found their object")                                                        \
    X(hits_resident, "hits served entirely from RAM")                                              \
    X(misses, "gets that found no object")                                                         \
    X(get_bytes, "value bytes returned")                                                           \
    X(get_resident_bytes, "value bytes returned from RAM")                                         \
    X(puts, "values stored")                                                                       \
    X(put_bytes, "value and metadata bytes stored")                                                \
    X(put_key_bytes, "key bytes stored")                                                           \
    X(puts_refused, "puts whose condition was not met")                                            \
    X(puts_delayed, "puts throttled by garbage collection")                                        \
    X(would_wait, "non-blocking writes refused because they would have blocked")                   \
    X(deletes, "objects deleted")                                                                  \
    X(batches, "batches committed; their puts and deletes are also counted")                       \
    X(amends, "metadata updates: expiry, flags, version or marks")                                 \
    X(device_reads, "device reads, including those at open")                                       \
    X(device_read_bytes, "bytes read from the device")                                             \
    X(device_writes, "device writes, including internal ones")                                     \
    X(device_write_bytes, "bytes written to the device, including summaries and checkpoints")      \
    X(device_syncs, "fdatasync calls, including internal ones")                                    \
    X(read_errors, "device reads that failed")                                                     \
    X(write_errors, "device writes that failed")                                                   \
    X(blocks_rescued, "failed write blocks whose records were rewritten elsewhere")                \
    X(streams_rescued, "times a stream's data was moved out of a failing segment")                 \
    X(checksum_errors, "checksum mismatches")                                                      \
    X(drive_trials, "health probes of retired drives")                                             \
    X(drive_returns, "health probes that returned a drive to service")                             \
    X(headers_by_copy, "segments with one unreadable header, read from the other")                 \
    X(promotions, "objects made fully resident")                                                   \
    X(promotions_refused, "promotions refused as worth less than what they would displace")        \
    X(arena_moved_bytes, "bytes moved to free RAM")                                                \
    X(segments_reclaimed, "segments freed")                                                        \
    X(reinserted_bytes, "bytes rewritten by garbage collection")                                   \
    X(left_overwritten, "objects replaced by a newer value")                                       \
    X(left_deleted, "objects deleted by request")                                                  \
    X(left_cleared, "objects removed by clearing the store")                                       \
    X(left_expired, "objects dropped after their expiry")                                          \
    X(left_disk, "objects evicted for lack of disk")                                               \
    X(left_ram, "objects evicted for lack of RAM")                                                 \
    X(left_bad, "objects that a cache dropped because of damage")                                  \
    X(left_drive, "objects known to be lost with a drive or segment")                              \
    X(left_admission, "objects dropped from RAM that were never written to disk")                  \
    X(admission_refused, "values kept in RAM only")                                                \
    X(admission_written, "RAM-only values written to disk after a read")                           \
    X(admission_rejected, "values refused because the write budget was spent")                     \
    X(checkpoints, "checkpoints written")

#define GOBLIN_FIRST_GAUGES(X)                                                                     \
    X(objects, "objects in the index, including expired ones not yet removed")                     \
    X(ordered_keys, "keys in the ordered set; 0 until it is built")                                \
    X(ram_only_objects, "objects in RAM only, not on disk")                                        \
    X(write_budget_left_bytes, "bytes left in the write budget")                                   \
    X(live_bytes, "disk bytes of live records")                                                    \
    X(disk_bytes, "disk bytes the store may use")                                                  \
    X(live_user_bytes, "bytes of live keys, metadata and values")                                  \
    X(disk_used_bytes, "disk bytes of used segments, checkpoint, superblock and heads")            \
    X(disk_file_bytes, "disk_used_bytes plus the files of free segments")                          \
    X(write_amplification_permille, "device bytes written per 1000 bytes put, keys included")      \
    X(space_amplification_permille, "disk_used_bytes per 1000 live_user_bytes")                    \
    X(segments, "total segments")                                                                  \
    X(segments_free, "free segments")                                                              \
    X(segments_failing, "segments with device errors, not yet emptied")                            \
    X(segments_lost, "segments on missing drives, or set aside after errors")                      \
    X(drives, "drives the store was created with")                                                 \
    X(drives_missing, "missing drives")                                                            \
    X(drives_retired, "drives not written to until a health probe succeeds")                       \
    X(memory_budget_bytes, "the configured memory limit")                                          \
    X(memory_used_bytes, "total memory in use by the library")                                     \
    X(memory_arena_bytes, "memory of arena blocks in use")                                         \
    X(memory_index_bytes, "memory of the index")                                                   \
    X(memory_ordered_bytes, "memory of the ordered key set")                                       \
    X(memory_write_bytes, "memory of write blocks")                                                \
    X(memory_read_bytes, "memory of read buffers")                                                 \
    X(memory_other_bytes, "memory of segment tables and the cleaner's buffers")                    \
    X(arena_live_bytes, "bytes of live items in the arena")                                        \
    X(arena_capacity_bytes, "bytes the arena may use at the index's current size")                 \
    X(resident_bytes, "value bytes in RAM")                                                        \
    X(pinned_blocks, "arena blocks pinned by readers")                                             \
    X(warming, "1 while heads are being read back after open")

struct goblin_stats {
#define GOBLIN_X(name, help) uint64_t name;
    GOBLIN_STATS(GOBLIN_X, GOBLIN_X)
#undef GOBLIN_X
};

/* A consistent enough snapshot: each number is exact at some moment of the call. */
void goblin_stats(struct goblin *store, struct goblin_stats *stats);

struct goblin_stats_field {
    const char *name;
    const char *help;
    size_t offset; /* of the uint64_t in struct goblin_stats */
    bool counter;
};

/* The fields of struct goblin_stats, in order; *count is their number. Static. */
const struct goblin_stats_field *goblin_stats_fields(size_t *count);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

void goblin_stats_sized(struct goblin *store, struct goblin_stats *stats, size_t stats_size);
const struct goblin_stats_field *goblin_stats_fields_sized(size_t *count, size_t stats_size);

#ifdef __cplusplus
}
#endif

#endif
