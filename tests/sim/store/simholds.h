/*
 * The store simulator's tests of pins and held chunks. A *pin* is a handle that keeps one value
 * readable after its key has changed. A *held chunk* is a piece of a value that a reader keeps
 * after its delivery. simholds.c says what each must guarantee.
 */
#ifndef GB_SIM_SIMHOLDS_H
#define GB_SIM_SIMHOLDS_H

#include <goblin/reader.h>

#define SIMRUN_PINS 2u

struct simrun;

/* A value that is pinned. */
struct simpin {
    struct goblin_pin *pin; /* NULL: none */
    unsigned owners;
    unsigned key;
    uint32_t flags;
    uint64_t size;
    bool may_be_lost; /* a read may miss, because the store was short of space */
};

/* Each makes one random use of a pin, or of a held chunk. Returns false if a check has failed. */
bool simholds_step_pin(struct simrun *run, unsigned key);
bool simholds_step_chunk(struct simrun *run, unsigned key);
/* Releases all pins. Call this before the reader is destroyed. */
void simholds_release_all(struct simrun *run);

uint64_t simholds_pinned_segments(const struct simrun *run);
/* Lets the present pins miss from now on. Call this when the store is so short of space that it may
 * take their segments away. */
void simholds_allow_losses(struct simrun *run);

#endif
