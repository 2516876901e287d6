/*
 * Uploads: receives a large value from the socket into a stream of the store.
 *
 * An upload has two buffers (feed.h): one is filled from the socket while the other is written to
 * the stream. When the first is due to be written and the second is still in use, the socket is not
 * read. The upload pauses the session, and replaces the stream's callbacks until it ends.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/feed.h"
#include "server/conn/conn_internal.h"
#include "server/util/metrics.h"

/* A value being received from the socket and written to a stream. */
struct gb_upload {
    struct gb_conn *conn;
    struct gb_stream *stream;
    void (*done)(struct gb_conn *conn, struct gb_stream *stream, int result);
    /* The stream's original callbacks and argument, restored when the upload ends. */
    void (*stream_done)(struct gb_stream *stream);
    void (*stream_gone)(struct gb_stream *stream);
    void *stream_arg;
    uint64_t left; /* bytes still to arrive */
    struct gb_feed feed;
    int result;
};

static void restore_stream_callbacks(struct gb_upload *upload)
{
    upload->stream->done = upload->stream_done;
    upload->stream->gone = upload->stream_gone;
    upload->stream->arg = upload->stream_arg;
}

/* Reports the result to the session, frees the upload and ends its pause. */
static void finish_upload(struct gb_upload *upload)
{
    GB_DEV_ASSERT(upload->left == 0 && upload->feed.writing == NULL);
    struct gb_conn *conn = upload->conn;
    conn->upload = NULL;
    restore_stream_callbacks(upload);
    gb_feed_fini(&upload->feed);
    gb_metrics_add(conn->loop->metrics, GB_METRICS_uploads, 1);
    upload->done(conn, upload->stream, upload->result);
    free(upload);
    gb_conn_resume(conn);
}

/* Starts the next write if a buffer is due, or finishes the upload once all bytes have arrived and
 * been written. Returns false if the upload has finished and been freed. */
static bool advance_upload(struct gb_upload *upload)
{
    struct gb_feed *feed = &upload->feed;
    if (feed->writing != NULL) {
        return true;
    }
    if (feed->filled > 0 && (upload->left == 0 || gb_feed_is_due(feed))) {
        gb_feed_write(feed, upload->stream);
    } else if (upload->left == 0) {
        finish_upload(upload);
        return false;
    }
    return true;
}

/* Called by the feed when a slow client's partly filled buffer should be written. */
static void on_feed_due(struct gb_feed *feed)
{
    struct gb_upload *upload = GB_CONTAINER_OF(feed, struct gb_upload, feed);
    struct gb_conn *conn = upload->conn;
    (void)advance_upload(upload);
    gb_conn_update_state(conn);
}

/* Called by the stream when a write has completed. */
static void on_written(struct gb_stream *stream)
{
    struct gb_upload *upload = stream->arg;
    struct gb_conn *conn = upload->conn;
    gb_feed_written(&upload->feed);
    if (stream->result < 0) {
        upload->result = stream->result;
        gb_feed_fini(&upload->feed);
    }
    gb_conn_ref(conn);
    /* Waiting for a free buffer does not count against the client's request timeout. */
    conn->progress_ms = conn->loop->now_ms;
    if (advance_upload(upload)) {
        gb_conn_upload_feed(conn);
    }
    gb_conn_update_state(conn);
    gb_conn_unref(conn);
}

bool gb_conn_upload_wants(const struct gb_upload *upload)
{
    return upload->left > 0 && !gb_feed_is_due(&upload->feed);
}

size_t gb_conn_upload_space(struct gb_upload *upload, unsigned char **to)
{
    if (!gb_conn_upload_wants(upload)) {
        return 0;
    }
    size_t space = gb_feed_space(&upload->feed, upload->left, to);
    if (space == 0) {
        gb_conn_abort(upload->conn, GB_CONN_END_session);
    }
    return space;
}

bool gb_conn_upload_received(struct gb_upload *upload, size_t len)
{
    GB_DEV_ASSERT(len <= upload->left);
    upload->left -= len;
    /* After a write error, further bytes are discarded. */
    upload->feed.filled += upload->result < 0 ? 0 : len;
    return advance_upload(upload);
}

void gb_conn_upload_feed(struct gb_conn *conn)
{
    bool active = conn->upload != NULL;
    while (active && conn->len > 0) {
        unsigned char *to = NULL;
        size_t n = (size_t)gb_min(gb_conn_upload_space(conn->upload, &to), conn->len);
        if (n == 0) {
            return;
        }
        memcpy(to, conn->in + conn->start, n);
        conn->start += n;
        conn->len -= n;
        active = gb_conn_upload_received(conn->upload, n);
    }
    if (active && !conn->in_iteration) {
        gb_conn_free_input(conn); /* the input buffer is empty, and may be large */
    }
}

void gb_conn_upload(struct gb_conn *conn, struct gb_stream *stream, uint64_t len,
                    void (*done)(struct gb_conn *conn, struct gb_stream *stream, int result))
{
    GB_ASSERT(conn->upload == NULL && !conn->closed && len > 0);
    struct gb_upload *upload = calloc(1, sizeof(*upload));
    if (upload == NULL) {
        gb_backend_stream_abort(stream);
        gb_conn_abort(conn, GB_CONN_END_session);
        return;
    }
    *upload = (struct gb_upload){
        .conn = conn,
        .stream = stream,
        .done = done,
        .stream_done = stream->done,
        .stream_gone = stream->gone,
        .stream_arg = stream->arg,
        .left = len,
        .feed = {.loop = conn->loop,
                 .account = &conn->account,
                 .wanted = (size_t)(conn->loop->limits->set.upload_bytes + 1) / 2,
                 .on_due = on_feed_due},
        .result = GOBLIN_OK,
    };
    stream->done = on_written;
    stream->arg = upload;
    conn->upload = upload;
    gb_conn_pause(conn);
    /* During an iteration, the start of the value is unknown until on_bytes returns, so
     * gb_conn_run_iteration feeds the upload. */
    if (!conn->in_iteration) {
        gb_conn_upload_feed(conn);
    }
    if (!conn->in_iteration && !conn->closed) {
        gb_conn_update_partial(conn);
        gb_conn_update_state(conn);
    }
}

/* Called when the aborted stream no longer uses the buffers. Frees the upload, then calls the
 * stream's original `on_stream_gone`. */
static void on_stream_gone(struct gb_stream *stream)
{
    struct gb_upload *upload = stream->arg;
    struct gb_conn *conn = upload->conn;
    restore_stream_callbacks(upload);
    gb_feed_fini(&upload->feed);
    free(upload);
    stream->gone(stream);
    gb_conn_resume(conn);
}

void gb_conn_upload_close(struct gb_conn *conn)
{
    struct gb_upload *upload = conn->upload;
    if (upload == NULL) {
        return;
    }
    conn->upload = NULL;
    gb_feed_stop(&upload->feed);
    upload->stream->gone = on_stream_gone;
    gb_backend_stream_abort(upload->stream);
}
