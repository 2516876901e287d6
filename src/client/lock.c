/*
 * Locks: a key that is put if absent, with a TTL, and renewed on condition of its version. The
 * value is the id of the lock's own client, by which it recognizes a put whose answer was lost.
 * Between renewals the holder watches the key, to learn at once when the lock is broken.
 *
 * The cluster starts a TTL no earlier than the request was first sent, so the holder counts from
 * then, however many attempts it took and however late the answer came.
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

#define RETRY_MS         50
#define LATE_ANSWERS_MAX 4   /* in a row, before taking the lock is given up */
#define DRIFT_DIVISOR    100 /* the holder forgoes this part of the TTL: its clock may run slow */

/* Whether the key may be ours although no answer has said so. */
enum claim { CLAIM_NONE, CLAIM_OPEN };

struct goblin_client_lock {
    struct goblin_client *client; /* this and the next three: the renewing thread's while it runs */
    struct goblin_client_watch *watch; /* NULL: there is none */
    uint64_t version;
    int64_t sent_ms; /* by boot_ms, of the last put that succeeded */
    uint64_t token;
    uint32_t ttl_s;
    pthread_t thread;
    atomic_bool stopping; /* set before stop_fd is written; sequentially consistent */
    int stop_fd;          /* an eventfd */

    pthread_mutex_t mutex; /* guards the next three */
    int64_t held_until_ms; /* by boot_ms */
    int status;            /* as goblin_client_lock_status returns it; GOBLIN_MISS is final */
    struct goblin_error cause;

    size_t key_len;
    unsigned char key[];
};

/* This clock goes on while the machine is suspended, as the TTL does. */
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

static void hold_until(struct goblin_client_lock *lock, int64_t until_ms)
{
    (void)pthread_mutex_lock(&lock->mutex);
    lock->held_until_ms = until_ms;
    (void)pthread_mutex_unlock(&lock->mutex);
}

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

/* Takes the lock if `version` is 0, else renews it. */
static int put(struct goblin_client_lock *lock)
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
        hold_until(lock, sent_ms + ttl_ms(lock) - ttl_ms(lock) / DRIFT_DIVISOR);
    }
    goblin_client_answer_free(answer);
    return rc;
}

/* Learns the key's version. GOBLIN_OK: it is still ours; GOBLIN_MISS: it is not; or an error. */
static int look_up(struct goblin_client_lock *lock)
{
    void *value = NULL;
    size_t len = 0;
    uint64_t version = 0;
    int rc = goblin_client_get(lock->client, key_of(lock), &value, &len, &version);
    if (rc == -EINVAL || /* a value that is too long for gRPC */
        (rc == GOBLIN_OK && !is_own_value(lock, (struct goblin_slice){value, len}))) {
        rc = GOBLIN_MISS;
    }
    lock->version = rc == GOBLIN_OK ? version : lock->version;
    free(value);
    return rc;
}

static void on_event(void *arg, const struct goblin_client_event *event)
{
    struct goblin_client_lock *lock = arg;
    if (event->status < 0 && event->status != -EINVAL) { /* -EINVAL: as in look_up */
        goblin_client_unwatch(lock->watch);
        lock->watch = NULL;
    } else if (event->status != GOBLIN_OK || !is_own_value(lock, event->value)) {
        set_lost(lock);
    }
}

static bool is_kept(struct goblin_client_lock *lock)
{
    return !atomic_load(&lock->stopping) && goblin_client_lock_status(lock, NULL) != GOBLIN_MISS;
}

/* False: the lock is lost, or is being released. */
static bool pause_for(struct goblin_client_lock *lock, int64_t pause_ms)
{
    int64_t until_ms = boot_ms() + pause_ms;
    for (int64_t left_ms = pause_ms; left_ms > 0 && is_kept(lock); left_ms = until_ms - boot_ms()) {
        (void)gb_client_poll_or_wake(lock->client, (int)gb_min((uint64_t)left_ms, INT_MAX),
                                     lock->stop_fd);
    }
    return is_kept(lock);
}

static int64_t until_renewal_ms(const struct goblin_client_lock *lock)
{
    int64_t left_ms = lock->sent_ms + ttl_ms(lock) / 3 - boot_ms();
    return left_ms > 0 ? left_ms : 0;
}

