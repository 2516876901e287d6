/*
 * A bounded queue of log lines, for threads that must not block on a file. The queue's own thread,
 * started with the first line, writes them in order.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_LOG_QUEUE_H
#define GB_SERVER_LOG_QUEUE_H

#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

struct gb_limits;
struct gb_log_chunk;

/* `reported` is the number of lost lines that the bytes report. */
typedef void (*gb_log_write_fn)(void *file, const char *bytes, size_t len, uint64_t reported);

enum gb_log_queue_state { GB_LOG_QUEUE_UNUSED, GB_LOG_QUEUE_RUNNING, GB_LOG_QUEUE_ENDING };

struct gb_log_queue {
    gb_log_write_fn write;
    struct gb_limits *limits;
    pthread_mutex_t lock; /* guards the fields below; a leaf lock */
    pthread_cond_t filled;
    pthread_t thread;
    enum gb_log_queue_state state;
    struct gb_log_chunk *first;
    struct gb_log_chunk **last;
    size_t bytes;
};

/* A long queue takes spare memory from `limits`, unless that is NULL. */
void gb_log_queue_init(struct gb_log_queue *queue, gb_log_write_fn write, struct gb_limits *limits);

/* Writes the remaining lines, stops the thread and destroys the queue. */
void gb_log_queue_fini(struct gb_log_queue *queue);

/* Queues a copy of the bytes. Returns false, and drops them, if the queue is full or memory is
 * short. */
bool gb_log_queue_add(struct gb_log_queue *queue, void *file, const char *bytes, size_t len,
                      uint64_t reported);

#endif
