/*
 * The pages of a backup. Applied in order, their effects give the data as of the last page.
 * docs/internals/backup-format.md has the bytes.
 */
#ifndef GB_BACKUP_BACKUP_H
#define GB_BACKUP_BACKUP_H

#include "backup/effect.h"

#define GB_BACKUP_PREFIX   21u /* magic, version, length and checksum */
#define GB_BACKUP_PAGE_MAX (2 * GB_KV_BYTES_MAX + (4u << 20))

struct gb_backup_page {
    uint64_t id;     /* the same in all pages of a backup */
    uint64_t number; /* from 0 */
    uint64_t next;   /* what to ask the node for; 0: this is the last page */
    struct gb_state state;
    struct goblin_slice effects;
    bool of_store;       /* format 2, of a single store; else format 1, of a cluster */
    uint64_t unreadable; /* objects left out so far; for format 1 see gb_backup_loss_effect */
    /* Of a last page, as gb_backup_file_read gives it: see gb_backup_offset_effect. */
    int64_t clock_offset_ms;
};

/* A cluster whose time differs from the wall clock begins its backup with this effect, a delete of
 * a reserved key that never exists. `offset_ms` turns the backup's times into wall-clock times. */
struct gb_effect gb_backup_offset_effect(int64_t offset_ms);
/* Sets *offset_ms if the effect is of that kind. */
void gb_backup_find_offset(const struct gb_effect *effect, int64_t *offset_ms);

/* A cluster that has left out damaged objects ends its backup with another such effect. */
struct gb_effect gb_backup_loss_effect(uint64_t count);
/* Sets *count if the effect is of that kind. */
void gb_backup_find_loss(const struct gb_effect *effect, uint64_t *count);

void gb_backup_encode(struct gb_outbuf *out, const struct gb_backup_page *page);

/* The length of the page that starts with `prefix`. GOBLIN_ENOTSTORE: it is no backup;
 * GOBLIN_EFORMAT: it is of another version; GOBLIN_ECORRUPT. */
int gb_backup_measure(const unsigned char prefix[GB_BACKUP_PREFIX], size_t *len);

/* Replaces *page, zeroed at first, with the one that must follow it. Its effects point into
 * `bytes`. Errors: as above. */
int gb_backup_decode_next(struct gb_backup_page *page, struct goblin_slice bytes);

#endif
