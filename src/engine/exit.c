/*
 * Writes the buffered changes of all open stores to disk when the process exits without closing
 * them. The file keeps a list of the writable stores, and a destructor walks that list. For each
 * lane (an append stream of a store's log), the destructor writes the buffers and turns on
 * write-through, in which every later change waits for the drive. exit.h describes the guarantees.
 */
#include "engine/exit.h"

#include <pthread.h>
#include <time.h>

#include "engine/log/lane.h"
#include "engine/log/write_through.h"

/* exit() may be called from a signal handler or a callback, by a thread that holds a lock of the
 * store. So the wait for each lock is limited, and a lane that stays locked is not saved. */
#define LOCK_WAIT_MS 3000

/* Guards the list of stores. It is taken before any lane's lock. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct goblin *stores;

/* Runs in the child after a fork, which must not write to the stores of its parent. */
static void forget_parents_stores(void)
{
    (void)pthread_mutex_init(&lock, NULL);
    stores = NULL;
}

static void install_fork_handler(void)
{
    (void)pthread_atfork(NULL, NULL, forget_parents_stores);
}

void gb_exit_register(struct goblin *store)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, install_fork_handler);
    (void)pthread_mutex_lock(&lock);
    store->exit.next = stores;
    store->exit.is_registered = true;
    stores = store;
    (void)pthread_mutex_unlock(&lock);
}

/* Takes the store off the list, and writes nothing. By itself, this is for a store that is
 * abandoned as if the process had been killed. */
void gb_exit_forget(struct goblin *store)
{
    if (!store->exit.is_registered) {
        return;
    }
    (void)pthread_mutex_lock(&lock);
    struct goblin **link = &stores;
    while (*link != store) {
        link = &(*link)->exit.next;
    }
    *link = store->exit.next;
    store->exit.is_registered = false;
    (void)pthread_mutex_unlock(&lock);
}

/* Takes the store off the list when goblin_close begins. The destructor no longer saves it after
 * that, and another thread may call exit() during the close. So this writes the buffers first. */
void gb_exit_unregister(struct goblin *store)
{
    if (store->exit.is_registered) {
        const int rc = goblin_flush(store);
        (void)rc; /* the close tries again, and reports what then fails */
    }
    gb_exit_forget(store);
}

/* Tries to lock the mutex for up to LOCK_WAIT_MS, and returns whether that succeeded. */
static bool lock_with_timeout(pthread_mutex_t *mutex)
{
    const struct timespec pause = {.tv_nsec = 1000000};
    for (unsigned waited_ms = 0; waited_ms < LOCK_WAIT_MS; waited_ms++) {
        if (pthread_mutex_trylock(mutex) == 0) {
            return true;
        }
        (void)nanosleep(&pause, NULL);
    }
    return false;
}

/* Turns on write-through for the lane, and waits until the drive has all its records. Returns 0,
 * -EDEADLK if the lane stays locked, or the error of a write. */
static int save_lane(struct gb_lane *lane)
{
    /* Write-through also stops the other threads from keeping the lock busy. */
    gb_write_through_begin(lane);
    if (!lock_with_timeout(&lane->lock)) {
        return -EDEADLK;
    }
    gb_write_through_begin(lane); /* the lock's last holder may have ended write-through */
    gb_lane_unlock(lane);
    return gb_lane_written(lane, gb_lane_serial(lane));
}

/* Saves every lane, even after one has failed. If all succeed, it also saves the *group clears*
 * that are not durable yet. A group clear (goblin_group_clear) deletes all objects of one key
 * space, such as a Redis database, and is recorded in a file of its own instead of in a lane. An
 * error can only be logged. `has_begun` keeps write-through from ending again. */
static void save_store(struct goblin *store)
{
    int error = 0;
    atomic_store(&store->exit.has_begun, true);
    for (unsigned i = 0; i < store->lane_count; i++) {
        const int rc = save_lane(&store->lanes[i]);
        error = error < 0 ? error : rc;
    }
    if (error == 0) {
        error = gb_group_clears_make_durable(store);
    }
    if (error < 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "buffered changes could not be saved at exit: %s",
                     goblin_strerror(error));
    }
}

/* A destructor runs after the program's atexit handlers, which may still store something. */
[[gnu::destructor]] static void save_stores(void)
{
    if (!lock_with_timeout(&lock)) {
        return;
    }
    for (struct goblin *store = stores; store != NULL; store = store->exit.next) {
        save_store(store);
    }
    (void)pthread_mutex_unlock(&lock);
}
