/*
 * Opens, maps and writes the file BLOCKS, which lets buffered writes survive a kill of the process.
 *
 * A store appends records to several logs, its *lanes*, and each lane collects them in buffers
 * before it writes them to the drive. The file holds a copy of each buffer, its *shadow block*,
 * which the kernel's page cache keeps when the process dies. So a change can be acknowledged as
 * soon as it is copied.
 *
 * The copies go through a shared mapping if that is safe and the store's memory budget allows it,
 * and through system calls otherwise. A failure is logged once, and changes then wait for the drive
 * instead. blocks_file.h describes the calls.
 */
#include "engine/core/files/blocks_file.h"

#include "engine/core/memory/budget.h"
#include "engine/disk/drive_files.h"

#define PADDED_BYTES_MAX (4 * GB_BLOCK) /* GB_BLOCK is a page of 4 KiB */

static void warn_once(struct goblin *store, int error)
{
    if (!atomic_exchange(&store->pending.blocks.warned, true)) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the file " GB_BLOCKS_NAME " cannot be written (%s): changes are slower, "
                     "because each waits for the drive",
                     goblin_strerror(error));
    }
}

/* Maps the file, unless the store's present keys need the memory. The budget has *reserves*, memory
 * that is set aside for the buffers that a full store needs (memory/budget.c). The mapping must not
 * use those up, so it is charged like memory that is lent to the program. gb_store_rebudget then
 * adjusts the memory for cached values. */
static void map_if_keys_fit(struct goblin *store, uint64_t len)
{
    struct gb_blocks_file *blocks = &store->pending.blocks;
    if (!gb_catalog_keys_fit(store, gb_budget_remaining_after(store, -(int64_t)len),
                             GB_KEYS_PRESENT) ||
        !gb_budget_take(store, GB_ACCOUNT_LOANS, len, store->budget.total)) {
        return;
    }
    if (gb_io_map(blocks->file, len, &store->options, &blocks->mapping) != 0) {
        gb_budget_refund(store, GB_ACCOUNT_LOANS, len);
    }
    gb_store_rebudget(store);
}

uint64_t gb_blocks_file_bytes(const struct goblin *store)
{
    return store->budget.plan.shadows_bytes;
}

void gb_blocks_file_open(struct goblin *store)
{
    struct gb_blocks_file *blocks = &store->pending.blocks;
    /* The file has records that recovery could not write to the log. The next open needs them. */
    if (blocks->is_retained) {
        return;
    }
    uint64_t len = gb_blocks_file_bytes(store);
    int rc = gb_drive_open_named(gb_drives_first_present(store->drives), GB_BLOCKS_NAME,
                                 GB_OPEN_CREATE, &blocks->file);
    if (rc < 0) {
        warn_once(store, rc);
    } else if (gb_io_map_prepare(blocks->file, len) == 0) {
        map_if_keys_fit(store, len);
    }
}

void gb_blocks_file_close(struct gb_blocks_file *blocks)
{
    gb_io_unmap(&blocks->mapping);
    if (blocks->file != NULL) {
        blocks->file->io->ops->file_close(blocks->file);
        blocks->file = NULL;
    }
}

bool gb_blocks_file_write(struct goblin *store, uint64_t position, const void *data, size_t len)
{
    struct gb_blocks_file *blocks = &store->pending.blocks;
    int rc = gb_io_map_write(&blocks->mapping, blocks->file, position, data, len);
    if (rc < 0) {
        warn_once(store, rc);
    }
    return rc == 0;
}

uint64_t gb_blocks_file_append(struct goblin *store, uint64_t position, const void *data,
                               size_t len)
{
    const uint64_t end = position + len;
    const uint64_t last_page = gb_align_down(end, GB_BLOCK);
    if (gb_io_map_is_usable(&store->pending.blocks.mapping) || last_page < position ||
        last_page == end) {
        const bool is_written = gb_blocks_file_write(store, position, data, len);
        return is_written ? len : 0;
    }
    /* The kernel may have reclaimed the last page, and would read it from the drive unless it is
     * written whole. So that page is padded with zeros in a buffer. Short data goes into the buffer
     * completely, which saves a system call. */
    unsigned char padded[PADDED_BYTES_MAX];
    const uint64_t from = len <= sizeof(padded) - GB_BLOCK ? position : last_page;
    memcpy(padded, (const unsigned char *)data + (from - position), end - from);
    memset(padded + (end - from), 0, last_page + GB_BLOCK - end);
    if (from > position && !gb_blocks_file_write(store, position, data, from - position)) {
        return 0;
    }
    const bool is_written = gb_blocks_file_write(store, from, padded, last_page + GB_BLOCK - from);
    return is_written ? last_page + GB_BLOCK - position : 0;
}

/* Holds the locks of all lanes, because each lane writes through the mapping under its own lock.
 * Returns false if the file was not mapped. */
bool gb_blocks_file_unmap(struct goblin *store)
{
    struct gb_mapping *mapping = &store->pending.blocks.mapping;
    for (unsigned i = 0; i < store->lane_count; i++) {
        (void)pthread_mutex_lock(&store->lanes[i].shadows.lock);
    }
    uint64_t len = mapping->bytes != NULL ? mapping->len : 0;
    gb_io_unmap(mapping);
    for (unsigned i = 0; i < store->lane_count; i++) {
        (void)pthread_mutex_unlock(&store->lanes[i].shadows.lock);
    }
    gb_budget_refund(store, GB_ACCOUNT_LOANS, len);
    gb_store_rebudget(store);
    return len > 0;
}
