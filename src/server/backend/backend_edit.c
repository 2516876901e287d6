/*
 * Edits of the local backend: read-modify-write of one key, such as incr or append.
 *
 * Problem: the new value depends on the old one, while other threads may write the key. The event
 * loop must not block, and an appended value may be too long for memory.
 *
 * Method: optimistic concurrency. An attempt reads the object, calls edit->decide, and stores the
 * new value on condition that the version is still the one that was read. After a conflict a new
 * attempt starts. A *join* (GB_EDIT_JOIN) reads the old value separately. If the result is short,
 * it is assembled in memory. A long one is written through a stream: edit->front, then the old
 * value one window at a time, then edit->back; the commit carries the condition. Every step may
 * finish at once or later, so the steps are a chain of callbacks:
 *
 *     run_attempts -> read_object -> on_object_read -> edit->decide, then
 *       leave:       finish
 *       store:       store_value -> on_stored
 *       short join:  read_old_value -> on_old_value_read -> store_value -> on_stored
 *       long join:   begin_stream -> advance_stream (repeatedly) -> on_stored
 *
 * Invariants: all bytes that an attempt uses come from one version of the object. An edit has at
 * most one buffer, which is charged to the network budget, and at most one pending step.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/backend_local.h"
#include "server/util/metrics.h"

/* Restarts with an unchanged version after which an edit fails; see is_stuck. */
#define REPEATS_MAX 3u

/* The part of the new value that a long join is writing. */
enum join_step {
    JOIN_FRONT = 0, /* also while the stream begins */
    JOIN_OLD,
    JOIN_BACK,
    JOIN_COMMIT
};

/* The state of one edit, across all its attempts. */
struct gb_edit_work {
    struct gb_post post; /* must be first: deliver_result casts it to this struct */
    struct gb_edit *edit;
    struct gb_loop *loop;
    struct goblin_request request;
    struct gb_waiter waiter; /* waits for the network budget, or for capacity in the reader */
    struct gb_change change;
    struct gb_stream stream;
    void (*after_read)(struct gb_edit_work *work, int result); /* the step after the pending read */
    void (*after_reserve)(struct gb_edit_work *work);          /* the step after reserve_buffer */

    struct goblin_info info; /* the object as this attempt first read it; valid if `found` */
    bool found;
    bool is_first_read; /* the pending read is the attempt's first, whose result goes to `decide` */
    bool changed;       /* the last read found a version other than info.version */
    uint64_t repeated_version; /* the key's version at the last restart; 0: absent */
    unsigned repeats;          /* consecutive restarts that found that same version */

    unsigned char *bytes; /* buffer for the value, or for one window of it */
    bool overdrawn;       /* it is the one buffer allowed by gb_limits.edit_overdrawn */
    size_t capacity;
    size_t len;
    void *meta; /* owned; most objects have none, and thousands of edits may be pending */
    size_t meta_len;

    uint64_t old_offset; /* in a long join: the offset of the next window in the old value */
    uint64_t window_len;
    enum join_step step;
    int error; /* why the stream was aborted; GOBLIN_OK: a conflict, so restart */

    bool in_call; /* gb_backend_edit has not returned yet */
    bool finished;
    /* run_attempts is on the stack, so restart by setting restart_requested. */
    bool in_attempt_loop;
    bool restart_requested;
};

static void run_attempts(struct gb_edit_work *work);

/* ---- finishing and restarting --------------------------------------------------------------- */

/* A large buffer comes from the share for copies. Waiting commands may have filled that, so one
 * edit at a time may use the rest of the pool. */
static bool take_memory(struct gb_edit_work *work)
{
    struct gb_limits *limits = work->loop->limits;
    if (work->capacity <= GB_LIMITS_BUFFER_MIN_BYTES) {
        return gb_limits_take(limits, work->capacity);
    }
    if (gb_limits_take_spare(limits, work->capacity, GB_LIMITS_FOR_COPY)) {
        return true;
    }
    if (!atomic_exchange(&limits->edit_overdrawn, true)) {
        work->overdrawn = gb_limits_take(limits, work->capacity);
        atomic_store(&limits->edit_overdrawn, work->overdrawn);
    }
    return work->overdrawn;
}

