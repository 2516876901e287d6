/*
 * The list of segment files that must exist, kept in the second block of each drive's file STATE.
 *
 * Segment files are created on demand, so a lost file looks like one that was never needed. The
 * checkpoint of a clean close distinguishes the two; this list does so after a crash or without a
 * checkpoint. A file is added to the list only after it has been synced, and is taken off the list
 * before it is removed.
 *
 * Threads: the cleaner, or the thread that opens or closes the store.
 */
#ifndef GB_ENGINE_FILE_LIST_H
#define GB_ENGINE_FILE_LIST_H

#include "engine/disk/segment.h"

/* The state of a segment's file: not in the list; synced and waiting to be added; or in the
 * list. */
enum gb_file_listing { GB_FILE_UNLISTED, GB_FILE_SYNCED, GB_FILE_LISTED };

/* Notes in each segment whether the last writable run's list requires its file. Call it before
 * the next epoch begins. Returns 0 or the error of a read. */
int gb_file_list_read(struct gb_segments *segments);

/* Writes the list for a new epoch, leaving out the files that are missing. */
void gb_file_list_begin(struct gb_segments *segments);

/* Adds the files that have been synced since the list was last written. After an error, the next
 * call tries them again. */
int gb_file_list_update(struct gb_segments *segments);

/* Durably takes the segment off the list. Call it before removing the segment's file, when no
 * thread can sync the segment any more. After an error the file must stay. */
int gb_file_list_remove(struct gb_segments *segments, struct gb_segment *segment);

#endif
