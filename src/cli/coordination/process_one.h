/*
 * Running as process 1 of a container. The kernel drops the signals for which that process has no
 * handler, and makes it the parent of every orphan.
 */
#ifndef GB_CLI_PROCESS_ONE_H
#define GB_CLI_PROCESS_ONE_H

/* In process 1, the signals that would end another process then end it with 128 plus their number,
 * and children are reaped. Threads: before the first one is started. */
void gb_process_one_prepare(void);

#endif
