/* Declarations shared by batches.c and batches_recover.c. */
#ifndef GB_ENGINE_BATCHES_INTERNAL_H
#define GB_ENGINE_BATCHES_INTERNAL_H

#include "engine/disk/segment.h"
#include "engine/log/batches.h"

/* A failed batch whose VOID records have not all been appended. Unrelated to pending.h. */
struct gb_pending {
    uint64_t batch;
    uint32_t lanes; /* a bit for each lane that still needs a VOID */
    /* To its predecessor (order.h), or 0. If that were settled first, recovery would no longer
     * notice that it is missing, and accept this batch. */
    uint32_t distance;
};

/* A batch member that recovery found in the log. */
struct gb_seen {
    uint64_t batch;
    uint32_t members; /* this and the next as in the record */
    uint32_t member;
    uint32_t lane;
    bool is_accepted; /* this and the next are set once its batch has been counted */
    bool is_incomplete;
};

/* Returns the element for `batch`, or NULL. The list must be sorted. */
const struct gb_reject *gb_rejects_find(const struct gb_rejects *rejects, uint64_t batch);
/* Makes space for one more element. Returns 0 or -ENOMEM. */
int gb_rejects_reserve(struct gb_rejects *rejects);
/* Queues the VOID records of a batch. Returns 0 or -ENOMEM. */
int gb_batches_queue_void(struct gb_batches *batches, struct gb_pending voids);

/* Returns the number of unsettled members above which the cleaner settles. */
uint64_t gb_batches_members_max(const struct goblin *store);

/* Frees the lists of members and VOID records that the replay collected. */
void gb_batches_free_replay_state(struct gb_batches *batches);

/* Formats the path of a drive's BATCHES file. Returns 0 or -ENAMETOOLONG. */
int gb_batches_path(const struct gb_drive *drive, char *path, size_t len);

#endif
