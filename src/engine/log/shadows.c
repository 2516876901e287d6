/*
 * Copies buffered records to the file BLOCKS, so that they survive a kill of the process: the page
 * cache keeps the file's bytes without any sync. Each lane, an append stream of the log, collects
 * records in a few *write blocks* in memory, and each write block has a copy in the file, its
 * *shadow block*. The file begins with a table that has an entry for each shadow block, with its
 * length and its place in the log.
 *
 * Two byte counters of each shadow block track the copying. A change advances `wanted` under the
 * lane's lock, and any thread may then *save* the new bytes, that is, copy them and advance
 * `saved`. The counters only rise, and `start` is their value at the beginning of the block's
 * present use. For example, with `start` 5000, `saved` 5200 and `wanted` 5300, the block's bytes
 * 200 to 299 still have to be copied.
 *
 * If a copy fails, the lane begins *write-through*, in which its changes wait for the drive
 * instead. shadows.h has the invariants.
 */
#include "engine/log/shadows.h"

#include <endian.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/log/saved_order.h"
#include "engine/log/write_through.h"
#include "engine/util/memory_shares.h"

#define WRITEBACK_NS    INT64_C(30000000000) /* after which Linux writes a dirty page, by default */
#define DIRTY_BYTES_MIN (4 * GB_MIB)         /* of all shadow blocks together */
#define CUT_BYTES_MIN   (64 * GB_KIB)        /* smaller writes would waste the drive's time */
/* A lane fills one block while another is written. It uses more only while the drive is behind. */
#define BLOCKS_IN_USE   2u

static_assert(GB_SHADOWS_MAX > GB_LANES_MAX * GB_LANE_BLOCKS_MAX,
              "each block has an entry, and one is left");

/* Returns the size at which a write block is *cut*, that is, submitted to the drive although it may
 * not be full. This limits the dirty pages of the file. For example, if they may take 4 MiB and
 * there are 8 lanes, blocks are cut at 4 MiB / 8 / 2 = 256 KiB. */
uint32_t gb_shadows_cut_bytes(const struct gb_lane *lane)
{
    const struct goblin *store = lane->store;
    const uint32_t block_bytes = store->options.write_block_bytes;
    if (store->options.lose_writes_on_kill) {
        return block_bytes;
    }
    const uint64_t share = gb_memory_share(GB_MEMORY_DIRTY_SHADOWS, store->options.memory_bytes);
    const uint64_t part = gb_max(share, DIRTY_BYTES_MIN) / store->lane_count / BLOCKS_IN_USE;
    return (uint32_t)gb_min(gb_max(gb_align_down(part, GB_BLOCK), CUT_BYTES_MIN), block_bytes);
}

void gb_shadows_open(struct goblin *store)
{
    if (!store->options.lose_writes_on_kill) {
        gb_blocks_file_open(store);
        gb_saved_order_restart(store);
        store->segments.on_data_lost = gb_saved_order_restart;
        store->segments.on_data_lost_arg = store;
    }
}

/* Returns the index of the lane's block among all shadow blocks of the file. */
static uint64_t number_in_file(const struct gb_lane *lane, unsigned block)
{
    return (uint64_t)lane->number * lane->block_count + block;
}

/* Charges the write budget, which limits the wear of the drive, for the pages that the kernel will
 * write. A page that is dirtied repeatedly is written only once in each period. */
static void charge_writeback(struct goblin *store, struct gb_shadow *shadow, uint64_t len)
{
    int64_t period = gb_now_ns() / WRITEBACK_NS;
    uint64_t charged = period == shadow->charged_period ? shadow->charged_bytes : 0;
    shadow->charged_period = period;
    shadow->charged_bytes = gb_max(charged, gb_align_up(len, GB_BLOCK));
    gb_admission_charge(&store->admission, shadow->charged_bytes - charged);
}

static bool write_length(struct goblin *store, uint64_t entry_at, uint64_t len)
{
    const uint64_t word = htole64(len);
    return gb_blocks_file_write(store, entry_at + GB_SHADOW_LENGTH_AT, &word, sizeof(word));
}

/* Copies the bytes [from, to) of the block to its shadow block, and returns whether that has
 * succeeded. A kill can come between any two writes. So the length is zeroed before the entry is
 * reused, and is raised only after the bytes are in the file. It includes any zeros that fill the
 * last page, at which recovery stops. Further records in that page then need no new length, which
 * halves the system calls if the file is not mapped. */
static bool write_shadow(struct gb_lane *lane, unsigned block, uint64_t from, uint64_t to)
{
    struct goblin *store = lane->store;
    struct gb_shadow *shadow = &lane->shadows.of_block[block];
    GB_ASSERT(from < to && to <= store->options.write_block_bytes);
    uint64_t entry_at = number_in_file(lane, block) * GB_SHADOW_ENTRY;
    if (from == 0) {
        unsigned char entry[GB_SHADOW_ENTRY];
        shadow->recorded_len = 0;
        gb_shadow_entry_encode(&shadow->entry, entry);
        if (!write_length(store, entry_at, 0) ||
            !gb_blocks_file_write(store, entry_at, entry, GB_SHADOW_LENGTH_AT)) {
            return false;
        }
    }
    if (store->admission.day_bytes != 0) {
        charge_writeback(store, shadow, to);
    }
    const uint64_t written =
        gb_blocks_file_append(store, shadow->entry.position + from, shadow->data + from, to - from);
    if (written == 0) {
        return false;
    }
    if (to <= shadow->recorded_len) {
        return true;
    }
    if (!write_length(store, entry_at, from + written)) {
        return false;
    }
    shadow->recorded_len = from + written;
    return true;
}

