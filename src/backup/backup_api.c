/*
 * Implements goblin_backup and goblin_restore of <goblin/backup.h>, by connecting the caller's
 * callbacks to dump.h and restore.h.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "backup/dump.h"
#include "backup/rate.h"
#include "backup/restore.h"
#include "base/bits.h"
#include "base/explain.h"

#define PAGE_BYTES GB_MIB
#define READ_BYTES (256 * GB_KIB)

/* Copies the caller's options, which may have the size of another release, into the zeroed `own`.
 * Returns -E2BIG if they set a field that this release does not have (docs/adr/0026). */
static int import_options(void *own, size_t own_size, const void *user, size_t user_size,
                          struct goblin_error *error)
{
    gb_explain_set(error, "%s", "");
    if (user == NULL) {
        return 0;
    }
    memcpy(own, user, gb_min(own_size, user_size));
    for (size_t i = own_size; i < user_size; i++) {
        if (((const unsigned char *)user)[i] != 0) {
            return gb_explain_fail(error, -E2BIG,
                                   "an option is set that libgoblin %s does not have",
                                   GOBLIN_VERSION_STRING);
        }
    }
    return 0;
}

/* Copies the result into the caller's struct, which may be NULL or have another size. Returns `rc`
 * if it is an error, and otherwise GOBLIN_OK. */
static int export_result(void *user, size_t user_size, const struct goblin_backup_result *own,
                         int rc)
{
    if (user != NULL) {
        memset(user, 0, user_size);
        memcpy(user, own, gb_min(user_size, sizeof(*own)));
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

int goblin_backup_sized(struct goblin *store, const struct goblin_backup_options *options,
                        struct goblin_backup_result *result, struct goblin_error *error,
                        size_t options_size, size_t result_size)
{
    struct goblin_backup_options own = {.write = NULL};
    struct goblin_backup_result found = {};
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc == 0) {
        if (store != NULL && own.write != NULL) {
            rc = write_pages(store, &own, &found, error);
        } else {
            rc = gb_explain_fail(error, -EINVAL, "a backup needs a store and `write`");
        }
    }
    return export_result(result, result_size, &found, rc);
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

int goblin_restore_sized(struct goblin *store, const struct goblin_restore_options *options,
                         struct goblin_backup_result *result, struct goblin_error *error,
                         size_t options_size, size_t result_size)
{
    struct goblin_restore_options own = {.read = NULL};
    struct goblin_backup_result found = {};
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc == 0 && own.read == NULL) {
        rc = gb_explain_fail(error, -EINVAL, "a restore needs `read`");
    } else if (rc == 0) {
        struct gb_restore restore;
        rc = gb_restore_init(&restore, store, own.overwrite, error);
        if (rc >= 0) {
            rc = read_pages(&restore.parser, &own, error);
        }
        if (rc >= 0) {
            rc = gb_restore_finish(&restore, &found, error);
        }
        gb_restore_fini(&restore);
    }
    return export_result(result, result_size, &found, rc);
}
