/* Reads many objects at once: see bulk.h. */
#include "cluster/store/bulk.h"

#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"

/* More reads in flight would gain little, and delay the journal's syncs on the same drive. */
#define READS_IN_FLIGHT 32u

/* Creates the reader, or a smaller one if memory, threads or descriptors are short. */
static int create_reader(struct gb_bulk *bulk)
{
    const struct goblin_reader_options wanted = {
        .buffers = 2, .requests = READS_IN_FLIGHT, .threads = bulk->threads};
    const struct goblin_reader_options smallest = {.buffers = 1, .requests = 8};
    int rc = goblin_reader_create(&bulk->reader, bulk->store, &wanted);
    return rc < 0 ? goblin_reader_create(&bulk->reader, bulk->store, &smallest) : rc;
}

void gb_bulk_fini(struct gb_bulk *bulk)
{
    goblin_reader_destroy(bulk->reader);
    bulk->reader = NULL;
}

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_bulk_item *item = arg;
    if (item->bytes.data == NULL) {
        /* Allocate the whole buffer once. */
        uint64_t size = chunk->info->size;
        uint64_t len = gb_min(item->length, size - gb_min(size, item->offset));
        (void)gb_codec_extend(&item->bytes, chunk->meta.len + len);
        item->bytes.len = 0;
        item->info = *chunk->info;
        gb_codec_put_raw(&item->bytes, chunk->meta);
    }
    gb_codec_put_raw(&item->bytes, (struct goblin_slice){chunk->data, chunk->len});
    atomic_fetch_add_explicit(&item->bulk->ended, 1, memory_order_relaxed);
    return item->bytes.failed ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct gb_bulk_item *item = arg;
    item->result = item->bytes.failed ? -ENOMEM : result;
    atomic_fetch_add_explicit(&item->bulk->ended, 1, memory_order_relaxed);
}

void gb_bulk_read(struct gb_bulk *bulk, struct gb_bulk_item *items, size_t count)
{
    GB_ASSERT(count <= GB_BULK_ITEMS_MAX);
    struct goblin_request requests[GB_BULK_ITEMS_MAX];
    int results[GB_BULK_ITEMS_MAX];
    if (count == 0) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        items[i].bulk = bulk;
        requests[i] = (struct goblin_request){.key = items[i].key,
                                              .offset = items[i].offset,
                                              .length = items[i].length,
                                              .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                              .on_chunk = on_chunk,
                                              .on_done = on_done,
                                              .arg = &items[i]};
    }
    int rc = GOBLIN_OK;
    if (bulk->reader == NULL) {
        rc = create_reader(bulk);
    }
    if (rc >= 0) {
        rc = goblin_get_many(bulk->reader, requests, count, results);
    }
    for (size_t i = 0; rc < 0 && i < count; i++) {
        items[i].result = rc;
    }
}
