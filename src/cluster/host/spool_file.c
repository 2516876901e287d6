/*
 * Runs the I/O of a spool file as jobs on worker threads. Each job has two deadlines on the loop:
 * at the first it counts as a disk stall (stall.h), and at the second its operation fails.
 */
#include "cluster/host/spool_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/fd.h"
#include "base/macros.h"
#include "base/tempfile.h"
#include "cluster/host/node_host.h"

#define FILES_MAX   128u
#define PIECE_BYTES (32 * GB_KIB) /* an append is copied and written in jobs of this size */

enum file_state {
    FILE_IDLE,
    /* A job has been submitted. */
    FILE_WORKING,
    FILE_OVERDUE,   /* the first deadline has passed; from now on the job counts as a stall */
    FILE_TIMED_OUT, /* the second has passed, and the owner has received its error */
    FILE_ORPHANED,  /* the owner has since destroyed the file; the end of the job frees it */
};

struct gb_spool_file {
    struct gb_job job; /* must be first */
    struct gb_deadline deadline;
    struct gb_cluster *cluster;
    struct gb_loop *loop;
    enum file_state state;
    int64_t began_ms;
    struct goblin_slice rest[2]; /* the bytes of an append that no job has taken yet */
    gb_spool_file_fn done;
    void *arg;

    /* During a job, only the worker uses these fields. */
    int fd;
    uint64_t offset;
    struct gb_outbuf bytes;
    size_t read_at; /* a read fills `bytes` from here on */
    int result;
};

static struct gb_spool_file *file_of(struct gb_job *job)
{
    return (struct gb_spool_file *)(void *)job;
}

/* ---- on a worker --------------------------------------------------------------------------- */

static void write_bytes(struct gb_job *job)
{
    struct gb_spool_file *file = file_of(job);
    if (file->fd < 0) {
        file->fd = gb_tempfile_open(file->cluster->options.dir);
    }
    if (file->bytes.failed) {
        file->result = -ENOMEM;
    } else if (file->fd < 0) {
        file->result = file->fd;
    } else {
        file->result = gb_write_all(file->fd, file->bytes.data, file->bytes.len);
    }
}

static void read_bytes(struct gb_job *job)
{
    struct gb_spool_file *file = file_of(job);
    size_t len = file->bytes.len - file->read_at;
    if (file->bytes.failed) {
        file->result = -ENOMEM;
    } else {
        ssize_t got = pread(file->fd, file->bytes.data + file->read_at, len, (off_t)file->offset);
        file->result = got != (ssize_t)len ? -EIO : 0;
    }
}

static void close_file(struct gb_job *job)
{
    if (file_of(job)->fd >= 0) {
        (void)close(file_of(job)->fd);
    }
}

/* ---- jobs ---------------------------------------------------------------------------------- */

/* Handles the first or the second deadline of the running job. */
static void on_deadline(struct gb_deadline *deadline)
{
    struct gb_spool_file *file = GB_CONTAINER_OF(deadline, struct gb_spool_file, deadline);
    GB_DEV_ASSERT(file->state == FILE_WORKING || file->state == FILE_OVERDUE);
    if (file->state == FILE_WORKING) {
        file->state = FILE_OVERDUE;
        file->cluster->stall.overdue_jobs++;
        gb_loop_arm(file->loop, deadline, file->began_ms + GB_REPLICATED_TIMEOUT_MS);
    } else {
        file->state = FILE_TIMED_OUT;
        file->done(file->arg, GB_KV_EUNAVAILABLE, NULL);
    }
}

static void append_piece(struct gb_spool_file *file);

/* Handles the end of a job, on the loop. Continues an unfinished append or calls `done`, unless the
 * operation has already timed out. */
