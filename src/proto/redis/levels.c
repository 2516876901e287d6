/*
 * Encodes and decodes the stored form of a large Redis hash, set or sorted set, and does no I/O.
 *
 * So that a small change need not rewrite it, such a collection is a stack of sorted lists of
 * changes, the *levels*, as in an LSM tree. The newest level is in the *root*, the object under the
 * user's key. Each older level, a *table*, is a hidden object in one of the root's numbered
 * *slots*.
 *
 *     root    version byte   struct gb_root as 32-bit words   the newest level   padding
 *     level   id   entries by name   entries by score   marks by name   marks by score   padding
 *
 * A level has a *section* of entries for each order; only a sorted set has entries by score. A
 * *mark* gives the sort key and offset of every few entries, so that a search can begin there.
 *
 * Each change is an *entry*: a *head*, the member's name, and its value. The head has the sort key
 * (4 bytes of the name's hash, or 8 for a score) and then these numbers, each in 7 bits a byte:
 *
 *     name length << 2 | (effect + 1)       the effect is -1 to remove, 0 to replace, 1 to add
 *     value length << 1 | has a serial
 *     serial, if it has one                 the order in which a hash's fields were inserted
 *
 * For example, adding the member "ab" with a value of 3 bytes and no serial gives the numbers 10
 * and 6. Words are little-endian. The decoders do not trust their input. levels.h describes the
 * functions.
 */
#include "proto/redis/levels.h"

#include <string.h>

#include "base/bits.h"
#include "base/hash.h"
#include "base/parts.h"

#define ROOT_WORDS  8u /* in struct gb_root, before `levels` */
#define LEVEL_WORDS 9u /* in struct gb_level_header */
#define SIGN        (UINT64_C(1) << 63)

/* After its version, a root has the members of the struct in their order. */
static_assert(sizeof(struct gb_root) ==
                  sizeof(uint32_t) * (ROOT_WORDS + (GB_LEVELS_TABLES_MAX + 1) * LEVEL_WORDS),
              "all members have 32 bits");

uint32_t gb_root_header_size(uint32_t tables)
{
    return 1 + 4 * (ROOT_WORDS + (tables + 1) * LEVEL_WORDS);
}

void gb_root_encode(unsigned char *to, const struct gb_root *root)
{
    to[0] = GB_LEVELS_VERSION;
    for (size_t at = 0; at + 1 < gb_root_header_size(root->tables); at += 4) {
        uint32_t word = 0;
        memcpy(&word, (const char *)root + at, 4);
        gb_store_le32(to + 1 + at, word);
    }
}

static bool is_valid_level(const struct gb_level_header *level)
{
    uint64_t used = GB_LEVELS_ID_BYTES;
    for (unsigned i = 0; i < GB_ORDERS; i++) {
        const struct gb_level_section *section = &level->sections[i];
        if (section->marks > GB_LEVELS_MARKS_MAX || section->entries > section->bytes) {
            return false;
        }
        used += section->bytes + (uint64_t)section->marks * GB_LEVELS_MARK_BYTES;
    }
    return used <= level->size && level->size <= GB_LEVELS_BYTES_MAX &&
           level->slot < GB_PARTS_SLOTS;
}

bool gb_root_decode(struct gb_root *out, struct goblin_slice encoded)
{
    const unsigned char *from = encoded.data;
    *out = (struct gb_root){.size = 0};
    for (size_t at = 0; at < sizeof(*out) && 1 + at + 4 <= encoded.len; at += 4) {
        const uint32_t word = gb_load_le32(from + 1 + at);
        memcpy((char *)out + at, &word, 4);
    }
    if (out->tables > GB_LEVELS_TABLES_MAX || encoded.len < gb_root_header_size(out->tables) ||
        from[0] != GB_LEVELS_VERSION) {
        return false;
    }
    unsigned slots = 0;
    for (uint32_t i = 0; i <= out->tables; i++) {
        if (!is_valid_level(&out->levels[i]) ||
            (i < out->tables && slots >> out->levels[i].slot & 1)) {
            return false;
        }
        slots |= 1u << out->levels[i].slot;
    }
    /* An entry by name takes at least 6 bytes: the sort key and two numbers. */
    const struct gb_level_totals *totals = &out->totals;
    return totals->count > 0 && totals->count <= totals->bytes[GB_BY_NAME] / 6 &&
           (uint64_t)totals->bytes[GB_BY_NAME] + totals->bytes[GB_BY_SCORE] <=
               GB_LEVELS_BYTES_MAX &&
           gb_root_header_size(out->tables) + out->levels[out->tables].size <= out->size;
}

uint32_t gb_level_entries_at(const struct gb_level_header *level, enum gb_order order)
{
    return GB_LEVELS_ID_BYTES + (order == GB_BY_SCORE ? level->sections[GB_BY_NAME].bytes : 0);
}

uint32_t gb_level_marks_at(const struct gb_level_header *level, enum gb_order order)
{
    return gb_level_entries_at(level, GB_BY_SCORE) + level->sections[GB_BY_SCORE].bytes +
           (order == GB_BY_SCORE ? level->sections[GB_BY_NAME].marks * GB_LEVELS_MARK_BYTES : 0);
}

