/*
 * Lets a thread that runs a Redis transaction send a request to the cluster and wait for the
 * result. Only an event loop may call the replicated backend, the server's asynchronous interface
 * to its cluster node. So the thread posts each call to a loop, and sleeps on a semaphore until the
 * loop reports the result. An event loop must not call these functions, because it would wait for
 * itself.
 *
 * A long put is a series of such calls: one to begin a stream, one for each buffer (*window*) of
 * data, and one to commit or abort. The stream needs the server's worker threads, so a put must not
 * run on one of those either.
 */
#include "server/txn/node/node_calls.h"

#include <string.h>

#include "base/macros.h"
#include "server/txn/txn_internal.h"

/* One call in progress. It is on the waiting thread's stack, so the loop must not use it after
 * end_call. */
struct loop_call {
    struct gb_loop *loop;
    struct gb_post post;
    sem_t ended;
    int result;
};

/* Has the loop run `begin`, and returns the result that is later passed to end_call. */
static int run_call(struct loop_call *call, void (*begin)(struct gb_post *post))
{
    (void)sem_init(&call->ended, 0, 0);
    call->post.run = begin;
    gb_loop_post(call->loop, &call->post);
    while (sem_wait(&call->ended) != 0) {
    }
    (void)sem_destroy(&call->ended);
    return call->result;
}

static void end_call(struct loop_call *call, int result)
{
    call->result = result;
    (void)sem_post(&call->ended);
}

/* ---- requests ------------------------------------------------------------------------------- */

struct loop_call_request {
    struct loop_call call;
    struct gb_transaction transaction;
};

static void on_response(struct gb_transaction *transaction, const struct gb_kv_response *response)
{
    end_call(transaction->arg, response->status);
}

static void send_request(struct gb_post *post)
{
    struct loop_call_request *request = GB_CONTAINER_OF(post, struct loop_call_request, call.post);
    struct gb_loop *loop = request->call.loop;
    const int rc = loop->backend->ops->replicated->transact(loop, &request->transaction);
    if (rc != GB_PENDING) {
        end_call(&request->call, rc);
    }
}

int gb_node_transact(struct gb_loop *loop, const struct gb_kv_request *request)
{
    struct loop_call_request pending = {
        .call.loop = loop,
        .transaction = {.request = *request, .done = on_response, .arg = &pending.call}};
    return run_call(&pending.call, send_request);
}

/* ---- long puts ------------------------------------------------------------------------------ */

struct loop_call_upload {
    struct loop_call call;
    struct gb_stream stream;
    unsigned char *window;
    size_t window_bytes;
    size_t len; /* in the window */
};

static struct loop_call_upload *upload_of(struct gb_post *post)
{
    return GB_CONTAINER_OF(post, struct loop_call_upload, call.post);
}

static void on_stream_done(struct gb_stream *stream)
{
    end_call(stream->arg, stream->result);
}

static void begin_stream(struct gb_post *post)
{
    gb_backend_stream_begin(upload_of(post)->call.loop, &upload_of(post)->stream);
}

static void write_window(struct gb_post *post)
{
    struct loop_call_upload *upload = upload_of(post);
    gb_backend_stream_write(&upload->stream, upload->window, upload->len);
}

static void commit_stream(struct gb_post *post)
{
    gb_backend_stream_commit(&upload_of(post)->stream);
}

static void abort_stream(struct gb_post *post)
{
    gb_backend_stream_abort(&upload_of(post)->stream);
}

/* Sends the bytes in the window to the stream, and empties the window. */
static int flush_window(struct loop_call_upload *upload)
{
    int rc = 0;
    if (upload->len > 0) {
        rc = run_call(&upload->call, write_window);
    }
    upload->len = 0;
    return rc;
}

/* The callback through which `fill` delivers the value. It sends the window whenever that is
 * full. */
static int write_to_window(void *arg, const void *data, size_t len)
{
    struct loop_call_upload *upload = arg;
    int rc = 0;
    for (size_t at = 0, step = 0; rc >= 0 && at < len; at += step) {
        step = gb_min(len - at, upload->window_bytes - upload->len);
        memcpy(upload->window + upload->len, (const char *)data + at, step);
        upload->len += step;
        rc = 0;
        if (upload->len == upload->window_bytes) {
            rc = flush_window(upload);
        }
    }
    return rc;
}

/* Stores the value that put->fill produces. Returns the result of the put, the error of `fill`, or
 * -ECANCELED if the transaction has stopped or cannot get memory for the window. */
int gb_node_put(struct gb_txn *txn, struct gb_node_put *put)
{
    struct loop_call_upload upload = {.call.loop = txn->loop,
                                      .stream = {.key = put->key,
                                                 .size = put->size,
                                                 .options = put->options,
                                                 .keeps = put->keeps | GB_BACKEND_ENDS_WITH_TERM,
                                                 .done = on_stream_done,
                                                 .gone = on_stream_done,
                                                 .arg = &upload.call},
                                      .window_bytes = gb_min(put->size + 1, GB_TXN_WINDOW_BYTES)};
    upload.window = gb_txn_alloc(txn, NULL, upload.window_bytes);
    int rc = -ECANCELED;
    if (upload.window != NULL) {
        rc = run_call(&upload.call, begin_stream);
    }
    if (rc >= 0) {
        rc = put->fill(put->arg, &(struct gb_txn_sink){write_to_window, &upload});
        if (rc >= 0) {
            rc = flush_window(&upload);
        }
        if (rc >= 0) {
            rc = run_call(&upload.call, commit_stream);
        } else {
            (void)run_call(&upload.call, abort_stream);
        }
    }
    put->version = upload.stream.version;
    gb_txn_free(txn, upload.window);
    return rc;
}
