/*
 * Replays the study's requests in a worker process, and verifies the bytes returned.
 *
 * A request's time starts before the engine is called and ends at the callback for the last chunk,
 * which reads the clock before anything else. The callback copies the first and last 64 bytes of
 * every chunk, and these samples are compared with the generated value after the request. For a
 * corpus of real files only the length is checked, because reading the files would add to the
 * device statistics.
 *
 * After every verify_every-th request, the object is read again and every byte is compared. That
 * read is excluded from all measurements.
 */
#include "base/clock.h"
#include "base/explain.h"
#include "bench/worker/worker.h"
#include "bench/workload/samples.h"

#include <errno.h>

/* The state of one timed get. `chunks` points into the memory shared with the parent. */
struct replay_get {
    uint64_t started_ns;
    struct gb_chunk *chunks;
    uint32_t chunk_count;
    uint32_t chunk_capacity;
    struct gb_samples samples;
};

static void request_on_chunk(void *arg, const void *data, size_t len)
{
    uint64_t now_ns = gb_clock_ns();
    struct replay_get *request = arg;
    uint64_t ready_ns = now_ns - request->started_ns;
    if (request->chunk_count < request->chunk_capacity) {
        request->chunks[request->chunk_count++] = (struct gb_chunk){len, ready_ns};
    } else {
        /* The value has more chunks than its size should produce. Merge this chunk into the
         * previous one, with the later time. */
        struct gb_chunk *merged = &request->chunks[request->chunk_count - 1];
        merged->bytes += len;
        merged->ready_ns = ready_ns;
    }
    gb_samples_add(&request->samples, data, len);
}

struct object_window {
    struct gb_content_window *window;
    uint64_t object;
};

static bool object_matches(void *arg, uint64_t offset, const void *data, size_t len)
{
    const struct object_window *at = arg;
    return gb_content_window_verify(at->window, at->object, offset, data, len);
}

/* Returns true if the request delivered the wrong number of bytes or, for generated values, a wrong
 * sample. Adds the bytes compared to reply->verified_bytes. */
static bool request_is_bad(const struct replay_get *request, struct gb_content_window *window,
                           uint64_t object, struct gb_worker_reply *reply)
{
    struct object_window at = {window, object};
    if (request->samples.bytes != window->content->corpus->sizes[object]) {
        return true;
    }
    return window->content->generated &&
           !gb_samples_match(&request->samples, object_matches, &at, &reply->verified_bytes);
}

/* ---- verifying a whole value ---------------------------------------------------------------- */

struct replay_check {
    struct gb_content_window *window;
    uint64_t object;
    uint64_t bytes;
    uint64_t verified;
    bool is_bad;
};

static void check_on_chunk(void *arg, const void *data, size_t len)
{
    struct replay_check *check = arg;
    if (data && len > 0) {
        bool same = gb_content_window_verify(check->window, check->object, check->bytes, data, len);
        check->is_bad = check->is_bad || !same;
        check->verified += len;
    }
    check->bytes += len;
}

int gb_worker_verify_object(struct gb_worker_state *state, uint64_t object,
                            struct gb_worker_reply *reply)
{
    const struct gb_corpus *corpus = state->worker->content->corpus;
    char text[GB_CORPUS_KEY_MAX];
    struct gb_engine_key key = {text, gb_corpus_key(corpus, object, text), object};
    struct replay_check check = {.window = &state->windows[0], .object = object};
    const struct gb_engine_get get = {
        .key = &key, .chunk = check_on_chunk, .arg = &check, .quiet = true};
    int result = state->worker->ops->get(state->engine, &get);
    if (result < 0) {
        gb_explain_set(&reply->error, "get of object %llu failed (%d)", (unsigned long long)object,
                       result);
        return result;
    }
    /* An evicted object is a miss, which the replay counts. Only wrong bytes or a wrong length are
     * a failure here. */
    if (result != GB_ENGINE_MISS && (check.is_bad || check.bytes != corpus->sizes[object])) {
        reply->verify_failures++;
    }
    reply->verified_bytes += check.verified;
    return result;
}

/* Verifies a whole object during a replay. Accumulates the device reads that this causes in
 * reply->device, from where gb_worker_replay subtracts them from the order's total. */
static int verify_during_replay(struct gb_worker_state *state, uint64_t object,
                                struct gb_worker_reply *reply)
{
    struct gb_engine_stats spent;
    gb_worker_get_stats(state, &spent);
    int result = gb_worker_verify_object(state, object, reply);
    gb_worker_stats_since(state, &spent);
    reply->device.device_reads += spent.device_reads;
    reply->device.device_read_bytes += spent.device_read_bytes;
    return result;
}

