/*
 * The history of the metrics that the server's status page shows as charts. The server takes a
 * sample every five seconds and keeps the last five minutes, so that the page opens with its charts
 * filled.
 *
 * Threads: one thread takes the samples, and any thread may print them.
 */
#ifndef GB_SERVER_HISTORY_H
#define GB_SERVER_HISTORY_H

#include <stdio.h>

struct gb_context;
struct gb_history;

/* Returns NULL if there is no memory. */
struct gb_history *gb_history_create(void);
void gb_history_destroy(struct gb_history *history);

/* Takes a sample, unless the last one is recent. Call it about once a second. */
void gb_history_update(struct gb_history *history, const struct gb_context *context);

/* Prints a line for each metric: its name as in /metrics, and then its value in each sample, the
 * oldest first. An example is "goblin_puts_total 120 135 170". The first line has the uptime of
 * each sample. The latency histogram counts all gets together: from RAM, from disk, and misses. */
void gb_history_print(struct gb_history *history, FILE *out);

#endif
