/*
 * Searches and edits *key lists*: the sorted keys of one B+tree node, stored back to back in a
 * buffer.
 *
 * To save memory, the keys are *front-coded*. An *entry* has a header with two lengths: `shared`,
 * the prefix that its key has in common with the previous key, and `rest`, the bytes after that
 * prefix. Only the rest is stored. For example, "apple", "apply" and "bee" become (0, 5, "apple"),
 * (4, 1, "y") and (0, 3, "bee"). After the key comes its *payload*: nothing, the 4-byte number of a
 * child node, or a value whose first byte is its whole length. An entry is identified by its byte
 * offset, `at`.
 *
 * Since each key depends on the one before it, a search scans from the start, and an insertion or
 * removal must also encode the next entry again. Removing "apple" above turns (4, 1, "y") into (0,
 * 5, "apply"). The caller makes sure that the buffer has space. keylist.h describes each function.
 */
#include "engine/index/keylist.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

/* A length below 128 takes one byte. Any other takes two: its low seven bits with the top bit set,
 * and then the remaining bits. */
static uint32_t length_size(uint32_t value)
{
    return value < 0x80 ? 1 : 2;
}

static uint32_t header_size(uint32_t shared, uint32_t rest)
{
    return length_size(shared) + length_size(rest);
}

static unsigned char *put_length(unsigned char *to, uint32_t value)
{
    if (value < 0x80) {
        *to = (unsigned char)value;
        return to + 1;
    }
    to[0] = (unsigned char)(value | 0x80);
    to[1] = (unsigned char)(value >> 7);
    return to + 2;
}

static unsigned char *put_header(unsigned char *to, uint32_t shared, uint32_t rest)
{
    return put_length(put_length(to, shared), rest);
}

/* Scans the list from its start without rebuilding any key. All entries passed so far are less
 * than `key`, and `matched` is the length of the prefix that `key` shares with the last of
 * them. The next entry's `shared` then often decides the comparison:
 * - If it is larger, the entry has the same smaller byte where its predecessor differs from `key`,
 *   so the entry is less than `key` too.
 * - If it is smaller, the entry exceeds its predecessor at a byte where `key` still equals the
 *   predecessor, so the entry is greater than `key`.
 * - Only if the two are equal must the remaining bytes be compared. */
static inline __attribute__((always_inline)) struct gb_keylist_position seek(
    const struct gb_keylist list, const unsigned char *key, uint32_t len)
{
    uint32_t at = 0;
    uint32_t before = GB_KEYLIST_NONE;
    uint32_t matched = 0;
    while (at < list.used) {
        struct gb_keylist_entry entry = gb_keylist_entry(&list, at);
        const unsigned char *rest = list.bytes + entry.key;
        /* Most entries are skipped by `shared`, or by their first byte. */
        bool skips = entry.shared > matched || (entry.shared == matched && entry.rest > 0 &&
                                                matched < len && rest[0] < key[matched]);
        if (!skips && entry.shared < matched) {
            return (struct gb_keylist_position){at, before, matched, entry.shared, false};
        }
        if (!skips) {
            uint32_t n = gb_keylist_common_prefix(rest, entry.rest, key + matched, len - matched);
            /* The entry is not less if the key is a prefix of it, or has the smaller byte where
             * they first differ. */
            if (matched + n == len || (n < entry.rest && rest[n] > key[matched + n])) {
                return (struct gb_keylist_position){at, before, matched, matched + n,
                                                    n == entry.rest};
            }
            matched += n;
        }
        before = at;
        at = entry.next;
    }
    return (struct gb_keylist_position){at, before, matched, 0, false};
}

struct gb_keylist_position gb_keylist_seek(const struct gb_keylist *list, struct goblin_slice key)
{
    /* `seek` is inlined twice, so that neither loop has to test the kind of payload. Without values
     * the payload is 0 or 4, and `& 4` lets the compiler know that. */
    if (list->payload == GB_KEYLIST_VALUES) {
        return seek((struct gb_keylist){list->bytes, list->used, GB_KEYLIST_VALUES}, key.data,
                    (uint32_t)key.len);
    }
    return seek((struct gb_keylist){list->bytes, list->used, list->payload & 4}, key.data,
                (uint32_t)key.len);
}

