/* The fork handlers, and the list of descriptors that a child closes. */
#include "engine/io/forks.h"

#include <pthread.h>
#include <unistd.h>

#include "engine/util/rcu.h"

unsigned gb_forks_depth;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the list; a leaf lock */
static struct gb_close_on_fork *registered;

/* Locks the list, so that the child inherits it in a consistent state. Also runs liburcu's handler:
 * without it, a child that opens its own store would wait for the read-side sections of threads
 * that exist only in the parent. */
static void before_fork(void)
{
    urcu_bp_before_fork();
    (void)pthread_mutex_lock(&lock);
}

static void after_fork_in_parent(void)
{
    (void)pthread_mutex_unlock(&lock);
    urcu_bp_after_fork_parent();
}

static void after_fork_in_child(void)
{
    gb_forks_depth++;
    for (; registered != NULL; registered = registered->next) {
        (void)close(registered->fd);
    }
    (void)pthread_mutex_unlock(&lock);
    urcu_bp_after_fork_child();
}

static void install_handlers(void)
{
    (void)pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
}

void gb_forks_install_handlers(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, install_handlers);
}

void gb_forks_register(struct gb_close_on_fork *entry, int fd)
{
    (void)pthread_mutex_lock(&lock);
    *entry = (struct gb_close_on_fork){.fd = fd, .next = registered, .link = &registered};
    if (registered != NULL) {
        registered->link = &entry->next;
    }
    registered = entry;
    (void)pthread_mutex_unlock(&lock);
}

void gb_forks_unregister(struct gb_close_on_fork *entry)
{
    (void)pthread_mutex_lock(&lock);
    *entry->link = entry->next;
    if (entry->next != NULL) {
        entry->next->link = entry->link;
    }
    (void)pthread_mutex_unlock(&lock);
}