static void give_memory(struct gb_edit_work *work)
{
    if (work->overdrawn) {
        work->overdrawn = false;
        atomic_store(&work->loop->limits->edit_overdrawn, false);
    }
    gb_loop_give_bytes(work->loop, work->capacity);
}

static void free_buffer(struct gb_edit_work *work)
{
    if (work->bytes != NULL) {
        free(work->bytes);
        give_memory(work);
        work->bytes = NULL;
        work->capacity = work->len = 0;
    }
}

/* Frees the state of a finished edit and calls its `done`. */
static void deliver_result(struct gb_post *post)
{
    struct gb_edit_work *work = (struct gb_edit_work *)(void *)post;
    struct gb_edit *edit = work->edit;
    gb_loop_release(work->loop);
    free(work->meta);
    free(work);
    edit->work = NULL;
    edit->done(edit);
}

/* Ends the edit with `result`. If gb_local_edit is still on the stack, it returns the result. */
static void finish(struct gb_edit_work *work, int result)
{
    work->edit->result = result;
    free_buffer(work);
    work->finished = true;
    /* Deliver the result from a later post, so that `work` stays valid for the functions on the
     * stack. */
    if (!work->in_call) {
        work->post.run = deliver_result;
        gb_loop_post(work->loop, &work->post);
    }
}

/* Counts a restart, and returns whether the edit can make no progress. A restart normally means
 * that another write has changed the key's version. If the version stays the same, the cause is a
 * value that a cache cannot read and therefore reports as a miss. */
static bool is_stuck(struct gb_edit_work *work)
{
    struct goblin_info info;
    bool present = gb_backend_stat(work->loop, work->edit->key, &info) == GOBLIN_OK;
    work->repeats = present && info.version == work->repeated_version ? work->repeats + 1 : 0;
    work->repeated_version = present ? info.version : 0;
    return work->repeats == REPEATS_MAX;
}

/* Starts a new attempt after a conflict, or fails with -EIO if the edit is stuck. */
static void restart_edit(struct gb_edit_work *work)
{
    if (is_stuck(work)) {
        finish(work, -EIO);
    } else if (work->in_attempt_loop) {
        work->restart_requested = true;
    } else {
        run_attempts(work);
    }
}

/* ---- the buffer ----------------------------------------------------------------------------- */

static struct gb_edit_work *work_of(struct gb_waiter *waiter)
{
    return GB_CONTAINER_OF(waiter, struct gb_edit_work, waiter);
}

static void reserve_buffer(struct gb_edit_work *work, size_t bytes);

static void on_budget_available(struct gb_waiter *waiter)
{
    struct gb_edit_work *work = work_of(waiter);
    reserve_buffer(work, work->capacity);
}

/* Allocates a buffer of `bytes` (none for 0), waiting for the network budget if necessary, and then
 * calls work->after_reserve. Finishes the edit with -ENOMEM if malloc fails. */
static void reserve_buffer(struct gb_edit_work *work, size_t bytes)
{
    GB_ASSERT(work->bytes == NULL);
    work->capacity = bytes;
    if (bytes > 0 && !take_memory(work)) {
        work->waiter.wake = on_budget_available;
        gb_loop_wait(&work->loop->edit_queue, &work->waiter);
        return;
    }
    work->bytes = bytes > 0 ? malloc(bytes) : NULL;
    if (bytes > 0 && work->bytes == NULL) {
        give_memory(work);
        finish(work, -ENOMEM);
        return;
    }
    work->after_reserve(work);
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Appends a chunk to the buffer. The first chunk of an attempt also supplies the object's info and
 * metadata. Stops the read if it finds another version. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_edit_work *work = arg;
    if (work->is_first_read && !work->found) {
        work->found = true;
        work->info = *chunk->info;
        work->meta_len = chunk->meta.len;
        free(work->meta);
        work->meta = malloc(chunk->meta.len + 1);
        if (work->meta != NULL && chunk->meta.len > 0) {
            memcpy(work->meta, chunk->meta.data, chunk->meta.len);
        }
    }
    if (chunk->info->version != work->info.version || chunk->info->size != work->info.size) {
        work->changed = true;
        return GOBLIN_CHUNK_STOP;
    }
    if (work->is_first_read && chunk->info->size > work->edit->value_bytes) {
        return GOBLIN_CHUNK_STOP; /* too long: `decide` is called without the value */
    }
    GB_ASSERT(work->len + chunk->len <= work->capacity);
    if (chunk->len > 0) {
        memcpy(work->bytes + work->len, chunk->data, chunk->len);
        work->len += chunk->len;
    }
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct gb_edit_work *work = arg;
    gb_loop_request_ended(work->loop);
    /* on_chunk stopped the read because the value is too long, which is not an error. */
    if (result == GOBLIN_ECANCELED && work->is_first_read) {
        result = GOBLIN_OK;
    }
    work->after_read(work, result);
}