bool gb_shadows_has_unsaved(const struct gb_lane *lane)
{
    bool any = false;
    for (unsigned i = 0; i < lane->block_count; i++) {
        if (!gb_shadows_is_saved(lane, &lane->blocks[i])) {
            any = true;
        }
    }
    return any;
}

/* Saves the wanted bytes of all the lane's blocks. `saved` advances even after a failure, because
 * the lane has then been marked as having unprotected changes, which wait for the drive. */
static void save_locked(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->shadows.lock);
    for (unsigned i = 0; i < lane->block_count; i++) {
        struct gb_shadow *shadow = &lane->shadows.of_block[i];
        uint64_t saved = atomic_load_explicit(&shadow->saved, memory_order_relaxed);
        uint64_t wanted = atomic_load_explicit(&shadow->wanted, memory_order_acquire);
        if (saved < wanted &&
            !write_shadow(lane, i, saved - shadow->start, wanted - shadow->start)) {
            gb_write_through_note_unprotected(lane);
        }
        if (saved != wanted) { /* a needless write would take the cache line from other threads */
            atomic_store_explicit(&shadow->saved, wanted, memory_order_release);
        }
    }
}

void gb_shadows_save(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->shadows.lock);
    save_locked(lane);
    (void)pthread_mutex_unlock(&lane->shadows.lock);
}

/* Many event loops call this at once. If each waited for every lock in turn, they would follow one
 * another through the lanes, asleep. So each first saves the lanes that no other thread is saving.
 * By then the other lanes have usually been saved too. */
void gb_shadows_save_all(struct goblin *store)
{
    struct gb_lane *busy[GB_LANES_MAX];
    unsigned busy_count = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        if (!gb_shadows_has_unsaved(lane)) {
            continue;
        }
        const int rc = pthread_mutex_trylock(&lane->shadows.lock);
        if (rc == 0) {
            save_locked(lane);
            (void)pthread_mutex_unlock(&lane->shadows.lock);
        } else {
            busy[busy_count++] = lane;
        }
    }
    for (unsigned i = 0; i < busy_count; i++) {
        if (gb_shadows_has_unsaved(busy[i])) {
            gb_shadows_save(busy[i]);
        }
    }
}

/* Saves while the caller holds the lane's lock. The file system may block, so the lane is marked as
 * *stalled* meanwhile, which lets readers copy from its write blocks without that lock. */
static void save_in_stall(struct gb_lane *lane)
{
    gb_lane_stall_begin(lane);
    gb_shadows_save(lane);
    gb_lane_stall_end(lane);
}

/* Marks all bytes of the write block as wanted. If the block has been reused since the last call,
 * its shadow block starts again, at the present value of `wanted`. */
static void want_block(struct gb_lane *lane, unsigned number)
{
    const struct gb_write_block *block = &lane->blocks[number];
    struct gb_shadow *shadow = &lane->shadows.of_block[number];
    GB_DEV_ASSERT(block->state != GB_WRITE_HELD);
    if (shadow->serial != block->serial) {
        GB_ASSERT(gb_shadows_is_saved(lane, block));
        shadow->entry = (struct gb_shadow_entry){
            .salt = block->segment->salt,
            .slot = block->segment->slot,
            .position =
                GB_BLOCK + number_in_file(lane, number) * lane->store->options.write_block_bytes,
            .offset = block->offset,
            .first_record = block->spills_from != 0 ? block->spills_from : block->first_record,
        };
        shadow->data = block->data;
        shadow->serial = block->serial;
        shadow->start = atomic_load_explicit(&shadow->wanted, memory_order_relaxed);
    }
    GB_DEV_ASSERT(shadow->start + block->fill >= atomic_load(&shadow->wanted));
    atomic_store_explicit(&shadow->wanted, shadow->start + block->fill, memory_order_release);
}

void gb_shadows_add(struct gb_lane *lane, bool nowait)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (gb_write_through_is_on(lane)) {
        /* A blocking call waits for the drive. A `nowait` call gets here only if write-through has
         * begun during its append. */
        if (nowait) {
            gb_write_through_note_unprotected(lane);
        }
        return;
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        if (block->state != GB_WRITE_FREE &&
            (block->spills_from != 0 || block->first_record != 0)) {
            want_block(lane, i);
        }
    }
    if (!(nowait && lane->store->options.defer_listing) && gb_shadows_has_unsaved(lane)) {
        save_in_stall(lane);
    }
}

void gb_shadows_release(struct gb_lane *lane, const struct gb_write_block *block)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (!gb_shadows_is_saved(lane, block)) {
        save_in_stall(lane);
    }
}

void gb_shadows_skip(struct gb_lane *lane, const struct gb_write_block *block)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct gb_shadow *shadow = &lane->shadows.of_block[block - lane->blocks];
    if (!gb_shadows_is_saved(lane, block) && pthread_mutex_trylock(&lane->shadows.lock) == 0) {
        atomic_store_explicit(&shadow->saved, atomic_load(&shadow->wanted), memory_order_release);
        (void)pthread_mutex_unlock(&lane->shadows.lock);
    }
}
