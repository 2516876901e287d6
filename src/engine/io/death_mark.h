/*
 * Has the kernel record in a file that the calling thread has died.
 *
 * Problem: A killed process writes nothing, so its files look like those of a running one.
 *
 * Method: The kernel does that for robust mutexes: when a thread ends, it sets FUTEX_OWNER_DIED in
 * each word that the thread has registered and that holds the thread's id. Here that word is in a
 * shared mapping of the file. Only the kernel touches the mapping, so it cannot raise SIGBUS.
 *
 * Threads: one, which uses no robust mutex, calls both functions.
 */
#ifndef GB_ENGINE_DEATH_MARK_H
#define GB_ENGINE_DEATH_MARK_H

#include <linux/futex.h>

#include "engine/io/io.h"

struct gb_death_mark {
    void *mapping; /* NULL: the mark is not armed */
    size_t len;
    struct robust_list_head list;
    struct robust_list entry;
    struct robust_list_head *replaced_list; /* that of the C library */
};

/* Arms the 32-bit word at `offset` of a real file, which must hold the thread's id in the host's
 * byte order. *mark must not move while it is armed. If the system refuses, it stays unarmed. */
void gb_death_mark_arm(struct gb_death_mark *mark, struct gb_file *file, uint64_t offset);

/* Lets the thread end without a mark. Does nothing unless the mark is armed. */
void gb_death_mark_disarm(struct gb_death_mark *mark);

/* Returns whether a word that was armed shows the death of its thread. */
static inline bool gb_death_mark_is_set(uint32_t word)
{
    return word == FUTEX_OWNER_DIED;
}

#endif
