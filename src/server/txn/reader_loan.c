/* Lends a loop's reader to a worker: see reader_loan.h. */
#include "server/txn/reader_loan.h"

#include <time.h>

#include "base/clock.h"

#define RUN_READS 16u /* posted reads before a loan, and reads that make one worth repeating */
#define LOAN_NS   1000000
#define STEP_NS   50000

enum { LENT = 1u << 0, IN_USE = 1u << 1 };

static void sleep_step(void)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = STEP_NS}, NULL);
}

void gb_reader_loan_offer(struct gb_reader_loan *loan, sem_t *worker)
{
    if (++loan->posted < RUN_READS) {
        (void)sem_post(worker);
        return;
    }
    const int64_t end_ns = gb_now_ns() + LOAN_NS;
    atomic_store(&loan->reads, 0);
    atomic_store(&loan->state, LENT);
    (void)sem_post(worker);
    unsigned reads = 0;
    unsigned before = 0;
    do {
        before = reads;
        sleep_step();
        reads = atomic_load(&loan->reads);
    } while (reads > before && gb_now_ns() < end_ns);
    atomic_fetch_and(&loan->state, IN_USE);
    while (atomic_load(&loan->state) != 0) {
        sleep_step();
    }
    loan->posted = reads >= RUN_READS ? RUN_READS : 0;
}

bool gb_reader_loan_enter(struct gb_reader_loan *loan)
{
    unsigned expected = LENT;
    return atomic_compare_exchange_strong(&loan->state, &expected, LENT | IN_USE);
}

void gb_reader_loan_leave(struct gb_reader_loan *loan)
{
    atomic_fetch_add(&loan->reads, 1);
    atomic_fetch_and(&loan->state, LENT);
}
