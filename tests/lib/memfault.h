/*
 * Memory that runs out when a test says so. The fault loops link copies of engine, server and
 * base in which every call that takes memory, or a thread, of the system (memfault.syms)
 * goes through here; nothing else in the program does, the simulated disk included.
 *
 * Threads: what gb_memfault_arm arms and counts is the calling thread's, so background threads of a
 * store neither disturb the count nor meet the fault. Of a server's threads gb_memfault_arm_others
 * counts the calls together.
 */
#ifndef GB_TESTS_MEMFAULT_H
#define GB_TESTS_MEMFAULT_H

#include <stdbool.h>
#include <stdint.h>

/* The nth call from now (1: the next) fails, once. */
void gb_memfault_arm(uint64_t nth);

/* No longer. Whether it has failed. */
bool gb_memfault_disarm(void);

/* The nth call of all threads but this one fails, once; `stays`: and so do all that come after. */
void gb_memfault_arm_others(uint64_t nth, bool stays);

/* No longer. How many calls there were: as many as `nth`, or more, if one has failed. */
uint64_t gb_memfault_disarm_others(void);

/* Which faults a loop tries: the first, then every `step`-th (under a sanitizer every
 * `sanitized_step`-th), at an offset that the seed chooses. GOBLIN_FAULT_FIRST and
 * GOBLIN_FAULT_STEP override that. Prints the choice if it leaves faults out. */
struct gb_memfault_steps {
    uint64_t first;
    uint64_t second;
    uint64_t step;
};
struct gb_memfault_steps gb_memfault_steps(uint64_t step, uint64_t sanitized_step);

/* The fault to try after the nth. */
uint64_t gb_memfault_next(const struct gb_memfault_steps *tried, uint64_t nth);

#endif
