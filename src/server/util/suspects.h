/*
 * Keys whose values recently failed in the middle of a response.
 *
 * A response starts with the head, from RAM, so a failure in the tail can only close the
 * connection. The next request for such a key reads the failed part first, and can be answered with
 * an error. An entry is a hint: a wrong one costs a read, and a lost one another closed connection.
 *
 * Threads: any. All accesses are relaxed. A zeroed table is empty.
 */
#ifndef GB_SERVER_SUSPECTS_H
#define GB_SERVER_SUSPECTS_H

#include <stdatomic.h>

#include <goblin/goblin.h>

#define GB_SUSPECTS_SLOTS 1024u

struct gb_suspects {
    _Atomic unsigned count; /* of used slots, so that an empty table costs no hashing */
    struct {
        _Atomic uint64_t hash; /* 0: unused */
        _Atomic uint64_t offset;
    } slots[GB_SUSPECTS_SLOTS];
};

/* A read of the key's value failed at or after `offset`. */
void gb_suspects_add(struct gb_suspects *suspects, struct goblin_slice key, uint64_t offset);
bool gb_suspects_find(const struct gb_suspects *suspects, struct goblin_slice key,
                      uint64_t *offset);
void gb_suspects_remove(struct gb_suspects *suspects, struct goblin_slice key);

#endif
