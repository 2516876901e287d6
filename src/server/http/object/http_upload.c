/*
 * Writes the body of a PUT to the store.
 *
 * Problem: A body can be much larger than the network budget, and the client may be faster or
 * slower than the disk.
 *
 * Method: A value of up to limits.whole_bytes is collected in one buffer and stored with a single
 * put. A longer value is streamed through two buffers (feed.h): one is filled while the other is
 * written. A buffer is *due* when it must be written before more bytes are accepted. A short value,
 * or one of unknown length, switches to a stream if its buffer becomes due, as also happens when
 * the client is slow or memory is short. While one buffer is due and the other is still being
 * written, the request is suspended and its socket is not read. That is the only back-pressure.
 *
 * Invariants: At most one backend operation is pending (upload.busy), and the request's memory
 * stays allocated until it ends. An open stream holds one reference to the connection. Once the
 * result is known, further body bytes are only counted and discarded.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/conn/conn.h"
#include "server/http/object/http_object.h"
#include "server/http/object/http_upload.h"
#include "server/loop/context.h"

/* After the store has refused a value, up to this much of the remaining body is read and discarded
 * before the response. That keeps the connection usable, and suits clients that read only after
 * they have sent everything. */
#define DISCARD_MAX (64 * GB_MIB)

static struct gb_http_upload *upload_of(struct gb_http_conn *conn)
{
    return &conn->request.upload;
}

static void set_result(struct gb_http_upload *upload, int result, uint64_t version)
{
    upload->has_result = true;
    upload->result = result;
    upload->version = version;
}

/* Resumes the request after a backend operation has ended, or cleans it up if it was abandoned.
 * Unlike gb_http_end_operation, drops no reference. */
static void end_backend_call(struct gb_http_conn *conn)
{
    upload_of(conn)->busy = false;
    if (conn->request.abandoned) {
        conn->http->hooks->clean(conn);
    } else {
        gb_http_resume(conn);
    }
}

/* Records whether the key exists before the write, which decides between 204 and 201. */
static void record_existence(struct gb_http_conn *conn)
{
    struct goblin_info info;
    const struct goblin_slice key = {conn->request.key, conn->request.key_len};
    upload_of(conn)->existed = gb_backend_stat(conn->http->loop, key, &info) == GOBLIN_OK;
}

/* ---- streams ------------------------------------------------------------------------------- */

/* Starts writing the filled buffer to the stream. Later bytes go to another buffer. */
static void write_filled(struct gb_http_upload *upload)
{
    upload->busy = true;
    gb_feed_write(&upload->feed, &upload->stream);
}

/* Handles the completion of a begin, write or commit of the stream. */
static void on_stream_done(struct gb_stream *stream)
{
    struct gb_http_conn *conn = stream->arg;
    struct gb_http_upload *upload = upload_of(conn);
    int result = stream->result;
    /* A commit or a failed begin ends the stream. After a failed write it stays open until
     * gb_http_upload_clean aborts it. */
    bool finished = upload->committing || (result < 0 && !upload->opened);
    upload->opened = true;
    if (upload->committing || result < 0) {
        set_result(upload, result, stream->version);
    }
    if (finished) {
        upload->state = GB_HTTP_STREAM_FINISHED;
    }
    gb_feed_written(&upload->feed);
    end_backend_call(conn);
    /* The other buffer may have become due during this operation. */
    if (!finished && !upload->has_result && gb_feed_is_due(&upload->feed)) {
        write_filled(upload);
    }
    if (finished) {
        gb_http_unref(conn);
    }
}

/* Handles the completion of an abort. */
static void on_stream_aborted(struct gb_stream *stream)
{
    struct gb_http_conn *conn = stream->arg;
    end_backend_call(conn);
    gb_http_unref(conn);
}

static void begin_stream(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    upload->stream = (struct gb_stream){
        .key = {conn->request.key, conn->request.key_len},
        .size = upload->length,
        .options = upload->options,
        .done = on_stream_done,
        .gone = on_stream_aborted,
        .arg = conn,
    };
    conn->request.op = GB_METRICS_OP_upload;
    gb_metrics_add(conn->http->loop->metrics, GB_METRICS_uploads, 1);
    upload->state = GB_HTTP_STREAM_OPEN;
    upload->busy = true;
    gb_http_ref(conn);
    gb_backend_stream_begin(conn->http->loop, &upload->stream);
}

static void abort_stream(struct gb_http_upload *upload)
{
    upload->state = GB_HTTP_STREAM_FINISHED;
    upload->busy = true;
    gb_backend_stream_abort(&upload->stream);
}

/* ---- buffers -------------------------------------------------------------------------------- */

/* Starts writing the current buffer if it is due, and opens the stream first if necessary. Returns
 * true if more bytes can be accepted, or false if a backend operation must finish first. */
static bool flush_if_due(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    if (!gb_feed_is_due(&upload->feed)) {
        return true;
    }
    if (upload->state == GB_HTTP_STREAM_NONE) {
        begin_stream(conn);
    }
    if (upload->busy) {
        return false;
    }
    write_filled(upload);
    return true;
}

/* Handles a buffer that has become due through the passing of time, because the client is slow. */
static void on_buffer_due(struct gb_feed *feed)
{
    struct gb_http_conn *conn = GB_CONTAINER_OF(feed, struct gb_http_conn, request.upload.feed);
    if (!upload_of(conn)->has_result) {
        (void)flush_if_due(conn);
    }
}