static void on_job_done(struct gb_job *job)
{
    struct gb_spool_file *file = file_of(job);
    struct gb_loop *loop = file->loop;
    enum file_state state = file->state;
    struct gb_outbuf bytes = file->bytes;
    GB_DEV_ASSERT(state != FILE_IDLE);
    GB_DEV_ASSERT(state == FILE_WORKING || file->cluster->stall.overdue_jobs > 0);
    GB_DEV_ASSERT(file->cluster->call_bytes >= bytes.len);
    gb_wheel_drop(&file->loop->wheel, &file->deadline);
    if (state != FILE_WORKING) {
        file->cluster->stall.overdue_jobs--;
    }
    file->cluster->call_bytes -= bytes.len;
    file->bytes = (struct gb_outbuf){.data = NULL};
    file->state = FILE_IDLE;
    if (state == FILE_ORPHANED) {
        gb_spool_file_destroy(file);
    } else if (state != FILE_TIMED_OUT && file->result >= 0 &&
               file->rest[0].len + file->rest[1].len > 0) {
        append_piece(file);
    } else if (state != FILE_TIMED_OUT) {
        file->done(file->arg, file->result, &bytes);
    }
    gb_codec_free(&bytes);
    gb_retry_notify(loop); /* not earlier: the owner may charge the same bytes again */
}

/* Submits `run` to a worker, arms the first deadline, and charges the job's buffer to the call
 * budget. */
static void begin_job(struct gb_spool_file *file, void (*run)(struct gb_job *job))
{
    GB_DEV_ASSERT(file->state == FILE_IDLE);
    uint64_t stall_ms = gb_min(GB_STALL_ELECTIONS * (uint64_t)file->cluster->options.election_ms,
                               GB_REPLICATED_TIMEOUT_MS);
    file->state = FILE_WORKING;
    file->began_ms = file->loop->now_ms;
    file->cluster->call_bytes += file->bytes.len;
    file->job.run = run;
    file->job.done = on_job_done;
    file->deadline.fire = on_deadline;
    gb_loop_arm(file->loop, &file->deadline, file->began_ms + (int64_t)stall_ms);
    gb_work_submit(file->loop->work, file->loop, &file->job);
}

/* Copies the next piece of the append to the file's own buffer, and starts a job that writes it. */
static void append_piece(struct gb_spool_file *file)
{
    struct goblin_slice *rest = &file->rest[file->rest[0].len == 0];
    const struct goblin_slice piece = {rest->data, gb_min(rest->len, PIECE_BYTES)};
    if (piece.len > 0) {
        gb_codec_put_raw(&file->bytes, piece);
        *rest = (struct goblin_slice){(const char *)rest->data + piece.len, rest->len - piece.len};
    }
    begin_job(file, write_bytes);
}

void gb_spool_file_append(struct gb_spool_file *file, const struct goblin_slice parts[2],
                          gb_spool_file_fn done, void *arg)
{
    GB_ASSERT(file->state == FILE_IDLE);
    file->rest[0] = parts[0];
    file->rest[1] = parts[1];
    file->done = done;
    file->arg = arg;
    append_piece(file);
}

void gb_spool_file_read(struct gb_spool_file *file, struct gb_outbuf start, uint64_t offset,
                        size_t len, gb_spool_file_fn done, void *arg)
{
    GB_ASSERT(file->state == FILE_IDLE);
    file->bytes = start;
    file->read_at = start.len;
    (void)gb_codec_extend(&file->bytes, len);
    file->offset = offset;
    file->done = done;
    file->arg = arg;
    begin_job(file, read_bytes);
}

/* ---- creating and destroying ---------------------------------------------------------------- */

int gb_spool_file_create(struct gb_spool_file **out, struct gb_loop *loop)
{
    struct gb_cluster *cluster = gb_node_host_cluster_of(loop->backend);
    bool is_below_limit = ++cluster->spool_files <= FILES_MAX;
    struct gb_spool_file *file = is_below_limit ? malloc(sizeof(*file)) : NULL;
    if (file == NULL) {
        cluster->spool_files--;
        return is_below_limit ? -ENOMEM : -EBUSY;
    }
    *file = (struct gb_spool_file){.cluster = cluster, .loop = loop, .fd = -1};
    *out = file;
    return GOBLIN_OK;
}

static void free_file(struct gb_job *job)
{
    GB_DEV_ASSERT(file_of(job)->cluster->spool_files > 0);
    file_of(job)->cluster->spool_files--;
    free(file_of(job));
}

void gb_spool_file_destroy(struct gb_spool_file *file)
{
    if (file == NULL) {
        return;
    }
    if (file->state == FILE_TIMED_OUT) {
        file->state = FILE_ORPHANED;
        return;
    }
    GB_ASSERT(file->state == FILE_IDLE);
    file->job.run = close_file;
    file->job.done = free_file;
    gb_work_submit(file->loop->work, file->loop, &file->job);
}
