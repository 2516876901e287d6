/*
 * The goblin_*_sized calls, for bindings that are written by hand (ADR 26). Such a binding has the
 * structs of one release, and passes the size of each. Structs grow only at their end, and zero is
 * a field's default. So each call truncates the binding's structs or pads them with zeros, and then
 * makes the plain call of the same name.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/backup.h>
#include <goblin/batch.h>
#include <goblin/capacity.h>
#include <goblin/check.h>
#include <goblin/hit_ratio.h>
#include <goblin/resize.h>
#include <goblin/scan.h>
#include <goblin/stats.h>
#include <goblin/writer.h>

#include "base/bits.h"
#include "base/explain.h"
#include "engine/read/get_many.h"

/* ---- converting ---------------------------------------------------------------------------- */

/* Copies the bytes that both structs have, and zeroes the rest of `to`. */
static void copy_resized(void *to, size_t to_size, const void *from, size_t from_size)
{
    size_t common = gb_min(to_size, from_size);
    memcpy(to, from, common);
    memset((unsigned char *)to + common, 0, to_size - common);
}

/* Returns -E2BIG if the caller has set a field that this library does not know, and otherwise 0. */
static int check_unknown_fields(const void *theirs, size_t their_size, size_t own_size)
{
    const unsigned char *bytes = theirs;
    for (size_t i = own_size; i < their_size; i++) {
        if (bytes[i] != 0) {
            return -E2BIG;
        }
    }
    return 0;
}

/* Fills `own` from the caller's input struct; NULL counts as all zero. Returns 0 or -E2BIG. */
static int import_struct(void *own, size_t own_size, const void *theirs, size_t their_size)
{
    if (theirs == NULL) {
        memset(own, 0, own_size);
        return 0;
    }
    copy_resized(own, own_size, theirs, their_size);
    return check_unknown_fields(theirs, their_size, own_size);
}

/* Like import_struct, but also describes a failure in `error`. */
static int import_options(void *own, size_t own_size, const void *theirs, size_t their_size,
                          struct goblin_error *error)
{
    int rc = import_struct(own, own_size, theirs, their_size);
    return rc == 0 ? 0
                   : gb_explain_fail(error, rc, "an option is set that libgoblin %s does not have",
                                     GOBLIN_VERSION_STRING);
}

/* ---- the store ----------------------------------------------------------------------------- */

void goblin_options_init_sized(struct goblin_options *options, size_t options_size)
{
    memset(options, 0, options_size);
}

int goblin_options_check_sized(const struct goblin_options *options, struct goblin_error *error,
                               size_t options_size)
{
    struct goblin_options own;
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc < 0) {
        return rc;
    }
    return goblin_options_check(&own, error);
}

int goblin_open_sized(struct goblin **out, const struct goblin_options *options,
                      struct goblin_error *error, size_t options_size)
{
    struct goblin_options own;
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc < 0) {
        return rc;
    }
    return goblin_open(out, &own, error);
}

int goblin_resize_sized(const struct goblin_resize_options *options, struct goblin_error *error,
                        size_t options_size, size_t store_size)
{
    struct goblin_resize_options own;
    struct goblin_options store;
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc >= 0) {
        rc = import_options(&store, sizeof(store), own.store, store_size, error);
    }
    own.store = &store;
    if (rc < 0) {
        return rc;
    }
    return goblin_resize(&own, error);
}

void goblin_stats_sized(struct goblin *store, struct goblin_stats *stats, size_t stats_size)
{
    struct goblin_stats own;
    goblin_stats(store, &own);
    copy_resized(stats, stats_size, &own, sizeof(own));
}

const struct goblin_stats_field *goblin_stats_fields_sized(size_t *count, size_t stats_size)
{
    const struct goblin_stats_field *fields = goblin_stats_fields(count);
    *count = gb_min(*count, stats_size / sizeof(uint64_t));
    return fields;
}

void goblin_hit_report_sized(struct goblin *store, struct goblin_hit_report *report,
                             size_t report_size)
{
    struct goblin_hit_report own;
    goblin_hit_report(store, &own);
    copy_resized(report, report_size, &own, sizeof(own));
}

int goblin_capacity_sized(struct goblin *store, const struct goblin_workload *workload,
                          uint64_t *objects, size_t workload_size)
{
    struct goblin_workload own;
    int rc = import_struct(&own, sizeof(own), workload, workload_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_capacity(store, &own, objects);
}

int goblin_check_sized(const struct goblin_check_options *options,
                       struct goblin_check_result *result, struct goblin_error *error,
                       size_t options_size, size_t store_size, size_t result_size)
{
    struct goblin_check_options own;
    struct goblin_options store;
    struct goblin_check_result found = {};
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc >= 0) {
        rc = import_options(&store, sizeof(store), own.store, store_size, error);
    }
    own.store = &store;
    if (rc >= 0) {
        rc = goblin_check(&own, &found, error);
    }
    copy_resized(result, result_size, &found, sizeof(found));
    return rc;
}

