/* The temporary file for uploads that have no writer; see spool.h. */
#include "server/backend/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <goblin/goblin.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "base/tempfile.h"
#include "server/util/shares.h"

#define SLOT_BYTES GB_MIB

/* A file in RAM grows by whole pages, and no common page is larger than this. */
static constexpr uint64_t LOAN_STEP_BYTES = 64 * GB_KIB;
static constexpr uint64_t LOAN_STEPS_MAX = 0xffffff; /* what gb_spooled.loan_steps holds */

static bool is_in_ram(int fd)
{
    struct statfs system;
    return fstatfs(fd, &system) == 0 &&
           (system.f_type == TMPFS_MAGIC || system.f_type == RAMFS_MAGIC);
}

int gb_spool_open(struct gb_spool *spool, const char *dir, struct goblin *store)
{
    if (dir != NULL) {
        gb_tempfile_remove_leftovers(dir);
    }
    int fd = -1;
    if (dir != NULL) {
        fd = gb_tempfile_open(dir);
    }
    *spool = (struct gb_spool){.fd = -1};
    if (fd >= 0) {
        struct goblin_stats stats;
        goblin_stats(store, &stats);
        spool->fd = fd;
        spool->max_bytes = stats.disk_bytes / 4;
        spool->lender = is_in_ram(fd) ? store : nullptr;
        spool->loan_max_bytes =
            gb_min(gb_shares_part(GB_SHARE_TXN_MEMORY, stats.memory_budget_bytes),
                   LOAN_STEPS_MAX * LOAN_STEP_BYTES);
    }
    (void)pthread_mutex_init(&spool->lock, NULL);
    return dir != NULL && fd < 0 ? fd : 0;
}

void gb_spool_close(struct gb_spool *spool)
{
    if (spool->fd >= 0) {
        (void)close(spool->fd);
    }
    free(spool->free);
    (void)pthread_mutex_destroy(&spool->lock);
}

/* Adds a free slot to an upload, or a new one at the end of the file. Returns false if there is no
 * memory. */
static bool add_slot_locked(struct gb_spool *spool, struct gb_spooled *bytes)
{
    uint32_t *slots = reallocarray(bytes->slots, (size_t)bytes->count + 1, sizeof(*slots));
    if (slots == NULL) {
        return false;
    }
    bytes->slots = slots;
    if (spool->free_count == 0) {
        /* Grow the free list with the file, so that gb_spool_drop never has to allocate. */
        uint32_t *list = reallocarray(spool->free, (size_t)spool->slot_count + 1, sizeof(*list));
        if (list == NULL) {
            return false;
        }
        spool->free = list;
        list[spool->free_count++] = spool->slot_count++;
    }
    slots[bytes->count++] = spool->free[--spool->free_count];
    return true;
}

static uint64_t limit_of(const struct gb_spool *spool, enum gb_spool_use use)
{
    static const unsigned quarters[GB_SPOOL_USES] = {
        [GB_SPOOL_WAITING] = 1, [GB_SPOOL_OVERFLOW] = 2, [GB_SPOOL_FINISHER] = 2,
        [GB_SPOOL_RELAY] = 6,   [GB_SPOOL_PROXY] = 4,
    };
    return quarters[use] * spool->max_bytes;
}

uint64_t gb_spool_used_bytes(struct gb_spool *spool, enum gb_spool_use use)
{
    (void)pthread_mutex_lock(&spool->lock);
    const uint64_t used = spool->used_bytes[use];
    (void)pthread_mutex_unlock(&spool->lock);
    return used;
}

uint64_t gb_spool_space(struct gb_spool *spool, enum gb_spool_use use)
{
    const uint64_t limit = limit_of(spool, use);
    return limit - gb_min(limit, gb_spool_used_bytes(spool, use));
}

/* Charges `len` more bytes to the spool, and gives the upload enough slots for them. Returns false
 * if they exceed the limit or there is no memory. */
