/*
 * Releases held chunks, for goblin_release. A get delivers its value to a callback in chunks, and
 * the callback may *hold* a chunk to keep its bytes valid after it has returned. Gets and their
 * buffers belong to a *reader*, one thread's handle for reads.
 *
 * A hold is the number `value * GB_HOLD_KINDS + kind`. The kind shows in which memory the chunk is,
 * and the value which piece of that memory:
 * - GB_HOLD_BLOCK: the *arena*, the memory in which the store keeps values. The value is an offset
 *   in it, whose block is *pinned* so that it is not reused.
 * - GB_HOLD_BUFFER: one of the reader's buffers for device reads. The value is its index.
 * - GB_HOLD_SMALL: the copy of a small value inside a get. The value is the get's index, and the
 *   get is not reused until its last hold is released.
 *
 * A second release of a hold is ignored, as far as it can be detected.
 */
#include "engine/read/reader_internal.h"

/* Returns false for a hold that has clearly been released already. */
static bool is_held(struct goblin_reader *reader, uint64_t hold)
{
    const uint64_t value = hold / GB_HOLD_KINDS;
    switch ((enum gb_hold_kind)(hold % GB_HOLD_KINDS)) {
    case GB_HOLD_BLOCK:
        return gb_arena_has_pin(&reader->store->arena, reader->pin_slots, value);
    case GB_HOLD_BUFFER:
        return value < reader->buffer_count && reader->buffers[value].used;
    case GB_HOLD_SMALL:
        return value < reader->get_count && reader->gets[value].small_holds > 0;
    default:
        return false;
    }
}

void gb_get_release_hold(struct goblin_reader *reader, uint64_t hold)
{
    if (!is_held(reader, hold)) {
        return;
    }
    uint64_t value = hold / GB_HOLD_KINDS;
    switch ((enum gb_hold_kind)(hold % GB_HOLD_KINDS)) {
    case GB_HOLD_BLOCK:
        gb_arena_unpin(&reader->store->arena, reader->pin_slots, value);
        break;
    case GB_HOLD_BUFFER:
        gb_reader_free_buffer(reader, (unsigned)value);
        break;
    case GB_HOLD_SMALL: {
        struct gb_get *get = &reader->gets[value];
        get->small_holds--;
        if (get->small_holds == 0) {
            gb_get_recycle(get);
        }
        break;
    }
    default:
        break;
    }
}
