/*
 * Limits how often the log repeats that a connection fails. Each subject has a limit of its own, so
 * a noisy one hides no other.
 *
 * Threads: the owner's.
 */
#ifndef GB_CLUSTER_COMPLAINT_H
#define GB_CLUSTER_COMPLAINT_H

#include <stdbool.h>
#include <stdint.h>

#define GB_COMPLAINT_CHANGE_MS 5000  /* before another cause is logged, or a relapse */
#define GB_COMPLAINT_REPEAT_MS 60000 /* before the same cause is logged again */
#define GB_COMPLAINT_STRANGERS 16u

enum gb_complaint_state { GB_COMPLAINT_NONE, GB_COMPLAINT_STANDING, GB_COMPLAINT_WITHDRAWN };

/* About one subject. Zero it first. */
struct gb_complaint {
    enum gb_complaint_state state;
    int64_t logged_ms;
    uint64_t cause; /* a hash */
};

/* True: it is to be logged now. */
bool gb_complaint_raise(struct gb_complaint *complaint, const char *cause, int64_t now_ms);
/* True: the log's last word on the subject was a complaint. */
bool gb_complaint_withdraw(struct gb_complaint *complaint);
/* As gb_complaint_raise, where each text is a subject. Texts that find no room are dropped. */
bool gb_complaint_raise_among(struct gb_complaint complaints[GB_COMPLAINT_STRANGERS],
                              const char *text, int64_t now_ms);

#endif
