/*
 * libgoblin-client: a client of Goblin's replicated key-value service (pkg-config goblin-client).
 * It needs libgoblin's headers for a few types, but not that library.
 *
 * The client finds the leader, follows it, and retries until a call's timeout. Every write carries
 * an identity, so it is applied once however often it is sent. A negative status means that nothing
 * was written, except for GOBLIN_CLIENT_EUNKNOWN.
 *
 * Structs grow as goblin/version.h describes: zero those that you fill in. Those that the library
 * hands out may gain fields at their end. Bindings that are written by hand call the _sized
 * functions at the end.
 *
 * Threads: a client belongs to one thread at a time, and works only during its calls. Callbacks run
 *          inside goblin_client_poll and the blocking calls. They may submit, watch and unwatch;
 *          a call that blocks fails there with -EDEADLK, and they must not close the client.
 * Blocks:  connecting to a host name waits for the resolver, also in goblin_client_submit.
 */
#ifndef GOBLIN_CLIENT_H
#define GOBLIN_CLIENT_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Beside these: -EINVAL (a bad request), -EMSGSIZE (over 4 MiB), -EACCES (the token), -ENOSPC (the
 * quota, or too many watches), -EPROTO, -ENOMEM, -ECANCELED (the client was closed),
 * GOBLIN_ECORRUPT (a value is damaged on every node; a put or a delete of its key ends that). */
enum goblin_client_error {
    GOBLIN_CLIENT_EUNAVAILABLE = -3002, /* no node could serve it within the timeout */
    GOBLIN_CLIENT_EUNKNOWN = -3003      /* the write may or may not have been committed */
};

/* A sentence for any status of this library. Never NULL. */
const char *goblin_client_strerror(int status);

/* ---- clients ------------------------------------------------------------------------------- */

struct goblin_client;

enum goblin_client_flag {
    /* `servers` are load balancers, or the only nodes in reach: no other address is used, and any
     * node serves any call. */
    GOBLIN_CLIENT_BALANCED = 1,
    GOBLIN_CLIENT_INSECURE = 2 /* TLS that accepts any certificate */
};

struct goblin_client_options {
    const char *servers;   /* "HOST:PORT,HOST:PORT": one or more nodes' gRPC ports, nearest first */
    const char *token;     /* a bearer token; NULL: none */
    const char *ca_file;   /* PEM; NULL: the system's authorities */
    const char *cert_file; /* for mutual TLS */
    const char *key_file;  /* NULL: the key is in cert_file */
    uint32_t timeout_ms;   /* of a call with all its retries; 0: 10 s; at most 60 s */
    uint32_t attempt_ms;   /* until a silent node is given up, plus 1 ms per KiB sent; 0: 2 s */
    bool tls;              /* implied by any of the three files */
    /* Saves the cluster a small record for each write, but a write whose outcome is not known is
     * then not retried. */
    bool no_retry_identity;
    uint64_t flags; /* of enum goblin_client_flag */
};

/* Connects to nothing yet. The options are copied. Errors: -EINVAL, -E2BIG, -ENOMEM, explained. */
GOBLIN_NODISCARD int goblin_client_open(struct goblin_client **out,
                                        const struct goblin_client_options *options,
                                        struct goblin_error *error);
/* Ends what is pending, with callbacks, and frees watches. Accepts NULL. */
void goblin_client_close(struct goblin_client *client);

/* Why the last call that failed did so, in the server's words if it gave any. */
const char *goblin_client_last_error(const struct goblin_client *client);

struct goblin_client_member {
    uint64_t id;
    const char *address;
    bool is_leader;
};

/* Asks the cluster for its members and returns their number. Blocks. */
GOBLIN_NODISCARD int goblin_client_members(struct goblin_client *client);
/* One of them, or NULL. It is valid until the next call that blocks or polls. */
const struct goblin_client_member *goblin_client_member(const struct goblin_client *client,
                                                        size_t index);

/* ---- transactions -------------------------------------------------------------------------- */

/* User metadata: two lists that are stored beside a value, in less than 4 KiB. Texts are UTF-8.
 * This struct never changes. */
struct goblin_client_meta {
    const uint64_t *numbers;
    size_t number_count;
    const struct goblin_slice *texts;
    size_t text_count;
};

enum goblin_client_op_kind {
    GOBLIN_CLIENT_GET,
    GOBLIN_CLIENT_PUT,
    GOBLIN_CLIENT_DELETE,
    GOBLIN_CLIENT_GET_WITH_META /* a GET that also fills `meta` and `updated_s` of its result */
};

