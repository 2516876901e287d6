/*
 * Takes the bytes of a backup in any portions, checks them, and hands over the effects of each page
 * that was found whole. Only gb_intake_finish tells that the backup was complete.
 */
#ifndef GB_BACKUP_INTAKE_H
#define GB_BACKUP_INTAKE_H

#include <goblin/backup.h>

#include "backup/backup.h"

/* Zero it, and set the first two if effects are wanted. */
struct gb_intake {
    /* Returns 0, or an error that it has explained. */
    int (*on_effect)(void *arg, const struct gb_effect *effect, struct goblin_error *error);
    void *arg;

    struct gb_backup_page page; /* the last whole one, without its effects */
    uint64_t pages;
    uint64_t bytes;
    struct gb_outbuf buffer;
    struct gb_totals counted; /* of a store's backup */
    uint64_t run_bytes;       /* of the value whose PIECEs are arriving */
    int64_t clock_offset_ms;  /* see gb_backup_offset_effect */
};

/* 0 or an explained error, after which only gb_intake_fini is left. */
int gb_intake_feed(struct gb_intake *intake, struct goblin_slice bytes, struct goblin_error *error);
/* The input has ended. Returns as above; `result` may be NULL. */
int gb_intake_finish(const struct gb_intake *intake, struct goblin_backup_result *result,
                     struct goblin_error *error);
void gb_intake_fini(struct gb_intake *intake);

#endif
