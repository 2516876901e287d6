/*
 * Reads values for a transaction, always through the reader of its loop. An attempt on the loop
 * reads only from RAM. One on a worker posts each read to the loop, and waits for it, unless
 * the loop has lent it the reader.
 */
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "server/txn/txn_internal.h"

#define COPY_MAX_BYTES GB_MIB

struct read {
    struct gb_loop *loop;
    const struct goblin_info *expected;
    struct goblin_request request;
    unsigned char *to;
    size_t received;
    struct goblin_pin *pin;
    int result;
    sem_t *ended;                /* NULL: the attempt is on the loop */
    struct gb_reader_loan *loan; /* NULL: the read needs the device */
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
    if (!is_same_value(chunk->info, read->expected) ||
        ((read->request.flags & GOBLIN_GET_PIN) != 0 &&
         goblin_pin(read->loop->reader, &read->request, &read->pin) < 0)) {
        return GOBLIN_CHUNK_STOP;
    }
    if (chunk->len > 0) {
        memcpy(read->to + read->received, chunk->data, chunk->len);
        read->received += chunk->len;
    }
    return GOBLIN_CHUNK_DONE;
}

static void wake_worker(struct gb_post *post)
{
    const struct read *read = GB_CONTAINER_OF(post, struct read, post);
    if (read->loan != NULL) {
        gb_reader_loan_offer(read->loan, read->ended);
    } else {
        (void)sem_post(read->ended);
    }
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

static void on_done_with_loan(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    ((struct read *)arg)->result = result;
}

/* Returns false if the read must be posted, also if its bytes have just left RAM. */
static bool read_with_loan(struct read *read)
{
    if (!gb_reader_loan_enter(read->loan)) {
        return false;
    }
    struct read direct = *read;
    direct.request.flags |= read->request.length > 0 ? GOBLIN_GET_RESIDENT : 0;
    direct.request.on_done = on_done_with_loan;
    direct.request.arg = &direct;
    int rc = goblin_submit(read->loop->reader, &direct.request);
    gb_reader_loan_leave(read->loan);
    GB_ASSERT(rc < 0 || direct.result != GB_PENDING);
    if (rc < 0 || direct.received < read->request.length) {
        return false;
    }
    read->received = direct.received;
    read->pin = direct.pin;
    read->result = direct.result;
    return true;
}

/* On the loop, the request must need no device. */
static void run_read(struct gb_txn *txn, const struct gb_txn_key *key, struct read *read)
{
    read->loop = txn->loop;
    read->expected = &key->info;
    read->result = GB_PENDING;
    read->request.key = gb_txn_name(key);
    read->request.on_chunk = on_chunk;
    read->request.on_done = on_done;
    read->request.arg = read;
    if (txn->place == GB_TXN_ON_LOOP) {
        int rc = gb_backend_read(txn->loop, &read->request);
        read->result = rc < 0 ? rc : read->result;
        GB_ASSERT(read->result != GB_PENDING);
        return;
    }
    if (read->request.length == 0 ||
        read->request.offset + read->request.length <= key->info.resident) {
        read->loan = &txn->reader_loan;
        if (read_with_loan(read)) {
            return;
        }
    }
    sem_t ended;
    (void)sem_init(&ended, 0, 0);
    read->ended = &ended;
    read->post.run = on_posted;
    gb_loop_post(txn->loop, &read->post);
    while (sem_wait(&ended) != 0) {
    }
    read->ended = NULL;
    (void)sem_destroy(&ended);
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
    return gb_txn_require(txn, GB_TXN_ON_WORKER) && gb_txn_fail(txn, result < 0 ? result : -EIO);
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
    unsigned flags = range.flags | (txn->place == GB_TXN_ON_LOOP ? GOBLIN_GET_RESIDENT : 0);
    struct read read = {.request = {.offset = range.offset, .length = range.len, .flags = flags},
                        .to = to};
    run_read(txn, key, &read);
    return (read.result == GOBLIN_OK && read.received == range.len) ||
           stop_after(txn, key, read.result);
}

static bool filter_has(const struct gb_txn_filter *filter, const struct gb_txn_key *key)
{
    return (filter->words[key->hash / 64 % GB_TXN_FILTER_WORDS] >> key->hash % 64 & 1) != 0;
}

static void filter_add(struct gb_txn_filter *filter, const struct gb_txn_key *key)
{
    filter->words[key->hash / 64 % GB_TXN_FILTER_WORDS] |= UINT64_C(1) << key->hash % 64;
}

bool gb_txn_must_copy(const struct gb_txn *txn, const struct gb_txn_key *key)
{
    return filter_has(&txn->copied, key) && key->info.size <= COPY_MAX_BYTES;
}

void gb_txn_forget_pin(struct gb_txn *txn, const struct gb_txn_key *key)
{
    if (key->short_pins > 0) {
        filter_add(&txn->attempt.old_pins, key);
    }
}

void gb_txn_protect_pin(struct gb_txn *txn, const struct gb_txn_key *key)
{
    if (key->short_pins > 0 || filter_has(&txn->attempt.old_pins, key)) {
        filter_add(&txn->copied, key);
        txn->attempt.replaced_pins++;
    }
}

struct goblin_pin *gb_txn_pin(struct gb_txn *txn, struct gb_txn_key *key)
{
    struct read read = {
        .request = {.offset = UINT64_MAX, .flags = GOBLIN_GET_PIN | GOBLIN_GET_QUIET}};
    if (gb_txn_is_running(txn)) {
        run_read(txn, key, &read);
        key->short_pins += key->info.size <= COPY_MAX_BYTES;
        if (read.pin == NULL) {
            stop_after(txn, key, read.result);
        }
    }
    return read.pin;
}

void gb_txn_count_get(struct gb_txn *txn, struct gb_txn_key *key)
{
    struct read read = {.request = {.offset = UINT64_MAX, .flags = GOBLIN_GET_RESIDENT}};
    if (key != NULL && gb_txn_is_running(txn)) {
        run_read(txn, key, &read);
    }
}

void gb_txn_count_use(struct gb_txn *txn, const struct gb_txn_key *key)
{
    struct read read = {
        .request = {.offset = UINT64_MAX, .flags = GOBLIN_GET_RESIDENT | GOBLIN_GET_AUXILIARY}};
    if (txn->loop->context->mode == GOBLIN_MODE_CACHE) {
        run_read(txn, key, &read);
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
    unsigned char *window = gb_txn_alloc(txn, NULL, gb_min(size, GB_TXN_WINDOW_BYTES));
    if (window == NULL || (!is_short && !gb_txn_require(txn, GB_TXN_ON_WORKER))) {
        return (struct gb_bytes){0};
    }
    if (is_short) {
        fill_window(txn, &patching, 0, window, size);
        return (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = window, .len = size};
    }
    struct gb_spoolbuf *buffer = buffer_for(txn, &patching);
    if (buffer == NULL) {
        return (struct gb_bytes){0};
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