struct goblin_client_op {
    enum goblin_client_op_kind kind;
    uint32_t ttl_s; /* PUT; 0: never expires */
    struct goblin_slice key;
    struct goblin_slice value;      /* PUT */
    uint64_t version;               /* DELETE: only this version; 0: any */
    struct goblin_client_meta meta; /* PUT; replaces what the key had */
};

enum goblin_client_condition_kind {
    GOBLIN_CLIENT_IF_PRESENT,
    GOBLIN_CLIENT_IF_ABSENT,
    GOBLIN_CLIENT_IF_VERSION, /* this and the next three compare the stored version with `version`,
                                 and fail for an absent key */
    GOBLIN_CLIENT_IF_NEWER,
    GOBLIN_CLIENT_IF_OLDER,
    GOBLIN_CLIENT_IF_OTHER_VERSION,
    /* "Item `position` of `meta`, `compare`, the stored item". Holds for a key that is absent or
     * has no metadata. If it fails, only the PUTs of that key are skipped; if it holds, they must
     * carry the same `meta`. At most one for each key. */
    GOBLIN_CLIENT_IF_META_NUMBER,
    GOBLIN_CLIENT_IF_META_TEXT
};

enum goblin_client_compare {
    GOBLIN_CLIENT_EQUAL,
    GOBLIN_CLIENT_GREATER,
    GOBLIN_CLIENT_LESS,
    GOBLIN_CLIENT_NOT_EQUAL
};

struct goblin_client_condition {
    enum goblin_client_condition_kind kind;
    struct goblin_slice key;
    uint64_t version;
    struct goblin_client_meta meta; /* this and the next two: IF_META_NUMBER, IF_META_TEXT */
    uint32_t position;
    enum goblin_client_compare compare;
};

/* If all conditions hold, the operations run in order and commit together. Up to 4,096 each. */
struct goblin_client_request {
    const struct goblin_client_condition *conditions;
    size_t condition_count;
    const struct goblin_client_op *ops;
    size_t op_count;
    /* For reads only: the nearest node answers without asking the leader. It may be behind, but
     * not behind anything that this client has written or seen. */
    bool allow_stale;
};

struct goblin_client_result {
    int status;       /* GOBLIN_OK; GOBLIN_MISS: a GET or DELETE found nothing; GOBLIN_CHANGED: a
                   condition on metadata skipped this PUT */
    uint64_t version; /* that was read, written or deleted */
    struct goblin_slice value; /* GET */
    struct goblin_client_meta meta;
    uint64_t updated_s; /* when the value was put, since 1970; 0: not known */
};

struct goblin_client_answer {
    int status; /* GOBLIN_OK, with a result for each operation; GOBLIN_CHANGED: a condition failed;
                   or an error */
    uint64_t latest_version;
    const struct goblin_client_result *const *results;
    size_t result_count;
};

/* The answer lives during the call. */
typedef void (*goblin_client_done_fn)(void *arg, const struct goblin_client_answer *answer);

/* Starts a request, which is copied, and returns GOBLIN_OK; `done` is then called once, later.
 * Any number may be in flight, in no particular order. Errors: -EINVAL, -EMSGSIZE, -E2BIG,
 * -ENOMEM. */
GOBLIN_NODISCARD int goblin_client_submit(struct goblin_client *client,
                                          const struct goblin_client_request *request,
                                          goblin_client_done_fn done, void *arg);

/* Sends what was submitted, waits up to `timeout_ms` (-1: without limit) for something to happen,
 * and runs callbacks. It may return early without any. GOBLIN_OK or -EDEADLK. */
int goblin_client_poll(struct goblin_client *client, int timeout_ms);

/* Runs a request and returns its status. Blocks. Owns: *answer, which is set only for GOBLIN_OK, is
 * the caller's until goblin_client_answer_free. `answer` may be NULL. */
GOBLIN_NODISCARD int goblin_client_execute(struct goblin_client *client,
                                           const struct goblin_client_request *request,
                                           struct goblin_client_answer **answer);
void goblin_client_answer_free(struct goblin_client_answer *answer); /* accepts NULL */

/* One operation. These block, and return GOBLIN_OK, GOBLIN_MISS or an error. `version` may be NULL.
 * Owns: *value, set for GOBLIN_OK and followed by a zero byte, is the caller's to free(). */
GOBLIN_NODISCARD int goblin_client_put(struct goblin_client *client, struct goblin_slice key,
                                       struct goblin_slice value, uint32_t ttl_s,
                                       uint64_t *version);
