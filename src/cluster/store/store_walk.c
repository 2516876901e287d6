/* Walks over a store: see store_walk.h. */
#include "cluster/store/store_walk.h"

#include <errno.h>

#include <xxhash.h>

#include "base/assert.h"
#include "base/bits.h"

/* A search for keys ends after about this many, or after this many bytes of them. */
#define FOUND_KEYS  1024u
#define FOUND_BYTES (64 * GB_KIB)

static int collect_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_store_walk *walk = arg;
    if ((XXH3_64bits(key.data, key.len) >> 32) % walk->sections == walk->section) {
        gb_codec_put_sized(&walk->keys, key);
        gb_codec_put(&walk->keys, info->size + info->meta_len, 8);
    }
    return 0;
}

/* Replaces the walk's keys with the next ones of its section. After an error it has none. */
static int find_keys(struct gb_store_walk *walk, struct goblin *store)
{
    const size_t step = 64;
    uint64_t cursor = walk->cursor;
    size_t seen = 0;
    int rc = 0;
    gb_codec_reset(&walk->keys);
    walk->keys_at = 0;
    do {
        rc = goblin_iterate(store, &cursor, step, collect_key, walk);
        seen += step;
    } while (rc >= 0 && cursor != 0 && seen < (size_t)FOUND_KEYS * walk->sections &&
             walk->keys.len < FOUND_BYTES);
    if (rc < 0 || walk->keys.failed) {
        gb_codec_reset(&walk->keys);
        return -ENOMEM;
    }
    walk->cursor = cursor;
    walk->has_last_keys = cursor == 0;
    return 0;
}

static struct gb_inbuf unread_keys(const struct gb_store_walk *walk)
{
    GB_DEV_ASSERT(walk->keys_at < walk->keys.len);
    return (struct gb_inbuf){.at = walk->keys.data + walk->keys_at,
                             .left = walk->keys.len - walk->keys_at};
}

struct goblin_slice gb_store_walk_key(const struct gb_store_walk *walk)
{
    struct gb_inbuf in = unread_keys(walk);
    return gb_codec_get_sized(&in);
}

void gb_store_walk_skip(struct gb_store_walk *walk)
{
    walk->keys_at += sizeof(uint32_t) + gb_store_walk_key(walk).len + sizeof(uint64_t);
    walk->offset = 0;
}

/* Chooses the next reads, and returns their number. Only the first may take a whole piece. The
 * others are limited to the size that was found, in case their objects have grown since. */
static size_t plan_reads(const struct gb_store_walk *walk, struct gb_bulk_item *items, size_t bytes)
{
    struct gb_inbuf in = unread_keys(walk);
    uint64_t total = 0;
    size_t count = 0;
    while (count < walk->reads_max && in.left > 0) {
        const struct goblin_slice key = gb_codec_get_sized(&in);
        uint64_t size = gb_codec_get(&in, 8);
        total += key.len + size;
        if (count > 0 && (total > bytes || walk->offset > 0)) {
            break;
        }
        items[count] = (struct gb_bulk_item){
            .key = key, .offset = walk->offset, .length = count > 0 ? size + 1 : walk->piece_bytes};
        count++;
    }
    return count;
}

/* Appends the object or piece that was read for the current key. Returns true if the walk has moved
 * to the next key. An object that was replaced between two of its pieces starts again. */
static bool add_object(struct gb_store_walk *walk, const struct gb_bulk_item *item,
                       struct gb_outbuf *out)
{
    if (item->result == GOBLIN_MISS) {
        gb_store_walk_skip(walk);
        return true;
    }
    struct gb_effect object = gb_bulk_effect(item->key, &item->info, &item->bytes);
    bool is_piece = object.value.len < object.info.size;
    bool is_replaced =
        item->offset > 0 && (item->info.version != walk->version || object.value.len == 0);
    walk->offset = 0;
    if (is_replaced || (is_piece && item->length != walk->piece_bytes)) {
        return false;
    }
    object.kind = is_piece ? GB_EFFECT_PIECE : GB_EFFECT_PUT;
    object.offset = item->offset;
    gb_effect_encode(out, &object);
    if (gb_effect_ends_value(&object)) {
        gb_store_walk_skip(walk);
        return true;
    }
    walk->version = object.info.version;
    walk->offset = object.offset + object.value.len;
    return false;
}

int gb_store_walk_step(struct gb_store_walk *walk, struct gb_bulk *bulk, struct gb_outbuf *out,
                       size_t bytes)
{
    GB_DEV_ASSERT(!gb_store_walk_has_ended(walk));
    if (walk->keys_at == walk->keys.len && walk->has_last_keys) {
        walk->has_last_keys = false;
        walk->section++;
        return 0;
    }
    if (walk->keys_at == walk->keys.len) {
        return find_keys(walk, bulk->store);
    }
    struct gb_bulk_item items[GB_BULK_ITEMS_MAX];
    size_t count = plan_reads(walk, items, bytes);
    bool continues = true;
    int rc = 0;
    gb_bulk_read(bulk, items, count);
    for (size_t i = 0; i < count; i++) {
        rc = continues && items[i].result < 0 ? items[i].result : rc;
        continues = continues && rc == 0 && add_object(walk, &items[i], out);
        gb_codec_free(&items[i].bytes);
    }
    return out->failed ? -ENOMEM : rc;
}
