/*
 * Support for running as process 1 of a container. The kernel discards the signals for which
 * process 1 has no handler, and makes it the parent of every orphan.
 */
#ifndef GB_CLI_PROCESS_ONE_H
#define GB_CLI_PROCESS_ONE_H

/* Does nothing unless this is process 1. There, makes the signals that would terminate any other
 * process exit with 128 plus their number, and has the kernel reap children.
 * Threads: call it before any other thread starts. */
void gb_process_one_prepare(void);

#endif
