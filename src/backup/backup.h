/*
 * Encodes and decodes the pages of a backup. A backup is a series of checksummed pages, each with
 * effects (effect.h). Applied in order, the effects give the data as of the last page.
 * docs/internals/backup-format.md defines the bytes.
 */
#ifndef GB_BACKUP_BACKUP_H
#define GB_BACKUP_BACKUP_H

#include "backup/effect.h"

#define GB_BACKUP_PREFIX   21u /* bytes of magic, version, length and checksum */
#define GB_BACKUP_PAGE_MAX (2 * GB_KV_BYTES_MAX + (4u << 20))

struct gb_backup_page {
    uint64_t id;     /* the same in all pages of a backup; never 0 */
    uint64_t number; /* from 0 */
    /* 0: this is the last page; otherwise the value with which to request the next from a node */
    uint64_t next;
    struct gb_state state;
    struct goblin_slice effects; /* encoded */
    bool from_store;     /* format 2, from a single store; otherwise format 1, from a cluster */
    uint64_t unreadable; /* objects left out so far; for format 1 see gb_backup_loss_effect */
    /* Not encoded. gb_backup_file_read sets it in the last page: see gb_backup_offset_effect. */
    int64_t clock_offset_ms;
};

/* Returns the effect with which a cluster begins its backup if cluster time differs from the wall
 * clock. Adding `offset_ms` converts the backup's times to wall-clock times. The effect is a delete
 * of a reserved key that never exists, with the offset in its version. */
struct gb_effect gb_backup_offset_effect(int64_t offset_ms);
/* Sets *offset_ms if `effect` was made by gb_backup_offset_effect. */
void gb_backup_find_offset(const struct gb_effect *effect, int64_t *offset_ms);

/* Returns the effect with which a cluster ends its backup if it has left out `count` damaged
 * objects. It too is a delete of a reserved key. */
struct gb_effect gb_backup_loss_effect(uint64_t count);
/* Sets *count if `effect` was made by gb_backup_loss_effect. */
void gb_backup_find_loss(const struct gb_effect *effect, uint64_t *count);

/* Appends the encoded page to `out`. */
void gb_backup_encode(struct gb_outbuf *out, const struct gb_backup_page *page);
/* The same, but takes further effects from a buffer, which it leaves empty. */
void gb_backup_encode_taking(struct gb_outbuf *out, const struct gb_backup_page *page,
                             struct gb_outbuf *effects);

/* Sets *len to the whole length of the page that starts with `prefix`.
 * Errors: GOBLIN_ENOTSTORE if it is not a backup; GOBLIN_EFORMAT if its version is unknown;
 * GOBLIN_ECORRUPT. */
int gb_backup_page_length(const unsigned char prefix[GB_BACKUP_PREFIX], size_t *len);

/* Decodes and verifies a page, checks that it directly follows *page, and stores it in *page. Zero
 * *page before the first call. The effects point into `bytes`.
 * Errors: those of gb_backup_page_length; *page is then unchanged. */
int gb_backup_decode_next(struct gb_backup_page *page, struct goblin_slice bytes);

#endif
