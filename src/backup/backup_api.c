/*
 * Implements goblin_backup and goblin_restore of <goblin/backup.h>, by connecting the caller's
 * callbacks to dump.h and restore.h.
 */
#include <errno.h>
#include <stdlib.h>

#include "backup/dump.h"
#include "backup/rate.h"
#include "backup/restore.h"
#include "base/bits.h"
#include "base/explain.h"

#define PAGE_BYTES GB_MIB
#define READ_BYTES (256 * GB_KIB)

/* Copies the totals to `result`, which may be NULL. Returns `rc` if it is an error, and otherwise
 * GOBLIN_OK. */
static int finish(struct goblin_backup_result *result, const struct goblin_backup_result *totals,
                  int rc)
{
    if (result != NULL) {
        *result = *totals;
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

/* Produces the store's pages and passes them to the `write` callback, at the requested rate. */
static int write_pages(struct goblin *store, const struct goblin_backup_options *options,
                       struct goblin_backup_result *result, struct goblin_error *error)
{
    struct gb_rate rate = {.bytes_s = options->rate_bytes_s};
    struct gb_backup_page page = {.next = 1};
    struct gb_dump *dump = NULL;
    int write_rc = 0;
    int rc = gb_dump_create(&dump, store, PAGE_BYTES);
    while (rc >= 0 && write_rc >= 0 && page.next != 0) {
        struct goblin_slice bytes;
        rc = gb_dump_next(dump, &bytes, &page);
        if (rc >= 0) {
            gb_rate_wait(&rate, bytes.len);
            write_rc = options->write(options->arg, bytes.data, bytes.len);
            result->bytes += bytes.len;
        }
        if (options->on_progress != NULL) {
            options->on_progress(options->arg, result->bytes, page.state.totals.bytes);
        }
    }
    gb_dump_destroy(dump);
    if (rc < 0 || write_rc < 0) {
        return gb_explain_fail(error, rc < 0 ? rc : write_rc, "%s: %s",
                               rc < 0 ? "reading the store" : "writing the backup",
                               goblin_strerror(rc < 0 ? rc : write_rc));
    }
    result->objects = page.state.totals.keys;
    result->unreadable = page.unreadable;
    return 0;
}

int goblin_backup(struct goblin *store, const struct goblin_backup_options *options,
                  struct goblin_backup_result *result, struct goblin_error *error)
{
    struct goblin_backup_result totals = {};
    if (store == NULL || options == NULL || options->write == NULL) {
        gb_explain_set(error, "a backup needs a store and `write`");
        return finish(result, &totals, -EINVAL);
    }
    gb_explain_set(error, "%s", "");
    const int rc = write_pages(store, options, &totals, error);
    return finish(result, &totals, rc);
}

/* Feeds the parser from the `read` callback until the input ends, at the requested rate. */
static int read_pages(struct gb_backup_parser *parser, const struct goblin_restore_options *options,
                      struct goblin_error *error)
{
    struct gb_rate rate = {.bytes_s = options->rate_bytes_s};
    void *buffer = malloc(READ_BYTES);
    int rc = 0;
    for (size_t got = 1; rc >= 0 && got > 0;) {
        rc = buffer != NULL ? options->read(options->arg, buffer, READ_BYTES, &got) : -ENOMEM;
        if (rc < 0) {
            gb_explain_set(error, "reading the backup: %s", goblin_strerror(rc));
            break;
        }
        gb_rate_wait(&rate, got);
        rc = gb_backup_parser_feed(parser, (struct goblin_slice){buffer, got}, error);
        if (options->on_progress != NULL) {
            options->on_progress(options->arg, parser->bytes, parser->page.state.totals.bytes);
        }
    }
    free(buffer);
    return rc;
}

int goblin_restore(struct goblin *store, const struct goblin_restore_options *options,
                   struct goblin_backup_result *result, struct goblin_error *error)
{
    struct goblin_backup_result totals = {};
    if (options == NULL || options->read == NULL) {
        gb_explain_set(error, "a restore needs `read`");
        return finish(result, &totals, -EINVAL);
    }
    gb_explain_set(error, "%s", "");
    struct gb_restore restore;
    int rc = gb_restore_init(&restore, store, options->overwrite, error);
    if (rc >= 0) {
        rc = read_pages(&restore.parser, options, error);
    }
    if (rc >= 0) {
        rc = gb_restore_finish(&restore, &totals, error);
    }
    gb_restore_fini(&restore);
    return finish(result, &totals, rc);
}