void gb_level_encode_mark(unsigned char *to, struct gb_level_mark mark)
{
    gb_store_le64(to, mark.key);
    gb_store_le32(to + 8, mark.offset);
    gb_store_le32(to + 12, (uint32_t)mark.below);
}

struct gb_level_mark gb_level_decode_mark(const unsigned char *from)
{
    return (struct gb_level_mark){gb_load_le64(from), gb_load_le32(from + 8),
                                  (int32_t)gb_load_le32(from + 12)};
}

/* ---- entries -------------------------------------------------------------------------------- */

static uint32_t key_bytes(enum gb_order order)
{
    return order == GB_BY_NAME ? 4 : 8;
}

/* Writes the number at offset `at`, the lowest 7 bits first, and returns the offset after it. The
 * top bit of a byte means that another byte follows. */
static uint32_t write_number(unsigned char *to, uint32_t at, uint32_t number)
{
    for (; number >= 0x80; number >>= 7) {
        to[at++] = (unsigned char)(number | 0x80);
    }
    to[at] = (unsigned char)number;
    return at + 1;
}

static inline bool read_number(struct goblin_slice encoded, uint32_t *at, uint32_t *out)
{
    uint64_t number = 0;
    for (unsigned shift = 0; shift < 35 && *at < encoded.len; shift += 7) {
        const unsigned char byte = ((const unsigned char *)encoded.data)[(*at)++];
        number |= (uint64_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            *out = (uint32_t)number;
            return shift == 0 || (byte != 0 && number <= UINT32_MAX); /* the shortest form */
        }
    }
    return false;
}

uint32_t gb_level_encode_head(unsigned char to[GB_LEVELS_ENTRY_HEAD_MAX], enum gb_order order,
                              const struct gb_level_entry *entry)
{
    gb_store_le64(to, entry->key);
    uint32_t at = write_number(to, key_bytes(order),
                               (uint32_t)entry->name.len << 2 | (uint32_t)(entry->effect + 1));
    const uint32_t value_word = (uint32_t)entry->value.len << 1;
    if (entry->serial == 0) {
        return write_number(to, at, value_word);
    }
    at = write_number(to, at, value_word | 1); /* the low bit says that a serial follows */
    return write_number(to, at, entry->serial);
}

uint32_t gb_level_decode_head(struct gb_level_entry *out, enum gb_order order,
                              struct goblin_slice encoded)
{
    uint32_t at = key_bytes(order);
    uint32_t name = 0;
    uint32_t value = 0;
    out->serial = 0;
    if (!read_number(encoded, &at, &name) || !read_number(encoded, &at, &value) ||
        ((value & 1) != 0 && (!read_number(encoded, &at, &out->serial) || out->serial == 0)) ||
        (name & 3) == 3 || name >> 2 > GB_LEVELS_NAME_MAX) {
        return 0;
    }
    out->key = order == GB_BY_NAME ? gb_load_le32(encoded.data) : gb_load_le64(encoded.data);
    out->name.len = name >> 2;
    out->value.len = value >> 1;
    out->effect = (enum gb_entry_effect)((int)(name & 3) - 1);
    return at;
}

/* Flattened, so that the decoded head stays in registers. */
[[gnu::flatten]] void gb_level_skip(struct gb_level_skipped *skipped, enum gb_order order,
                                    struct goblin_slice encoded, uint64_t key)
{
    struct gb_level_skipped sum = *skipped;
    for (;;) {
        struct gb_level_entry entry = {};
        const uint32_t head = gb_level_decode_head(&entry, order, encoded);
        const size_t size = head + entry.name.len + entry.value.len;
        if (head == 0 || entry.key >= key || size > encoded.len) {
            break;
        }
        sum = (struct gb_level_skipped){sum.bytes + (uint32_t)size, sum.effects + entry.effect,
                                        entry.key};
        encoded = (struct goblin_slice){(const char *)encoded.data + size, encoded.len - size};
    }
    *skipped = sum;
}

uint32_t gb_level_entry_size(enum gb_order order, const struct gb_level_entry *entry)
{
    unsigned char head[GB_LEVELS_ENTRY_HEAD_MAX];
    return gb_level_encode_head(head, order, entry) +
           (uint32_t)(entry->name.len + entry->value.len);
}

uint32_t gb_levels_hash(struct goblin_slice name)
{
    return (uint32_t)(gb_hash_bytes(name, 0) >> 32);
}

/* Maps a score to an integer of the same order. The bits of a negative double rise as its value
 * falls, so they are inverted. Setting the top bit puts all other scores above the negative
 * ones. */
uint64_t gb_levels_key_of(double score)
{
    uint64_t bits = 0;
    memcpy(&bits, &score, sizeof(bits));
    return score < 0 ? ~bits : bits | SIGN;
}

double gb_levels_score_of(uint64_t key)
{
    const uint64_t bits = (key & SIGN) != 0 ? key & ~SIGN : ~key;
    double score = 0;
    memcpy(&score, &bits, sizeof(score));
    return score;
}
