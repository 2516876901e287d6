/*
 * The control engine: a baseline that costs only the device I/O and one memory copy.
 *
 * Populating writes one file as large as the corpus, 1 MiB at a time with eight writes in flight.
 * All of this happens in the barrier; a put does nothing. A get copies a head out of an arena as
 * large as the memory budget. It then reads as many bytes as the object's tail has from the offset
 * assigned to that tail, in the study's chunk sizes with four reads in flight.
 *
 * There is no index and no checksum, and the bytes are filler, not the object's data. Any time that
 * another engine needs beyond this is that engine's overhead.
 */
#include "base/explain.h"
#include "bench/engines/engine.h"

#include <liburing.h>

#include "base/clock.h"
#include "base/rng.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    ALIGNMENT = 4096,
    WRITE_BYTES = 1 << 20,
    WRITE_DEPTH = 8,
};

struct control {
    struct gb_engine_config config;
    struct io_uring ring;
    bool ring_ready;
    int fd;
    unsigned char *arena;   /* config.memory_bytes long */
    unsigned char *buffers; /* WRITE_DEPTH buffers, used for the writes and later for tail reads */
    uint64_t *tail_offsets; /* file offset of each object's tail, by object number */
    /* Arena offset of each object's head. */
    uint64_t *head_offsets;
    uint64_t file_bytes;
    struct gb_engine_stats counted;
    unsigned char head[GB_ENGINE_HEAD_BYTES];
};

static uint64_t round_up(uint64_t bytes)
{
    return (bytes + ALIGNMENT - 1) / ALIGNMENT * ALIGNMENT;
}

static uint64_t head_len(uint64_t size)
{
    return size < GB_ENGINE_HEAD_BYTES ? size : GB_ENGINE_HEAD_BYTES;
}

static int control_close(void *engine)
{
    struct control *control = engine;
    if (control->ring_ready) {
        io_uring_queue_exit(&control->ring);
    }
    if (control->fd >= 0) {
        close(control->fd);
    }
    if (control->arena) {
        munmap(control->arena, control->config.memory_bytes);
    }
    free(control->buffers);
    free(control->tail_offsets);
    free(control->head_offsets);
    free(control);
    return 0;
}

/* Assigns each head an offset in the arena and each tail an offset in the file. Heads wrap around
 * to the start of the arena when it is full. */
static void control_assign_offsets(struct control *control)
{
    uint64_t arena_used = 0;
    uint64_t memory = control->config.memory_bytes;
    for (uint64_t i = 0; i < control->config.objects; i++) {
        uint64_t size = control->config.size_of(control->config.size_arg, i);
        uint64_t head = (head_len(size) + 15) / 16 * 16;
        if (arena_used + head > memory) {
            arena_used = 0;
        }
        control->head_offsets[i] = arena_used;
        control->tail_offsets[i] = control->file_bytes;
        arena_used += head;
        control->file_bytes += round_up(size - head_len(size));
    }
    /* Make the file at least as large as the corpus, so that the heads count as written too. */
    uint64_t corpus_bytes = round_up(control->config.bytes);
    control->file_bytes = control->file_bytes > corpus_bytes ? control->file_bytes : corpus_bytes;
}

/* Allocates the offset tables, the arena and the I/O buffers, which it fills with random bytes.
 * Returns 0 or -ENOMEM; control_close frees a partial allocation. */