uint32_t gb_keylist_child(const struct gb_keylist *list, uint32_t at)
{
    struct gb_keylist_entry entry = gb_keylist_entry(list, at);
    return gb_load_le32(list->bytes + entry.key + entry.rest);
}

void gb_keylist_set_child(struct gb_keylist *list, uint32_t at, uint32_t child)
{
    struct gb_keylist_entry entry = gb_keylist_entry(list, at);
    gb_store_le32(list->bytes + entry.key + entry.rest, child);
}

/* The effect of an insertion on the entry that follows the new key. That entry may share a longer
 * prefix with the new key than with its old predecessor, so it is encoded again: `removed` bytes
 * (its old header and the newly shared key bytes) are replaced by a new header of `header` bytes,
 * which holds `shared` and `rest`. */
struct successor_change {
    uint32_t removed;
    uint32_t shared;
    uint32_t rest;
    uint32_t header;
};

/* Returns the effect of an insertion at `position` on the next entry; all zero if there is none. */
static struct successor_change plan_successor_change(const struct gb_keylist *list,
                                                     const struct gb_keylist_position *position)
{
    if (position->at == list->used) {
        return (struct successor_change){};
    }
    struct gb_keylist_entry next = gb_keylist_entry(list, position->at);
    uint32_t dropped = position->next_shared - next.shared;
    uint32_t rest = next.rest - dropped;
    return (struct successor_change){
        .removed = next.key - position->at + dropped,
        .shared = position->next_shared,
        .rest = rest,
        .header = header_size(position->next_shared, rest),
    };
}

/* Returns the size of an entry without its payload. */
static uint32_t key_size(uint32_t shared, uint32_t key_len)
{
    return header_size(shared, key_len - shared) + key_len - shared;
}

uint32_t gb_keylist_growth(const struct gb_keylist *list,
                           const struct gb_keylist_position *position, uint32_t key_len)
{
    struct successor_change next = plan_successor_change(list, position);
    uint32_t payload = list->payload == GB_KEYLIST_VALUES ? 0 : list->payload;
    return key_size(position->shared, key_len) + payload + next.header - next.removed;
}

/* Inserts the key with space for `payload_len` bytes after it, and returns that space. */
static unsigned char *insert_key(struct gb_keylist *list,
                                 const struct gb_keylist_position *position,
                                 struct goblin_slice key, uint32_t payload_len)
{
    GB_ASSERT(!position->found);
    GB_DEV_ASSERT(position->at <= list->used && position->shared <= key.len);
    struct successor_change next = plan_successor_change(list, position);
    uint32_t size = key_size(position->shared, (uint32_t)key.len) + payload_len;
    unsigned char *to = list->bytes + position->at;
    memmove(to + size + next.header, to + next.removed, list->used - position->at - next.removed);
    if (next.header > 0) {
        (void)put_header(to + size, next.shared, next.rest);
    }
    uint32_t rest = (uint32_t)key.len - position->shared;
    to = put_header(to, position->shared, rest);
    memcpy(to, (const unsigned char *)key.data + position->shared, rest);
    list->used += size + next.header - next.removed;
    return to + rest;
}

void gb_keylist_insert(struct gb_keylist *list, const struct gb_keylist_position *position,
                       struct goblin_slice key, uint32_t child)
{
    GB_DEV_ASSERT(list->payload != GB_KEYLIST_VALUES);
    unsigned char *payload = insert_key(list, position, key, list->payload);
    if (list->payload > 0) {
        gb_store_le32(payload, child);
    }
}

void gb_keylist_put_value(struct gb_keylist *list, const struct gb_keylist_position *position,
                          struct goblin_slice key, const unsigned char *value)
{
    GB_DEV_ASSERT(list->payload == GB_KEYLIST_VALUES && value[0] > 0);
    unsigned char *to;
    if (position->found) {
        to = gb_keylist_value(list, position->at);
    } else {
        to = insert_key(list, position, key, value[0]);
    }
    if (position->found && to[0] != value[0]) {
        uint32_t old_len = to[0];
        memmove(to + value[0], to + old_len, list->used - (uint32_t)(to - list->bytes) - old_len);
        list->used += value[0] - old_len;
    }
    memcpy(to, value, value[0]);
}

