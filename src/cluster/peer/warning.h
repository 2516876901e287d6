/*
 * Limits how often a recurring warning, such as a failing connection, is logged. Each subject has
 * its own struct gb_warning and its own limit, so a noisy subject does not hide another.
 *
 * Threads: only the thread that owns the struct.
 */
#ifndef GB_CLUSTER_WARNING_H
#define GB_CLUSTER_WARNING_H

#include <stdint.h>

/* The wait before logging another cause, or a cleared warning again. */
#define GB_WARNING_CHANGE_MS  5000
#define GB_WARNING_REPEAT_MS  60000 /* the wait before logging the same cause again */
#define GB_WARNING_TABLE_SIZE 16u

enum gb_warning_state { GB_WARNING_NONE, GB_WARNING_ACTIVE, GB_WARNING_CLEARED };

/* The warning last logged about one subject. Initialize the struct with zeros. */
struct gb_warning {
    enum gb_warning_state state;
    int64_t logged_ms;
    uint64_t cause_hash; /* the hash of the text of the cause */
};

/* Returns whether a warning with this cause should be logged now, and if so records it as
 * logged. */
bool gb_warning_raise(struct gb_warning *warning, const char *cause, int64_t now_ms);
/* Marks the problem as resolved. Returns true if a warning was active, so that the caller can log
 * the recovery. */
bool gb_warning_clear(struct gb_warning *warning);
/* Like gb_warning_raise, for subjects that have no struct of their own: each distinct text is a
 * subject, and takes a slot in `warnings` for GB_WARNING_REPEAT_MS. While all slots are taken,
 * returns false for new texts. */
bool gb_warning_raise_in_table(struct gb_warning warnings[GB_WARNING_TABLE_SIZE], const char *text,
                               int64_t now_ms);

#endif