/* Times one get and fills `record`, except for is_bad. Returns an enum gb_engine_get_result or a
 * negative error. */
static int replay_one(struct gb_worker_state *state, uint64_t object, struct replay_get *request,
                      struct gb_worker_record *record)
{
    char text[GB_CORPUS_KEY_MAX];
    struct gb_engine_key key = {text, gb_corpus_key(state->worker->content->corpus, object, text),
                                object};
    const struct gb_engine_get get = {.key = &key, .chunk = request_on_chunk, .arg = request};
    request->chunk_count = 0;
    gb_samples_clear(&request->samples);
    request->started_ns = gb_clock_ns();
    int result = state->worker->ops->get(state->engine, &get);
    if (result < 0) {
        return result;
    }
    uint64_t returned_ns = gb_clock_ns() - request->started_ns;
    uint32_t count = request->chunk_count;
    *record = (struct gb_worker_record){
        .first_ns = count ? request->chunks[0].ready_ns : returned_ns,
        .last_ns = count ? request->chunks[count - 1].ready_ns : returned_ns,
        .bytes = request->samples.bytes,
        .chunk_count = count,
        .answer = (uint8_t)result,
    };
    return result;
}

/* Replays the order's slice of the schedule into shared->records and shared->chunks. Returns 0, or
 * the error of the first get that fails. */
static int replay_requests(struct gb_worker_state *state, const struct gb_worker_order *order,
                           struct replay_get *request, struct gb_worker_reply *reply)
{
    const struct gb_worker *worker = state->worker;
    struct gb_worker_shared *shared = worker->shared;
    uint64_t chunks_used = 0;
    for (uint64_t i = 0; i < order->count; i++) {
        uint64_t index = order->first + i;
        uint64_t object = worker->schedule->objects[index];
        struct gb_worker_record *record = &shared->records[i];
        /* Leave space for at least one chunk of every later request. */
        uint64_t left = shared->chunk_capacity - chunks_used - (order->count - i - 1);
        request->chunks = shared->chunks + chunks_used;
        request->chunk_capacity = left < UINT32_MAX ? (uint32_t)left : UINT32_MAX;
        int result = replay_one(state, object, request, record);
        if (result < 0) {
            gb_explain_set(&reply->error, "get of object %llu failed: %s",
                           (unsigned long long)object, goblin_strerror(result));
            return result;
        }
        chunks_used += record->chunk_count;
        if (result != GB_ENGINE_MISS) {
            record->is_bad = request_is_bad(request, &state->windows[0], object, reply);
            if (record->is_bad) {
                reply->verify_failures++;
            }
        }
        if (worker->verify_every && worker->ops->keeps_bytes && index % worker->verify_every == 0) {
            result = verify_during_replay(state, object, reply);
            if (result < 0) {
                return result;
            }
        }
        atomic_fetch_add_explicit(&shared->done_bytes, record->bytes, memory_order_relaxed);
    }
    return 0;
}

int gb_worker_replay(struct gb_worker_state *state, const struct gb_worker_order *order,
                     struct gb_worker_reply *reply)
{
    struct replay_get request = {};
    struct gb_engine_stats gained;
    if (order->count > state->worker->shared->record_capacity) {
        return -E2BIG;
    }
    int rc = gb_samples_init(&request.samples);
    if (rc < 0) {
        return rc;
    }
    gb_worker_get_stats(state, &gained);
    rc = replay_requests(state, order, &request, reply);
    gb_worker_stats_since(state, &gained);
    /* So far reply->device holds only the reads made for verification. Exclude them. */
    gained.device_reads -= reply->device.device_reads;
    gained.device_read_bytes -= reply->device.device_read_bytes;
    reply->device = gained;
    gb_samples_fini(&request.samples);
    return rc;
}

int gb_worker_verify(struct gb_worker_state *state, struct gb_worker_reply *reply)
{
    const struct gb_corpus *corpus = state->worker->content->corpus;
    for (uint64_t object = 0; object < corpus->count; object++) {
        int result = gb_worker_verify_object(state, object, reply);
        if (result < 0) {
            return result;
        }
        atomic_fetch_add_explicit(&state->worker->shared->done_bytes, corpus->sizes[object],
                                  memory_order_relaxed);
    }
    return 0;
}