/* Without a watch, as on a node that has no room for one, the next renewal finds a broken lock. */
static void keep_watching(struct goblin_client_lock *lock)
{
    const struct goblin_slice key = key_of(lock);
    if (lock->watch == NULL &&
        goblin_client_watch(&lock->watch, lock->client, &key, 1, on_event, lock) < 0) {
        lock->watch = NULL;
    }
}

static void *renew(void *arg)
{
    struct goblin_client_lock *lock = arg;
    int rc = GOBLIN_OK;
    keep_watching(lock);
    while (pause_for(lock, rc == GOBLIN_OK ? until_renewal_ms(lock) : RETRY_MS)) {
        rc = put(lock);
        int state = rc == GOBLIN_CHANGED ? look_up(lock) : rc;
        if (state == GOBLIN_MISS) {
            set_lost(lock);
        } else if (state < 0) {
            set_status(lock, state, goblin_client_last_error(lock->client));
        } else {
            set_status(lock, GOBLIN_OK, "");
            keep_watching(lock);
        }
    }
    goblin_client_unwatch(lock->watch);
    return NULL;
}

static void destroy(struct goblin_client_lock *lock)
{
    goblin_client_close(lock->client);
    if (lock->stop_fd >= 0) {
        (void)close(lock->stop_fd);
    }
    (void)pthread_mutex_destroy(&lock->mutex);
    free(lock);
}

static int release(struct goblin_client_lock *lock)
{
    int rc = look_up(lock);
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

/* The thread takes no signals: they are the application's. */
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
    int rc = pthread_create(&lock->thread, NULL, renew, lock);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc == 0 ? GOBLIN_OK : -rc;
}

/* An answer that leaves less than a third of the TTL gives no lock to rely on: by now another may
 * have it. A renewal tells. GOBLIN_OK, GOBLIN_CHANGED: another has it, or an error. */
static int take(struct goblin_client_lock *lock, enum claim claim)
{
    lock->version = 0;
    for (int late = 0; late < LATE_ANSWERS_MAX;) {
        bool renews = lock->version != 0;
        int rc = put(lock);
        if (rc == GOBLIN_CHANGED && renews) {
            lock->version = 0;
            continue;
        }
        if (rc == GOBLIN_CHANGED && claim == CLAIM_OPEN) {
            rc = look_up(lock);
            if (rc != GOBLIN_OK) {
                return rc == GOBLIN_MISS ? GOBLIN_CHANGED : rc;
            }
            late++; /* the key is ours, but its age is not known */
            continue;
        }
        if (rc != GOBLIN_OK) {
            return renews ? GOBLIN_CLIENT_EUNKNOWN : rc;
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

static int acquire(struct goblin_client_lock *lock, enum claim claim, uint32_t wait_ms)
{
    int64_t until_ms = gb_client_now_ms() + wait_ms;
    int rc = take(lock, claim);
    while (rc == GOBLIN_CHANGED && gb_client_now_ms() < until_ms) {
        (void)pause_for(lock, RETRY_MS);
        rc = take(lock, claim);
    }
    if (rc != GOBLIN_OK) {
        return rc == GOBLIN_CHANGED ? GOBLIN_EXISTS : rc;
    }
    rc = start_thread(lock);
    if (rc < 0) {
        (void)release(lock);
        (void)gb_client_fail(lock->client, rc);
    }
    return rc;
}

/* Acquires it under the identity of the client's open claim to the key, if there is one. */
static int acquire_for(struct goblin_client *client, struct goblin_client_lock *lock,
                       uint32_t wait_ms)
{
    struct gb_claim_identity identity;
    enum claim claim = CLAIM_NONE;
    if (gb_claims_take(&client->claims, key_of(lock), &identity)) {
        claim = CLAIM_OPEN;
        memcpy(lock->client->id, identity.id, sizeof(identity.id));
        lock->client->serial = identity.serial;
    }
    int rc = acquire(lock, claim, wait_ms);
    if (rc == GOBLIN_CLIENT_EUNKNOWN || (rc != GOBLIN_OK && claim == CLAIM_OPEN)) {
        memcpy(identity.id, lock->client->id, sizeof(identity.id));
        identity.serial = lock->client->serial;
        gb_claims_add(&client->claims, key_of(lock), &identity);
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
        destroy(lock);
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
    int rc = release(lock);
    destroy(lock);
    return rc;
}
