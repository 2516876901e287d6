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
/* The same for a thread that may run scripts, whose limits of depth assume a stack of 8 MiB. It
 * gets that much even if the process's default is smaller, as under `ulimit -s unlimited`. */
int gb_thread_start_deep(pthread_t *thread, const char *name, void *(*work)(void *), void *arg);

#endif
