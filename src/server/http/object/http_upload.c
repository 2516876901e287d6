/*
 * The body of a PUT.
 *
 * A value up to limits.whole_bytes is gathered in memory and stored at once. A longer one is
 * streamed, and so is one whose buffer falls due (feed.h) because its client is slow or memory is
 * short. While one buffer is due and the other is being written, the connection is suspended and
 * its socket is not read: that is all the back-pressure there is.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "server/conn/conn.h"
#include "server/http/object/http_object.h"
#include "server/http/object/http_upload.h"
#include "server/loop/context.h"

/* So much of a body that the store refused is read and discarded before the response, which keeps
 * the connection and suits clients that read only after they have sent everything. */
#define DISCARD_MOST (64 * GB_MIB)

static struct gb_http_upload *upload_of(struct gb_http_conn *conn)
{
    return &conn->request.upload;
}

static void decide(struct gb_http_upload *upload, int result, uint64_t version)
{
    upload->decided = true;
    upload->result = result;
    upload->version = version;
}

/* Something that the backend used is free again. */
static void come_back(struct gb_http_conn *conn)
{
    upload_of(conn)->busy = false;
    if (conn->request.abandoned) {
        conn->http->hooks->clean(conn);
    } else {
        gb_http_resume(conn);
    }
}

static void note_existence(struct gb_http_conn *conn)
{
    struct goblin_info info;
    const struct goblin_slice key = {conn->request.key, conn->request.key_len};
    upload_of(conn)->existed = gb_backend_stat(conn->http->loop, key, &info) == GOBLIN_OK;
}

/* ---- streams ------------------------------------------------------------------------------- */

/* Writes what is filled, and goes on with another buffer. */
static void write_filled(struct gb_http_upload *upload)
{
    upload->busy = true;
    gb_feed_write(&upload->feed, &upload->stream);
}

static void stream_done(struct gb_stream *stream)
{
    struct gb_http_conn *conn = stream->arg;
    struct gb_http_upload *upload = upload_of(conn);
    int result = stream->result;
    bool over = upload->committing || (result < 0 && !upload->opened);
    upload->opened = true;
    if (upload->committing || result < 0) {
        decide(upload, result, stream->version);
    }
    if (over) {
        upload->state = GB_HTTP_STREAM_OVER;
    }
    gb_feed_written(&upload->feed);
    come_back(conn);
    if (!over && !upload->decided && gb_feed_is_due(&upload->feed)) {
        write_filled(upload);
    }
    if (over) {
        gb_http_unref(conn);
    }
}

static void stream_gone(struct gb_stream *stream)
{
    struct gb_http_conn *conn = stream->arg;
    come_back(conn);
    gb_http_unref(conn);
}

static void begin_stream(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    upload->stream = (struct gb_stream){
        .key = {conn->request.key, conn->request.key_len},
        .size = upload->length,
        .options = upload->options,
        .done = stream_done,
        .gone = stream_gone,
        .arg = conn,
    };
    conn->request.op = GB_METRICS_OP_upload;
    gb_metrics_add(conn->http->loop->metrics, GB_METRICS_uploads, 1);
    upload->state = GB_HTTP_STREAM_OPEN;
    upload->busy = true;
    gb_http_ref(conn);
    gb_backend_stream_begin(conn->http->loop, &upload->stream);
}

static void give_up_stream(struct gb_http_upload *upload)
{
    upload->state = GB_HTTP_STREAM_OVER;
    upload->busy = true;
    gb_backend_stream_abort(&upload->stream);
}

/* ---- room ---------------------------------------------------------------------------------- */

/* Passes on a buffer that is due. False: it must wait. */
static bool make_room(struct gb_http_conn *conn)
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

