/* Failed writes, drives that refuse writes, and a file system that others fill. */
#ifndef GB_SIM_SIMFAULTS_H
#define GB_SIM_SIMFAULTS_H

#include <goblin/goblin.h>

#include "base/rng.h"

struct simrun;

/* What the disk does in a life besides what simrun.c draws. */
struct simfaults {
    struct gb_rng rng;
    bool fails_more;   /* it is a disk that fails several writes in a life */
    bool fills;        /* its file system is filled by others now and then */
    bool full;         /* now */
    bool was_full;     /* in this life */
    bool lacked_files; /* in this life, an outage kept files from being created */
    bool lost_reserve; /* in this life, it was filled right after preallocation had failed */
    bool refuses;      /* one of its drives takes no writes now and then */
    bool refusing;     /* now */
    bool has_refused;  /* in this life */
    bool writes_alone; /* nothing but writes fails in this life */
    unsigned left;     /* writes still to fail in it */
    uint64_t told;     /* failures that there are once the one that was ordered has come */
};

/* `reserves`: the file system can. */
void simfaults_init(struct simrun *run, bool reserves);
/* A life begins, an operation of it, and its end. */
void simfaults_begin(struct simrun *run);
void simfaults_step(struct simrun *run);
void simfaults_end(struct simrun *run);
/* What has failed in this life can go elsewhere, and no drive has been given up for it: no writer
 * hears of it. */
bool simfaults_bearable(struct simrun *run);
/* Each lane's deletes have a segment: of the reserve, or that a cache can empty. */
bool simfaults_deletes_fit(struct simrun *run);
/* Writes have failed and may still: what a cache evicts, it cannot record on the drive. */
bool simfaults_given_up(const struct simrun *run);
/* All that has been acknowledged has this durability, but for that. */
void simfaults_all_durable(struct simrun *run, bool given_up, enum goblin_durability durability);
/* What the store may say about it. */
bool simfaults_explain(const struct simrun *run, const char *line);

#endif
