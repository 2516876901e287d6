/*
 * Puts a value that has been spooled to a file. A worker thread reads the file.
 *
 * A value that fits one request is sent whole. A longer one is sent in parts, each after the
 * response to the previous one. The first part is empty: it waits until the leader admits this
 * upload. Nothing is written until the last part is sent, so an upload that the leader drops, or
 * whose leader changes, starts again under a new id.
 *
 * The bytes are read straight into the request of their call. Until the call budget has space for
 * them, the upload waits and holds no memory.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "cluster/host/node_host.h"

#define PART_BYTES         (512 * GB_KIB)
/* An upload is not restarted once it is this old. */
#define RESTART_TIMEOUT_MS 60000
/* A call takes at most this much besides its value. */
#define CALL_BYTES         (32 * GB_KIB)

struct cluster_upload {
    struct gb_loop *loop;
    struct gb_change *change;
    struct gb_spool_file *file;
    struct gb_kv_part part; /* the current part; `part.upload` is 0 if the value is sent whole */
    size_t len;             /* the length of the current part */
    int64_t deadline_ms;
    struct gb_local_call *local_call; /* while its bytes are being read */
    struct gb_retry retry;
    struct gb_turn turn;
    uint64_t awaited_bytes;
    int64_t wait_until_ms;
};

static void on_response(struct gb_local_call *local_call);

static void finish_upload(struct cluster_upload *upload, int result)
{
    struct gb_change *change = upload->change;
    change->result = result;
    free(upload);
    change->done(change);
}

/* Creates the call for the whole value or the current part, without its bytes. */
static int create_call(struct cluster_upload *upload)
{
    upload->change->value = GOBLIN_LITERAL("");
    const struct gb_kv_op op = gb_backend_op_of(upload->loop, upload->change);
    const struct gb_kv_request request = gb_backend_request_of(upload->change, &op);
    int rc = gb_kv_check(&request);
    if (rc >= 0) {
        upload->local_call = gb_local_call_create(upload->loop, on_response, upload);
    } else {
        upload->local_call = NULL;
    }
    if (upload->local_call == NULL) {
        return rc < 0 ? rc : -ENOMEM;
    }
    struct gb_call *call = &upload->local_call->call;
    if (upload->part.upload != 0) {
        rc = gb_call_init_part(call, &upload->part, &request);
    } else {
        rc = gb_call_init(call, &request);
    }
    if (rc < 0) {
        gb_local_call_destroy(upload->local_call);
    }
    return rc;
}

static void on_retry(struct gb_retry *retry);

static void end_wait(struct cluster_upload *upload)
{
    gb_retry_leave(upload->loop, &upload->retry);
    gb_turn_end(upload->loop, &upload->turn);
}

/* Queues another try to read the current part. Returns GB_PENDING or an error. */
static int wait_for_budget(struct cluster_upload *upload)
{
    if (upload->loop->now_ms >= upload->wait_until_ms || upload->loop->draining) {
        end_wait(upload);
        return -EBUSY;
    }
    gb_retry_join(upload->loop, &upload->retry, on_retry);
    return GB_PENDING;
}

static void on_bytes_read(void *arg, int result, struct gb_outbuf *bytes)
{
    struct cluster_upload *upload = arg;
    if (result >= 0) {
        upload->local_call->call.request = *bytes;
        *bytes = (struct gb_outbuf){.data = NULL};
        result = gb_local_call_send(upload->local_call);
    }
    if (result != GB_PENDING) {
        gb_local_call_destroy(upload->local_call);
        upload->awaited_bytes = gb_max(upload->awaited_bytes, upload->len + CALL_BYTES);
        if (result == -EBUSY) {
            result = wait_for_budget(upload);
        }
    }
    if (result != GB_PENDING) {
        finish_upload(upload, result);
    }
}

