/*
 * Starts the threads of the library and the server. They block signals, which leaves signal
 * handling to the application's own threads. They also have names, which tools such as `top -H` and
 * `perf` show.
 */
#ifndef GB_BASE_THREAD_H
#define GB_BASE_THREAD_H

#include <pthread.h>

/* Starts a thread that runs work(arg). `name` has at most 15 characters. Returns 0 or a negative
 * errno. */
int gb_thread_start(pthread_t *thread, const char *name, void *(*work)(void *), void *arg);

#endif
