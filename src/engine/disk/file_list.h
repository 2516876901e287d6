/*
 * The list of segment files that must exist, in the second block of each drive's STATE.
 *
 * Segment files are created on demand, so a missing one looks like one that was never needed. A
 * clean checkpoint tells them apart; this list does so after a crash or without a checkpoint. A
 * file is listed only after it has been synced, and is taken off the list before it is removed.
 *
 * Threads: the cleaner, or whoever opens or closes the store.
 */
#ifndef GB_ENGINE_FILE_LIST_H
#define GB_ENGINE_FILE_LIST_H

#include "engine/disk/segment.h"

enum gb_file_listing { GB_FILE_UNLISTED, GB_FILE_SYNCED, GB_FILE_LISTED };

/* Marks the segments that the last writable open has listed. Before the next epoch begins.
 * Returns 0 or the error of a read. */
int gb_file_list_read(struct gb_segments *segments);

/* Writes the list of a new epoch. It leaves out the files that are missing. */
void gb_file_list_begin(struct gb_segments *segments);

/* Adds the files that have been synced since. A failure leaves them for the next call. */
int gb_file_list_update(struct gb_segments *segments);

/* Before the segment's file is removed. Nobody may sync the segment any more. */
void gb_file_list_remove(struct gb_segments *segments, struct gb_segment *segment);

#endif
