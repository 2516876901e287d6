/* The calls of <goblin/backup.h>. */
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

/* `own` is zeroed. */
static int take_options(void *own, size_t own_size, const void *theirs, size_t their_size,
                        struct goblin_error *error)
{
    gb_explain_set(error, "%s", "");
    if (theirs == NULL) {
        return 0;
    }
    memcpy(own, theirs, gb_min(own_size, their_size));
    for (size_t i = own_size; i < their_size; i++) {
        if (((const unsigned char *)theirs)[i] != 0) {
            return gb_explain_fail(error, -E2BIG,
                                   "an option is set that libgoblin %s does not have",
                                   GOBLIN_VERSION_STRING);
        }
    }
    return 0;
}

static int give_result(void *theirs, size_t their_size, const struct goblin_backup_result *own,
                       int rc)
{
    if (theirs != NULL) {
        memset(theirs, 0, their_size);
        memcpy(theirs, own, gb_min(their_size, sizeof(*own)));
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

static int write_pages(struct goblin *store, const struct goblin_backup_options *options,
                       struct goblin_backup_result *result, struct goblin_error *error)
{
    struct gb_rate rate = {.bytes_s = options->rate_bytes_s};
    struct gb_backup_page page = {.next = 1};
    struct gb_dump *dump = NULL;
    int written = 0;
    int rc = gb_dump_create(&dump, store, PAGE_BYTES);
    while (rc >= 0 && written >= 0 && page.next != 0) {
        struct goblin_slice bytes;
        rc = gb_dump_next(dump, &bytes, &page);
        if (rc >= 0) {
            gb_rate_wait(&rate, bytes.len);
            written = options->write(options->arg, bytes.data, bytes.len);
            result->bytes += bytes.len;
        }
        if (options->on_progress != NULL) {
            options->on_progress(options->arg, result->bytes, page.state.totals.bytes);
        }
    }
    gb_dump_destroy(dump);
    if (rc < 0 || written < 0) {
        return gb_explain_fail(error, rc < 0 ? rc : written, "%s: %s",
                               rc < 0 ? "reading the store" : "writing the backup",
                               goblin_strerror(rc < 0 ? rc : written));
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
    struct goblin_backup_result found = {0};
    int rc = take_options(&own, sizeof(own), options, options_size, error);
    if (rc == 0) {
        rc = store != NULL && own.write != NULL
                 ? write_pages(store, &own, &found, error)
                 : gb_explain_fail(error, -EINVAL, "a backup needs a store and `write`");
    }
    return give_result(result, result_size, &found, rc);
}

static int read_pages(struct gb_intake *intake, const struct goblin_restore_options *options,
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
        rc = gb_intake_feed(intake, (struct goblin_slice){buffer, got}, error);
        if (options->on_progress != NULL) {
            options->on_progress(options->arg, intake->bytes, intake->page.state.totals.bytes);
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
    struct goblin_backup_result found = {0};
    int rc = take_options(&own, sizeof(own), options, options_size, error);
    if (rc == 0 && own.read == NULL) {
        rc = gb_explain_fail(error, -EINVAL, "a restore needs `read`");
    } else if (rc == 0) {
        struct gb_restore restore;
        rc = gb_restore_init(&restore, store, own.overwrite, error);
        rc = rc < 0 ? rc : read_pages(&restore.intake, &own, error);
        rc = rc < 0 ? rc : gb_restore_finish(&restore, &found, error);
        gb_restore_fini(&restore);
    }
    return give_result(result, result_size, &found, rc);
}
