/*
 * goblin_get_many: runs many requests in one blocking call. The keys are handled in groups, so that
 * their cache misses and device reads overlap. For each group it prefetches all buckets, then all
 * items, starts the requests, and submits their device reads together.
 */
#include "engine/read/get_many.h"

#include <errno.h>

#include "engine/read/reader_internal.h"

#define GROUP_SIZE GB_INDEX_PREFETCH_MAX
#define PENDING    INT32_MAX /* in `results`: the request has not ended */

/* The state of one call. */
struct many {
    struct goblin_reader *reader;
    struct goblin_request *requests;
    size_t stride; /* bytes from one request to the next */
    int *results;
    size_t count;
    size_t started; /* number of requests that have been started */
    size_t ended;   /* all requests before this index have ended */
};

static struct goblin_request *request_at(const struct many *many, size_t number)
{
    return (void *)((unsigned char *)many->requests + number * many->stride);
}

static int check_requests(const struct many *many)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < many->count; i++) {
        const struct goblin_request *request = request_at(many, i);
        rc = request->on_chunk == NULL ? -EINVAL : gb_check_key(request->key);
    }
    return rc;
}

/* Starts the next request, first waiting for a free get if necessary. Returns 0 or an error of
 * gb_reader_wait. */
static int start_next(struct many *many, uint64_t hash)
{
    struct goblin_reader *reader = many->reader;
    int rc = 0;
    while (rc == 0 && reader->free_gets == NULL) {
        rc = gb_reader_wait(reader);
        rc = reader->free_gets != NULL && rc == -EAGAIN ? 0 : rc;
    }
    if (rc < 0) {
        return rc;
    }
    struct goblin_request *request = request_at(many, many->started);
    int *result = &many->results[many->started];
    many->started++;
    int small_result = gb_get_small(reader, request, hash);
    if (small_result == GB_GET_NOT_SMALL) {
        gb_get_start(reader, request, hash, result, NULL);
    } else {
        *result = small_result;
    }
    return 0;
}

static int start_group(struct many *many, size_t count)
{
    struct goblin_reader *reader = many->reader;
    const struct gb_index *index = reader->store->index;
    uint64_t hash[GROUP_SIZE];
    for (size_t i = 0; i < count; i++) {
        const struct goblin_slice key = request_at(many, many->started + i)->key;
        hash[i] = gb_index_hash(index, key.data, key.len);
    }
    gb_index_prefetch_many(index, hash, count, true);
    int rc = 0;
    reader->batching = true;
    for (size_t i = 0; rc == 0 && i < count; i++) {
        rc = start_next(many, hash[i]);
    }
    reader->batching = false;
    /* On failure, the next poll submits again. */
    (void)reader->queue->io->ops->queue_submit(reader->queue);
    return rc;
}

static bool all_ended(struct many *many)
{
    while (many->ended < many->count && many->results[many->ended] != PENDING) {
        many->ended++;
    }
    return many->ended == many->count;
}

/* Cancels all unfinished requests after an error, including those not started yet. The reader must
 * keep no pointer into `results` once the call returns. */
static void cancel_pending(struct many *many)
{
    for (size_t i = many->ended; i < many->count; i++) {
        struct goblin_request *request = request_at(many, i);
        if (many->results[i] != PENDING) {
            continue;
        }
        if (i < many->started) {
            goblin_cancel(many->reader, request);
            continue;
        }
        many->results[i] = GOBLIN_ECANCELED;
        if (request->on_done != NULL) {
            request->on_done(request->arg, GOBLIN_ECANCELED, NULL);
        }
    }
}

int gb_get_many_run(struct goblin_reader *reader, struct goblin_request *requests, size_t count,
                    int *results, size_t stride)
{
    if (gb_store_is_inherited(reader->store)) {
        return GOBLIN_EFORKED;
    }
    struct many many = {.reader = reader,
                        .requests = requests,
                        .stride = stride,
                        .results = results,
                        .count = count};
    int rc = check_requests(&many);
    if (rc < 0) {
        return rc;
    }
    for (size_t i = 0; i < count; i++) {
        results[i] = PENDING;
    }
    while (rc == 0 && many.started < count) {
        rc = start_group(&many, gb_min(count - many.started, GROUP_SIZE));
    }
    while (rc == 0 && !all_ended(&many)) {
        rc = gb_reader_wait(reader);
        /* A poll can end the last requests without any device read; -EAGAIN is then no error. */
        rc = rc == -EAGAIN && all_ended(&many) ? 0 : rc;
    }
    if (rc < 0) {
        cancel_pending(&many);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

int goblin_get_many(struct goblin_reader *reader, struct goblin_request *requests, size_t count,
                    int *results)
{
    return gb_get_many_run(reader, requests, count, results, sizeof(*requests));
}