GOBLIN_NODISCARD int goblin_client_get(struct goblin_client *client, struct goblin_slice key,
                                       void **value, size_t *len, uint64_t *version);
GOBLIN_NODISCARD int goblin_client_delete(struct goblin_client *client, struct goblin_slice key);

/* Moves `amount` between two keys that hold decimal text, atomically. Their TTLs restart, and their
 * metadata is dropped. Blocks. GOBLIN_OK or an error; -EINVAL also for a key that is absent or no
 * number, an overdraft, an overflow of 64 bits, or the same key twice. */
GOBLIN_NODISCARD int goblin_client_transfer(struct goblin_client *client, struct goblin_slice from,
                                            struct goblin_slice to, uint64_t amount);

/* ---- ranges -------------------------------------------------------------------------------- */

/* A key must satisfy every slice that is not empty. Keys compare as unsigned bytes. */
struct goblin_client_range {
    uint32_t limit; /* entries of a page; 0: 1,000; more than 4,096 counts as 4,096 */
    bool reverse;
    bool keys_only;
    bool allow_stale; /* as for a request */
    struct goblin_slice prefix;
    struct goblin_slice start; /* keys from this one on */
    struct goblin_slice end;   /* keys before this one */
    struct goblin_slice after; /* the `continuation` of the previous page */
};

struct goblin_client_entry {
    struct goblin_slice key;
    struct goblin_slice value;
    uint64_t version;
    uint64_t size;      /* of the value, also if that is omitted */
    bool value_omitted; /* only keys were asked for, or it is too long for a response or damaged */
};

struct goblin_client_page {
    uint64_t latest_version;
    const struct goblin_client_entry *const *entries;
    size_t entry_count;               /* may be below the limit although more keys follow */
    struct goblin_slice continuation; /* empty: the range has no more keys */
};

/* Reads one page, which is of one moment. Blocks. GOBLIN_OK or an error; -ENOSPC: the node has
 * given up its ordered keys. Owns: *page, NULL after an error, is the caller's until
 * goblin_client_page_free. */
GOBLIN_NODISCARD int goblin_client_read_range(struct goblin_client *client,
                                              const struct goblin_client_range *range,
                                              struct goblin_client_page **page);
void goblin_client_page_free(struct goblin_client_page *page); /* accepts NULL */

/* ---- renewals ------------------------------------------------------------------------------ */

struct goblin_client_renewal {
    uint32_t ttl_s; /* from now; at least 1 */
    struct goblin_slice key;
    uint64_t version; /* only this version; 0: any */
};

/* Gives 1 to 4,096 keys a new TTL, each on its own. Values and versions stay, and watches report
 * nothing. Blocks. GOBLIN_OK: all were renewed; GOBLIN_CHANGED: not all; or an error, after which
 * any of them may have been. Owns: *answer, NULL after an error, is the caller's until
 * goblin_client_answer_free. It has a result for each renewal: GOBLIN_OK, GOBLIN_MISS, or
 * GOBLIN_CHANGED for another version. `answer` may be NULL. */
GOBLIN_NODISCARD int goblin_client_renew(struct goblin_client *client,
                                         const struct goblin_client_renewal *renewals, size_t count,
                                         struct goblin_client_answer **answer);

/* ---- watches ------------------------------------------------------------------------------- */

struct goblin_client_watch;

/* The status of an event that only prefix watches get: the events so far add up to the state at
 * `version`. It has no key. */
enum { GOBLIN_CLIENT_SYNCED = 3001 };

struct goblin_client_event {
    int status; /* GOBLIN_OK: the key has this value; GOBLIN_MISS: it is absent; or an error that
                   has ended the watch */
    struct goblin_slice key;
    struct goblin_slice value;
    uint64_t version;
    uint64_t size;      /* of the value, also if that is omitted */
    bool value_omitted; /* prefix watches: as in struct goblin_client_entry */
};

/* The event lives during the call. */
typedef void (*goblin_client_event_fn)(void *arg, const struct goblin_client_event *event);

/* Reports the state of each key, and then its changes in order, as long as the client is polled.
 * After a lost connection it reconnects by itself and reports the keys whose state differs; values
 * in between are skipped. Owns: *out lives until goblin_client_unwatch, also after an error.
 * Errors: -ENOSPC beyond 16,384 watches, and as an event if the node has no room for this one. */
GOBLIN_NODISCARD int goblin_client_watch(struct goblin_client_watch **out,
                                         struct goblin_client *client,
                                         const struct goblin_slice *keys, size_t key_count,
                                         goblin_client_event_fn on_event, void *arg);

