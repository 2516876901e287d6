/*
 * Distributed locks, built on the public client functions.
 *
 * Problem: At most one client may believe that it holds a lock, although responses can be late or
 * lost and a holder can die without unlocking.
 *
 * Method: A lock is a key that is put if absent, with a TTL. Each lock has a client of its own, and
 * a thread that renews the key after a third of the TTL with a put conditional on its version. The
 * value is the id of the lock's client, so the holder can recognize a put whose response was lost.
 * Between renewals the thread watches the key, to learn at once when the lock is broken.
 *
 * Invariants: The cluster starts a TTL no earlier than the request was first sent. The holder
 * counts from that moment, however many attempts the put took and however late its response
 * arrived, so the holder's view of the lock expires before the key does. A lock that is lost stays
 * lost.
 */
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "client/client.h"

#define RETRY_MS           50
#define LATE_RESPONSES_MAX 4 /* consecutive late responses before try_acquire gives up */
/* The holder gives up 1/DRIFT_DIVISOR of the TTL, because its clock may run slow. */
#define DRIFT_DIVISOR      100

/* Whether an earlier attempt may have written the key although no response confirmed it. */
enum prior_attempt { PRIOR_NONE, PRIOR_UNRESOLVED };

struct goblin_client_lock {
    /* While the renewal thread runs, only that thread uses this field and the next three. */
    struct goblin_client *client;
    struct goblin_client_watch *watch; /* NULL: the key is not being watched */
    /* The key's version as last written or read; 0: the next put requires an absent key. */
    uint64_t version;
    int64_t sent_ms; /* boot_ms() when the last successful put was first sent */
    /* The fencing token: the key's version when the lock was acquired. */
    uint64_t token;
    uint32_t ttl_s;
    pthread_t thread;
    atomic_bool stopping; /* set before stop_fd is written; sequentially consistent */
    int stop_fd;          /* an eventfd that wakes the renewal thread */

    pthread_mutex_t mutex; /* guards the next three fields */
    int64_t held_until_ms; /* on the clock of boot_ms() */
    int status;            /* as goblin_client_lock_status returns it; GOBLIN_MISS is final */
    struct goblin_error cause;

    size_t key_len;
    unsigned char key[];
};

/* Returns the time on a clock that keeps running while the machine is suspended, as the TTL
 * does. */
static int64_t boot_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static struct goblin_slice key_of(const struct goblin_client_lock *lock)
{
    return (struct goblin_slice){lock->key, lock->key_len};
}

static void set_held_until(struct goblin_client_lock *lock, int64_t until_ms)
{
    (void)pthread_mutex_lock(&lock->mutex);
    lock->held_until_ms = until_ms;
    (void)pthread_mutex_unlock(&lock->mutex);
}

/* Sets the lock's status and its explanation, unless the lock is already lost. */
static void set_status(struct goblin_client_lock *lock, int status, const char *cause)
{
    (void)pthread_mutex_lock(&lock->mutex);
    if (lock->status != GOBLIN_MISS) {
        lock->status = gb_explain_fail(&lock->cause, status, "%s", cause);
    }
    (void)pthread_mutex_unlock(&lock->mutex);
}

static void set_lost(struct goblin_client_lock *lock)
{
    set_status(lock, GOBLIN_MISS, "the lock's key was deleted or overwritten, or has expired");
}

static bool is_own_value(const struct goblin_client_lock *lock, struct goblin_slice value)
{
    return value.len == strlen(lock->client->id) &&
           memcmp(value.data, lock->client->id, value.len) == 0;
}

static int64_t ttl_ms(const struct goblin_client_lock *lock)
{
    return (int64_t)lock->ttl_s * 1000;
}

/* Writes the key: acquires the lock if `version` is 0, and renews it otherwise. Returns GOBLIN_OK,
 * GOBLIN_CHANGED if the condition failed, or an error. */
