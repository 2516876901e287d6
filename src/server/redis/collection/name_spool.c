/*
 * Writes the names of set members to the *spool*, the server's temporary file, and reads them back
 * for one range of hashes at a time. A large SUNION or SDIFF computes its result range by range,
 * and with this copy need not open each of thousands of sets again for every range.
 *
 * As in an external sort, names are added in *batches*, and each batch is sorted by hash. A name is
 * stored as:
 *
 *     hash (4 bytes)   length (4 bytes)   name
 *
 * A *scan* visits the names of one range in every batch. No scan begins below an earlier one, so a
 * batch remembers where the last scan began. It does not remember where that scan ended, because
 * the caller repeats a range with a lower end if its result was too large.
 *
 * A failed allocation or read ends the *attempt*, the current try of the command's transaction,
 * which is then repeated or fails. name_spool.h describes the interface.
 */
#include "server/redis/collection/name_spool.h"

#include <stdlib.h>

#include "base/assert.h"

#define WINDOW_BYTES 4096u

/* The offsets of a batch in the spool buffer. */
struct gb_name_batch {
    struct gb_name_batch *next;
    uint64_t start; /* of the first name that a later scan may need */
    uint64_t end;
};

/* Precedes each name. */
struct head {
    uint32_t hash;
    uint32_t len;
};

static int compare_numbers(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left;
    const uint64_t b = *(const uint64_t *)right;
    if (a == b) {
        return 0;
    }
    return a < b ? -1 : 1;
}

bool gb_name_spool_add(struct gb_name_spool *spool, const struct gb_compact *names)
{
    struct gb_redis_call *call = spool->call;
    GB_ASSERT(call->txn->place != GB_TXN_ON_LOOP && names->count == names->positions);
    struct gb_name_batch *batch = gb_txn_alloc(call->txn, &call->heap, sizeof(*batch));
    uint64_t *sorted = gb_txn_alloc(call->txn, &call->heap, names->count * sizeof(*sorted));
    if (batch == NULL || sorted == NULL) {
        return false;
    }
    /* With the hash above the position, sorting the numbers sorts the positions by hash. */
    for (size_t i = 0; i < names->count; i++) {
        sorted[i] = (uint64_t)gb_levels_hash(gb_compact_at(names, i).name) << 32 | i;
    }
    qsort(sorted, names->count, sizeof(*sorted), compare_numbers);
    batch->start = gb_spoolbuf_len(&spool->buffer);
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < names->count; i++) {
        const struct goblin_slice name = gb_compact_at(names, (uint32_t)sorted[i]).name;
        const struct head head = {(uint32_t)(sorted[i] >> 32), (uint32_t)name.len};
        rc = gb_spoolbuf_append(&spool->buffer, &head, sizeof(head));
        if (rc == 0 && name.len > 0) {
            rc = gb_spoolbuf_append(&spool->buffer, name.data, name.len);
        }
    }
    gb_txn_free(call->txn, sorted);
    batch->end = gb_spoolbuf_len(&spool->buffer);
    batch->next = spool->batches;
    spool->batches = batch;
    return rc == 0;
}

/* A read buffer, which holds `len` bytes of the spool from `offset`. */
struct name_spool_window {
    unsigned char *bytes;
    size_t capacity;
    uint64_t offset;
    size_t len;
};

/* Returns `len` bytes of the spool, or NULL if the attempt has ended. */
static const unsigned char *view(struct gb_name_spool *spool, struct name_spool_window *window,
                                 uint64_t offset, size_t len)
{
    struct gb_txn *txn = spool->call->txn;
    if (offset >= window->offset && offset + len <= window->offset + window->len) {
        return window->bytes + (offset - window->offset);
    }
    const size_t wanted =
        gb_min(gb_max(len, WINDOW_BYTES), gb_spoolbuf_len(&spool->buffer) - offset);
    if (wanted > window->capacity) {
        gb_txn_free(txn, window->bytes);
        window->bytes = gb_txn_alloc(txn, NULL, wanted);
        window->capacity = wanted;
    }
    window->offset = offset;
    window->len = wanted;
    const struct gb_bytes all = {.kind = GB_BYTES_SPOOLED, .buffer = &spool->buffer};
    return gb_txn_copy(txn, &all, offset, window->bytes, wanted) ? window->bytes : NULL;
}

/* Visits the batch's names within the scan's range. Returns whether the scan continues. */
static bool scan_batch(struct gb_name_spool *spool, struct gb_name_batch *batch,
                       struct name_spool_window *window, const struct gb_collection_scan *scan)
{
    for (uint64_t at = batch->start; at < batch->end;) {
        struct head head;
        const unsigned char *bytes = view(spool, window, at, sizeof(head));
        if (bytes == NULL) {
            return false;
        }
        memcpy(&head, bytes, sizeof(head));
        if (head.hash >= scan->to) {
            break;
        }
        const size_t size = sizeof(head) + head.len;
        if (head.hash < scan->from) {
            at += size;
            batch->start = at;
            continue;
        }
        bytes = view(spool, window, at, size);
        if (bytes == NULL) {
            return false;
        }
        const struct gb_member member = {.name = {bytes + sizeof(head), head.len}};
        if (!scan->visit(scan->arg, &member)) {
            return false;
        }
        at += size;
    }
    return gb_txn_check(spool->call->txn);
}

void gb_name_spool_scan(struct gb_name_spool *spool, struct gb_collection_scan scan)
{
    struct name_spool_window window = {};
    struct gb_name_batch *batch = spool->batches;
    while (batch != NULL && scan_batch(spool, batch, &window, &scan)) {
        batch = batch->next;
    }
    gb_txn_free(spool->call->txn, window.bytes);
}

void gb_name_spool_clear(struct gb_name_spool *spool)
{
    spool->batches = NULL; /* they are freed with the command's heap */
    gb_spoolbuf_clear(&spool->buffer);
}
