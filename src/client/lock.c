/*
 * Locks: a key that is put if absent, with a TTL, and renewed on condition of its version. The
 * value is the id of the lock's own client, by which it recognizes a renewal whose answer was lost.
 *
 * The cluster starts a TTL no earlier than the request was first sent, so the holder counts from
 * then, however many attempts it took and however late the answer came.
 */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#include "base/explain.h"
#include "client/client.h"

#define RETRY_MS         50
#define LATE_ANSWERS_MAX 4   /* in a row, before taking the lock is given up */
#define DRIFT_DIVISOR    100 /* the holder forgoes this part of the TTL: its clock may run slow */

struct goblin_client_lock {
    struct goblin_client *client; /* this and the next two: the renewing thread's while it runs */
    uint64_t version;
    int64_t sent_ms; /* by boot_ms, of the last put that succeeded */
    uint64_t token;
    uint32_t ttl_s;
    pthread_t thread;

    pthread_mutex_t mutex; /* guards the next two */
    int64_t held_until_ms; /* by boot_ms; 0: lost */
    bool stopping;
    pthread_cond_t stop;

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
    if (rc == GOBLIN_OK &&
        (len != strlen(lock->client->id) || strcmp(value, lock->client->id) != 0)) {
        rc = GOBLIN_MISS;
    }
    lock->version = rc == GOBLIN_OK ? version : lock->version;
    free(value);
    return rc;
}

/* False: the lock is being released. */
static bool pause_for(struct goblin_client_lock *lock, int64_t pause_ms)
{
    int64_t until_ms = gb_client_now_ms() + pause_ms;
    const struct timespec until = {until_ms / 1000, until_ms % 1000 * 1000000};
    (void)pthread_mutex_lock(&lock->mutex);
    while (!lock->stopping &&
           pthread_cond_clockwait(&lock->stop, &lock->mutex, CLOCK_MONOTONIC, &until) == 0) {
    }
    bool goes_on = !lock->stopping;
    (void)pthread_mutex_unlock(&lock->mutex);
    return goes_on;
}

static int64_t until_renewal_ms(const struct goblin_client_lock *lock)
{
    int64_t left_ms = lock->sent_ms + ttl_ms(lock) / 3 - boot_ms();
    return left_ms > 0 ? left_ms : 0;
}

static void *renew(void *arg)
{
    struct goblin_client_lock *lock = arg;
    int rc = GOBLIN_OK;
    while (pause_for(lock, rc == GOBLIN_OK ? until_renewal_ms(lock) : RETRY_MS)) {
        rc = put(lock);
        if (rc == GOBLIN_CHANGED && look_up(lock) == GOBLIN_MISS) {
            hold_until(lock, 0);
            break;
        }
    }
    return NULL;
}

static void destroy(struct goblin_client_lock *lock)
{
    goblin_client_close(lock->client);
    (void)pthread_cond_destroy(&lock->stop);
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
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(&lock->thread, NULL, renew, lock);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc == 0 ? GOBLIN_OK : -rc;
}

/* An answer that leaves less than a third of the TTL gives no lock to rely on: by now another may
 * have it. A renewal tells. GOBLIN_OK, GOBLIN_CHANGED: another has it, or an error. */
static int take(struct goblin_client_lock *lock)
{
    lock->version = 0;
    for (int late = 0; late < LATE_ANSWERS_MAX;) {
        bool renews = lock->version != 0;
        int rc = put(lock);
        if (rc == GOBLIN_CHANGED && renews) {
            lock->version = 0;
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

static int acquire(struct goblin_client_lock *lock, uint32_t wait_ms)
{
    int64_t until_ms = gb_client_now_ms() + wait_ms;
    int rc = take(lock);
    while (rc == GOBLIN_CHANGED && gb_client_now_ms() < until_ms) {
        (void)pause_for(lock, RETRY_MS);
        rc = take(lock);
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
    (void)pthread_cond_init(&lock->stop, NULL);
    int rc = goblin_client_open(&lock->client, &options, &client->last_error);
    if (rc >= 0) {
        gb_nodes_copy(lock->client, client);
        rc = acquire(lock, wait_ms);
        if (rc < 0) {
            client->last_error = lock->client->last_error;
        }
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
    int64_t left_ms = lock->held_until_ms - boot_ms();
    (void)pthread_mutex_unlock(&lock->mutex);
    return left_ms > 0 ? (uint64_t)left_ms : 0;
}

bool goblin_client_lock_is_held(struct goblin_client_lock *lock)
{
    return goblin_client_lock_left_ms(lock) > 0;
}

int goblin_client_unlock(struct goblin_client_lock *lock)
{
    (void)pthread_mutex_lock(&lock->mutex);
    lock->stopping = true;
    (void)pthread_cond_signal(&lock->stop);
    (void)pthread_mutex_unlock(&lock->mutex);
    (void)pthread_join(lock->thread, NULL);
    int rc = release(lock);
    destroy(lock);
    return rc;
}