void gb_keylist_remove(struct gb_keylist *list, uint32_t at)
{
    GB_DEV_ASSERT(at < list->used);
    struct gb_keylist_entry entry = gb_keylist_entry(list, at);
    if (entry.next == list->used) {
        list->used = at;
        return;
    }
    struct gb_keylist_entry next = gb_keylist_entry(list, entry.next);
    unsigned char *to = list->bytes + at;
    uint32_t from = entry.next;
    if (next.shared > entry.shared) {
        /* The next entry shares more with the removed key than with its new predecessor, so it must
         * now store those `kept` bytes itself. */
        uint32_t kept = next.shared - entry.shared;
        uint32_t header = header_size(entry.shared, kept + next.rest);
        memmove(to + header, list->bytes + entry.key, kept);
        to = put_header(to, entry.shared, kept + next.rest) + kept;
        from = next.key;
    }
    memmove(to, list->bytes + from, list->used - from);
    list->used -= from - (uint32_t)(to - list->bytes);
}

/* Rebuilds the whole key of the entry at `at` in `key`, and returns its length. */
uint32_t gb_keylist_key(const struct gb_keylist *list, uint32_t at, unsigned char *key)
{
    GB_DEV_ASSERT(at < list->used);
    for (uint32_t here = 0;;) {
        struct gb_keylist_entry entry = gb_keylist_entry(list, here);
        memcpy(key + entry.shared, list->bytes + entry.key, entry.rest);
        if (here == at) {
            return entry.shared + entry.rest;
        }
        here = entry.next;
    }
}

uint32_t gb_keylist_previous(const struct gb_keylist *list, uint32_t at)
{
    GB_ASSERT(at > 0);
    uint32_t here = 0;
    for (uint32_t next = 0; next != at;) {
        here = next;
        next = gb_keylist_entry(list, here).next;
    }
    return here;
}

/* Returns where to split a list of `count` entries: near half of its bytes, but with at least
 * `min_entries` on each side. */
uint32_t gb_keylist_middle(const struct gb_keylist *list, uint32_t count, uint32_t min_entries)
{
    GB_ASSERT(count >= 2 * min_entries);
    uint32_t at = 0;
    for (uint32_t i = 0; i < count - min_entries; i++) {
        if (i >= min_entries && at >= list->used / 2) {
            break;
        }
        at = gb_keylist_entry(list, at).next;
    }
    return at;
}

/* Appends the entries of `from` that begin at offset `at` to the list `to`. */
void gb_keylist_append(struct gb_keylist *to, const struct gb_keylist *from, uint32_t at)
{
    GB_DEV_ASSERT(to->payload == from->payload && at <= from->used);
    unsigned char last[GOBLIN_KEY_MAX];
    unsigned char first[GOBLIN_KEY_MAX];
    uint32_t last_len = 0;
    /* Decode the last key of `to`. Only the first appended key is encoded again, relative to that
     * key; the later entries are copied unchanged. */
    for (uint32_t here = 0; here < to->used;) {
        struct gb_keylist_entry entry = gb_keylist_entry(to, here);
        memcpy(last + entry.shared, to->bytes + entry.key, entry.rest);
        last_len = entry.shared + entry.rest;
        here = entry.next;
    }
    if (at == from->used) {
        return;
    }
    uint32_t len = gb_keylist_key(from, at, first);
    uint32_t shared = gb_keylist_common_prefix(last, last_len, first, len);
    struct gb_keylist_entry entry = gb_keylist_entry(from, at);
    unsigned char *out = put_header(to->bytes + to->used, shared, len - shared);
    memcpy(out, first + shared, len - shared);
    out += len - shared;
    uint32_t rest = entry.key + entry.rest; /* the first entry's payload, and all later entries */
    memcpy(out, from->bytes + rest, from->used - rest);
    to->used = (uint32_t)(out - to->bytes) + from->used - rest;
}
