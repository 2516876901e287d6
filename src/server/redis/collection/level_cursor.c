/*
 * A cursor over one *level* of a large Redis collection. A level is a sorted list of entries that
 * add, replace or remove members. It may be on the drive, and far larger than a command's memory. A
 * cursor reads one *section* of it: the entries sorted by the hash of their names, or those sorted
 * by score. That hash or score is the entry's *key*, and is in the *head* that precedes its name.
 *
 * A section is divided into *blocks* of entries, and its index has a *mark* with the first key of
 * each block but the first. A seek searches the marks for the right block, and then steps through
 * that block. Entries are read into a buffer, the *window*, which grows while the cursor moves
 * forward. The bytes come from the first place that has them: the command's own memory, the storage
 * engine's RAM, the *block cache* of recently read 16 KiB pieces (core/block_cache.h), or the
 * drive.
 *
 * Only a worker thread may wait for the drive. A command that needs the drive on an event loop ends
 * its *attempt*, the current try of its transaction, and is repeated on a worker. An error ends the
 * attempt too. In both cases reads return false or NULL, and the cursor is at its end.
 *
 * A level in an object of its own is a *table*. To *warm* a table is to read it whole, which lets
 * the engine keep it in RAM; bytes that it keeps there are *resident*. level_cursor.h describes the
 * interface.
 */
#include "server/redis/collection/level_cursor.h"

#include "base/assert.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/rng.h"
#include "server/redis/core/block_cache.h"

#define WINDOW_MIN_BYTES 1280u         /* a block of short entries, and the head of the next */
#define RAM_START_BYTES  (4 * GB_KIB)  /* of a window; a lookup seldom needs all of a long block */
#define DRIVE_MIN_BYTES  (16 * GB_KIB) /* of a window that is read from the drive */
#define POPULAR_ACCESSES 3u            /* before a long table may be warmed */
/* The engine keeps no object in RAM that needs more than 1/8 of its memory. */
#define RESIDENT_SHARE   8u

int gb_level_compare_names(struct goblin_slice a, struct goblin_slice b)
{
    int order = a.len > 0 && b.len > 0 ? memcmp(a.data, b.data, gb_min(a.len, b.len)) : 0;
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

static bool is_resident(const struct gb_level *level)
{
    return level->bytes != NULL || level->part.info.resident >= level->offset + level->header.size;
}

/* Returns whether a long table is worth warming. That is so only on a node of a Raft cluster, whose
 * block cache is small, and only if the engine can keep the table. */
static bool prefers_whole(const struct gb_level *level)
{
    return level->call->redis->options.is_node &&
           level->part.info.size <= level->call->txn->loop->context->memory_bytes / RESIDENT_SHARE;
}

/* Warms a short table always, and a long, popular one by chance. The chance is set so that these
 * reads cost the drive no more than the lookups do. For example, a table of 1,280 KiB costs as much
 * as ten reads of GB_LEVEL_READ_BYTES, so one call in ten warms it. */
static void consider_warming(struct gb_level *level)
{
    const struct goblin_info *info = &level->part.info;
    if (info->size <= GB_LEVEL_READ_BYTES ||
        (info->accesses >= POPULAR_ACCESSES && prefers_whole(level) &&
         gb_rng_mix(gb_clock_ns()) % info->size < GB_LEVEL_READ_BYTES)) {
        gb_txn_warm_part(level->call->txn, level->owner, &level->part);
    }
}

/* Returns the identity of the level's object in the block cache. */
static struct gb_block_source source_of(const struct gb_level *level)
{
    const uint64_t seed = (uint64_t)level->part.slot << 32 | level->part.info.flags;
    return (struct gb_block_source){gb_hash_bytes(gb_txn_name(level->owner), seed),
                                    level->part.info.version};
}

void gb_level_remember(const struct gb_level *level, const unsigned char *bytes)
{
    if (!is_resident(level)) {
        gb_block_cache_add(level->call->redis->blocks, source_of(level), 0,
                           (struct goblin_slice){bytes, level->header.size});
    }
}

void gb_level_forget(const struct gb_level *level)
{
    if (level->owner != NULL && !is_resident(level)) {
        gb_block_cache_forget(level->call->redis->blocks, source_of(level), level->part.info.size);
    }
}

static bool is_in_ram(const struct gb_level *level, uint32_t offset, size_t len)
{
    return is_resident(level) || gb_block_cache_read(level->call->redis->blocks, source_of(level),
                                                     level->offset + offset, NULL, len);
}

/* Reads a range from the drive. If memory allows, it reads the whole 16 KiB pieces around the
 * range, and offers them to the block cache. */
static bool read_from_drive(struct gb_level *level, struct gb_txn_range range, void *to)
{
    struct gb_txn *txn = level->call->txn;
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return false;
    }
    gb_reply_note_drive(level->call);
    if (level->may_warm && !level->is_merging) {
        level->may_warm = false;
        consider_warming(level);
    }
    /* A small table is replaced often, and would otherwise need a worker for each of its blocks. */
    const uint64_t unit = level->part.info.size <= GB_LEVEL_SMALL_TABLE_BYTES
                              ? GB_LEVEL_READ_BYTES
                              : GB_BLOCK_CACHE_BLOCK_BYTES;
    const uint64_t start = gb_align_down(range.offset, unit);
    const uint64_t end = gb_min(gb_align_up(range.offset + range.len, unit), level->part.info.size);
    if (level->is_merging || is_resident(level) || !gb_txn_try_reserve(txn, end - start + GB_KIB)) {
        return gb_txn_read_part(txn, level->owner, &level->part, range, to);
    }
    unsigned char *blocks = gb_txn_alloc(txn, NULL, end - start);
    const bool is_read =
        blocks != NULL && gb_txn_read_part(txn, level->owner, &level->part,
                                           (struct gb_txn_range){start, end - start, 0}, blocks);
    if (is_read) {
        memcpy(to, blocks + (range.offset - start), range.len);
        gb_block_cache_add(level->call->redis->blocks, source_of(level), start,
                           (struct goblin_slice){blocks, end - start});
    }
    gb_txn_free(txn, blocks);
    return is_read;
}