static int put_key(struct goblin_client_lock *lock)
{
    const struct goblin_client_condition condition = {
        .kind = lock->version == 0 ? GOBLIN_CLIENT_IF_ABSENT : GOBLIN_CLIENT_IF_VERSION,
        .key = key_of(lock),
        .version = lock->version,
    };
    const struct goblin_client_op op = {
        .kind = GOBLIN_CLIENT_PUT,
        .key = key_of(lock),
        .value = {lock->client->id, strlen(lock->client->id)},
        .ttl_s = lock->ttl_s,
    };
    const struct goblin_client_request request = {
        .conditions = &condition, .condition_count = 1, .ops = &op, .op_count = 1};
    struct goblin_client_answer *answer = NULL;
    int64_t sent_ms = boot_ms();
    int rc = goblin_client_execute(lock->client, &request, &answer);
    if (rc == GOBLIN_OK) {
        lock->version = answer->results[0]->version;
        lock->sent_ms = sent_ms;
        set_held_until(lock, sent_ms + ttl_ms(lock) - ttl_ms(lock) / DRIFT_DIVISOR);
    }
    goblin_client_answer_free(answer);
    return rc;
}

/* Reads the key to identify the lock's holder. Returns GOBLIN_OK, and updates `version`, if the key
 * has this lock's value; GOBLIN_MISS if it is absent or has another value; or an error. */
static int check_owner(struct goblin_client_lock *lock)
{
    void *value = NULL;
    size_t len = 0;
    uint64_t version = 0;
    int rc = goblin_client_get(lock->client, key_of(lock), &value, &len, &version);
    if (rc == -EINVAL || /* the value is too long for gRPC, so it is not ours */
        (rc == GOBLIN_OK && !is_own_value(lock, (struct goblin_slice){value, len}))) {
        rc = GOBLIN_MISS;
    }
    lock->version = rc == GOBLIN_OK ? version : lock->version;
    free(value);
    return rc;
}

/* Handles a watch event. A deleted key or a foreign value means that the lock is lost. After an
 * error the watch is dropped, and a later renewal starts another. */
static void on_event(void *arg, const struct goblin_client_event *event)
{
    struct goblin_client_lock *lock = arg;
    if (event->status < 0 && event->status != -EINVAL) { /* -EINVAL: see check_owner */
        goblin_client_unwatch(lock->watch);
        lock->watch = NULL;
    } else if (event->status != GOBLIN_OK || !is_own_value(lock, event->value)) {
        set_lost(lock);
    }
}

static bool should_keep_renewing(struct goblin_client_lock *lock)
{
    return !atomic_load(&lock->stopping) && goblin_client_lock_status(lock, NULL) != GOBLIN_MISS;
}

/* Polls the lock's client for `pause_ms`. Returns false, early, if the lock is lost or is being
 * released. */
static bool pause_for(struct goblin_client_lock *lock, int64_t pause_ms)
{
    int64_t until_ms = boot_ms() + pause_ms;
    for (int64_t left_ms = pause_ms; left_ms > 0 && should_keep_renewing(lock);
         left_ms = until_ms - boot_ms()) {
        (void)gb_client_poll_or_wake(lock->client, (int)gb_min((uint64_t)left_ms, INT_MAX),
                                     lock->stop_fd);
    }
    return should_keep_renewing(lock);
}

static int64_t until_renewal_ms(const struct goblin_client_lock *lock)
{
    int64_t left_ms = lock->sent_ms + ttl_ms(lock) / 3 - boot_ms();
    return left_ms > 0 ? left_ms : 0;
}

/* Starts a watch of the key if there is none. Failure is harmless, for example on a node without
 * capacity for a watch: the next renewal then detects a broken lock. */
static void ensure_watch(struct goblin_client_lock *lock)
{
    const struct goblin_slice key = key_of(lock);
    if (lock->watch == NULL &&
        goblin_client_watch(&lock->watch, lock->client, &key, 1, on_event, lock) < 0) {
        lock->watch = NULL;
    }
}

/* Runs the renewal thread, until the lock is lost or released. */
static void *renewal_main(void *arg)
{
    struct goblin_client_lock *lock = arg;
    int rc = GOBLIN_OK;
    ensure_watch(lock);
    while (pause_for(lock, rc == GOBLIN_OK ? until_renewal_ms(lock) : RETRY_MS)) {
        rc = put_key(lock);
        /* The version may differ because of an own put whose response was lost. In that case
         * check_owner updates the version, and the put is repeated after RETRY_MS. */
        int state = rc;
        if (rc == GOBLIN_CHANGED) {
            state = check_owner(lock);
        }
        if (state == GOBLIN_MISS) {
            set_lost(lock);
        } else if (state < 0) {
            set_status(lock, state, goblin_client_last_error(lock->client));
        } else {
            set_status(lock, GOBLIN_OK, "");
            ensure_watch(lock);
        }
    }
    goblin_client_unwatch(lock->watch);
    return NULL;
}

