/*
 * Writes a new level of a large Redis hash, set or sorted set. As in an LSM tree, such a collection
 * is a stack of *levels*, sorted lists of entries that add, replace or remove members (large.h).
 * Level 0 is the oldest. This file merges a command's changes with the levels from `first` up, in a
 * single pass; large_change.c chooses those levels. The result has this layout:
 *
 *     id   entries by name   entries by score   index by name   index by score   zeros
 *
 * The entries of one order form a *section*; only a sorted set has entries by score. A section is
 * divided into *blocks* of at least 1 KiB. Its index has a *mark* for each block but the first,
 * with the block's first key, its offset, and the net number of members that the earlier entries
 * add.
 *
 * Problem: The storage engine needs a value's size before its first byte, and the level need not
 * fit in RAM.
 *
 * Method: The size is planned first. The collection keeps *totals*, the count and size of its
 * members, which give the exact size of the entries in a merge of all levels. Any other merge is no
 * larger than its inputs, and is padded to their size. For example, if a removal cancels an
 * addition, neither is written, and zeros at the end take their space. The indexes are collected in
 * memory, and follow the entries.
 *
 * Invariant: The planned size grows only with the bytes and the number of the entries, so removing
 * a member never enlarges the merge of all levels. A full store, which refuses longer values,
 * depends on that.
 */
#include "base/assert.h"
#include "server/redis/collection/large.h"

#define BLOCK_MIN_BYTES 1024u

/* Returns the distance between marks, such that there are at most GB_LEVELS_MARKS_MAX. */
static uint32_t block_bytes(const struct gb_level_section *planned)
{
    return (uint32_t)gb_max(BLOCK_MIN_BYTES, planned->bytes / GB_LEVELS_MARKS_MAX + 1);
}

struct gb_level_header gb_large_plan_level(const struct gb_large *large, uint32_t first)
{
    struct gb_level_header header = {.id = large->totals.last_id, .size = GB_LEVELS_ID_BYTES};
    for (enum gb_order order = 0; order < GB_ORDERS; order++) {
        uint64_t bytes = first > 0 ? large->changes[order].bytes : large->totals.bytes[order];
        uint64_t entries = first > 0 ? large->changes[order].count : large->totals.count;
        for (uint32_t i = first; first > 0 && i <= large->tables; i++) {
            bytes += large->levels[i].header.sections[order].bytes;
            entries += large->levels[i].header.sections[order].entries;
        }
        struct gb_level_section *section = &header.sections[order];
        section->bytes = (uint32_t)gb_min(bytes, GB_LEVELS_BYTES_MAX);
        section->marks =
            (uint32_t)gb_min(gb_min(entries, bytes / BLOCK_MIN_BYTES), GB_LEVELS_MARKS_MAX);
        header.size += section->bytes + section->marks * GB_LEVELS_MARK_BYTES;
    }
    return header;
}

struct level_output {
    const struct gb_txn_sink *sink; /* this and `bytes` take the output, unless they are NULL */
    unsigned char *bytes;
    size_t left; /* of the planned size */
    int error;
    unsigned char *marks; /* of both sections */
    size_t marks_len;
};

/* Appends bytes to the struct level_output in `arg`. Does nothing after an error. */
static inline void emit(void *arg, struct goblin_slice bytes)
{
    struct level_output *output = arg;
    if (bytes.len == 0 || output->error < 0) {
        return;
    }
    if (bytes.len > output->left) {
        output->error = GOBLIN_ECORRUPT; /* the stored totals are wrong */
        return;
    }
    if (output->sink != NULL) {
        int rc = output->sink->write(output->sink->arg, bytes.data, bytes.len);
        output->error = rc < 0 ? rc : 0;
    }
    if (output->bytes != NULL) {
        output->bytes = mempcpy(output->bytes, bytes.data, bytes.len);
    }
    output->left -= bytes.len;
}

/* Writes the merge's current entry. Its stored bytes are reused unless the merge has changed its
 * effect. A long value is not in memory (its pointer is NULL), and is copied from its old level. */
