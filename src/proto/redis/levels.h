/*
 * The stored form of a large Redis hash, set or sorted set (docs/internals/server-format.md).
 *
 * So that a small change need not rewrite it, such a collection is a stack of *levels*, as in an
 * LSM tree. Each level is a sorted list of *entries*, which add, replace or remove a member of the
 * older levels below it. For example, if an old level adds a and b, and a newer one removes a, the
 * collection holds only b. The newest level is in the *root*, the object under the user's key. The
 * older ones, the *tables*, are separate, hidden objects (base/parts.h).
 *
 *     root    version (2)   totals   a header for each level   the newest level   padding
 *     level   id   entries by name   entries by score   their two indexes   padding
 *
 * A level has a *section* of entries for each of the two orders, but only a sorted set has entries
 * by score. The index of a section has a *mark* for every few entries, at which a search can begin.
 */
#ifndef GB_PROTO_LEVELS_H
#define GB_PROTO_LEVELS_H

#include <stdint.h>

#include <goblin/goblin.h>

#define GB_LEVELS_VERSION        2u
#define GB_LEVELS_TABLES_MAX     4u /* the levels outside the root */
#define GB_LEVELS_ID_BYTES       4u
#define GB_LEVELS_MARK_BYTES     16u
#define GB_LEVELS_MARKS_MAX      1024u
#define GB_LEVELS_ENTRY_HEAD_MAX 23u
#define GB_LEVELS_NAME_MAX       (1u << 20)
#define GB_LEVELS_BYTES_MAX      (1u << 29) /* of one level, so that sums do not overflow */

enum gb_order { GB_BY_NAME, GB_BY_SCORE, GB_ORDERS };

/* How an entry changes the number of members in the levels below it. */
enum gb_entry_effect { GB_ENTRY_REMOVES = -1, GB_ENTRY_REPLACES = 0, GB_ENTRY_ADDS = 1 };

/* Entries are ordered by key, and then by name. */
struct gb_level_entry {
    uint64_t key; /* gb_levels_hash of the name, or gb_levels_key_of the score */
    struct goblin_slice name;
    struct goblin_slice value;
    uint32_t serial; /* orders the fields of a hash by their insertion; may be 0 */
    enum gb_entry_effect effect;
};

struct gb_level_mark {
    uint64_t key;
    uint32_t offset; /* of an entry in its section; never the first */
    int32_t below;   /* the sum of the effects of all earlier entries */
};

struct gb_level_section {
    uint32_t bytes;
    uint32_t entries;
    uint32_t marks;
};

struct gb_level_header {
    uint32_t slot; /* of a table: the number from which its key in the store is derived */
    uint32_t id;
    uint32_t size;
    struct gb_level_section sections[GB_ORDERS];
};

/* Numbers that describe the whole collection. */
struct gb_level_totals {
    uint32_t count;            /* of members */
    uint32_t bytes[GB_ORDERS]; /* that the members' entries would take in a single level */
    uint32_t last_serial;
    uint32_t last_id;
    uint32_t copied_bytes; /* rewritten by small changes since the last large change */
};

struct gb_root {
    struct gb_level_totals totals;
    uint32_t size;   /* of the root object, in bytes */
    uint32_t tables; /* their number; levels[tables] is the level in the root */
    struct gb_level_header levels[GB_LEVELS_TABLES_MAX + 1]; /* oldest first */
};

/* Returns the offset of the newest level in a root. */
uint32_t gb_root_header_size(uint32_t tables);
void gb_root_encode(unsigned char *to, const struct gb_root *root);
/* Decodes the first bytes of a root. Returns false unless all sections lie within their levels. */
bool gb_root_decode(struct gb_root *out, struct goblin_slice encoded);

/* These return the offset in the level at which a section's entries or marks begin. */
uint32_t gb_level_entries_at(const struct gb_level_header *level, enum gb_order order);
uint32_t gb_level_marks_at(const struct gb_level_header *level, enum gb_order order);

void gb_level_encode_mark(unsigned char *to, struct gb_level_mark mark);
struct gb_level_mark gb_level_decode_mark(const unsigned char *from);

/* Writes the *head* of an entry, which precedes its name and its value, and returns the head's
 * length. The length does not depend on the effect. */
uint32_t gb_level_encode_head(unsigned char to[GB_LEVELS_ENTRY_HEAD_MAX], enum gb_order order,
                              const struct gb_level_entry *entry);
/* Decodes a head, and returns its length, or 0 for invalid bytes. Sets the lengths of the name and
 * the value, but not their pointers. */
uint32_t gb_level_decode_head(struct gb_level_entry *out, enum gb_order order,
                              struct goblin_slice encoded);
uint32_t gb_level_entry_size(enum gb_order order, const struct gb_level_entry *entry);

struct gb_level_skipped {
    uint32_t bytes;
    int64_t effects;
    uint64_t key; /* of the last entry */
};

/* Speeds up a search for `key`. Skips the first entries of `encoded` for as long as they are
 * whole, valid and below `key`, and adds their bytes and effects to *skipped. */
void gb_level_skip(struct gb_level_skipped *skipped, enum gb_order order,
                   struct goblin_slice encoded, uint64_t key);

/* Returns the sort key of a member in the order by name. */
uint32_t gb_levels_hash(struct goblin_slice name);
/* Convert between a score and its sort key, an integer of the same order. Both -0 and 0 give one
 * key. */
uint64_t gb_levels_key_of(double score);
double gb_levels_score_of(uint64_t key);

#endif