bool gb_level_read(struct gb_level *level, uint32_t offset, void *to, size_t len)
{
    struct gb_txn *txn = level->call->txn;
    const struct gb_txn_range range = {level->offset + offset, len, 0};
    GB_ASSERT(level->bytes == NULL && offset + len <= level->header.size);
    /* On an event loop the bytes are charged as memory, so that a long walk exceeds the loop's
     * limit and moves to a worker. */
    if (!gb_txn_check(txn) || (txn->place == GB_TXN_ON_LOOP && !gb_txn_charge(txn, len))) {
        return false;
    }
    if (range.offset + len <= level->part.info.resident) {
        return gb_txn_read_part(txn, level->owner, &level->part, range, to);
    }
    if (gb_block_cache_read(level->call->redis->blocks, source_of(level), range.offset, to, len)) {
        return true;
    }
    return read_from_drive(level, range, to);
}

void gb_level_copy(struct gb_level_value value, size_t len,
                   void (*consume)(void *arg, struct goblin_slice bytes), void *arg)
{
    if (value.level->bytes != NULL) {
        consume(arg, (struct goblin_slice){value.level->bytes + value.offset, len});
        return;
    }
    struct gb_txn *txn = value.level->call->txn;
    void *window = gb_txn_alloc(txn, NULL, gb_min(len, GB_LEVEL_READ_BYTES));
    for (uint32_t at = 0; at < len; at += GB_LEVEL_READ_BYTES) {
        const struct goblin_slice bytes = {window, gb_min(len - at, GB_LEVEL_READ_BYTES)};
        if (gb_level_read(value.level, value.offset + at, window, bytes.len)) {
            consume(arg, bytes);
        }
    }
    gb_txn_free(txn, window);
}

/* ---- the window ----------------------------------------------------------------------------- */

static const struct gb_level_section *section_of(const struct gb_level_cursor *cursor)
{
    return &cursor->level->header.sections[cursor->order];
}

/* Counts a read from the drive that does not continue the previous one. Warms the table once such
 * reads of this command have cost more than twice as much as reading it whole. */
static void count_jump(struct gb_level *level)
{
    level->jumps++;
    if (level->jumps == 8 + 2 * level->part.info.size / GB_LEVEL_READ_BYTES &&
        prefers_whole(level)) {
        gb_txn_warm_part(level->call->txn, level->owner, &level->part);
    }
}

/* Reads at least `len` bytes at `offset` of the section into the window, and returns them or NULL.
 * A read that continues the previous one doubles the window, up to GB_LEVEL_READ_BYTES. A read from
 * the drive covers about a whole block, so that a lookup seldom needs a second one. */