static void destroy_lock(struct goblin_client_lock *lock)
{
    goblin_client_close(lock->client);
    if (lock->stop_fd >= 0) {
        (void)close(lock->stop_fd);
    }
    (void)pthread_mutex_destroy(&lock->mutex);
    free(lock);
}

/* Deletes the key if it still has this lock's value. Returns GOBLIN_OK, GOBLIN_MISS or an error. */
static int delete_key(struct goblin_client_lock *lock)
{
    int rc = check_owner(lock);
    if (rc != GOBLIN_OK) {
        return rc;
    }
    const struct goblin_client_op op = {
        .kind = GOBLIN_CLIENT_DELETE, .key = key_of(lock), .version = lock->version};
    struct goblin_client_answer *answer = NULL;
    rc = goblin_client_execute(lock->client,
                               &(struct goblin_client_request){.ops = &op, .op_count = 1}, &answer);
    rc = rc == GOBLIN_OK ? answer->results[0]->status : rc;
    goblin_client_answer_free(answer);
    return rc;
}

/* Starts the renewal thread with all signals blocked, so that the application's threads receive
 * them. */
static int start_thread(struct goblin_client_lock *lock)
{
    sigset_t all;
    sigset_t before;
    lock->stop_fd = eventfd(0, EFD_CLOEXEC);
    if (lock->stop_fd < 0) {
        return -errno;
    }
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(&lock->thread, NULL, renewal_main, lock);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc == 0 ? GOBLIN_OK : -rc;
}

/*
 * Tries to acquire the lock, without waiting for another holder. Returns GOBLIN_OK, GOBLIN_CHANGED
 * if another client holds it, or an error.
 *
 * A response that leaves less than a third of the TTL is too late to rely on: another client may
 * hold the lock by now. The put is then repeated as a renewal, which either confirms the lock or
 * fails.
 */
static int try_acquire(struct goblin_client_lock *lock, enum prior_attempt prior_attempt)
{
    lock->version = 0;
    for (int late = 0; late < LATE_RESPONSES_MAX;) {
        bool is_renewal = lock->version != 0;
        int rc = put_key(lock);
        /* The key expired or changed after the late response. Start over. */
        if (rc == GOBLIN_CHANGED && is_renewal) {
            lock->version = 0;
            continue;
        }
        /* The existing key may have been written by the earlier, unresolved attempt. */
        if (rc == GOBLIN_CHANGED && prior_attempt == PRIOR_UNRESOLVED) {
            rc = check_owner(lock);
            if (rc != GOBLIN_OK) {
                return rc == GOBLIN_MISS ? GOBLIN_CHANGED : rc;
            }
            /* The key is ours, but its age is unknown, so renew it. */
            late++;
            continue;
        }
        if (rc != GOBLIN_OK) {
            /* After a failed renewal, the key of the first put may still exist. */
            return is_renewal ? GOBLIN_CLIENT_EUNKNOWN : rc;
        }
        lock->token = lock->version;
        if (boot_ms() - lock->sent_ms < ttl_ms(lock) / 3 * 2) {
            return GOBLIN_OK;
        }
        late++;
    }
    return gb_explain_fail(&lock->client->last_error, GOBLIN_CLIENT_EUNKNOWN,
                           "the cluster answers too slowly for a lock with this TTL");
}

/* Tries to acquire the lock every RETRY_MS for up to `wait_ms`, then starts the renewal thread.
 * Returns GOBLIN_OK, GOBLIN_EXISTS or an error. */
static int acquire(struct goblin_client_lock *lock, enum prior_attempt prior_attempt,
                   uint32_t wait_ms)
{
    int64_t until_ms = gb_client_now_ms() + wait_ms;
    int rc = try_acquire(lock, prior_attempt);
    while (rc == GOBLIN_CHANGED && gb_client_now_ms() < until_ms) {
        (void)pause_for(lock, RETRY_MS);
        rc = try_acquire(lock, prior_attempt);
    }
    if (rc != GOBLIN_OK) {
        return rc == GOBLIN_CHANGED ? GOBLIN_EXISTS : rc;
    }
    rc = start_thread(lock);
    if (rc < 0) {
        (void)delete_key(lock);
        (void)gb_client_fail(lock->client, rc);
    }
    return rc;
}

