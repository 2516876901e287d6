/*
 * Empties one victim: moves or drops each of its records. empty.c describes the rules.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_EMPTY_H
#define GB_ENGINE_EMPTY_H

#include "engine/gc/victim.h"

/* The reason why a victim could not be emptied. */
enum gb_obstacle {
    GB_OBSTACLE_NONE,
    GB_OBSTACLE_CLEAR,     /* it holds a CLEAR that older segments of its lane still need */
    GB_OBSTACLE_BAD_BLOCK, /* some records cannot be read; the others have moved */
    GB_OBSTACLE_UNLISTED,  /* its list of records lacks some objects that were to be evicted */
    GB_OBSTACLE_READ,      /* a read failed, perhaps only temporarily */
    GB_OBSTACLE_SPACE,     /* there is no segment to move its records to */
    GB_OBSTACLE_MEMORY,    /* there is no memory for a move */
    GB_OBSTACLE_WRITE,     /* any other error of a move */
};

struct gb_emptying_result {
    enum gb_obstacle obstacle;
    int error;  /* for a caller that needs the segment; 0 only without an obstacle */
    bool moved; /* records were copied out of the victim */
};

/* Moves or drops everything in the victim, unless that has been done or is unnecessary. An eviction
 * by the watermark leaves most objects to gb_empty_evict_rest. `target` is the number of free
 * segments that the cleaner tries to maintain. */
struct gb_emptying_result gb_empty_victim(struct goblin *store, const struct gb_victim *victim,
                                          uint32_t target);

/* Finishes an eviction by the watermark. The records that were moved must have been synced. */
struct gb_emptying_result gb_empty_evict_rest(struct goblin *store, const struct gb_victim *victim,
                                              uint32_t target);

#endif