static int control_allocate(struct control *control)
{
    size_t count = control->config.objects;
    control->tail_offsets = calloc(count, sizeof(uint64_t));
    control->head_offsets = calloc(count, sizeof(uint64_t));
    control->buffers = aligned_alloc(ALIGNMENT, (size_t)WRITE_BYTES * WRITE_DEPTH);
    void *arena = mmap(NULL, control->config.memory_bytes, PROT_READ | PROT_WRITE,
                       MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
    control->arena = arena == MAP_FAILED ? NULL : arena;
    if (!control->tail_offsets || !control->head_offsets || !control->buffers || !control->arena) {
        return -ENOMEM;
    }
    struct gb_rng rng;
    gb_rng_init(&rng, 1);
    for (size_t i = 0; i < (size_t)WRITE_BYTES * WRITE_DEPTH; i += sizeof(uint64_t)) {
        uint64_t random = gb_rng_next(&rng);
        memcpy(control->buffers + i, &random, sizeof(random));
    }
    /* Write to every page: unwritten pages all map one shared zero page, which is faster to read
     * than real memory. */
    memset(control->arena, 0x5a, control->config.memory_bytes);
    return 0;
}

static int control_open(void **engine, const struct gb_engine_config *config,
                        enum gb_engine_phase phase, struct goblin_error *error)
{
    char path[PATH_MAX];
    int create = phase == GB_ENGINE_POPULATE ? O_CREAT : 0;
    struct control *control = calloc(1, sizeof(*control));
    if (!control) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    control->config = *config;
    control->fd = -1;
    int rc = control_allocate(control);
    if (rc == 0) {
        control_assign_offsets(control);
        rc = io_uring_queue_init(WRITE_DEPTH, &control->ring, 0);
        control->ring_ready = rc == 0;
    }
    if (rc == 0) {
        snprintf(path, sizeof(path), "%s/control", config->dir);
        control->fd = open(path, O_RDWR | O_DIRECT | O_CLOEXEC | create, 0644);
        rc = control->fd < 0 ? -errno : 0;
    }
    if (rc < 0) {
        gb_explain_set(error, "control: %s", strerror(-rc));
        control_close(control);
        return rc;
    }
    *engine = control;
    return 0;
}

static int control_put(void *engine, unsigned worker, const struct gb_engine_key *key,
                       const struct gb_engine_value *value)
{
    (void)engine;
    (void)worker;
    (void)key;
    (void)value;
    return 0;
}

/* Waits for one completion. Stores its tag (a buffer or chunk number) in *user and the bytes
 * transferred in *len, which may be fewer than requested. Returns 0 or a negative errno. */
static int control_wait_completion(struct control *control, uint64_t *user, unsigned *len)
{
    struct io_uring_cqe *completion = NULL;
    int rc = io_uring_wait_cqe(&control->ring, &completion);
    if (rc < 0) {
        return rc;
    }
    *user = completion->user_data;
    rc = completion->res < 0 ? completion->res : 0;
    *len = rc < 0 ? 0 : (unsigned)completion->res;
    io_uring_cqe_seen(&control->ring, completion);
    return rc;
}

static unsigned char *control_buffer(struct control *control, uint64_t number)
{
    return control->buffers + (size_t)number * WRITE_BYTES;
}

static int control_write_one(struct control *control, uint64_t buffer, uint64_t offset)
{
    uint64_t left = control->file_bytes - offset;
    unsigned len = left < WRITE_BYTES ? (unsigned)left : (unsigned)WRITE_BYTES;
    struct io_uring_sqe *entry = io_uring_get_sqe(&control->ring);
    /* Stamp the block with its offset, so that the device cannot deduplicate blocks. */
    memcpy(control_buffer(control, buffer), &offset, sizeof(offset));
    io_uring_prep_write(entry, control->fd, control_buffer(control, buffer), len, offset);
    entry->user_data = buffer;
    control->counted.device_writes++;
    control->counted.device_write_bytes += len;
    int rc = io_uring_submit(&control->ring);
    return rc < 0 ? rc : 0;
}

/* Writes the whole file with up to WRITE_DEPTH writes in flight, then syncs it. */
static int control_barrier(void *engine, struct goblin_error *error)
{
    struct control *control = engine;
    int rc = posix_fallocate(control->fd, 0, (off_t)control->file_bytes);
    rc = rc > 0 ? -rc : 0;
    uint64_t offset = 0;
    uint64_t written = 0;
    unsigned in_flight = 0;
    while (rc == 0 && (offset < control->file_bytes || in_flight > 0)) {
        /* The first writes take the unused buffers in order. Later ones reuse the buffer of a write
         * that has completed. */
        uint64_t buffer = in_flight;
        if (in_flight == WRITE_DEPTH || offset >= control->file_bytes) {
            unsigned len = 0;
            rc = control_wait_completion(control, &buffer, &len);
            written += len;
            in_flight--;
        }
        if (rc == 0 && offset < control->file_bytes) {
            rc = control_write_one(control, buffer, offset);
            offset += WRITE_BYTES;
            in_flight++;
        }
    }
    if (rc == 0 && written != control->file_bytes) {
        return gb_explain_fail(error, -EIO, "control: a write was incomplete");
    }
    if (rc == 0 && fdatasync(control->fd) < 0) {
        rc = -errno;
    }
    if (rc < 0) {
        gb_explain_set(error, "control: write: %s", strerror(-rc));
    }
    return rc;
}

/* ---- get: chunk n of a tail begins at chunk_offset(n) -------------------------------------- */

static uint64_t chunk_offset(uint64_t chunk)
{
    return chunk == 0 ? 0
                      : GB_ENGINE_FIRST_CHUNK_BYTES + (chunk - 1) * (uint64_t)GB_ENGINE_CHUNK_BYTES;
}

static unsigned chunk_len(uint64_t tail, uint64_t chunk)
{
    uint64_t end = chunk_offset(chunk + 1);
    return (unsigned)((end < tail ? end : tail) - chunk_offset(chunk));
}

static void control_prepare_read(struct control *control, uint64_t file_offset, uint64_t tail,
                                 uint64_t chunk)
{
    struct io_uring_sqe *entry = io_uring_get_sqe(&control->ring);
    unsigned len = (unsigned)round_up(chunk_len(tail, chunk));
    io_uring_prep_read(entry, control->fd, control_buffer(control, chunk % GB_ENGINE_DEPTH), len,
                       file_offset + chunk_offset(chunk));
    entry->user_data = chunk;
    control->counted.device_reads++;
    control->counted.device_read_bytes += len;
}

/* Reads a tail of `tail` bytes from `file_offset`, with up to GB_ENGINE_DEPTH reads in flight, and
 * reports the length of each chunk to the callback. Returns GB_ENGINE_DISK, or a negative errno
 * (-EIO for a short read). */
static int control_read_tail(struct control *control, uint64_t file_offset, uint64_t tail,
                             const struct gb_engine_get *get)
{
    uint64_t next = 0;      /* next chunk to read */
    uint64_t delivered = 0; /* chunks passed to the callback so far */
    bool ready[GB_ENGINE_DEPTH] = {false};
    while (chunk_offset(delivered) < tail) {
        while (next < delivered + GB_ENGINE_DEPTH && chunk_offset(next) < tail) {
            control_prepare_read(control, file_offset, tail, next++);
        }
        uint64_t done = 0;
        unsigned len = 0;
        int rc = io_uring_submit(&control->ring);
        if (rc >= 0) {
            rc = control_wait_completion(control, &done, &len);
        }
        if (rc < 0 || len < chunk_len(tail, done)) {
            return rc < 0 ? rc : -EIO;
        }
        /* Reads complete in any order, but chunks are delivered in order. */
        ready[done % GB_ENGINE_DEPTH] = true;
        while (ready[delivered % GB_ENGINE_DEPTH]) {
            ready[delivered % GB_ENGINE_DEPTH] = false;
            get->chunk(get->arg, NULL, chunk_len(tail, delivered++));
        }
    }
    return GB_ENGINE_DISK;
}

static int control_get(void *engine, const struct gb_engine_get *get)
{
    struct control *control = engine;
    uint64_t number = get->key->number;
    uint64_t size = control->config.size_of(control->config.size_arg, number);
    uint64_t head = head_len(size);
    memcpy(control->head, control->arena + control->head_offsets[number], head);
    get->chunk(get->arg, NULL, head);
    if (head == size) {
        return GB_ENGINE_RAM;
    }
    return control_read_tail(control, control->tail_offsets[number], size - head, get);
}

static void ignore_chunk(void *arg, const void *data, size_t len)
{
    (void)arg;
    (void)data;
    (void)len;
}

static int control_probe(void *engine, uint64_t bytes, unsigned count, uint64_t seed,
                         double *mean_us)
{
    struct control *control = engine;
    if (round_up(bytes) > control->file_bytes) {
        return -ERANGE;
    }
    const struct gb_engine_get get = {.chunk = ignore_chunk};
    struct gb_engine_stats before = control->counted;
    uint64_t offset_count = (control->file_bytes - round_up(bytes)) / ALIGNMENT + 1;
    struct gb_rng rng;
    gb_rng_init(&rng, seed);
    uint64_t spent_ns = 0;
    int rc = 0;
    for (unsigned i = 0; i < count && rc >= 0; i++) {
        uint64_t file_offset = gb_rng_below(&rng, offset_count) * ALIGNMENT;
        uint64_t started_ns = gb_clock_ns();
        rc = control_read_tail(control, file_offset, bytes, &get);
        spent_ns += gb_clock_ns() - started_ns;
    }
    /* Leave the probe's reads out of the statistics. */
    control->counted = before;
    *mean_us = count ? (double)spent_ns / count / 1e3 : 0;
    return rc < 0 ? rc : 0;
}

static void control_stats(void *engine, struct gb_engine_stats *stats)
{
    const struct control *control = engine;
    *stats = control->counted;
    stats->known = true;
}

const struct gb_engine_ops gb_engine_control = {
    .name = "control",
    .describe = "no engine: heads copied from an arena, tails read from a file, 1 MiB x 8 written",
    .load_factor = 1.05,
    .disk_factor = 1.05,
    .open = control_open,
    .put = control_put,
    .barrier = control_barrier,
    .get = control_get,
    .probe = control_probe,
    .stats = control_stats,
    .close = control_close,
};