static void on_reader_available(struct gb_waiter *waiter);

/* Submits work->request, or waits until the reader has capacity for it. */
static void submit_read(struct gb_edit_work *work)
{
    int rc = gb_backend_read(work->loop, &work->request);
    if (rc == -EAGAIN) {
        gb_metrics_add(work->loop->metrics, GB_METRICS_waits_request, 1);
        work->waiter.wake = on_reader_available;
        gb_loop_wait(&work->loop->reader_queue, &work->waiter);
    } else if (rc < 0) {
        work->after_read(work, rc);
    }
}

static void on_reader_available(struct gb_waiter *waiter)
{
    submit_read(work_of(waiter));
}

/* Reads a range of the value into the buffer, and then calls `after_read` with the result. */
static void read_range(struct gb_edit_work *work, uint64_t offset, uint64_t length,
                       void (*after_read)(struct gb_edit_work *work, int result))
{
    work->after_read = after_read;
    work->len = 0;
    work->changed = false;
    work->request = (struct goblin_request){
        .key = work->edit->key,
        .offset = offset,
        .length = length,
        .flags = work->is_first_read ? work->edit->flags | GOBLIN_GET_AUXILIARY : GOBLIN_GET_QUIET,
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = work,
    };
    submit_read(work);
}

/* ---- storing ------------------------------------------------------------------------------- */

/* Makes a write conditional on the key being as this attempt found it. */
static void set_condition(const struct gb_edit_work *work, struct goblin_put_options *options)
{
    options->condition = work->found ? GOBLIN_IF_VERSION : GOBLIN_IF_ABSENT;
    options->if_version = work->found ? work->info.version : 0;
}

/* Returns the bits for gb_change.keeps. The version alone does not show every change: a touch keeps
 * it, and so does memcached's md with x, which empties the value. */
static unsigned keeps_of(const struct gb_edit_work *work)
{
    if (!work->found) {
        return 0;
    }
    return work->edit->keeps | (work->info.size > 0 ? GOBLIN_IF_NOT_EMPTY : 0);
}

/* Handles the result of the put or commit: restarts if its condition failed, else finishes. */
static void on_stored(struct gb_edit_work *work, int result, uint64_t version)
{
    if (result == GOBLIN_MISS || result == GOBLIN_EXISTS || result == GOBLIN_CHANGED) {
        restart_edit(work);
        return;
    }
    work->edit->version = version;
    finish(work, result);
}

static void on_change_done(struct gb_change *change)
{
    on_stored(change->arg, change->result, change->version);
}

static void store_value(struct gb_edit_work *work, struct goblin_slice value)
{
    work->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = work->edit->key,
        .value = value,
        .options = work->edit->options,
        .keeps = keeps_of(work),
        .awaits_save = work->edit->awaits_save,
        .done = on_change_done,
        .arg = work,
    };
    set_condition(work, &work->change.options);
    int result = gb_backend_change(work->loop, &work->change);
    if (result != GB_PENDING) {
        on_stored(work, result, work->change.version);
    }
}

/* ---- joining in memory --------------------------------------------------------------------- */

/* Stores front, old value and back as one value. The old value is at the start of the buffer, which
 * has space for all three. */