static void fell_due(struct gb_feed *feed)
{
    struct gb_http_conn *conn =
        (void *)((char *)feed - offsetof(struct gb_http_conn, request.upload.feed));
    if (!upload_of(conn)->decided) {
        (void)make_room(conn);
    }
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
        .wanted = (size_t)(is_short ? upload->length : (set->upload_bytes + 1) / 2),
        .on_due = fell_due,
    };
    if (!is_short && upload->length != GOBLIN_SIZE_UNKNOWN) {
        begin_stream(conn);
    }
}

/* ---- bytes --------------------------------------------------------------------------------- */

static bool lacks_space(const struct gb_http_upload *upload)
{
    return upload->decided && (upload->result == -ENOSPC || upload->result == -EDQUOT);
}

bool gb_http_upload_can_never_fit(const struct gb_http_conn *conn)
{
    const struct gb_http_upload *upload = &conn->request.upload;
    const struct gb_loop *loop = conn->http->loop;
    uint64_t limit = gb_http_value_bytes(conn);
    if (!gb_backend_is_replicated(loop->backend)) {
        limit = gb_min(limit, loop->context->value_limit_bytes - upload->options.meta.len);
    }
    uint64_t len = upload->length != GOBLIN_SIZE_UNKNOWN ? upload->length
                                                         : upload->received + upload->discarded;
    return lacks_space(upload) && len > limit;
}

bool gb_http_upload_is_hopeless(const struct gb_http_conn *conn)
{
    const struct gb_http_upload *upload = &conn->request.upload;
    bool chunked = upload->length == GOBLIN_SIZE_UNKNOWN;
    if (chunked && lacks_space(upload) && !gb_http_upload_can_never_fit(conn)) {
        return false; /* its length decides between 507 and 413 */
    }
    uint64_t rest = chunked ? upload->discarded : upload->length - upload->received;
    return upload->decided && (upload->result == -EMSGSIZE || rest > DISCARD_MOST);
}

void gb_http_upload_take(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_upload *upload = upload_of(conn);
    while (input->len > 0) {
        if (!upload->decided && input->len > gb_http_value_bytes(conn) - upload->received) {
            decide(upload, -EMSGSIZE, 0);
        }
        if (!upload->decided && !make_room(conn)) {
            gb_http_suspend(conn);
            return;
        }
        if (upload->decided) {
            upload->discarded += input->len;
            input->len = 0;
            return;
        }
        unsigned char *to = NULL;
        size_t room = gb_feed_room(&upload->feed, upload->length - upload->received, &to);
        if (room == 0) {
            decide(upload, -ENOMEM, 0);
            continue;
        }
        size_t n = gb_min(input->len, room);
        memcpy(to, input->data, n);
        upload->feed.filled += n;
        upload->received += n;
        input->data += n;
        input->len -= n;
    }
}

/* ---- the end ------------------------------------------------------------------------------- */

static void change_done(struct gb_change *change)
{
    struct gb_http_conn *conn = change->arg;
    decide(upload_of(conn), change->result, change->version);
    come_back(conn);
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
        .done = change_done,
        .arg = conn,
    };
    upload->busy = true;
    gb_http_ref(conn);
    int result = gb_backend_change(conn->http->loop, &upload->change);
    if (result != GB_PENDING) {
        upload->busy = false;
        decide(upload, result, upload->change.version);
        gb_http_unref(conn);
    }
}

bool gb_http_upload_finish(struct gb_http_conn *conn)
{
    struct gb_http_upload *upload = upload_of(conn);
    gb_feed_stop(&upload->feed);
    while (!upload->busy && !upload->decided) {
        if (upload->state == GB_HTTP_STREAM_NONE) {
            note_existence(conn);
            gb_http_upload_change(conn, GB_CHANGE_PUT);
        } else if (upload->feed.filled > 0) {
            write_filled(upload);
        } else {
            note_existence(conn);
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
        give_up_stream(upload);
    }
    if (upload->busy) {
        return;
    }
    gb_feed_fini(&upload->feed);
    free(upload->meta);
    upload->meta = NULL;
}
