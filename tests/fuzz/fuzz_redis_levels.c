/*
 * Fuzzes the readers of a large Redis hash, set or sorted set.
 *
 * Such a collection is stored as a stack of sorted *levels* (proto/redis/levels.h). The newest
 * level is part of the *root*, the object under the user's key; the older ones, the *tables*, are
 * objects of their own. The input is a root followed by its tables. Whatever its bytes are, walks
 * and searches must stay within them, and what is accepted must encode to the same bytes again.
 */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "server/redis/collection/large.h"

static void walk_level(struct gb_level_cursor *cursor)
{
    for (gb_level_rewind(cursor, 0); cursor->entry.name.data != NULL; gb_level_next(cursor)) {
        unsigned char head[GB_LEVELS_ENTRY_HEAD_MAX];
        uint32_t len = gb_level_encode_head(head, cursor->order, &cursor->entry);
        GB_ASSERT(len <= cursor->encoded.len && memcmp(head, cursor->encoded.data, len) == 0);
    }
}

static void search(struct gb_large *large)
{
    const uint64_t ranks[] = {large->merged_count - 1, large->merged_count / 2, 0, 1};
    for (size_t i = 0; i < GB_ARRAY_LEN(ranks); i++) {
        large->call->txn->status = GB_TXN_RUNNING;
        const struct gb_member member = gb_large_at(large, ranks[i]);
        GB_ASSERT(member.name.data != NULL || !gb_txn_is_running(large->call->txn));
        const struct gb_member found = gb_large_find(large, member.name);
        GB_ASSERT(found.name.data == NULL || gb_level_compare_names(found.name, member.name) == 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct gb_root root;
    unsigned char header[sizeof(root) + 1];
    if (!gb_root_decode(&root, (struct goblin_slice){data, size})) {
        return 0;
    }
    gb_root_encode(header, &root);
    GB_ASSERT(memcmp(header, data, gb_root_header_size(root.tables)) == 0);
    struct gb_txn txn = {.status = GB_TXN_RUNNING};
    struct gb_redis_call call = {.txn = &txn};
    struct gb_redis_key key = {.object.marks = root.totals.bytes[GB_BY_SCORE] > 0 ? GB_REDIS_ZSET
                                                                                  : GB_REDIS_HASH};
    struct gb_large large = {.call = &call,
                             .key = &key,
                             .tables = root.tables,
                             .merged_count = root.totals.count,
                             .walk_rank = UINT64_MAX};
    for (size_t i = 0, next = root.size; i <= root.tables; next += root.levels[i++].size) {
        const size_t offset = i < root.tables ? next : gb_root_header_size(root.tables);
        if (offset + root.levels[i].size > size) {
            return 0;
        }
        large.levels[i] =
            (struct gb_level){.call = &call, .header = root.levels[i], .bytes = data + offset};
        for (enum gb_order order = 0; order < GB_ORDERS; order++) {
            large.cursors[order][i] =
                (struct gb_level_cursor){.level = &large.levels[i], .order = order};
            walk_level(&large.cursors[order][i]);
        }
    }
    search(&large);
    return 0;
}