/* Returns the size of the largest value that the store could take from this request. */
static uint64_t value_limit(const struct gb_http_conn *conn)
{
    const struct gb_loop *loop = conn->http->loop;
    uint64_t limit = gb_http_max_value_bytes(conn);
    return gb_backend_is_replicated(loop->backend)
               ? limit
               : gb_min(limit,
                        loop->context->value_limit_bytes - conn->request.upload.options.meta.len);
}

void gb_http_upload_begin(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    struct gb_loop *loop = conn->http->loop;
    const struct gb_limits_options *set = &loop->limits->set;
    if (upload->feed.loop != NULL) {
        return;
    }
    bool is_short = upload->length <= set->whole_bytes;
    upload->feed = (struct gb_feed){
        .loop = loop,
        .account = gb_conn_account(conn->socket),
        .wanted = (size_t)(is_short ? upload->length : (set->upload_bytes + 1) / 2),
        .on_due = on_buffer_due,
    };
    /* A value that is known to be long is refused or opens its stream before the body arrives. */
    if (upload->length != GOBLIN_SIZE_UNKNOWN && upload->length > value_limit(conn)) {
        set_result(upload, GOBLIN_ETOOBIG, 0);
    } else if (!is_short && upload->length != GOBLIN_SIZE_UNKNOWN) {
        begin_stream(conn);
    }
}

/* ---- receiving the body --------------------------------------------------------------------- */

static bool failed_for_space(const struct gb_http_upload *upload)
{
    return upload->has_result && (upload->result == -ENOSPC || upload->result == -EDQUOT);
}

bool gb_http_upload_can_never_fit(const struct gb_http_conn *conn)
{
    const struct gb_http_upload *upload = &conn->request.upload;
    uint64_t len = upload->length != GOBLIN_SIZE_UNKNOWN ? upload->length
                                                         : upload->received + upload->discarded;
    return failed_for_space(upload) && len > value_limit(conn);
}

bool gb_http_upload_should_respond_early(const struct gb_http_conn *conn)
{
    const struct gb_http_upload *upload = &conn->request.upload;
    bool chunked = upload->length == GOBLIN_SIZE_UNKNOWN;
    if (chunked && failed_for_space(upload) && !gb_http_upload_can_never_fit(conn)) {
        return false; /* read on: the final length decides between 507 and 413 */
    }
    uint64_t discard_bytes = chunked ? upload->discarded : upload->length - upload->received;
    return upload->has_result && (upload->result == -EMSGSIZE || discard_bytes > DISCARD_MAX);
}

void gb_http_upload_consume(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_upload *upload = upload_of(conn);
    while (input->len > 0) {
        if (!upload->has_result && input->len > gb_http_max_value_bytes(conn) - upload->received) {
            set_result(upload, -EMSGSIZE, 0);
        }
        if (!upload->has_result) {
            const bool may_continue = flush_if_due(conn);
            if (!may_continue) {
                gb_http_suspend(conn);
                return;
            }
        }
        if (upload->has_result) {
            upload->discarded += input->len;
            input->len = 0;
            return;
        }
        unsigned char *to = NULL;
        size_t space = gb_feed_space(&upload->feed, upload->length - upload->received, &to);
        if (space == 0) {
            set_result(upload, -ENOMEM, 0);
            continue;
        }
        size_t n = gb_min(input->len, space);
        memcpy(to, input->data, n);
        upload->feed.filled += n;
        upload->received += n;
        input->data += n;
        input->len -= n;
    }
}

/* ---- completion ----------------------------------------------------------------------------- */

static void on_change_done(struct gb_change *change)
{
    struct gb_http_conn *conn = change->arg;
    set_result(upload_of(conn), change->result, change->version);
    end_backend_call(conn);
    gb_http_unref(conn);
}

void gb_http_upload_change(struct gb_http_conn *conn, enum gb_change_kind kind)
{
    struct gb_http_upload *upload = upload_of(conn);
    upload->change = (struct gb_change){
        .kind = kind,
        .key = {conn->request.key, conn->request.key_len},
        .value = {upload->feed.filled > 0 ? upload->feed.bytes : (const unsigned char *)"",
                  upload->feed.filled},
        .options = upload->options,
        .done = on_change_done,
        .arg = conn,
    };
    upload->busy = true;
    gb_http_ref(conn);
    int result = gb_backend_change(conn->http->loop, &upload->change);
    if (result != GB_PENDING) {
        upload->busy = false;
        set_result(upload, result, upload->change.version);
        gb_http_unref(conn);
    }
}

bool gb_http_upload_finish(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    gb_feed_stop(&upload->feed);
    /* Put a buffered value in one call. For a stream, write the last buffer and then commit. */
    while (!upload->busy && !upload->has_result) {
        if (upload->state == GB_HTTP_STREAM_NONE) {
            record_existence(conn);
            gb_http_upload_change(conn, GB_CHANGE_PUT);
        } else if (upload->feed.filled > 0) {
            write_filled(upload);
        } else {
            record_existence(conn);
            upload->committing = true;
            upload->busy = true;
            gb_backend_stream_commit(&upload->stream);
        }
    }
    return !upload->busy;
}

void gb_http_upload_clean(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    gb_feed_stop(&upload->feed);
    if (upload->state == GB_HTTP_STREAM_OPEN && !upload->committing) {
        abort_stream(upload);
    }
    if (upload->busy) {
        return;
    }
    gb_feed_fini(&upload->feed);
    free(upload->meta);
    upload->meta = NULL;
}
