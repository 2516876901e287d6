/*
 * An incremental parser for backups. It accepts the bytes in portions of any size, and passes on
 * the effects of each page once that page has been verified. Only gb_backup_parser_finish shows
 * whether the backup was complete.
 */
#ifndef GB_BACKUP_BACKUP_PARSER_H
#define GB_BACKUP_BACKUP_PARSER_H

#include <goblin/backup.h>

#include "backup/backup.h"

/* Zero it before use, and set `on_effect` and `arg` to receive the effects. */
struct gb_backup_parser {
    /* Returns 0, or an error that it has explained in `error`. */
    int (*on_effect)(void *arg, const struct gb_effect *effect, struct goblin_error *error);
    void *arg;

    struct gb_backup_page page; /* the last verified page, without its effects */
    uint64_t pages;
    uint64_t bytes;
    struct gb_outbuf buffer; /* the bytes of the page that is arriving */
    struct gb_totals totals; /* of the complete values so far, in a single store's backup */
    uint64_t piece_offset;   /* offset that the next PIECE of the current value must have */
    int64_t clock_offset_ms; /* see gb_backup_offset_effect */
};

/* Parses more bytes. Returns 0, or an error that is explained in `error`. After an error, only
 * gb_backup_parser_fini may be called. */
int gb_backup_parser_feed(struct gb_backup_parser *parser, struct goblin_slice bytes,
                          struct goblin_error *error);
/* Checks, at the end of the input, that the last page has arrived. Returns 0 or an explained error;
 * -ENODATA if the backup is incomplete. `result` may be NULL. */
int gb_backup_parser_finish(const struct gb_backup_parser *parser,
                            struct goblin_backup_result *result, struct goblin_error *error);
void gb_backup_parser_fini(struct gb_backup_parser *parser);

#endif