int goblin_backup_sized(struct goblin *store, const struct goblin_backup_options *options,
                        struct goblin_backup_result *result, struct goblin_error *error,
                        size_t options_size, size_t result_size)
{
    struct goblin_backup_options own;
    struct goblin_backup_result found = {};
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc >= 0) {
        rc = goblin_backup(store, &own, &found, error);
    }
    if (result != NULL) {
        copy_resized(result, result_size, &found, sizeof(found));
    }
    return rc;
}

int goblin_restore_sized(struct goblin *store, const struct goblin_restore_options *options,
                         struct goblin_backup_result *result, struct goblin_error *error,
                         size_t options_size, size_t result_size)
{
    struct goblin_restore_options own;
    struct goblin_backup_result found = {};
    int rc = import_options(&own, sizeof(own), options, options_size, error);
    if (rc >= 0) {
        rc = goblin_restore(store, &own, &found, error);
    }
    if (result != NULL) {
        copy_resized(result, result_size, &found, sizeof(found));
    }
    return rc;
}

/* ---- writing ------------------------------------------------------------------------------- */

int goblin_put_sized(struct goblin *store, struct goblin_slice key, struct goblin_slice value,
                     const struct goblin_put_options *options, uint64_t *version,
                     size_t options_size)
{
    struct goblin_put_options own;
    int rc = import_struct(&own, sizeof(own), options, options_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_put(store, key, value, &own, version);
}

int goblin_delete_sized(struct goblin *store, struct goblin_slice key,
                        const struct goblin_put_options *options, size_t options_size)
{
    struct goblin_put_options own;
    int rc = import_struct(&own, sizeof(own), options, options_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_delete(store, key, &own);
}

int goblin_amend_sized(struct goblin *store, struct goblin_slice key,
                       const struct goblin_amendment *amendment, struct goblin_info *before,
                       size_t amendment_size, size_t info_size)
{
    struct goblin_amendment own;
    struct goblin_info info = {};
    int rc = import_struct(&own, sizeof(own), amendment, amendment_size);
    if (rc >= 0) {
        rc = goblin_amend(store, key, &own, &info);
    }
    if (before != NULL && (rc == GOBLIN_OK || rc == GOBLIN_CHANGED)) {
        copy_resized(before, info_size, &info, sizeof(info));
    }
    return rc;
}

int goblin_writer_begin_sized(struct goblin_writer **out, struct goblin *store,
                              struct goblin_slice key, uint64_t size,
                              const struct goblin_put_options *options, size_t options_size)
{
    struct goblin_put_options own;
    int rc = import_struct(&own, sizeof(own), options, options_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_writer_begin(out, store, key, size, &own);
}

/* A change must reach to its `version`, which the commit sets. */
#define CHANGE_SIZE_MIN (offsetof(struct goblin_change, version) + sizeof(uint64_t))

/* A batch in the library's layout. */
struct native_batch {
    struct goblin_change *changes;
    struct goblin_put_options *options;
    size_t count;
};

static struct goblin_change *change_at(struct goblin_change *changes, size_t size, size_t number)
{
    return (void *)((unsigned char *)changes + number * size);
}

/* Converts all changes and their options. sizes[0] and sizes[1] are the caller's sizes of a change
 * and of its options. Returns 0, or -E2BIG with the change's position in *which. */
static int import_batch(struct native_batch *own, struct goblin_change *theirs,
                        const size_t sizes[2], size_t *which)
{
    for (size_t i = 0; i < own->count; i++) {
        struct goblin_change *change = &own->changes[i];
        if (import_struct(change, sizeof(*change), change_at(theirs, sizes[0], i), sizes[0]) < 0 ||
            import_struct(&own->options[i], sizeof(own->options[i]), change->options, sizes[1]) <
                0) {
            if (which != NULL) {
                *which = i;
            }
            return -E2BIG;
        }
        change->options = &own->options[i];
    }
    return 0;
}

static void export_versions(const struct native_batch *own, struct goblin_change *theirs,
                            size_t size)
{
    for (size_t i = 0; i < own->count; i++) {
        change_at(theirs, size, i)->version = own->changes[i].version;
    }
}

int goblin_batch_commit_sized(struct goblin *store, struct goblin_change *changes, size_t count,
                              enum goblin_durability durability, size_t *which,
                              const size_t sizes[2])
{
    if (sizes[0] < CHANGE_SIZE_MIN) {
        return -EINVAL;
    }
    bool same = sizes[0] == sizeof(*changes) && sizes[1] == sizeof(*changes->options);
    /* With an empty or oversized batch, the plain call reads none of the changes. */
    if (same || count == 0 || count > GOBLIN_BATCH_MAX) {
        return goblin_batch_commit(store, changes, count, durability, which);
    }
    struct native_batch own = {
        .changes = calloc(count, sizeof(*own.changes)),
        .options = calloc(count, sizeof(*own.options)),
        .count = count,
    };
    int rc = own.changes != NULL && own.options != NULL ? import_batch(&own, changes, sizes, which)
                                                        : -ENOMEM;
    if (rc == 0) {
        rc = goblin_batch_commit(store, own.changes, count, durability, which);
        export_versions(&own, changes, sizes[0]);
    }
    free(own.changes);
    free(own.options);
    return rc;
}

int goblin_batch_try_commit_sized(struct goblin *store, struct goblin_change *changes, size_t count,
                                  size_t *which, const size_t sizes[2])
{
    if (sizes[0] < CHANGE_SIZE_MIN) {
        return -EINVAL;
    }
    bool same = sizes[0] == sizeof(*changes) && sizes[1] == sizeof(*changes->options);
    /* With an empty or a long batch, the plain call reads none of the changes. */
    if (same || count == 0 || count > GOBLIN_BATCH_SHORT_MAX) {
        return goblin_batch_try_commit(store, changes, count, which);
    }
    struct goblin_change own_changes[GOBLIN_BATCH_SHORT_MAX];
    struct goblin_put_options own_options[GOBLIN_BATCH_SHORT_MAX];
    struct native_batch own = {own_changes, own_options, count};
    int rc = import_batch(&own, changes, sizes, which);
    if (rc == 0) {
        rc = goblin_batch_try_commit(store, own.changes, count, which);
        export_versions(&own, changes, sizes[0]);
    }
    return rc;
}

/* ---- reading ------------------------------------------------------------------------------- */

int goblin_stat_sized(struct goblin *store, struct goblin_slice key, struct goblin_info *info,
                      size_t info_size)
{
    struct goblin_info own;
    int rc = goblin_stat(store, key, &own);
    if (rc == GOBLIN_OK && info != NULL) {
        copy_resized(info, info_size, &own, sizeof(own));
    }
    return rc;
}

int goblin_load_sized(struct goblin_reader *reader, struct goblin_slice key,
                      struct goblin_buffer *buffer, struct goblin_info *info,
                      struct goblin_buffer *meta, size_t info_size)
{
    struct goblin_info own;
    int rc = goblin_load(reader, key, buffer, &own, meta);
    if (rc == GOBLIN_OK && info != NULL) {
        copy_resized(info, info_size, &own, sizeof(own));
    }
    return rc;
}

int goblin_fetch_sized(struct goblin *store, struct goblin_slice key, struct goblin_buffer *buffer,
                       struct goblin_info *info, struct goblin_buffer *meta, size_t info_size)
{
    struct goblin_info own;
    int rc = goblin_fetch(store, key, buffer, &own, meta);
    if (rc == GOBLIN_OK && info != NULL) {
        copy_resized(info, info_size, &own, sizeof(own));
    }
    return rc;
}

int goblin_reader_create_sized(struct goblin_reader **out, struct goblin *store,
                               const struct goblin_reader_options *options, size_t options_size)
{
    struct goblin_reader_options own;
    int rc = import_struct(&own, sizeof(own), options, options_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_reader_create(out, store, &own);
}

/* Validates a request, which is used in place instead of being converted. */
static int check_request(const struct goblin_request *request, size_t size)
{
    return size < sizeof(*request) ? -EINVAL
                                   : check_unknown_fields(request, size, sizeof(*request));
}

int goblin_submit_sized(struct goblin_reader *reader, struct goblin_request *request,
                        size_t request_size)
{
    int rc = check_request(request, request_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_submit(reader, request);
}

int goblin_submit_pinned_sized(struct goblin_reader *reader, struct goblin_request *request,
                               const struct goblin_pin *pin, size_t request_size)
{
    int rc = check_request(request, request_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_submit_pinned(reader, request, pin);
}

int goblin_get_sized(struct goblin_reader *reader, struct goblin_request *request,
                     size_t request_size)
{
    int rc = check_request(request, request_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_get(reader, request);
}

int goblin_get_many_sized(struct goblin_reader *reader, struct goblin_request *requests,
                          size_t count, int *results, size_t request_size)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && request_size != sizeof(*requests) && i < count; i++) {
        rc = check_request((void *)((unsigned char *)requests + i * request_size), request_size);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_get_many_run(reader, requests, count, results, request_size);
}

int goblin_scan_sized(struct goblin *store, const struct goblin_range *range,
                      goblin_iterate_fn visit, void *arg, size_t range_size)
{
    struct goblin_range own;
    int rc = import_struct(&own, sizeof(own), range, range_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_scan(store, &own, visit, arg);
}

int goblin_scan_values_sized(struct goblin_reader *reader, const struct goblin_range *range,
                             unsigned flags, goblin_scan_fn visit, void *arg, size_t range_size)
{
    struct goblin_range own;
    int rc = import_struct(&own, sizeof(own), range, range_size);
    if (rc < 0) {
        return rc;
    }
    return goblin_scan_values(reader, &own, flags, visit, arg);
}