static void emit_entry(struct level_output *output, enum gb_order order,
                       const struct gb_merge *merge)
{
    const struct gb_level_entry *entry = &merge->entry;
    const struct gb_level_cursor *source = merge->source;
    if (source != NULL && source->entry.effect == entry->effect) {
        emit(output, source->encoded);
    } else {
        unsigned char head[GB_LEVELS_ENTRY_HEAD_MAX];
        emit(output, (struct goblin_slice){head, gb_level_encode_head(head, order, entry)});
        emit(output, entry->name);
        if (entry->value.data != NULL) {
            emit(output, entry->value);
        }
    }
    if (source != NULL && entry->value.data == NULL) {
        gb_level_copy(gb_level_value_of(source), entry->value.len, emit, output);
    }
}

/* Returns whether the merge must drop the entry. A command that removes most members writes no
 * entries for that, and sets the filter large->omission instead. */
static bool is_omitted(const struct gb_large *large, enum gb_order order,
                       const struct gb_level_entry *entry)
{
    if (large->omission.selects == NULL) {
        return false;
    }
    uint64_t score_key = entry->key;
    if (order == GB_BY_NAME) {
        score_key = entry->value.len == sizeof(double) ? gb_load_le64(entry->value.data) : 0;
    }
    return large->omission.selects(large->omission.arg, entry->name, score_key);
}

/* Writes the merged entries of one order, and collects their marks. Replaces the planned sizes of
 * the section in level->header by the real ones. */
static void write_section(struct level_output *output, struct gb_new_level *level,
                          enum gb_order order)
{
    struct gb_large *large = level->large;
    const struct gb_level_section planned = level->header.sections[order];
    struct gb_level_section section = {};
    struct gb_merge merge = {.cursors = large->cursors[order],
                             .first = level->first,
                             .last = large->tables,
                             .changes = large->changes[order].entries,
                             .change_count = large->changes[order].count};
    for (uint32_t i = merge.first; i <= merge.last; i++) {
        large->levels[i].is_merging = true;
        gb_level_rewind(&merge.cursors[i], 0);
    }
    const size_t left = output->left;
    uint32_t next_mark = block_bytes(&planned);
    for (int32_t below = 0; output->error == 0 && gb_merge_next(&merge);) {
        if (is_omitted(large, order, &merge.entry)) {
            continue;
        }
        if (section.bytes >= next_mark && section.marks < planned.marks) {
            gb_level_encode_mark(output->marks + output->marks_len,
                                 (struct gb_level_mark){merge.entry.key, section.bytes, below});
            output->marks_len += GB_LEVELS_MARK_BYTES;
            section.marks++;
            next_mark = section.bytes + block_bytes(&planned);
        }
        emit_entry(output, order, &merge);
        below += merge.entry.effect;
        section.entries++;
        section.bytes = (uint32_t)(left - output->left);
    }
    for (uint32_t i = merge.first; i <= merge.last; i++) {
        large->levels[i].is_merging = false;
        gb_level_reset(&merge.cursors[i]);
    }
    if (output->error == 0 && level->first == 0 && section.bytes != planned.bytes) {
        output->error = GOBLIN_ECORRUPT;
    }
    level->header.sections[order] = section;
}

int gb_large_write_level(void *new_level, const struct gb_txn_sink *sink)
{
    static const unsigned char zeros[1024];
    struct gb_new_level *level = new_level;
    struct gb_txn *txn = level->large->call->txn;
    const struct gb_level_section *sections = level->header.sections;
    const size_t marks = sections[GB_BY_NAME].marks + sections[GB_BY_SCORE].marks;
    struct level_output output = {.sink = sink,
                                  .bytes = level->bytes,
                                  .left = level->header.size,
                                  .marks = gb_txn_alloc(txn, NULL, marks * GB_LEVELS_MARK_BYTES)};
    if (output.marks == NULL) {
        return -ECANCELED;
    }
    GB_ASSERT(sink != NULL || level->bytes != NULL);
    unsigned char id[GB_LEVELS_ID_BYTES];
    gb_store_le32(id, level->header.id);
    emit(&output, (struct goblin_slice){id, sizeof(id)});
    write_section(&output, level, GB_BY_NAME);
    write_section(&output, level, GB_BY_SCORE);
    emit(&output, (struct goblin_slice){output.marks, output.marks_len});
    while (output.error == 0 && output.left > 0 && gb_txn_is_running(txn)) {
        emit(&output, (struct goblin_slice){zeros, gb_min(output.left, sizeof(zeros))});
    }
    gb_txn_free(txn, output.marks);
    return gb_txn_is_running(txn) ? output.error : -ECANCELED;
}
