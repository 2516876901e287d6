/*
 * The memory of a transaction's attempt.
 *
 * Problem: An attempt learns what it needs as it runs. Several that each hold a part of the pool
 * must not wait for each other.
 *
 * Method: An attempt on the loop frees its memory before anything else runs there, so it is only
 * bounded. One on a worker takes memory from the pool. If that has none to spare, one *privileged*
 * attempt may use all but the listeners' reserves, and wait for more. The others free theirs and
 * wait in the queue of retry.h.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "server/txn/txn_internal.h"

#define WORKER_BYTES    (16 * GB_KIB) /* covered like the worker's stack */
#define STEP_BYTES      (32 * GB_KIB)
#define LOAN_TRIES      20u
#define LOAN_WAIT_MS    320
#define LIMIT_MIN_BYTES (8 * GB_MIB)

struct gb_txn_block {
    struct gb_txn_block *next;
    struct gb_txn_block **link;
    size_t bytes;
    alignas(max_align_t) unsigned char data[];
};

static uint64_t limit_of(const struct gb_loop *loop)
{
    return gb_min(
        gb_max(gb_shares_part(GB_SHARE_TXN_MEMORY, loop->context->memory_bytes), LIMIT_MIN_BYTES),
        gb_limits_share(loop->limits, GB_SHARE_TXN));
}

/* Returns whether the pool is, or can grow, large enough for an attempt to wait with this much.
 * With more it would shut other clients out. */
static bool is_within_share(struct gb_txn *txn)
{
    return gb_loop_grow_pool(txn->loop, gb_shares_whole(GB_SHARE_TXN, txn->memory_wait.bytes));
}

int gb_txn_check_memory(struct gb_txn *txn)
{
    const struct gb_loop *loop = txn->loop;
    if (loop->now_ms > txn->deadline_ms) {
        return GB_TXN_EBUSY;
    }
    if (gb_limits_spare(loop->limits, GB_LIMITS_FOR_LINE) >= txn->memory_wait.bytes) {
        return 1;
    }
    if (!is_within_share(txn)) {
        return loop->now_ms - txn->memory_wait.since_ms < LOAN_WAIT_MS ? 0 : GB_TXN_ETOOLARGE;
    }
    return atomic_load(&txn->txns->privileged) == NULL;
}

static bool take_privileged(void *arg)
{
    struct gb_txn *txn = arg;
    const uint64_t bytes = txn->memory_wait.bytes - txn->attempt.charged_bytes;
    if (!gb_loop_take_reservation(txn->loop, bytes, GB_LIMITS_LEVEL_SESSION)) {
        return false;
    }
    gb_limits_unfix(txn->loop->limits, bytes);
    return true;
}

static bool take_from_pool(struct gb_txn *txn, uint64_t bytes)
{
    GB_ASSERT(txn->place != GB_TXN_ON_LOOP); /* it may block */
    if (gb_loop_take_or_borrow(txn->loop, bytes)) {
        return true;
    }
    txn->memory_wait.bytes = txn->attempt.charged_bytes + bytes;
    const bool may_restart = txn->mode != GB_TXN_IN_PIECES;
    if (may_restart && !is_within_share(txn)) {
        txn->refused_loans++;
        if (txn->refused_loans < LOAN_TRIES) {
            return gb_txn_stop(txn, GB_TXN_NEEDS_MEMORY);
        }
        return gb_txn_fail(txn, GB_TXN_ETOOLARGE);
    }
    if (gb_txn_ops_of(txn)->prepare_memory_wait != NULL &&
        !gb_txn_ops_of(txn)->prepare_memory_wait(txn)) {
        return false;
    }
    struct gb_txn *holder = NULL;
    if (!atomic_compare_exchange_strong(&txn->txns->privileged, &holder, txn) && holder != txn &&
        may_restart) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_MEMORY);
    }
    if (!gb_retry_block(txn->loop, take_privileged, txn, GB_TXN_TIMEOUT_MS)) {
        return gb_txn_fail(txn, GB_TXN_EBUSY);
    }
    return true;
}

bool gb_txn_charge(struct gb_txn *txn, uint64_t bytes)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    uint64_t needed = attempt->used_bytes + bytes;
    if (!gb_txn_is_running(txn)) {
        return false;
    }
    if (txn->place == GB_TXN_ON_LOOP) {
        if (needed > txn->loop->limits->set.whole_bytes) {
            return gb_txn_require(txn, GB_TXN_ON_WORKER);
        }
    } else if (needed > attempt->charged_bytes + WORKER_BYTES) {
        uint64_t more = gb_align_up(needed - attempt->charged_bytes, STEP_BYTES);
        if (needed > limit_of(txn->loop)) {
            return gb_txn_fail(txn, GB_TXN_ETOOLARGE);
        }
        if (!take_from_pool(txn, more)) {
            return false;
        }
        attempt->charged_bytes += more;
    }
    attempt->used_bytes = needed;
    return true;
}

bool gb_txn_keep_attempt(struct gb_txn *txn)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    GB_ASSERT(txn->place == GB_TXN_ON_LOOP && attempt->charged_bytes == 0);
    if (!gb_limits_take_spare(txn->loop->limits, attempt->used_bytes, GB_LIMITS_FOR_SPEED)) {
        return false;
    }
    attempt->charged_bytes = attempt->used_bytes;
    return true;
}

