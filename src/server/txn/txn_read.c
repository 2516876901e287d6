/*
 * Reads values for a transaction. Bytes in RAM are read at once: on the loop through its reader,
 * and on a worker with goblin_peek. Any others need a worker, which posts the read to the loop and
 * waits for it.
 */
#include <string.h>

#include <goblin/peek.h>

#include "base/assert.h"
#include "base/macros.h"
#include "server/txn/txn_internal.h"
#include "server/txn/txn_parts.h"

#define COPY_MAX_BYTES GB_MIB

/* One version of an object. */
struct value_source {
    struct goblin_slice name;
    const struct goblin_info *info;
};

struct read {
    struct gb_loop *loop;
    const struct goblin_info *expected;
    struct goblin_request request;
    unsigned char *to; /* NULL: discard the bytes */
    size_t received;
    int result;
    sem_t *ended; /* NULL: the attempt is on the loop */
    struct gb_post post;
    struct gb_waiter waiter;
};

static bool is_same_value(const struct goblin_info *a, const struct goblin_info *b)
{
    return a->version == b->version && a->size == b->size;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct read *read = arg;
    if (!is_same_value(chunk->info, read->expected)) {
        return GOBLIN_CHUNK_STOP;
    }
    GB_ASSERT(read->received + chunk->len <= read->request.length);
    if (chunk->len > 0 && read->to != NULL) {
        memcpy(read->to + read->received, chunk->data, chunk->len);
    }
    read->received += chunk->len;
    return GOBLIN_CHUNK_DONE;
}

static void wake_worker(struct gb_post *post)
{
    (void)sem_post(GB_CONTAINER_OF(post, struct read, post)->ended);
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct read *read = arg;
    read->result = result;
    gb_loop_request_ended(read->loop);
    /* The read is on the worker's stack, so the calls that use it must return first. */
    if (read->ended != NULL) {
        read->post.run = wake_worker;
        gb_loop_defer(read->loop, &read->post);
    }
}

static void submit_for_worker(struct gb_waiter *waiter)
{
    struct read *read = GB_CONTAINER_OF(waiter, struct read, waiter);
    int rc = gb_backend_read(read->loop, &read->request);
    if (rc == -EAGAIN) {
        waiter->wake = submit_for_worker;
        gb_loop_wait(&read->loop->reader_queue, waiter);
    } else if (rc < 0) {
        on_done(read, rc, NULL);
    }
    gb_loop_schedule_poll(read->loop);
}

static void on_posted(struct gb_post *post)
{
    submit_for_worker(&GB_CONTAINER_OF(post, struct read, post)->waiter);
}

/* Reads through the loop's reader. Returns GOBLIN_OK only for the whole range. */
static int read_on_loop(struct gb_txn *txn, struct value_source source, struct gb_txn_range range,
                        void *to)
{
    struct read read = {.loop = txn->loop, .expected = source.info, .to = to, .result = GB_PENDING};
    read.request = (struct goblin_request){.key = source.name,
                                           .offset = range.len > 0 ? range.offset : UINT64_MAX,
                                           .length = range.len,
                                           .flags = range.flags,
                                           .on_chunk = on_chunk,
                                           .on_done = on_done,
                                           .arg = &read};
    if (txn->place == GB_TXN_ON_LOOP) {
        read.request.flags |= GOBLIN_GET_RESIDENT;
        int rc = gb_backend_read(txn->loop, &read.request);
        read.result = rc < 0 ? rc : read.result;
    } else {
        sem_t ended;
        (void)sem_init(&ended, 0, 0);
        read.ended = &ended;
        read.post.run = on_posted;
        gb_loop_post(txn->loop, &read.post);
        while (sem_wait(&ended) != 0) {
        }
        (void)sem_destroy(&ended);
    }
    GB_ASSERT(read.result != GB_PENDING);
    return read.result == GOBLIN_OK && read.received < range.len ? GOBLIN_MISS : read.result;
}

/* The same, but leaves the reader alone if the bytes are in RAM. */
static int read_anywhere(struct gb_txn *txn, struct value_source source, struct gb_txn_range range,
                         void *to)
{
    int rc = goblin_peek(txn->loop->store, source.name, source.info->version, range.offset,
                         (struct iovec){to, range.len}, range.flags);
    if (rc == -EAGAIN && gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return read_on_loop(txn, source, range, to);
    }
    return rc;
}

/* A reader counts gets more cheaply than goblin_peek does. */
static int read_key(struct gb_txn *txn, const struct gb_txn_key *key, struct gb_txn_range range,
                    void *to)
{
    const struct value_source source = {gb_txn_name(key), &key->info};
    if (txn->place == GB_TXN_ON_LOOP) {
        return read_on_loop(txn, source, range, to);
    }
    return read_anywhere(txn, source, range, to);
}

