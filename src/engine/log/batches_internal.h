/* What batches.c and batches_judge.c share. */
#ifndef GB_ENGINE_BATCHES_INTERNAL_H
#define GB_ENGINE_BATCHES_INTERNAL_H

#include "engine/disk/segment.h"
#include "engine/log/batches.h"

struct gb_pending {
    uint64_t batch;
    uint32_t lanes; /* a bit for each that still has to be told */
};

/* A member that was met in the log. */
struct gb_seen {
    uint64_t batch;
    uint32_t members;
    uint32_t member;
    uint32_t lane;
};

const struct gb_reject *gb_rejects_find(const struct gb_rejects *rejects, uint64_t batch);
/* Room for one more. */
int gb_rejects_reserve(struct gb_rejects *rejects);
int gb_batches_add_pending(struct gb_batches *batches, uint64_t batch, uint32_t lanes);

/* So many members may be unsettled. */
uint64_t gb_batches_members_max(const struct goblin *store);

/* What was noted of the log is of no more use. */
void gb_batches_forget_log(struct gb_batches *batches);

/* Of the note on a drive. 0 or -ENAMETOOLONG. */
int gb_batches_path(const struct gb_drive *drive, char *path, size_t len);

#endif