static bool reserve(struct gb_spool *spool, struct gb_spooled *bytes, enum gb_spool_use use,
                    size_t len)
{
    (void)pthread_mutex_lock(&spool->lock);
    spool->used_bytes[bytes->use] -= bytes->len;
    bytes->use = use;
    spool->used_bytes[use] += bytes->len;
    bool fits = spool->used_bytes[bytes->use] + len <= limit_of(spool, use);
    while (fits && bytes->count * SLOT_BYTES < bytes->len + len) {
        fits = add_slot_locked(spool, bytes);
    }
    spool->used_bytes[bytes->use] += fits ? len : 0;
    (void)pthread_mutex_unlock(&spool->lock);
    return fits;
}

/* Borrows the memory for `len` more bytes of an upload, if the file is in RAM. Returns false if
 * that is refused. */
static bool borrow_memory(struct gb_spool *spool, struct gb_spooled *bytes, size_t len)
{
    const uint64_t steps = gb_align_up(bytes->len + len, LOAN_STEP_BYTES) / LOAN_STEP_BYTES;
    if (spool->lender == nullptr || steps <= bytes->loan_steps) {
        return true;
    }
    const uint64_t more = (steps - bytes->loan_steps) * LOAN_STEP_BYTES;
    const uint64_t before =
        atomic_fetch_add_explicit(&spool->loan_bytes, more, memory_order_relaxed);
    if (before + more > spool->loan_max_bytes || goblin_borrow_memory(spool->lender, more) < 0) {
        atomic_fetch_sub_explicit(&spool->loan_bytes, more, memory_order_relaxed);
        return false;
    }
    bytes->loan_steps = steps & LOAN_STEPS_MAX;
    return true;
}

/* Returns the memory of an upload's first `count` slots to the store. */
static void return_memory(struct gb_spool *spool, struct gb_spooled *bytes, uint32_t count)
{
    const uint64_t freed = gb_min(bytes->loan_steps * LOAN_STEP_BYTES, count * SLOT_BYTES);
    if (freed > 0) {
        goblin_return_memory(spool->lender, freed);
        atomic_fetch_sub_explicit(&spool->loan_bytes, freed, memory_order_relaxed);
        bytes->loan_steps = (bytes->loan_steps - freed / LOAN_STEP_BYTES) & LOAN_STEPS_MAX;
    }
}

/* Translates an offset in an upload to an offset in the file. */
static off_t file_offset(const struct gb_spooled *bytes, uint64_t offset)
{
    return (off_t)(bytes->slots[offset / SLOT_BYTES] * SLOT_BYTES + offset % SLOT_BYTES);
}

/* Returns how many of the `len` bytes at `offset` are in the same slot as the first. */
static size_t within_slot(uint64_t offset, size_t len)
{
    return (size_t)gb_min(len, SLOT_BYTES - offset % SLOT_BYTES);
}

/* Writes data after the end of an upload, which has the slots for it. */
static bool write_slots(const struct gb_spool *spool, const struct gb_spooled *bytes,
                        const void *data, size_t len)
{
    for (size_t done = 0; done < len;) {
        uint64_t at = bytes->len + done;
        ssize_t n = pwrite(spool->fd, (const char *)data + done, within_slot(at, len - done),
                           file_offset(bytes, at));
        if (n <= 0) {
            return false;
        }
        done += (size_t)n;
    }
    return true;
}

bool gb_spool_append(struct gb_spool *spool, struct gb_spooled *bytes, const void *data, size_t len)
{
    return gb_spool_append_as(spool, bytes, bytes->use, data, len) == 0;
}

