/* The list of lock attempts whose outcome is unknown: see unresolved_locks.h. */
#include "client/unresolved_locks.h"

#include <stdlib.h>
#include <string.h>

#define ENTRIES_MAX 1024u

struct gb_unresolved_lock {
    struct gb_unresolved_lock *older;
    struct gb_lock_identity identity;
    size_t key_len;
    unsigned char key[];
};

static void remove_entry(struct gb_unresolved_lock **link)
{
    struct gb_unresolved_lock *entry = *link;
    *link = entry->older;
    free(entry);
}

void gb_unresolved_locks_add(struct gb_unresolved_locks *locks, struct goblin_slice key,
                             const struct gb_lock_identity *identity)
{
    struct gb_unresolved_lock *entry = malloc(sizeof(*entry) + key.len);
    if (entry == NULL) {
        return;
    }
    *entry = (struct gb_unresolved_lock){
        .older = locks->newest, .identity = *identity, .key_len = key.len};
    memcpy(entry->key, key.data, key.len);
    locks->newest = entry;
    /* Drop the oldest entry if the list has become too long. */
    for (unsigned count = 1; entry->older != NULL; entry = entry->older, count++) {
        if (count == ENTRIES_MAX) {
            remove_entry(&entry->older);
            return;
        }
    }
}

bool gb_unresolved_locks_take(struct gb_unresolved_locks *locks, struct goblin_slice key,
                              struct gb_lock_identity *identity)
{
    for (struct gb_unresolved_lock **link = &locks->newest; *link != NULL; link = &(*link)->older) {
        if ((*link)->key_len == key.len && memcmp((*link)->key, key.data, key.len) == 0) {
            *identity = (*link)->identity;
            remove_entry(link);
            return true;
        }
    }
    return false;
}

void gb_unresolved_locks_fini(struct gb_unresolved_locks *locks)
{
    while (locks->newest != NULL) {
        remove_entry(&locks->newest);
    }
}
