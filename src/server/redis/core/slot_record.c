/*
 * Reads and writes the file SLOTS, from which a restarted cache learns which keys it can trust.
 *
 * Redis Cluster hashes each key to one of 16,384 *slots*. A *slot map* divides them among
 * independent caches, and has a *generation* that rises with each change. The keys of a slot become
 * stale while another cache has it. So the file records the last map, and the slots whose stored
 * keys are current. It consists of little-endian 64-bit words:
 *
 *     magic   the map's generation   the map's hash   a bit for each slot (256 words)   checksum
 *
 * Every directory of the store has a copy, so that the record survives the loss of a drive. A write
 * succeeds if it replaces at least one copy, and a read takes the valid copy with the highest
 * generation. If all copies are damaged, the read returns no current slot, which is safe: the cache
 * then deletes all its keys. slot_record.h describes the interface.
 */
#include "server/redis/core/slot_record.h"

#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "server/util/record_file.h"

#define NAME       "SLOTS"
#define MAGIC      UINT64_C(0x4c534e494c424f47) /* "GOBLINSL" */
#define BODY_BYTES (8 * (3 + (size_t)GB_SLOTS_WORDS))
#define FILE_BYTES (BODY_BYTES + 8)

static uint64_t checksum_of(const unsigned char bytes[FILE_BYTES])
{
    return gb_hash_bytes((struct goblin_slice){bytes, BODY_BYTES}, 0);
}

struct gb_slot_record gb_slot_record_read(const struct gb_context *context, bool *is_found)
{
    struct gb_slot_record record = {.generation = 0};
    *is_found = false;
    for (size_t i = 0; i < context->dir_count; i++) {
        unsigned char bytes[FILE_BYTES];
        const int rc = gb_record_file_read(context->dirs[i], NAME, bytes, sizeof(bytes));
        if (rc != -ENOENT) {
            *is_found = true;
        }
        if (rc < 0 || gb_load_le64(bytes) != MAGIC ||
            gb_load_le64(bytes + BODY_BYTES) != checksum_of(bytes) ||
            gb_load_le64(bytes + 8) <= record.generation) {
            continue;
        }
        record.generation = gb_load_le64(bytes + 8);
        record.hash = gb_load_le64(bytes + 16);
        for (size_t word = 0; word < GB_SLOTS_WORDS; word++) {
            record.kept[word] = gb_load_le64(bytes + 24 + 8 * word);
        }
    }
    return record;
}

int gb_slot_record_write(const struct gb_context *context, const struct gb_slot_record *record)
{
    unsigned char bytes[FILE_BYTES];
    gb_store_le64(bytes, MAGIC);
    gb_store_le64(bytes + 8, record->generation);
    gb_store_le64(bytes + 16, record->hash);
    for (size_t word = 0; word < GB_SLOTS_WORDS; word++) {
        gb_store_le64(bytes + 24 + 8 * word, record->kept[word]);
    }
    gb_store_le64(bytes + BODY_BYTES, checksum_of(bytes));
    int result = -ENOENT;
    for (size_t i = 0; i < context->dir_count; i++) {
        const int rc = gb_record_file_write(context->dirs[i], NAME, bytes, sizeof(bytes));
        result = result < 0 ? rc : result; /* one success is enough */
    }
    return result;
}