/* Ends the attempt after a read that has not delivered its range. */
static bool stop_after(struct gb_txn *txn, struct gb_txn_key *key, int result)
{
    if (result == -EAGAIN && txn->place == GB_TXN_ON_LOOP) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_READER);
    }
    const struct goblin_info before = key->info;
    gb_txn_look_up(txn, key);
    if (key->seen == GB_TXN_ABSENT || !is_same_value(&before, &key->info)) {
        return gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    /* A cache reports an unreadable value as a miss. */
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return false;
    }
    return gb_txn_fail(txn, result < 0 ? result : -EIO);
}

bool gb_txn_read(struct gb_txn *txn, struct gb_txn_key *key, struct gb_txn_range range, void *to)
{
    if (!gb_txn_is_running(txn) || range.len == 0) {
        return gb_txn_is_running(txn);
    }
    if (key->write == GB_TXN_PUT) {
        return gb_txn_copy(txn, &key->value, range.offset, to, range.len);
    }
    if (range.offset + range.len > key->info.resident && !gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return false;
    }
    int rc = read_key(txn, key, range, to);
    if (rc != GOBLIN_OK) {
        return stop_after(txn, key, rc);
    }
    return true;
}

bool gb_txn_read_part(struct gb_txn *txn, struct gb_txn_key *owner, const struct gb_txn_part *part,
                      struct gb_txn_range range, void *to)
{
    range.flags = GOBLIN_GET_QUIET;
    if (part->slot == GB_TXN_OWNER || !gb_txn_is_running(txn)) {
        return gb_txn_read(txn, owner, range, to);
    }
    const struct gb_txn_key *pending = gb_txn_find_pending_part(txn, owner, part->slot);
    if (pending != NULL) {
        GB_ASSERT(range.offset + range.len <= pending->value.len);
        return gb_txn_copy(txn, &pending->value, range.offset, to, range.len);
    }
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    const struct value_source source = {gb_parts_key(gb_txn_name(owner), part->slot, buffer),
                                        &part->info};
    int rc = read_anywhere(txn, source, range, to);
    if (rc == GOBLIN_OK) {
        return true;
    }
    struct goblin_info now;
    bool is_unchanged = goblin_stat(txn->loop->store, source.name, &now) == GOBLIN_OK &&
                        is_same_value(&now, &part->info);
    if (!is_unchanged) {
        return gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
    return gb_txn_fail(txn, rc < 0 ? rc : -EIO);
}

void gb_txn_warm_part(struct gb_txn *txn, const struct gb_txn_key *owner, struct gb_txn_part *part)
{
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    struct value_source source = {gb_txn_name(owner), &owner->info};
    if (part->slot != GB_TXN_OWNER) {
        source = (struct value_source){gb_parts_key(source.name, part->slot, buffer), &part->info};
    }
    const struct gb_txn_range all = {0, source.info->size, GOBLIN_GET_AUXILIARY};
    struct goblin_info now;
    if (gb_txn_require(txn, GB_TXN_ON_WORKER) &&
        read_on_loop(txn, source, all, NULL) == GOBLIN_OK &&
        goblin_stat(txn->loop->store, source.name, &now) == GOBLIN_OK) {
        part->info.resident = now.resident;
    }
}

bool gb_txn_must_copy(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    /* In pieces, the attempt could not be repeated if a later command replaced the value. */
    return (txn->mode == GB_TXN_IN_PIECES || gb_key_filter_has(&txn->copied, key->hash)) &&
           key->info.size <= COPY_MAX_BYTES;
}

void gb_txn_forget_pin(struct gb_txn *txn, const struct gb_txn_key *key)
{
    if (key->short_pins > 0) {
        gb_key_filter_add(&txn->attempt.old_pins, key->hash);
    }
}

void gb_txn_protect_pin(struct gb_txn *txn, const struct gb_txn_key *key)
{
    if (key->short_pins > 0 || gb_key_filter_has(&txn->attempt.old_pins, key->hash)) {
        gb_key_filter_add(&txn->copied, key->hash);
        txn->attempt.replaced_pins++;
    }
}

void gb_txn_protect_all_pins(struct gb_txn *txn)
{
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        gb_txn_forget_pin(txn, key);
    }
    if (!gb_key_filter_is_empty(&txn->attempt.old_pins)) {
        gb_key_filter_add_all(&txn->copied, &txn->attempt.old_pins);
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
}

struct goblin_pin *gb_txn_pin(struct gb_txn *txn, struct gb_txn_key *key)
{
    struct goblin_pin *pin = NULL;
    if (gb_txn_is_running(txn)) {
        int rc = goblin_pin_version(txn->loop->store, gb_txn_name(key), key->info.version,
                                    key->info.size, &pin);
        if (key->info.size <= COPY_MAX_BYTES) {
            key->short_pins++;
        }
        if (rc != GOBLIN_OK) {
            stop_after(txn, key, rc);
        }
    }
    return pin;
}

void gb_txn_count_get(struct gb_txn *txn, struct gb_txn_key *key)
{
    if (key != NULL && gb_txn_is_running(txn)) {
        (void)read_key(txn, key, (struct gb_txn_range){}, NULL);
        gb_txn_use_parts(txn, key);
    }
}

void gb_txn_count_use(struct gb_txn *txn, const struct gb_txn_key *key)
{
    if (txn->loop->context->mode != GOBLIN_MODE_STORE) {
        (void)read_key(txn, key, (struct gb_txn_range){.flags = GOBLIN_GET_AUXILIARY}, NULL);
        gb_txn_use_parts(txn, key);
    }
}

/* ---- patched copies ------------------------------------------------------------------------- */

struct patching {
    struct gb_txn_key *key;
    uint64_t old_size;
    uint64_t offset;
    const struct gb_bytes *patch;
};

static bool fill_window(struct gb_txn *txn, const struct patching *patching, uint64_t start,
                        unsigned char *window, size_t len)
{
    size_t old_len = gb_min(len, patching->old_size - gb_min(start, patching->old_size));
    unsigned flags = start == 0 ? GOBLIN_GET_AUXILIARY : GOBLIN_GET_QUIET;
    if (!gb_txn_read(txn, patching->key, (struct gb_txn_range){start, old_len, flags}, window)) {
        return false;
    }
    memset(window + old_len, 0, len - old_len);
    uint64_t from = gb_max(start, patching->offset);
    uint64_t to = gb_min(start + len, patching->offset + patching->patch->len);
    return from >= to || gb_txn_copy(txn, patching->patch, from - patching->offset,
                                     window + (from - start), to - from);
}

/* Returns a buffer for a long result. An append continues in that of the key's pending value. */
static struct gb_spoolbuf *buffer_for(struct gb_txn *txn, const struct patching *patching)
{
    struct gb_txn_key *key = patching->key;
    if (key != NULL && key->write == GB_TXN_PUT && key->value.kind == GB_BYTES_PATCHED &&
        patching->patch->len > 0 && patching->offset >= patching->old_size) {
        key->value.kind = GB_BYTES_SPOOLED;
        return key->value.patched;
    }
    struct gb_spoolbuf *buffer = gb_txn_alloc(txn, NULL, sizeof(*buffer));
    if (buffer != NULL) {
        *buffer = (struct gb_spoolbuf){.loop = txn->loop};
    }
    return buffer;
}

struct gb_bytes gb_txn_patch(struct gb_txn *txn, struct gb_txn_key *key, uint64_t offset,
                             const struct gb_bytes *patch)
{
    const struct patching patching = {key, gb_txn_stat(txn, key).size, offset, patch};
    uint64_t size = gb_max(patching.old_size, offset + patch->len);
    bool is_short = size <= GB_TXN_WINDOW_BYTES;
    if (gb_txn_ops_of(txn)->expect_value != NULL) {
        gb_txn_ops_of(txn)->expect_value(txn, size);
    }
    unsigned char *window = gb_txn_alloc(txn, NULL, gb_min(size, GB_TXN_WINDOW_BYTES));
    if (window == NULL || (!is_short && !gb_txn_require(txn, GB_TXN_ON_WORKER))) {
        return (struct gb_bytes){};
    }
    if (is_short) {
        fill_window(txn, &patching, 0, window, size);
        return (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = window, .len = size};
    }
    struct gb_spoolbuf *buffer = buffer_for(txn, &patching);
    if (buffer == NULL) {
        return (struct gb_bytes){};
    }
    for (uint64_t at = gb_spoolbuf_len(buffer); at < size && gb_txn_check(txn);
         at += GB_TXN_WINDOW_BYTES) {
        size_t len = gb_min(size - at, GB_TXN_WINDOW_BYTES);
        if (fill_window(txn, &patching, at, window, len) &&
            gb_spoolbuf_write(buffer, window, len) < 0) {
            gb_txn_fail(txn, GB_SPOOLBUF_EFULL);
        }
    }
    gb_txn_free(txn, window);
    return (struct gb_bytes){.kind = GB_BYTES_PATCHED, .patched = buffer, .len = size};
}
