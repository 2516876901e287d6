/*
 * Limits how often a recurring warning, such as a failing connection, is logged. Each subject has
 * its own struct gb_warning and its own limit, so a noisy subject does not hide another.
 *
 * Threads: only the thread that owns the struct.
 */
#ifndef GB_CLUSTER_COMPLAINT_H
#define GB_CLUSTER_COMPLAINT_H

#include <stdbool.h>
#include <stdint.h>

/* The wait before logging another cause, or a cleared warning again. */
#define GB_COMPLAINT_CHANGE_MS 5000
#define GB_COMPLAINT_REPEAT_MS 60000 /* the wait before logging the same cause again */
#define GB_COMPLAINT_STRANGERS 16u

enum gb_complaint_state { GB_COMPLAINT_NONE, GB_COMPLAINT_STANDING, GB_COMPLAINT_WITHDRAWN };

/* The warning last logged about one subject. Initialize the struct with zeros. */
struct gb_complaint {
    enum gb_complaint_state state;
    int64_t logged_ms;
    uint64_t cause; /* the hash of the text of the cause */
};

/* Returns whether a warning with this cause should be logged now, and if so records it as
 * logged. */
bool gb_complaint_raise(struct gb_complaint *warning, const char *cause, int64_t now_ms);
/* Marks the problem as resolved. Returns true if a warning was active, so that the caller can log
 * the recovery. */
bool gb_complaint_withdraw(struct gb_complaint *warning);
/* Like gb_warning_raise, for subjects that have no struct of their own: each distinct text is a
 * subject, and takes a slot in `warnings` for GB_WARNING_REPEAT_MS. While all slots are taken,
 * returns false for new texts. */
bool gb_complaint_raise_among(struct gb_complaint warnings[GB_COMPLAINT_STRANGERS],
                              const char *text, int64_t now_ms);

#endif
