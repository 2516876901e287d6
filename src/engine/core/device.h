/*
 * Reports errors of the drives, and derives from them whether the store can read and write.
 *
 * A failed read changes nothing stored. A checksum mismatch is logged, and only a cache drops the
 * object. A failed write abandons its segment. disk/outage.h describes how single errors become an
 * outage, and gc/health_probe.c how a health probe ends it.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DEVICE_H
#define GB_ENGINE_DEVICE_H

#include <stdatomic.h>
#include <stdint.h>

struct goblin;
struct gb_segment;

#define GB_DEVICE_LOGGED_WORDS 1024u

/* Kinds of log line that are rate-limited, because an intermittently failing drive repeats them. */
enum gb_device_lines { GB_LINES_OUTAGES, GB_LINES_WRITES, GB_LINES_KINDS };

/* The state that keeps device errors from flooding the log. */
struct gb_device_log {
    _Atomic bool damage_found; /* a segment was marked damaged since the cleaner last checked */
    struct {
        _Atomic int64_t since_ms;
        _Atomic unsigned count;
    } recent[GB_LINES_KINDS]; /* lines in the current minute; a race can miscount one line */
    /* A bitmap of the disk locations whose error has been logged, indexed by hash, so that repeated
     * reads of a damaged key do not fill the log. A collision suppresses a log line, but the error
     * is still counted. Accesses are relaxed. */
    _Atomic uint32_t logged[GB_DEVICE_LOGGED_WORDS];
};

/* Reports a failed write and abandons the segment. The caller writes its bytes elsewhere. */
void gb_device_write_failed(struct goblin *store, struct gb_segment *segment, uint64_t offset,
                            int error);
/* Reports a read that failed despite retries, and marks the drive for a health probe. */
void gb_device_read_failed(struct goblin *store, uint64_t place, int error);
/* Reports a value that was read but failed verification, and marks its segment as damaged. */
void gb_device_damaged(struct goblin *store, uint64_t place);
/* Records an error at this disk location. Returns false if one was recorded there before. */
bool gb_device_is_new_error(struct goblin *store, uint64_t place);

/* Counts a log line of that kind. Returns false if there have been too many within a minute. */
bool gb_device_may_log(struct goblin *store, enum gb_device_lines kind);

/* Returns whether some drive is neither missing nor retired, and not known to fail writes. */
bool gb_device_can_write(struct goblin *store);
/* Returns the error that currently makes reads fail, or 0. */
int gb_device_read_error(const struct goblin *store);
/* Returns the error that currently makes writes or syncs fail, or 0. Being full is not such an
 * error. `reserve` is the number of free segments that the caller may not use. */
int gb_device_write_error(struct goblin *store, uint32_t reserve);
/* Returns the error that keeps the cleaner from freeing segments, or 0 if the cleaner has merely
 * run out of garbage. */
int gb_device_cleaning_error(struct goblin *store, uint32_t reserve);

/* Returns the time for back-offs. That is the monotonic clock, except in a store without background
 * threads, whose owner runs their ticks: such a store uses its own clock. */
int64_t gb_device_now_ms(const struct goblin *store);

#endif
