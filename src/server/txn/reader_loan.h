/*
 * Lends a loop's reader to a worker for a run of reads from RAM.
 *
 * Problem: A read that a worker posts waits for an iteration of the loop. On a busy loop, a
 * transaction with thousands of reads would hold its locks for seconds.
 *
 * Method: After a run of posted reads the loop sleeps, and the worker uses the reader itself. The
 * loop continues after a millisecond, or as soon as the worker stops reading.
 *
 * Invariants: The loop is asleep between gb_reader_loan_enter and gb_reader_loan_leave. The worker
 * starts no device read.
 */
#ifndef GB_SERVER_READER_LOAN_H
#define GB_SERVER_READER_LOAN_H

#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>

/* A zeroed struct has lent nothing. */
struct gb_reader_loan {
    _Atomic unsigned state;
    _Atomic unsigned reads; /* of the worker, in the current loan */
    unsigned posted;        /* reads since the last loan that gained too little */
};

/* On the loop, after a posted read from RAM: wakes the worker, and may lend it the reader. */
void gb_reader_loan_offer(struct gb_reader_loan *loan, sem_t *worker);

/* On the worker: returns whether it may use the reader, until gb_reader_loan_leave. */
bool gb_reader_loan_enter(struct gb_reader_loan *loan);
void gb_reader_loan_leave(struct gb_reader_loan *loan);

#endif
