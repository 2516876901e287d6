/*
 * Fork handlers for open stores. A child process inherits the parent's files and io_uring rings but
 * none of its threads. The child therefore must not use the parent's stores, and it must close the
 * descriptors that would keep their file locks held.
 *
 * The state is global, because fork handlers are. Threads: any.
 */
#ifndef GB_ENGINE_FORKS_H
#define GB_ENGINE_FORKS_H

/* The number of forks between the process that first opened a store and this one. A store detects
 * use in a child by comparing it with the value at open. Written only in a child, while the child
 * has one thread. */
extern unsigned gb_forks_depth __attribute__((visibility("hidden")));

/* A descriptor that a child process closes right after fork(). An element of a global list. */
struct gb_close_on_fork {
    int fd;
    struct gb_close_on_fork *next;
    struct gb_close_on_fork **link; /* the pointer that points to this entry */
};

/* Installs the fork handlers. Later calls do nothing. */
void gb_forks_install_handlers(void);

/* Makes child processes close `fd`. Borrows `entry` until gb_forks_unregister, which the caller
 * must call before it closes the descriptor. */
void gb_forks_register(struct gb_close_on_fork *entry, int fd);
void gb_forks_unregister(struct gb_close_on_fork *entry);

#endif
