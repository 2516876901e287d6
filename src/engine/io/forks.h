/*
 * What fork() does to open stores. The child shares the parent's files and rings but has none of
 * its threads, so it must not use them, and it must not keep their locks alive either.
 *
 * The state is global, as fork handlers are. Threads: any.
 */
#ifndef GB_ENGINE_FORKS_H
#define GB_ENGINE_FORKS_H

/* How many forks lie between this process and the one that first opened a store. Written only in a
 * child, while it has one thread. */
extern unsigned gb_forks_depth __attribute__((visibility("hidden")));

/* A descriptor that children close. */
struct gb_withheld {
    int fd;
    struct gb_withheld *next;
    struct gb_withheld **link; /* what points to it */
};

/* Installs the fork handlers, once. */
void gb_forks_watch(void);

/* `entry` is borrowed until gb_forks_release, which must come before the descriptor is closed. */
void gb_forks_withhold(struct gb_withheld *entry, int fd);
void gb_forks_release(struct gb_withheld *entry);

#endif
