/*
 * A key list: ascending keys stored back to back in one buffer, as the contents of a B+tree node.
 * Keys are front-coded: an entry omits the prefix that its key shares with the previous key.
 *
 *     +--------+------+------------+---------+
 *     | shared | rest | rest bytes | payload |
 *     +--------+------+------------+---------+
 *
 * `shared` is the exact length of the common prefix, 0 for the first key. `rest` is the number of
 * key bytes after that prefix. Each takes one byte if it is below 128. Otherwise it takes two: the
 * low seven bits with the top bit set, then the remaining bits. The payload is a 4-byte child
 * number in an inner node. In a leaf it is empty, or a *value*, whose first byte is its length.
 *
 * For example, "apple", "apply" and "bee" are stored as (0, 5, "apple"), (4, 1, "y") and (0, 3,
 * "bee"), each followed by its payload.
 *
 * Keys are compared as unsigned bytes, and a prefix sorts before the keys that begin with it. The
 * first key may be empty. Entries are identified by their byte offset from the start of the key
 * list.
 *
 * Threads: the caller serializes access. Blocks: never.
 */
#ifndef GB_ENGINE_KEYLIST_H
#define GB_ENGINE_KEYLIST_H

#include <stdint.h>

#include <goblin/goblin.h>

#include "base/bits.h"

#define GB_KEYLIST_NONE UINT32_MAX

/* The maximum growth of a key list by one entry, including a change of the next entry's header. */
#define GB_KEYLIST_ENTRY_MAX (GOBLIN_KEY_MAX + 12u)

/* The `payload` of a key list whose entries have values. */
#define GB_KEYLIST_VALUES 255u

struct gb_keylist {
    unsigned char *bytes;
    uint32_t used;
    uint32_t payload; /* bytes per entry, 0 or 4; or GB_KEYLIST_VALUES */
};

/* One entry, decoded. */
struct gb_keylist_entry {
    uint32_t shared;
    uint32_t rest;
    uint32_t key;  /* offset of the rest bytes */
    uint32_t next; /* offset of the next entry */
};

/* The position in a key list at which a key is stored, or would be inserted. */
struct gb_keylist_position {
    uint32_t at;          /* the first entry that is not less than the key; `used` if none is */
    uint32_t before;      /* the previous entry, or GB_KEYLIST_NONE */
    uint32_t shared;      /* length of the key's common prefix with the entry at `before` */
    uint32_t next_shared; /* length of its common prefix with the entry at `at` */
    bool found;           /* the entry at `at` equals the key */
};

/* Decodes a one- or two-byte length into *value. Returns a pointer to the next byte. */
static inline const unsigned char *gb_keylist_decode_length(const unsigned char *from,
                                                            uint32_t *value)
{
    *value = from[0];
    if (*value < 0x80) {
        return from + 1;
    }
    *value = (*value & 0x7f) | (uint32_t)from[1] << 7;
    return from + 2;
}

static inline struct gb_keylist_entry gb_keylist_entry(const struct gb_keylist *list, uint32_t at)
{
    struct gb_keylist_entry entry;
    const unsigned char *from = list->bytes + at;
    if (__builtin_expect((from[0] | from[1]) < 0x80, 1)) {
        entry = (struct gb_keylist_entry){.shared = from[0], .rest = from[1], .key = at + 2};
    } else {
        from = gb_keylist_decode_length(gb_keylist_decode_length(from, &entry.shared), &entry.rest);
        entry.key = (uint32_t)(from - list->bytes);
    }
    entry.next = entry.key + entry.rest;
    entry.next += list->payload == GB_KEYLIST_VALUES ? list->bytes[entry.next] : list->payload;
    return entry;
}

/* Returns the value of the entry at `at`. */
static inline unsigned char *gb_keylist_value(const struct gb_keylist *list, uint32_t at)
{
    struct gb_keylist_entry entry = gb_keylist_entry(list, at);
    return list->bytes + entry.key + entry.rest;
}

/* Returns the length of the common prefix of two keys. */
static inline uint32_t gb_keylist_common_prefix(const unsigned char *a, uint32_t a_len,
                                                const unsigned char *b, uint32_t b_len)
{
    uint32_t n = a_len < b_len ? a_len : b_len;
    uint32_t i = 0;
    for (; i + 8 <= n; i += 8) {
        uint64_t differs = gb_load_le64(a + i) ^ gb_load_le64(b + i);
        if (differs != 0) {
            return i + (uint32_t)__builtin_ctzll(differs) / 8;
        }
    }
    while (i < n && a[i] == b[i]) {
        i++;
    }
    return i;
}

/* Returns the position of `key` in the key list. */
struct gb_keylist_position gb_keylist_seek(const struct gb_keylist *list, struct goblin_slice key);

/* Returns the child number in the payload of the entry at `at`. */
uint32_t gb_keylist_child(const struct gb_keylist *list, uint32_t at);
void gb_keylist_set_child(struct gb_keylist *list, uint32_t at, uint32_t child);

/* Returns the bytes by which the key list grows if a key that is not in it is inserted at
 * `position`. A value is not included. */
uint32_t gb_keylist_growth(const struct gb_keylist *list,
                           const struct gb_keylist_position *position, uint32_t key_len);
/* Inserts the key at `position`. The buffer must have space for the growth. `child` is ignored if
 * the key list has no payloads. */
void gb_keylist_insert(struct gb_keylist *list, const struct gb_keylist_position *position,
                       struct goblin_slice key, uint32_t child);
/* Stores `value` for the key at `position`, and inserts the key if it was not found. The buffer
 * must have space for the growth. */
void gb_keylist_put_value(struct gb_keylist *list, const struct gb_keylist_position *position,
                          struct goblin_slice key, const unsigned char *value);
/* Removes the entry at `at`. This never makes the key list longer. */
void gb_keylist_remove(struct gb_keylist *list, uint32_t at);

/* Decodes the whole key of the entry at `at` into `key`, a buffer of GOBLIN_KEY_MAX bytes. Returns
 * the key's length. */
uint32_t gb_keylist_key(const struct gb_keylist *list, uint32_t at, unsigned char *key);

/* Returns the entry before offset `at`, which must not be 0. Pass `used` to get the last entry. */
uint32_t gb_keylist_previous(const struct gb_keylist *list, uint32_t at);

/* Returns the entry at which to split a key list of `count` entries: the one nearest to the middle
 * by bytes that leaves at least `min_entries` on each side. */
uint32_t gb_keylist_middle(const struct gb_keylist *list, uint32_t count, uint32_t min_entries);

/* Appends the entries of `from`, from offset `at` on, to `to`. Their keys must be greater than all
 * keys in `to`, and the two buffers must not overlap. */
void gb_keylist_append(struct gb_keylist *to, const struct gb_keylist *from, uint32_t at);

#endif
