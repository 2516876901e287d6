/*
 * A table of *suspects*: keys whose values recently failed to read in the middle of a response.
 *
 * A response starts with the head, from RAM, so after a failure in the tail the server can only
 * close the connection. The next request for such a key reads the failed part first, and can
 * therefore get a proper error response. An entry is only a hint: a wrong entry costs one extra
 * read, and a lost entry costs another closed connection.
 *
 * Threads: any. All accesses are relaxed. A zeroed table is empty.
 */
#ifndef GB_SERVER_SUSPECTS_H
#define GB_SERVER_SUSPECTS_H

#include <stdatomic.h>

#include <goblin/goblin.h>

#define GB_SUSPECTS_SLOTS 1024u

struct gb_suspects {
    _Atomic unsigned count; /* used slots; lookups in an empty table skip hashing */
    struct {
        _Atomic uint64_t hash; /* 0: unused */
        _Atomic uint64_t offset;
    } slots[GB_SUSPECTS_SLOTS];
};

/* Records that a read of the key's value failed at or after `offset`. */
void gb_suspects_add(struct gb_suspects *suspects, struct goblin_slice key, uint64_t offset);
/* Returns whether the key is a suspect, and if so sets `offset`. */
bool gb_suspects_find(const struct gb_suspects *suspects, struct goblin_slice key,
                      uint64_t *offset);
void gb_suspects_remove(struct gb_suspects *suspects, struct goblin_slice key);

#endif
