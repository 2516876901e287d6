/*
 * Three kinds of disk faults for the store simulator (simrun.h): several failed writes in a row, a
 * drive that refuses all writes for a while, and a file system that other programs fill.
 *
 * simrun.c calls these functions to inject the faults. The simulator's checks call them to learn
 * which errors and losses the faults excuse. A *life* is the time from one open of the store to its
 * close or crash.
 */
#ifndef GB_SIM_SIMFAULTS_H
#define GB_SIM_SIMFAULTS_H

#include <goblin/goblin.h>

#include "base/rng.h"

struct simrun;

/* The faults that this seed has, besides those that simrun.c draws, and their state. */
struct simfaults {
    struct gb_rng rng;
    bool fails_more;   /* this seed fails several writes in a life */
    bool fills;        /* this seed lets others fill the file system now and then */
    bool full;         /* the file system is full now */
    bool was_full;     /* it has been full in this life */
    bool lacked_files; /* in this life, an outage kept files from being created */
    bool lost_reserve; /* in this life, it filled right after preallocation had failed */
    bool refuses;      /* this seed lets a drive refuse writes now and then */
    bool refusing;     /* a drive refuses writes now */
    bool has_refused;  /* a drive has refused writes in this life */
    bool writes_alone; /* nothing but writes fails in this life */
    unsigned left;     /* the writes that are still to fail in this life */
    uint64_t told;     /* the count of failures once the scheduled one has happened */
};

/* Draws the seed's kinds of faults. `reserves` says whether the file system can preallocate space;
 * only then is it ever filled. */
void simfaults_init(struct simrun *run, bool reserves);
/* Call these at the start of a life, for each of its operations, and at its end. */
void simfaults_begin(struct simrun *run);
void simfaults_step(struct simrun *run);
void simfaults_end(struct simrun *run);
/* Returns whether the store must hide this life's failed writes from its callers. That is so if the
 * data can be written elsewhere, and too few writes have failed for the store to give up a
 * drive. */
bool simfaults_bearable(struct simrun *run);
/* Returns whether deletes must succeed even in a full store. That is so if each lane (one of the
 * parallel logs) can get a segment for them: from the reserve, or one that a cache can empty. */
bool simfaults_deletes_fit(struct simrun *run);
/* Returns whether writes have failed and may still fail, so that a cache may have been unable to
 * record its evictions on the drive. */
bool simfaults_given_up(const struct simrun *run);
/* Notes in the model that all acknowledged changes now have this durability. With `given_up`, the
 * result of simfaults_given_up, evictions are excepted. */
void simfaults_all_durable(struct simrun *run, bool given_up, enum goblin_durability durability);
/* Returns whether a full file system explains this line of the store's log. */
bool simfaults_explain(const struct simrun *run, const char *line);

#endif