static bool try_charge_up_to(struct gb_txn *txn, uint64_t bytes)
{
    struct gb_txn_attempt *attempt = &txn->attempt;
    const uint64_t more = bytes - gb_min(attempt->charged_bytes, bytes);
    if (more > 0 && !gb_loop_take_or_borrow(txn->loop, more)) {
        return false;
    }
    attempt->charged_bytes += more;
    return true;
}

bool gb_txn_keep_in_commit_group(struct gb_txn *txn)
{
    return try_charge_up_to(txn, txn->attempt.used_bytes);
}

bool gb_txn_try_reserve(struct gb_txn *txn, uint64_t bytes)
{
    const uint64_t needed = txn->attempt.used_bytes + bytes;
    return needed <= limit_of(txn->loop) / 2 && try_charge_up_to(txn, needed);
}

void gb_txn_refund(struct gb_txn *txn, uint64_t bytes)
{
    GB_DEV_ASSERT(bytes <= txn->attempt.used_bytes);
    txn->attempt.used_bytes -= txn->place != GB_TXN_ON_LOOP ? bytes : 0;
}

static void link_block(struct gb_txn_heap *heap, struct gb_txn_block *block)
{
    block->next = heap->first;
    block->link = &heap->first;
    if (block->next != NULL) {
        block->next->link = &block->next;
    }
    heap->first = block;
}

static struct gb_txn_block *unlink_block(const void *memory)
{
    struct gb_txn_block *block = GB_CONTAINER_OF((uintptr_t)memory, struct gb_txn_block, data);
    *block->link = block->next;
    if (block->next != NULL) {
        block->next->link = block->link;
    }
    return block;
}

void gb_txn_keep(struct gb_txn *txn, const void *memory)
{
    link_block(&txn->attempt.heap, unlink_block(memory));
}

void *gb_txn_alloc(struct gb_txn *txn, struct gb_txn_heap *heap, size_t bytes)
{
    bytes += sizeof(struct gb_txn_block);
    struct gb_txn_block *block = gb_txn_charge(txn, bytes) ? malloc(bytes) : NULL;
    if (block == NULL) {
        gb_txn_fail(txn, -ENOMEM);
        return NULL;
    }
    block->bytes = bytes;
    link_block(heap != NULL ? heap : &txn->attempt.heap, block);
    return block->data;
}

void gb_txn_free(struct gb_txn *txn, const void *memory)
{
    if (memory == NULL) {
        return;
    }
    struct gb_txn_block *block = unlink_block(memory);
    gb_txn_refund(txn, block->bytes);
    free(block);
}

void gb_txn_free_heap(struct gb_txn *txn, struct gb_txn_heap *heap)
{
    while (heap->first != NULL) {
        struct gb_txn_block *block = heap->first;
        heap->first = block->next;
        gb_txn_refund(txn, block->bytes);
        free(block);
    }
}

void gb_txn_free_attempt(struct gb_txn *txn)
{
    for (struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        gb_txn_set_write(txn, key, GB_TXN_NO_WRITE);
    }
    gb_txn_free_heap(txn, &txn->attempt.heap);
    if (txn->place != GB_TXN_ON_LOOP) {
        gb_spoolbuf_clear(&txn->old_reads);
        gb_loop_give_bytes(txn->loop, txn->attempt.charged_bytes);
        struct gb_txn *holder = txn;
        if (atomic_compare_exchange_strong(&txn->txns->privileged, &holder, NULL)) {
            gb_retry_notify(txn->loop);
        }
    }
    txn->attempt = (struct gb_txn_attempt){};
}

/* ---- bytes that may be in the spool --------------------------------------------------------- */

bool gb_txn_append(struct gb_txn *txn, struct gb_spoolbuf *buffer, const void *data, size_t len)
{
    if (gb_txn_is_running(txn) && !gb_spoolbuf_try_append(buffer, data, len) &&
        gb_txn_require(txn, GB_TXN_ON_WORKER) && gb_spoolbuf_append(buffer, data, len) < 0) {
        gb_txn_fail(txn, GB_SPOOLBUF_EFULL);
    }
    return gb_txn_is_running(txn);
}

bool gb_txn_copy(struct gb_txn *txn, const struct gb_bytes *bytes, uint64_t offset, void *to,
                 size_t len)
{
    int rc = 0;
    if (!gb_txn_is_running(txn) || len == 0) {
        return gb_txn_is_running(txn);
    }
    offset += bytes->offset;
    if (bytes->kind < GB_BYTES_SPOOLED) {
        memcpy(to, (const char *)bytes->data + offset, len);
    } else if (bytes->kind == GB_BYTES_UPLOADED) {
        rc = gb_spool_read(&txn->loop->backend->spool, &bytes->stream->spooled, offset, to, len);
    } else if (gb_spoolbuf_peek(bytes->buffer, offset) != NULL ||
               gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        rc = gb_spoolbuf_read(bytes->buffer, offset, to, len);
    }
    if (rc < 0) {
        return gb_txn_fail(txn, rc);
    }
    return gb_txn_is_running(txn);
}
