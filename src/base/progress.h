/*
 * Shows a progress line on standard error during long work, with a bar, the bytes done, the rate
 * and the time left.
 *
 * It prints nothing unless standard error is a terminal. Any thread may report progress. The first
 * thread to do so 200 ms or more after the last redraw draws the line, so no extra thread or lock
 * is needed.
 */
#ifndef GB_BASE_PROGRESS_H
#define GB_BASE_PROGRESS_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define GB_PROGRESS_LINE 256u

struct gb_progress {
    const char *label;
    uint64_t total_bytes; /* 0: unknown, so the bar and the time left are omitted */
    uint64_t start_ns;
    bool shown;
    _Atomic uint64_t done_bytes; /* relaxed, since it is only displayed */
    _Atomic uint64_t drawn_ns;   /* relaxed; the thread that updates it redraws the line */
};

/* Returns whether a progress line would be shown. If not, callers need not compute the total. */
bool gb_progress_visible(void);

void gb_progress_init(struct gb_progress *progress, const char *label, uint64_t total_bytes);

/* Adds `bytes` to the work done, and redraws the line if that is due. Threads: any. */
void gb_progress_add(struct gb_progress *progress, uint64_t bytes);

/* Like gb_progress_add, but sets the total of the work done so far. */
void gb_progress_show(struct gb_progress *progress, uint64_t done_bytes);

/* Erases the line. Call it before printing other text, and at the end. */
void gb_progress_clear(const struct gb_progress *progress);

/* Formats the line without control characters. Returns `line`. */
const char *gb_progress_format(char line[GB_PROGRESS_LINE], const struct gb_progress *progress,
                               uint64_t now_ns);

#endif
