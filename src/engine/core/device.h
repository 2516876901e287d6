/*
 * Errors of the drives: how they are reported, and what they mean for the whole store.
 *
 * A failed read changes nothing stored. A checksum mismatch is logged, and only a cache drops the
 * object. A failed write abandons its segment. disk/outage.h tells how single errors become an
 * outage, and gc/trial.c how it ends.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DEVICE_H
#define GB_ENGINE_DEVICE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct goblin;
struct gb_segment;

#define GB_DEVICE_LOGGED_WORDS 1024u

/* Lines that a drive which fails now and then would cause again and again. */
enum gb_device_lines { GB_LINES_OUTAGES, GB_LINES_WRITES, GB_LINES_KINDS };

struct gb_device_log {
    _Atomic bool found_damage; /* since the cleaner last looked */
    struct {
        _Atomic int64_t since_ms;
        _Atomic unsigned count;
    } recent[GB_LINES_KINDS]; /* a race costs a line */
    /* A bit for each place that was logged, by its hash, so that keys that are read again and again
     * do not fill the log. A collision costs a line, but no count. Relaxed. */
    _Atomic uint32_t logged[GB_DEVICE_LOGGED_WORDS];
};

/* A write failed: the segment is abandoned, and the caller writes its bytes elsewhere. */
void gb_device_write_failed(struct goblin *store, struct gb_segment *segment, uint64_t offset,
                            int error);
/* A read failed, also when it was repeated. */
void gb_device_read_failed(struct goblin *store, uint64_t place, int error);
/* A value was read and is wrong. */
void gb_device_damaged(struct goblin *store, uint64_t place);
/* Returns false if an error at this place was logged before. */
bool gb_device_is_news(struct goblin *store, uint64_t place);

/* Counts a line of that kind. False: there have been too many within a minute. */
bool gb_device_may_log(struct goblin *store, enum gb_device_lines kind);

/* Whether some drive is neither missing nor retired, and not known to fail writes. */
bool gb_device_can_write(struct goblin *store);
/* The error that makes reads fail at present, or 0. */
int gb_device_read_error(const struct goblin *store);
/* The error that makes writes or syncs fail at present, or 0. A full store has none. */
int gb_device_write_error(struct goblin *store, uint32_t reserve);
/* The error that keeps the cleaner from freeing segments, or 0 if it is only out of garbage. */
int gb_device_cleaning_error(struct goblin *store, uint32_t reserve);

/* The time for back-offs: monotonic, but the store's clock if its owner runs the rounds. */
int64_t gb_device_now_ms(const struct goblin *store);

#endif