static const unsigned char *fill_window(struct gb_level_cursor *cursor, uint32_t offset,
                                        uint32_t len)
{
    struct gb_level *level = cursor->level;
    struct gb_level_window *window = &cursor->window;
    const struct gb_level_section *section = section_of(cursor);
    const uint32_t start = gb_level_entries_at(&level->header, cursor->order) + offset;
    const uint64_t block_bytes = section->bytes / GB_LEVELS_MARKS_MAX + 256;
    const bool continues = offset >= window->offset && offset - window->offset < 2 * window->len;
    uint64_t wanted = gb_max(gb_min(block_bytes, RAM_START_BYTES), WINDOW_MIN_BYTES);
    if (continues) {
        wanted = gb_max(wanted, gb_min(2 * (uint64_t)window->len, GB_LEVEL_READ_BYTES));
    }
    if (!is_in_ram(level, start, gb_min(wanted, section->bytes - offset))) {
        wanted = gb_max(wanted, gb_max(block_bytes, DRIVE_MIN_BYTES));
        if (!continues) {
            count_jump(level);
        }
    }
    wanted = gb_min(gb_max(wanted, len), section->bytes - offset);
    if (wanted > window->capacity) {
        gb_txn_free(level->call->txn, window->bytes);
        window->bytes = gb_txn_alloc(level->call->txn, &level->call->heap, wanted);
        window->capacity = window->bytes != NULL ? (uint32_t)wanted : 0;
    }
    window->offset = offset;
    window->len = gb_level_read(level, start, window->bytes, wanted) ? (uint32_t)wanted : 0;
    return window->len > 0 ? window->bytes : NULL;
}

/* Returns `len` bytes of the section, or NULL if the attempt has ended. */
static inline const unsigned char *view(struct gb_level_cursor *cursor, uint32_t offset,
                                        uint32_t len)
{
    const struct gb_level_window *window = &cursor->window;
    const struct gb_level *level = cursor->level;
    GB_DEV_ASSERT(len > 0 && offset + len <= section_of(cursor)->bytes);
    if (level->bytes != NULL) {
        return level->bytes + gb_level_entries_at(&level->header, cursor->order) + offset;
    }
    bool is_inside = offset >= window->offset && offset + len <= window->offset + window->len;
    if (is_inside) {
        return window->bytes + (offset - window->offset);
    }
    return fill_window(cursor, offset, len);
}

/* Moves the cursor to the entry at `offset` of the section. Leaves a long value unread. */
static void read_entry(struct gb_level_cursor *cursor, uint32_t offset)
{
    struct gb_level_entry *entry = &cursor->entry;
    entry->name.data = NULL;
    if (offset >= section_of(cursor)->bytes) {
        return;
    }
    const uint32_t left = section_of(cursor)->bytes - offset;
    const uint32_t head_max = (uint32_t)gb_min(left, GB_LEVELS_ENTRY_HEAD_MAX);
    const struct goblin_slice encoded = {view(cursor, offset, head_max), head_max};
    uint32_t head = encoded.data != NULL ? gb_level_decode_head(entry, cursor->order, encoded) : 0;
    if (head == 0 || head + entry->name.len + entry->value.len > left) {
        gb_txn_fail(cursor->level->call->txn, GOBLIN_ECORRUPT);
        return;
    }
    const bool is_short = entry->value.len <= GB_LEVEL_SHORT_VALUE_MAX;
    const uint32_t value_at = head + (uint32_t)entry->name.len;
    const uint32_t size = value_at + (uint32_t)entry->value.len;
    const unsigned char *bytes = view(cursor, offset, is_short ? size : value_at);
    if (bytes != NULL) {
        entry->name.data = bytes + head;
        entry->value.data = is_short ? bytes + value_at : NULL;
        cursor->end = offset + size;
        cursor->encoded = (struct goblin_slice){bytes, is_short ? size : value_at};
    }
}

void gb_level_next(struct gb_level_cursor *cursor)
{
    GB_DEV_ASSERT(cursor->entry.name.data != NULL);
    cursor->below += cursor->entry.effect;
    cursor->passed_key = cursor->entry.key;
    read_entry(cursor, cursor->end);
}

void gb_level_reset(struct gb_level_cursor *cursor)
{
    gb_txn_free(cursor->level->call->txn, cursor->marks);
    gb_txn_free(cursor->level->call->txn, cursor->window.bytes);
    *cursor = (struct gb_level_cursor){.level = cursor->level, .order = cursor->order};
}