/* Starts reading the current part, or waits. Returns GB_PENDING or an error. */
static int read_or_wait(struct cluster_upload *upload)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(upload->loop->backend);
    const uint64_t bytes = upload->awaited_bytes;
    if (!gb_turn_try(upload->loop, &upload->turn, bytes) ||
        !gb_node_host_reserve_bytes(cluster, bytes)) {
        return wait_for_budget(upload);
    }
    cluster->call_bytes -= bytes - upload->len;
    int rc = create_call(upload);
    if (rc >= 0) {
        struct gb_call *call = &upload->local_call->call;
        gb_call_announce_value(call, upload->len);
        gb_spool_file_read(upload->file, call->request, upload->part.offset, upload->len,
                           on_bytes_read, upload);
        call->request = (struct gb_outbuf){.data = NULL};
    }
    gb_node_host_give_bytes(upload->loop, upload->len); /* the file counts them now */
    end_wait(upload);
    return rc < 0 ? rc : GB_PENDING;
}

static void on_retry(struct gb_retry *retry)
{
    struct cluster_upload *upload = GB_CONTAINER_OF(retry, struct cluster_upload, retry);
    int rc = read_or_wait(upload);
    if (rc != GB_PENDING) {
        finish_upload(upload, rc);
    }
}

/* Starts to send the next `len` bytes of the file. Returns GB_PENDING or an error. */
static int read_next_part(struct cluster_upload *upload, size_t len)
{
    GB_DEV_ASSERT(upload->part.offset + len <= upload->part.size);
    upload->len = len;
    /* All values longer than a part wait for the same space, or the longest would starve. */
    upload->awaited_bytes = len <= PART_BYTES ? len : GB_KV_BYTES_MAX;
    upload->wait_until_ms = upload->loop->now_ms + GB_REPLICATED_TIMEOUT_MS;
    return read_or_wait(upload);
}

/* Starts or restarts an upload in parts: draws a new id and sends the empty first part. Returns
 * GB_PENDING or an error. */
static int begin_parts(struct cluster_upload *upload)
{
    uint64_t id = 0;
    if (gb_stall_is_active(&gb_node_host_cluster_of(upload->loop->backend)->stall)) {
        return GB_KV_EUNAVAILABLE;
    }
    if (gb_node_host_now_ms() > upload->deadline_ms || getrandom(&id, sizeof(id), 0) < 0) {
        return -EBUSY;
    }
    upload->part.upload = id | 1;
    upload->part.offset = 0;
    return read_next_part(upload, 0);
}

/* Takes the next step after the response to a part. Returns GB_PENDING if the upload continues, and
 * otherwise the result of the change. */
static int advance_upload(struct cluster_upload *upload, const struct gb_kv_response *response)
{
    struct gb_kv_part *part = &upload->part;
    part->offset += upload->len;
    GB_DEV_ASSERT(part->offset <= part->size);
    bool was_last = part->offset == part->size;
    /* Restart only if nothing can have been written. After the last part, an unknown outcome goes
     * to the client. */
    if (response->status == -EAGAIN || (response->status == GB_KV_EUNKNOWN && !was_last)) {
        return begin_parts(upload);
    }
    if (response->status == GOBLIN_OK && !was_last) {
        return read_next_part(upload, gb_min(part->size - part->offset, PART_BYTES));
    }
    gb_backend_set_change_result(upload->change, response);
    return upload->change->result;
}

static void on_response(struct gb_local_call *local_call)
{
    struct cluster_upload *upload = local_call->owner;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response response;
    if (gb_call_decode_response(&response, gb_codec_slice(&local_call->call.response), &scratch) <
        0) {
        response = (struct gb_kv_response){.status = GB_KV_EUNKNOWN};
    }
    int rc = advance_upload(upload, &response);
    gb_call_scratch_free(&scratch);
    gb_local_call_destroy(local_call);
    if (rc != GB_PENDING) {
        finish_upload(upload, rc);
    }
}

int gb_backend_upload(struct gb_loop *loop, struct gb_change *change, struct gb_spool_file *file,
                      uint64_t size)
{
    struct cluster_upload *upload = malloc(sizeof(*upload));
    if (upload == NULL) {
        return -ENOMEM;
    }
    *upload = (struct cluster_upload){.loop = loop,
                                      .change = change,
                                      .file = file,
                                      .part = {.size = size},
                                      .deadline_ms = gb_node_host_now_ms() + RESTART_TIMEOUT_MS};
    int rc;
    if (size <= gb_backend_single_put_max(change->key, change->options.meta)) {
        rc = read_next_part(upload, size);
    } else {
        rc = begin_parts(upload);
    }
    if (rc != GB_PENDING) {
        free(upload);
    }
    return rc;
}