struct goblin_client_prefix {
    bool keys_only;
    struct goblin_slice prefix; /* empty: all keys */
};

/* Reports the keys under a prefix, then GOBLIN_CLIENT_SYNCED, then every change in order. A delete
 * or an expiry is GOBLIN_MISS, with the version that was removed. After a lost connection it
 * reports the difference, deletes included, and GOBLIN_CLIENT_SYNCED again; for that it keeps a
 * copy of every key. Otherwise as goblin_client_watch. */
GOBLIN_NODISCARD int goblin_client_watch_prefix(struct goblin_client_watch **out,
                                                struct goblin_client *client,
                                                const struct goblin_client_prefix *prefix,
                                                goblin_client_event_fn on_event, void *arg);

/* Whether a node serves the watch, as of the last poll. If not, what it has reported may be out of
 * date. A node that hangs is noticed after a second and `attempt_ms`. */
bool goblin_client_watch_is_connected(const struct goblin_client_watch *watch);
/* Whether the watch is not connected because a node is overloaded. */
bool goblin_client_watch_is_refused(const struct goblin_client_watch *watch);

void goblin_client_unwatch(struct goblin_client_watch *watch); /* accepts NULL */

/* ---- locks --------------------------------------------------------------------------------- */

struct goblin_client_lock;

/* Takes the lock `key`: puts it if it is absent, with a TTL of `ttl_s` (0: 20). A thread with a
 * connection of its own watches it and renews it every third of that, so the lock needs no polling
 * and may outlive the client. Blocks: tries for `wait_ms`. Returns GOBLIN_OK, with at least a third
 * of the TTL left; GOBLIN_EXISTS; or an error. After GOBLIN_CLIENT_EUNKNOWN the key may stay for
 * its TTL; another call with this client recognizes it as its own. */
GOBLIN_NODISCARD int goblin_client_lock(struct goblin_client_lock **out,
                                        struct goblin_client *client, struct goblin_slice key,
                                        uint32_t ttl_s, uint32_t wait_ms);
/* The fencing token: higher than that of every earlier holder. Threads: any. */
uint64_t goblin_client_lock_token(const struct goblin_client_lock *lock);
/* False once the key was changed by another, or while no renewal is younger than 99% of the TTL,
 * counted from when it was first sent. A process can be paused right after asking, so guard what
 * matters with the token. Threads: any. */
bool goblin_client_lock_is_held(struct goblin_client_lock *lock);
/* For how long it stays held if no further renewal succeeds; 0: it is not held. Threads: any. */
uint64_t goblin_client_lock_left_ms(struct goblin_client_lock *lock);
/* Why it is not being renewed: GOBLIN_MISS, the key is gone or another's, or the error of the last
 * renewal; both explained. Otherwise GOBLIN_OK. `error` may be NULL. Threads: any. */
int goblin_client_lock_status(struct goblin_client_lock *lock, struct goblin_error *error);
/* Releases and frees it. GOBLIN_OK; GOBLIN_MISS: it had been lost; or an error, after which the key
 * stays until it expires. Blocks. */
int goblin_client_unlock(struct goblin_client_lock *lock);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

struct goblin_client_sizes {
    size_t request;
    size_t condition;
    size_t op;
};

int goblin_client_open_sized(struct goblin_client **out,
                             const struct goblin_client_options *options,
                             struct goblin_error *error, size_t options_size);
int goblin_client_submit_sized(struct goblin_client *client,
                               const struct goblin_client_request *request,
                               goblin_client_done_fn done, void *arg,
                               struct goblin_client_sizes sizes);
int goblin_client_execute_sized(struct goblin_client *client,
                                const struct goblin_client_request *request,
                                struct goblin_client_answer **answer,
                                struct goblin_client_sizes sizes);
int goblin_client_read_range_sized(struct goblin_client *client,
                                   const struct goblin_client_range *range,
                                   struct goblin_client_page **page, size_t range_size);
int goblin_client_renew_sized(struct goblin_client *client,
                              const struct goblin_client_renewal *renewals, size_t count,
                              struct goblin_client_answer **answer, size_t renewal_size);
int goblin_client_watch_prefix_sized(struct goblin_client_watch **out, struct goblin_client *client,
                                     const struct goblin_client_prefix *prefix,
                                     goblin_client_event_fn on_event, void *arg,
                                     size_t prefix_size);

#ifdef __cplusplus
}
#endif

#endif
