/* The fork handlers, and the list of descriptors that a child closes. */
#include "engine/io/forks.h"

#include <pthread.h>
#include <unistd.h>

#include "engine/util/rcu.h"

unsigned gb_forks_depth;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* of the list; a leaf */
static struct gb_withheld *withheld;

/* Without liburcu's handlers, a child that opens a store of its own would wait for read-side
 * sections of threads that it does not have. */
static void before_fork(void)
{
    urcu_bp_before_fork();
    (void)pthread_mutex_lock(&lock);
}

static void in_parent(void)
{
    (void)pthread_mutex_unlock(&lock);
    urcu_bp_after_fork_parent();
}

static void in_child(void)
{
    gb_forks_depth++;
    for (; withheld != NULL; withheld = withheld->next) {
        (void)close(withheld->fd);
    }
    (void)pthread_mutex_unlock(&lock);
    urcu_bp_after_fork_child();
}

static void install(void)
{
    (void)pthread_atfork(before_fork, in_parent, in_child);
}

void gb_forks_watch(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, install);
}

void gb_forks_withhold(struct gb_withheld *entry, int fd)
{
    (void)pthread_mutex_lock(&lock);
    *entry = (struct gb_withheld){.fd = fd, .next = withheld, .link = &withheld};
    if (withheld != NULL) {
        withheld->link = &entry->next;
    }
    withheld = entry;
    (void)pthread_mutex_unlock(&lock);
}

void gb_forks_release(struct gb_withheld *entry)
{
    (void)pthread_mutex_lock(&lock);
    *entry->link = entry->next;
    if (entry->next != NULL) {
        entry->next->link = entry->link;
    }
    (void)pthread_mutex_unlock(&lock);
}
