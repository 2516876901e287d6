/* Measures the time from opening a store to the result of its first get. */
#include "bench/micro/micro.h"

#include "base/clock.h"
#include "base/explain.h"
#include "goblin/reader.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int remove_checkpoint(const char *dir, struct goblin_error *error)
{
    char path[PATH_MAX + 16];
    (void)snprintf(path, sizeof(path), "%s/CHECKPOINT", dir);
    if (unlink(path) < 0) {
        /* Fail: if a checkpoint remained, the open would use it and the timing would be wrong. */
        gb_explain_set(error, "%s: %s", path, strerror(errno));
        return -errno;
    }
    return 0;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    size_t *bytes = arg;
    *bytes += chunk->len;
    return GOBLIN_CHUNK_DONE;
}

/* Gets the middle object, which is neither first nor last in any file. Returns 0, -ENOENT for a
 * miss or a wrong size, or an error from the library. */
static int get_middle_object(const struct gb_micro_store *store)
{
    char key[GB_MICRO_KEY_BYTES + 1];
    size_t bytes = 0;
    struct goblin_reader *reader = NULL;
    gb_micro_store_key(store->objects / 2, key);
    struct goblin_request request = {
        .key = {key, GB_MICRO_KEY_BYTES}, .on_chunk = on_chunk, .arg = &bytes};
    int rc = goblin_reader_create(&reader, store->goblin, NULL);
    if (rc >= 0) {
        rc = goblin_get(reader, &request);
    }
    goblin_reader_destroy(reader);
    if (rc == GOBLIN_MISS || (rc > 0 && bytes != store->value_bytes)) {
        return -ENOENT;
    }
    return rc < 0 ? rc : 0;
}

int gb_micro_store_reopen(struct gb_micro_store *store, bool checkpoint, double *seconds,
                          struct goblin_error *error)
{
    const char *dirs[1];
    struct goblin_options options;
    gb_micro_store_options(store, dirs, &options);
    int rc = goblin_close(store->goblin);
    store->goblin = NULL;
    rc = rc < 0 ? rc : 0;
    if (rc == 0 && !checkpoint) {
        rc = remove_checkpoint(store->dir, error);
    }
    uint64_t started_ns = gb_clock_ns();
    if (rc >= 0) {
        rc = goblin_open(&store->goblin, &options, error);
    }
    if (rc >= 0) {
        rc = get_middle_object(store);
    }
    *seconds = (double)(gb_clock_ns() - started_ns) / 1e9;
    return rc;
}