static void on_old_value_read(struct gb_edit_work *work, int result)
{
    const struct gb_edit *edit = work->edit;
    if (work->changed || result == GOBLIN_MISS) {
        restart_edit(work);
        return;
    }
    if (result != GOBLIN_OK) {
        finish(work, result);
        return;
    }
    size_t old_len = work->len;
    memmove(work->bytes + edit->front.len, work->bytes, old_len);
    if (edit->front.len > 0) {
        memcpy(work->bytes, edit->front.data, edit->front.len);
    }
    if (edit->back.len > 0) {
        memcpy(work->bytes + edit->front.len + old_len, edit->back.data, edit->back.len);
    }
    store_value(work,
                (struct goblin_slice){work->bytes, edit->front.len + old_len + edit->back.len});
}

static void read_old_value(struct gb_edit_work *work)
{
    if (work->found && work->info.size > 0) {
        read_range(work, 0, work->info.size, on_old_value_read);
    } else {
        work->changed = false;
        on_old_value_read(work, GOBLIN_OK);
    }
}

/* ---- joining through a stream -------------------------------------------------------------- */

/* Finishes or restarts the edit once its aborted stream has been released. */
static void on_stream_gone(struct gb_stream *stream)
{
    struct gb_edit_work *work = stream->arg;
    if (work->error < 0) {
        finish(work, work->error);
    } else {
        restart_edit(work);
    }
}

/* Aborts the stream. The edit then fails with `error`, or restarts if that is GOBLIN_OK. */
static void abort_stream(struct gb_edit_work *work, int error)
{
    work->error = error;
    gb_backend_stream_abort(&work->stream);
}

/* Writes a window of the old value to the stream, unless the read failed or the object changed. */
static void on_window_read(struct gb_edit_work *work, int result)
{
    if (gb_loop_is_stopping(work->loop)) {
        abort_stream(work, -ECANCELED); /* its client is gone, and the copy may take long */
    } else if (work->changed || result == GOBLIN_MISS) {
        abort_stream(work, GOBLIN_OK);
    } else if (result != GOBLIN_OK) {
        abort_stream(work, result);
    } else if (work->len != work->window_len) {
        abort_stream(work, -EIO);
    } else {
        work->old_offset += work->len;
        gb_backend_stream_write(&work->stream, work->bytes, work->len);
    }
}

/* Starts the next operation of a long join: write the front, read the next window, write the back,
 * or commit. Skips empty parts. */
static void advance_stream(struct gb_edit_work *work)
{
    const struct gb_edit *edit = work->edit;
    if (work->step == JOIN_FRONT) {
        work->step = JOIN_OLD;
        if (edit->front.len > 0) {
            gb_backend_stream_write(&work->stream, edit->front.data, edit->front.len);
            return;
        }
    }
    if (work->step == JOIN_OLD && work->old_offset < work->info.size) {
        work->window_len = gb_min(work->capacity, work->info.size - work->old_offset);
        read_range(work, work->old_offset, work->window_len, on_window_read);
        return;
    }
    if (work->step == JOIN_OLD) {
        work->step = JOIN_BACK;
        if (edit->back.len > 0) {
            gb_backend_stream_write(&work->stream, edit->back.data, edit->back.len);
            return;
        }
    }
    work->step = JOIN_COMMIT;
    gb_backend_stream_commit(&work->stream);
}

/* Continues a long join after a call on its stream has finished. */
static void on_stream_done(struct gb_stream *stream)
{
    struct gb_edit_work *work = stream->arg;
    if (work->step == JOIN_COMMIT) {
        on_stored(work, stream->result, stream->version);
    } else if (stream->result >= 0) {
        advance_stream(work);
        /* The stream failed to begin, so there is nothing to abort. */
    } else if (work->step == JOIN_FRONT) {
        finish(work, stream->result);
    } else {
        abort_stream(work, stream->result);
    }
}