/* ---- the index ------------------------------------------------------------------------------ */

/* Returns the mark at the start of a block; after a failure, one beyond the end. */
static struct gb_level_mark mark_of(struct gb_level_cursor *cursor, uint32_t block)
{
    struct gb_level *level = cursor->level;
    GB_ASSERT(block <= section_of(cursor)->marks);
    if (block == 0) {
        return (struct gb_level_mark){};
    }
    const uint32_t start = gb_level_marks_at(&level->header, cursor->order);
    if (level->bytes == NULL && cursor->marks == NULL) {
        const size_t len = (size_t)section_of(cursor)->marks * GB_LEVELS_MARK_BYTES;
        cursor->marks = gb_txn_alloc(level->call->txn, &level->call->heap, len);
        gb_level_read(level, start, cursor->marks, len);
    }
    const unsigned char *marks = level->bytes != NULL ? level->bytes + start : cursor->marks;
    return gb_txn_is_running(level->call->txn)
               ? gb_level_decode_mark(marks + (size_t)(block - 1) * GB_LEVELS_MARK_BYTES)
               : (struct gb_level_mark){.offset = UINT32_MAX};
}

void gb_level_rewind(struct gb_level_cursor *cursor, uint32_t block)
{
    const struct gb_level_mark mark = mark_of(cursor, block);
    cursor->below = mark.below;
    cursor->passed_key = mark.key;
    read_entry(cursor, mark.offset);
}

static bool is_at_most(const struct gb_level_cursor *cursor, const struct gb_level_entry *target)
{
    return cursor->entry.name.data != NULL && gb_level_compare(&cursor->entry, target) <= 0;
}

uint32_t gb_level_find_block(struct gb_level_cursor *cursor, const struct gb_level_entry *target)
{
    uint32_t low = 0;
    for (uint32_t high = section_of(cursor)->marks; low < high;) {
        const uint32_t middle = high - (high - low) / 2;
        const uint64_t key = mark_of(cursor, middle).key;
        if (key == target->key) {
            gb_level_rewind(cursor, middle); /* a mark has no name, so read its entry to compare */
        }
        if (key < target->key || (key == target->key && is_at_most(cursor, target))) {
            low = middle;
        } else {
            high = middle - 1;
        }
    }
    return low;
}

/* Moves to the next entry, and then past the entries below `key` that are already in memory. A
 * lookup passes hundreds of entries in a large level, so only their heads are decoded. */
static void skip_below(struct gb_level_cursor *cursor, uint64_t key)
{
    const struct gb_level *level = cursor->level;
    const struct gb_level_window *window = &cursor->window;
    const bool is_whole = level->bytes != NULL;
    const unsigned char *bytes =
        is_whole ? level->bytes + gb_level_entries_at(&level->header, cursor->order)
                 : window->bytes;
    const uint32_t start = is_whole ? 0 : window->offset;
    const uint32_t len = is_whole ? section_of(cursor)->bytes : window->len;
    GB_DEV_ASSERT(cursor->entry.name.data != NULL && cursor->end >= start);
    struct gb_level_skipped skipped = {.effects = cursor->entry.effect, .key = cursor->entry.key};
    const uint32_t at = cursor->end - start;
    if (at < len) {
        gb_level_skip(&skipped, cursor->order, (struct goblin_slice){bytes + at, len - at}, key);
    }
    cursor->below += skipped.effects;
    cursor->passed_key = skipped.key;
    read_entry(cursor, cursor->end + skipped.bytes);
}

void gb_level_seek(struct gb_level_cursor *cursor, const struct gb_level_entry *target)
{
    GB_DEV_ASSERT(target != &cursor->entry);
    const uint32_t block = gb_level_find_block(cursor, target);
    /* Sorted lookups continue where the last one has ended, if the cursor has reached the block and
     * cannot have passed the target. */
    bool is_past_start =
        cursor->entry.name.data != NULL && cursor->end > mark_of(cursor, block).offset;
    if (!is_past_start || !(cursor->passed_key < target->key || is_at_most(cursor, target))) {
        gb_level_rewind(cursor, block);
    }
    while (cursor->entry.name.data != NULL && gb_level_compare(&cursor->entry, target) < 0) {
        skip_below(cursor, target->key);
    }
}