int gb_spool_append_as(struct gb_spool *spool, struct gb_spooled *bytes, enum gb_spool_use use,
                       const void *data, size_t len)
{
    if (!reserve(spool, bytes, use, len)) {
        return -ENOBUFS;
    }
    if (len == 0) {
        return 0;
    }
    const bool is_written =
        borrow_memory(spool, bytes, len) && write_slots(spool, bytes, data, len);
    atomic_store_explicit(&spool->is_failing, !is_written, memory_order_relaxed);
    if (!is_written) {
        (void)pthread_mutex_lock(&spool->lock);
        spool->used_bytes[bytes->use] -= len;
        (void)pthread_mutex_unlock(&spool->lock);
        return -EIO;
    }
    bytes->len += len;
    return 0;
}

int gb_spool_read(const struct gb_spool *spool, const struct gb_spooled *bytes, uint64_t offset,
                  void *to, size_t len)
{
    if (offset > bytes->len || len > bytes->len - offset) {
        return -EINVAL;
    }
    for (size_t done = 0; done < len;) {
        uint64_t at = offset + done;
        ssize_t n = pread(spool->fd, (char *)to + done, within_slot(at, len - done),
                          file_offset(bytes, at));
        if (n <= 0) {
            return n < 0 ? -errno : -EIO;
        }
        done += (size_t)n;
    }
    return 0;
}

void gb_spool_truncate(struct gb_spool *spool, struct gb_spooled *bytes, uint64_t len)
{
    (void)pthread_mutex_lock(&spool->lock);
    spool->used_bytes[bytes->use] -= bytes->len - len;
    (void)pthread_mutex_unlock(&spool->lock);
    bytes->len = len;
}

static int compare_descending(const void *left, const void *right)
{
    const uint32_t a = *(const uint32_t *)left;
    const uint32_t b = *(const uint32_t *)right;
    return gb_order_u64(b, a);
}

/* Cuts off the free slots at the end of the file, and has the lowest used first. */
static void shorten_locked(struct gb_spool *spool)
{
    uint32_t cut = 0;
    qsort(spool->free, spool->free_count, sizeof(*spool->free), compare_descending);
    while (cut < spool->free_count && spool->free[cut] == spool->slot_count - 1 - cut) {
        cut++;
    }
    if (cut > 0 && ftruncate(spool->fd, (off_t)((spool->slot_count - cut) * SLOT_BYTES)) == 0) {
        spool->slot_count -= cut;
        spool->free_count -= cut;
        memmove(spool->free, spool->free + cut, spool->free_count * sizeof(*spool->free));
    }
}

/* Frees the first `count` slots, which hold `len` bytes. */
static void free_slots(struct gb_spool *spool, struct gb_spooled *bytes, uint32_t count,
                       uint64_t len)
{
    bool has_holes = true;
    for (uint32_t i = 0; has_holes && i < count; i++) {
        has_holes = fallocate(spool->fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                              file_offset(bytes, i * SLOT_BYTES), (off_t)SLOT_BYTES) == 0;
    }
    (void)pthread_mutex_lock(&spool->lock);
    for (uint32_t i = 0; i < count; i++) {
        spool->free[spool->free_count++] = bytes->slots[i];
    }
    if (!has_holes) {
        shorten_locked(spool);
    }
    spool->used_bytes[bytes->use] -= len;
    (void)pthread_mutex_unlock(&spool->lock);
    return_memory(spool, bytes, count);
    bytes->count -= count;
    bytes->len -= len;
    memmove(bytes->slots, bytes->slots + count, bytes->count * sizeof(*bytes->slots));
}

uint64_t gb_spool_drop_front(struct gb_spool *spool, struct gb_spooled *bytes, uint64_t len)
{
    uint32_t count = (uint32_t)(gb_min(len, bytes->len) / SLOT_BYTES);
    if (count > 0) {
        free_slots(spool, bytes, count, count * SLOT_BYTES);
    }
    return count * SLOT_BYTES;
}

void gb_spool_drop(struct gb_spool *spool, struct gb_spooled *bytes)
{
    if (bytes->slots != NULL) {
        free_slots(spool, bytes, bytes->count, bytes->len);
        free(bytes->slots);
        bytes->slots = NULL;
    }
    bytes->use = GB_SPOOL_WAITING;
}