/* Acquires the lock on behalf of the application's `client`. If that client has an unresolved
 * attempt at the key, the lock reuses its identity. If the outcome is still unknown afterwards, the
 * identity is saved for the next attempt. */
static int acquire_for(struct goblin_client *client, struct goblin_client_lock *lock,
                       uint32_t wait_ms)
{
    struct gb_lock_identity identity;
    enum prior_attempt prior_attempt = PRIOR_NONE;
    if (gb_unresolved_locks_take(&client->unresolved_locks, key_of(lock), &identity)) {
        prior_attempt = PRIOR_UNRESOLVED;
        memcpy(lock->client->id, identity.id, sizeof(identity.id));
        lock->client->serial = identity.serial;
    }
    int rc = acquire(lock, prior_attempt, wait_ms);
    if (rc == GOBLIN_CLIENT_EUNKNOWN || (rc != GOBLIN_OK && prior_attempt == PRIOR_UNRESOLVED)) {
        memcpy(identity.id, lock->client->id, sizeof(identity.id));
        identity.serial = lock->client->serial;
        gb_unresolved_locks_add(&client->unresolved_locks, key_of(lock), &identity);
    }
    if (rc < 0) {
        client->last_error = lock->client->last_error;
    }
    return rc;
}

int goblin_client_lock(struct goblin_client_lock **out, struct goblin_client *client,
                       struct goblin_slice key, uint32_t ttl_s, uint32_t wait_ms)
{
    *out = NULL;
    if (client->polling || key.len == 0 || key.len > GOBLIN_KEY_MAX) {
        return gb_client_fail(client, client->polling ? -EDEADLK : -EINVAL);
    }
    struct goblin_client_lock *lock = calloc(1, sizeof(*lock) + key.len);
    if (lock == NULL) {
        return gb_client_fail(client, -ENOMEM);
    }
    /* The lock gets a client of its own, because a client cannot be shared between threads. */
    struct goblin_client_options options = client->options;
    options.no_retry_identity = false;
    lock->ttl_s = ttl_s == 0 ? 20 : ttl_s;
    lock->key_len = key.len;
    memcpy(lock->key, key.data, key.len);
    (void)pthread_mutex_init(&lock->mutex, NULL);
    lock->stop_fd = -1;
    lock->status = GOBLIN_OK;
    int rc = goblin_client_open(&lock->client, &options, &client->last_error);
    if (rc >= 0) {
        gb_nodes_copy(lock->client, client);
        rc = acquire_for(client, lock, wait_ms);
    }
    if (rc == GOBLIN_OK) {
        *out = lock;
    } else {
        destroy_lock(lock);
    }
    return rc;
}

uint64_t goblin_client_lock_token(const struct goblin_client_lock *lock)
{
    return lock->token;
}

uint64_t goblin_client_lock_left_ms(struct goblin_client_lock *lock)
{
    (void)pthread_mutex_lock(&lock->mutex);
    int64_t left_ms = lock->status == GOBLIN_MISS ? 0 : lock->held_until_ms - boot_ms();
    (void)pthread_mutex_unlock(&lock->mutex);
    return left_ms > 0 ? (uint64_t)left_ms : 0;
}

bool goblin_client_lock_is_held(struct goblin_client_lock *lock)
{
    return goblin_client_lock_left_ms(lock) > 0;
}

int goblin_client_lock_status(struct goblin_client_lock *lock, struct goblin_error *error)
{
    (void)pthread_mutex_lock(&lock->mutex);
    int status = gb_explain_fail(error, lock->status, "%s", lock->cause.text);
    (void)pthread_mutex_unlock(&lock->mutex);
    return status;
}

int goblin_client_unlock(struct goblin_client_lock *lock)
{
    atomic_store(&lock->stopping, true);
    (void)eventfd_write(lock->stop_fd, 1);
    (void)pthread_join(lock->thread, NULL);
    int rc = delete_key(lock);
    destroy_lock(lock);
    return rc;
}