static void begin_stream(struct gb_edit_work *work)
{
    const struct gb_edit *edit = work->edit;
    work->old_offset = 0;
    work->step = JOIN_FRONT;
    work->stream = (struct gb_stream){
        .key = edit->key,
        .size = edit->front.len + work->info.size + edit->back.len,
        .options = edit->options,
        .keeps = keeps_of(work),
        .done = on_stream_done,
        .gone = on_stream_gone,
        .arg = work,
    };
    set_condition(work, &work->stream.options);
    gb_backend_stream_begin(work->loop, &work->stream);
}

/* ---- attempts ------------------------------------------------------------------------------- */

/* Starts a join. Replaces the buffer with one for the whole new value, or for one window if the new
 * value is long. */
static void begin_join(struct gb_edit_work *work)
{
    const struct gb_edit *edit = work->edit;
    const struct gb_limits_options *set = &work->loop->limits->set;
    uint64_t old = work->found ? work->info.size : 0;
    uint64_t size = old + edit->front.len + edit->back.len;
    bool is_long = size > set->whole_bytes;
    free_buffer(work);
    work->is_first_read = false;
    work->after_reserve = is_long ? begin_stream : read_old_value;
    reserve_buffer(work, is_long ? (size_t)set->upload_bytes / 2 : (size_t)gb_max(size, 1));
}

/* Passes the result of an attempt's first read to edit->decide, and starts the chosen action. */
static void on_object_read(struct gb_edit_work *work, int result)
{
    struct gb_edit *edit = work->edit;
    if (result < 0 || (work->found && work->meta == NULL)) {
        finish(work, result < 0 ? result : -ENOMEM);
        return;
    }
    bool has_value = work->found && work->info.size <= edit->value_bytes;
    const struct goblin_slice value = {has_value ? work->bytes : NULL, work->len};
    edit->scratch = (char *)work->bytes;
    edit->keeps = 0;
    enum gb_edit_answer action =
        edit->decide(edit, work->found ? &work->info : NULL,
                     (struct goblin_slice){work->found ? work->meta : "", work->meta_len}, value);
    switch (action) {
    case GB_EDIT_STORE:
        store_value(work, edit->value);
        break;
    case GB_EDIT_LEAVE:
        edit->version = work->found ? work->info.version : 0;
        finish(work, work->found ? GOBLIN_OK : GOBLIN_MISS);
        break;
    case GB_EDIT_JOIN:
        begin_join(work);
        break;
    }
}

/* Starts the first read of an attempt. If the caller wants no value, it reads at an offset past the
 * end, which yields an empty chunk with the object's info. */
static void read_object(struct gb_edit_work *work)
{
    uint64_t bytes = work->edit->value_bytes;
    read_range(work, bytes == 0 ? UINT64_MAX : 0, bytes, on_object_read);
}

/* Starts an attempt. An attempt that meets a conflict without having waited is repeated by this
 * loop rather than by recursion. */
static void run_attempts(struct gb_edit_work *work)
{
    work->in_attempt_loop = true;
    do {
        work->restart_requested = false;
        work->found = false;
        work->is_first_read = true;
        work->meta_len = 0;
        work->info = (struct goblin_info){};
        free_buffer(work);
        work->after_reserve = read_object;
        reserve_buffer(work, (size_t)work->edit->value_bytes);
    } while (work->restart_requested);
    work->in_attempt_loop = false;
}

int gb_local_edit(struct gb_backend *backend, struct gb_loop *loop, struct gb_edit *edit)
{
    (void)backend;
    GB_ASSERT(edit->value_bytes <=
              gb_max(64 * GB_KIB, gb_limits_share(loop->limits, GB_SHARE_VALUE)));
    struct gb_edit_work *work = calloc(1, sizeof(*work));
    if (work == NULL) {
        edit->result = -ENOMEM;
        return -ENOMEM;
    }
    work->edit = edit;
    work->loop = loop;
    work->in_call = true;
    edit->work = work;
    run_attempts(work);
    work->in_call = false;
    if (!work->finished) {
        gb_loop_hold(loop); /* until deliver_result; not every edit has a connection */
        return GB_PENDING;
    }
    edit->work = NULL;
    free(work->meta);
    free(work);
    return edit->result;
}
