/* The simulator's pins and held chunks: see simholds.c. */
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
    bool may_be_lost; /* the store has been short of space since */
};

/* One random use of a pin, or of a held chunk. False: a promise was broken. */
bool simholds_step_pin(struct simrun *run, unsigned key);
bool simholds_step_chunk(struct simrun *run, unsigned key);
/* Call this before the reader is destroyed. */
void simholds_release_all(struct simrun *run);

uint64_t simholds_pinned_segments(const struct simrun *run);
/* The store is so short of space that it may take segments away from the present pins. */
void simholds_allow_losses(struct simrun *run);

#endif
