/*
 * Puts a value that has been spooled to a file. A worker thread reads the file.
 *
 * A value that fits one request is sent whole. A longer one is sent in parts, each after the
 * response to the previous one. The first part is empty: it waits until the leader admits this
 * upload. Nothing is written until the last part is sent, so an upload that the leader drops, or
 * whose leader changes, starts again under a new id.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/host/run.h"

#define PART_BYTES         (512 * GB_KIB)
/* An upload is not restarted once it is this old. */
#define RESTART_TIMEOUT_MS 60000

struct upload {
    struct gb_loop *loop;
    struct gb_change *change;
    struct gb_spool_file *file;
    struct gb_call_part part; /* the current part; `part.upload` is 0 if the value is sent whole */
    size_t len;               /* the length of the current part */
    int64_t deadline_ms;
};

static void on_response(struct gb_local_call *local_call);

static void finish_upload(struct upload *upload, int result)
{
    struct gb_change *change = upload->change;
    change->result = result;
    free(upload);
    change->done(change);
}

/* Sends `bytes` to the node, as the whole value or as the current part. Returns GB_PENDING or an
 * error. */
static int send_bytes(struct upload *upload, struct goblin_slice bytes)
{
    struct gb_local_call *local_call = gb_local_call_create(upload->loop, on_response, upload);
    if (local_call == NULL) {
        return -ENOMEM;
    }
    upload->change->value = bytes;
    const struct gb_kv_op op = gb_backend_op_of(upload->loop, upload->change);
    const struct gb_kv_request request = {.ops = &op, .op_count = 1};
    int rc = gb_kv_check(&request);
    if (rc >= 0) {
        rc = upload->part.upload != 0
                 ? gb_call_init_part(&local_call->call, &upload->part, &request)
                 : gb_call_init(&local_call->call, &request);
    }
    rc = rc < 0 ? rc : gb_local_call_send(local_call);
    if (rc != GB_PENDING) {
        gb_local_call_destroy(local_call);
    }
    return rc;
}

static void on_bytes_read(void *arg, int result, struct goblin_slice bytes)
{
    struct upload *upload = arg;
    int rc = result < 0 ? result : send_bytes(upload, bytes);
    if (rc != GB_PENDING) {
        finish_upload(upload, rc);
    }
}

/* Starts reading the next `len` bytes of the file; on_bytes_read sends them. Returns GB_PENDING, or
 * -EBUSY if the call budget is used up. */
static int read_next_part(struct upload *upload, size_t len)
{
    GB_DEV_ASSERT(upload->part.offset + len <= upload->part.size);
    if (gb_run_is_busy(gb_run_cluster_of(upload->loop->backend))) {
        return -EBUSY;
    }
    upload->len = len;
    gb_spool_file_read(upload->file, upload->part.offset, len, on_bytes_read, upload);
    return GB_PENDING;
}

/* Starts or restarts an upload in parts: draws a new id and sends the empty first part. Returns
 * GB_PENDING or an error. */
static int begin_parts(struct upload *upload)
{
    uint64_t id = 0;
    if (gb_stall_is_active(&gb_run_cluster_of(upload->loop->backend)->stall)) {
        return GB_KV_EUNAVAILABLE;
    }
    if (gb_run_now_ms() > upload->deadline_ms || getrandom(&id, sizeof(id), 0) < 0) {
        return -EBUSY;
    }
    upload->part.upload = id | 1;
    upload->part.offset = 0;
    upload->len = 0;
    return send_bytes(upload, GOBLIN_LITERAL(""));
}

/* Takes the next step after the response to a part. Returns GB_PENDING if the upload continues, and
 * otherwise the result of the change. */
static int advance_upload(struct upload *upload, const struct gb_kv_response *response)
{
    struct gb_call_part *part = &upload->part;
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
    struct upload *upload = local_call->owner;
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
    struct upload *upload = malloc(sizeof(*upload));
    if (upload == NULL) {
        return -ENOMEM;
    }
    *upload = (struct upload){.loop = loop,
                              .change = change,
                              .file = file,
                              .part = {.size = size},
                              .deadline_ms = gb_run_now_ms() + RESTART_TIMEOUT_MS};
    int rc = size <= gb_backend_single_put_max(change->key, change->options.meta)
                 ? read_next_part(upload, size)
                 : begin_parts(upload);
    if (rc != GB_PENDING) {
        free(upload);
    }
    return rc;
}
