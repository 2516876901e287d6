/*
 * Turns SIGINT and SIGTERM into a flag. A long measurement polls the flag, so that it can stop at
 * its next step and clean up.
 */
#ifndef GB_BENCH_INTERRUPT_H
#define GB_BENCH_INTERRUPT_H

/* Installs the handlers; from then on the two signals only set the flag. Threads: affects the whole
 * process. */
void gb_interrupt_catch(void);

/* Returns true if one of the two signals has been received. */
bool gb_interrupt_seen(void);

#endif
