/*
 * Puts a value that has been gathered in a file: as one request if it fits, else in parts. A worker
 * reads the file. Until the last part is sent nothing is written, so an upload that loses its turn
 * or its leader starts again.
 */
#include <errno.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/bits.h"
#include "cluster/host/run.h"

#define PART_BYTES  (512 * GB_KIB)
#define PATIENCE_MS 60000

struct upload {
    struct gb_loop *loop;
    struct gb_change *change;
    struct gb_spool_file *file;
    struct gb_call_part part; /* upload 0: the value is sent whole */
    size_t len;               /* of the part at hand */
    int64_t until_ms;
};

static void take_answer(struct gb_local_call *order);

static void finish(struct upload *upload, int result)
{
    struct gb_change *change = upload->change;
    change->result = result;
    free(upload);
    change->done(change);
}

/* GB_PENDING or an error. */
static int send_bytes(struct upload *upload, struct goblin_slice bytes)
{
    struct gb_local_call *order = gb_run_create_order(upload->loop, take_answer, upload);
    if (order == NULL) {
        return -ENOMEM;
    }
    upload->change->value = bytes;
    const struct gb_kv_op op = gb_backend_op_of(upload->loop, upload->change);
    const struct gb_kv_request request = {.ops = &op, .op_count = 1};
    int rc = gb_kv_check(&request);
    if (rc >= 0) {
        rc = upload->part.upload != 0 ? gb_call_init_part(&order->call, &upload->part, &request)
                                      : gb_call_init(&order->call, &request);
    }
    rc = rc < 0 ? rc : gb_run_send(order);
    if (rc != GB_PENDING) {
        gb_run_destroy_order(order);
    }
    return rc;
}

static void have_bytes(void *arg, int result, struct goblin_slice bytes)
{
    struct upload *upload = arg;
    int rc = result < 0 ? result : send_bytes(upload, bytes);
    if (rc != GB_PENDING) {
        finish(upload, rc);
    }
}

static int send_next(struct upload *upload, size_t len)
{
    if (gb_run_is_busy(gb_run_cluster_of(upload->loop->backend))) {
        return -EBUSY;
    }
    upload->len = len;
    gb_spool_file_read(upload->file, upload->part.offset, len, have_bytes, upload);
    return GB_PENDING;
}

static int ask_for_turn(struct upload *upload)
{
    uint64_t id = 0;
    if (gb_stall_is_on(&gb_run_cluster_of(upload->loop->backend)->stall)) {
        return GB_KV_EUNAVAILABLE;
    }
    if (gb_run_now_ms() > upload->until_ms || getrandom(&id, sizeof(id), 0) < 0) {
        return -EBUSY;
    }
    upload->part.upload = id | 1;
    upload->part.offset = 0;
    upload->len = 0;
    return send_bytes(upload, GOBLIN_LITERAL(""));
}

/* GB_PENDING, or the result of the change. */
static int go_on(struct upload *upload, const struct gb_kv_response *answer)
{
    struct gb_call_part *part = &upload->part;
    part->offset += upload->len;
    bool was_last = part->offset == part->size;
    if (answer->status == -EAGAIN || (answer->status == GB_KV_EUNKNOWN && !was_last)) {
        return ask_for_turn(upload);
    }
    if (answer->status == GOBLIN_OK && !was_last) {
        return send_next(upload, gb_min(part->size - part->offset, PART_BYTES));
    }
    gb_backend_take_answer(upload->change, answer);
    return upload->change->result;
}

static void take_answer(struct gb_local_call *order)
{
    struct upload *upload = order->owner;
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_kv_response answer;
    if (gb_call_decode_answer(&answer, gb_codec_slice(&order->call.response), &scratch) < 0) {
        answer = (struct gb_kv_response){.status = GB_KV_EUNKNOWN};
    }
    int rc = go_on(upload, &answer);
    gb_call_scratch_free(&scratch);
    gb_run_destroy_order(order);
    if (rc != GB_PENDING) {
        finish(upload, rc);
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
                              .until_ms = gb_run_now_ms() + PATIENCE_MS};
    int rc = size <= gb_backend_whole_max(change->key, change->options.meta)
                 ? send_next(upload, size)
                 : ask_for_turn(upload);
    if (rc != GB_PENDING) {
        free(upload);
    }
    return rc;
}
