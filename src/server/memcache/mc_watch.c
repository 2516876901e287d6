/* Keeps the lists of watchers, formats event lines, and carries them to the watchers' loops. */
#include "server/memcache/mc_watch.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <goblin/eviction.h>

#include "base/macros.h"
#include "base/parts.h"

enum {
    LINE_BYTES = 3 * GB_MC_KEY_MAX + 256,
    EVICTION_BATCH_BYTES = 64 * 1024, /* of eviction lines waiting for one loop */
};

struct gb_mc_watcher {
    struct gb_mc_watcher *next;
    struct gb_mc_session *session;
    unsigned topics;
};

/* Lines of one topic that are posted to one loop, for its watchers. */
struct gb_mc_watch_batch {
    struct gb_post post;
    struct gb_memcache *memcache;
    struct gb_loop *to;
    unsigned topic;
    unsigned lines;
    size_t len;
    size_t charge; /* bytes taken from the pool */
    char text[];
};

/* ---- subscriptions -------------------------------------------------------------------------- */

/* Sets memcache->topics to the union of all loops' topics. The caller holds memcache->lock. */
static void merge_topics(struct gb_memcache *memcache)
{
    unsigned topics = 0;
    for (struct gb_mc_loop *loop = memcache->loops; loop != NULL; loop = loop->next) {
        topics |= atomic_load_explicit(&loop->topics, memory_order_relaxed);
    }
    atomic_store_explicit(&memcache->topics, topics, memory_order_relaxed);
}

static void on_eviction(void *arg, const struct goblin_eviction *eviction);

/* Recomputes the watched topics after a watcher was added or removed, and registers the store's
 * eviction callback only while evictions are watched. The store must be called without
 * memcache->lock: it waits for a running on_eviction, which takes that lock. */
static void update_topics(struct gb_mc_loop *mc_loop)
{
    struct gb_memcache *memcache = mc_loop->memcache;
    unsigned topics = 0;
    for (struct gb_mc_watcher *watcher = mc_loop->watchers; watcher != NULL;
         watcher = watcher->next) {
        topics |= watcher->topics;
    }
    (void)pthread_mutex_lock(&memcache->topics_lock);
    (void)pthread_mutex_lock(&memcache->lock);
    atomic_store_explicit(&mc_loop->topics, topics, memory_order_relaxed);
    merge_topics(memcache);
    (void)pthread_mutex_unlock(&memcache->lock);
    bool wanted = gb_mc_watch_wants(memcache, GB_MC_WATCH_EVICTIONS);
    goblin_watch_evictions(mc_loop->loop->store, wanted ? on_eviction : NULL, memcache);
    (void)pthread_mutex_unlock(&memcache->topics_lock);
}

void gb_mc_watch_begin(struct gb_mc_session *session)
{
    unsigned topics;
    if (session->mc_loop->memcache->options.no_watch) {
        gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR watch commands not allowed"));
        return;
    }
    if (gb_mc_admin_topics(&session->event.request, &topics) < 0) {
        gb_mc_reply_line(session, GB_MC_LITERAL("ERROR"));
        return;
    }
    struct gb_mc_watcher *watcher = malloc(sizeof(*watcher));
    if (watcher == NULL) {
        gb_mc_reply_line(session, GB_MC_LITERAL("WATCHER_FAILED failed to add log watcher"));
        return;
    }
    struct gb_mc_loop *mc_loop = session->mc_loop;
    *watcher =
        (struct gb_mc_watcher){.next = mc_loop->watchers, .session = session, .topics = topics};
    mc_loop->watchers = watcher;
    session->watcher = watcher;
    gb_conn_set_push_only(session->conn);
    update_topics(mc_loop);
    session->event.request.noreply = false;
    gb_mc_reply_line(session, GB_MC_LITERAL("OK"));
}

void gb_mc_watch_end(struct gb_mc_session *session)
{
    if (session->watcher == NULL) {
        return;
    }
    struct gb_mc_watcher **at = &session->mc_loop->watchers;
    while (*at != session->watcher) {
        at = &(*at)->next;
    }
    *at = session->watcher->next;
    free(session->watcher);
    session->watcher = NULL;
    update_topics(session->mc_loop);
}

/* ---- delivery between loops ----------------------------------------------------------------- */

/* Counts lines that were dropped. Any thread may call this, so the addition is atomic. */
static void count_skipped(struct gb_mc_loop *mc_loop, unsigned lines)
{
    atomic_fetch_add_explicit(&mc_loop->counts.counters[GB_MC_COUNT_log_watcher_skipped], lines,
                              memory_order_relaxed);
}

/* Appends the batch to the output of each of the loop's watchers of its topic, unless that output
 * is full. */
static void deliver_batch(struct gb_mc_loop *mc_loop, const struct gb_mc_watch_batch *batch)
{
    for (struct gb_mc_watcher *watcher = mc_loop->watchers, *next; watcher != NULL;
         watcher = next) {
        next = watcher->next; /* appending may close the connection and free the watcher */
        if ((watcher->topics & batch->topic) == 0) {
            continue;
        }
        if (gb_conn_full(watcher->session->conn)) {
            count_skipped(mc_loop, batch->lines);
        } else {
            gb_mc_count_many(&mc_loop->counts, GB_MC_COUNT_log_watcher_sent, batch->lines);
            gb_conn_append(watcher->session->conn, batch->text, batch->len);
        }
    }
}

/* Delivers and frees a batch, on the loop to which it was posted. That loop may have stopped
 * serving memcached meanwhile. */
static void on_batch_posted(struct gb_post *post)
{
    /* `post` is the first member. */
    struct gb_mc_watch_batch *batch = (struct gb_mc_watch_batch *)post;
    struct gb_memcache *memcache = batch->memcache;
    struct gb_mc_loop *mc_loop = gb_memcache_find_loop(memcache, batch->to);
    if (mc_loop != NULL) {
        (void)pthread_mutex_lock(&memcache->lock);
        if (mc_loop->eviction_batch == batch) {
            mc_loop->eviction_batch = NULL; /* from now on no thread adds to it */
        }
        (void)pthread_mutex_unlock(&memcache->lock);
        deliver_batch(mc_loop, batch);
    }
    gb_loop_give_bytes(batch->to, batch->charge);
    free(batch);
}

/* Allocates a batch with space for `bytes` of text, without posting it. Returns NULL if there is no
 * memory. */
static struct gb_mc_watch_batch *new_batch(const struct gb_mc_loop *to, unsigned topic,
                                           size_t bytes)
{
    size_t charge = sizeof(struct gb_mc_watch_batch) + bytes;
    struct gb_mc_watch_batch *batch = malloc(charge);
    if (batch == NULL || !gb_limits_take_spare(to->loop->limits, charge, GB_LIMITS_FOR_LINE)) {
        free(batch);
        return NULL;
    }
    *batch = (struct gb_mc_watch_batch){.post = {.run = on_batch_posted},
                                        .memcache = to->memcache,
                                        .to = to->loop,
                                        .topic = topic,
                                        .charge = charge};
    return batch;
}

static void add_line(struct gb_mc_watch_batch *batch, const char *text, size_t len)
{
    memcpy(batch->text + batch->len, text, len);
    batch->len += len;
    batch->lines++;
}

/* Posts one line to a loop as a batch of its own. */
static void post_line(struct gb_mc_loop *to, unsigned topic, const char *text, size_t len)
{
    struct gb_mc_watch_batch *batch = new_batch(to, topic, len);
    if (batch == NULL) {
        count_skipped(to, 1);
        return;
    }
    add_line(batch, text, len);
    gb_loop_post(to->loop, &batch->post);
}

/* Adds a line to the eviction batch that the loop has not yet delivered, and drops the line if that
 * batch is full. Evictions come in bursts, on threads that must not wait and get no back-pressure
 * from the loops. The caller holds memcache->lock. */
static void post_batched_line(struct gb_mc_loop *to, unsigned topic, const char *text, size_t len)
{
    if (to->eviction_batch == NULL) {
        to->eviction_batch = new_batch(to, topic, EVICTION_BATCH_BYTES);
        if (to->eviction_batch != NULL) {
            /* Posting before the line is added is safe: on_batch_posted waits for the lock. */
            gb_loop_post(to->loop, &to->eviction_batch->post);
        }
    }
    struct gb_mc_watch_batch *batch = to->eviction_batch;
    if (batch == NULL || len > EVICTION_BATCH_BYTES - batch->len) {
        count_skipped(to, 1);
    } else {
        add_line(batch, text, len);
    }
}

/* Sends a line to all loops that have watchers of its topic.
 * Threads: any. */
static void publish_line(struct gb_memcache *memcache, unsigned topic, const char *text, size_t len)
{
    (void)pthread_mutex_lock(&memcache->lock);
    for (struct gb_mc_loop *to = memcache->loops; to != NULL; to = to->next) {
        if ((atomic_load_explicit(&to->topics, memory_order_relaxed) & topic) == 0) {
            continue;
        }
        if (topic == GB_MC_WATCH_EVICTIONS) {
            post_batched_line(to, topic, text, len);
        } else {
            post_line(to, topic, text, len);
        }
    }
    (void)pthread_mutex_unlock(&memcache->lock);
}

/* ---- formatting lines ----------------------------------------------------------------------- */

struct mc_watch_line {
    size_t len;
    char text[LINE_BYTES];
};

/* Appends formatted text to the line, truncated if it does not fit. LINE_BYTES has space for the
 * longest encoded key. */
[[gnu::format(printf, 2, 3)]] static void add_format(struct mc_watch_line *line, const char *format,
                                                     ...)
{
    va_list arguments;
    va_start(arguments, format);
    size_t space = sizeof(line->text) - line->len;
    int len = vsnprintf(line->text + line->len, space, format, arguments);
    va_end(arguments);
    if (len >= 0) {
        line->len += (size_t)len < space ? (size_t)len : space - 1;
    }
}

static void begin_line(struct mc_watch_line *line, struct gb_memcache *memcache, const char *type)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_REALTIME, &now);
    _Atomic uint64_t *last = &memcache->last_line;
    unsigned long long number = atomic_fetch_add_explicit(last, 1, memory_order_relaxed) + 1;
    line->len = 0;
    add_format(line, "ts=%lld.%06ld gid=%llu type=%s", (long long)now.tv_sec, now.tv_nsec / 1000,
               number, type);
}

static void add_key(struct mc_watch_line *line, struct gb_mc_text key)
{
    char text[3 * GB_MC_KEY_MAX];
    const char *end = gb_mc_write_key_encoded(text, key);
    add_format(line, " key=%.*s", (int)(end - text), text);
}

static void end_line(struct mc_watch_line *line, struct gb_memcache *memcache, unsigned topic)
{
    add_format(line, "\n");
    publish_line(memcache, topic, line->text, line->len);
}

void gb_mc_watch_fetch_line(struct gb_mc_session *session, const struct gb_mc_request *request,
                            const struct goblin_info *info)
{
    struct mc_watch_line line;
    begin_line(&line, session->mc_loop->memcache, "item_get");
    add_key(&line, request->key);
    add_format(&line, " status=%s clsid=%d cfd=%d size=%llu", info != NULL ? "found" : "not_found",
               info != NULL ? 1 : 0, gb_conn_fd(session->conn),
               info != NULL ? (unsigned long long)info->size : 0);
    end_line(&line, session->mc_loop->memcache, GB_MC_WATCH_FETCHERS);
}

/* Translates the status of a storage command into the word that memcached logs. */
static const char *status_of(const char *status)
{
    static const char *const words[][2] = {
        {"STORED", "stored"}, {"WON", "stored"},          {"NOT_STORED", "not_stored"},
        {"EXISTS", "exists"}, {"NOT_FOUND", "not_found"}, {"TOO_LARGE", "too_large"},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(words); i++) {
        if (strcmp(words[i][0], status) == 0) {
            return words[i][1];
        }
    }
    return "no_memory";
}

/* Publishes the item_store line for the current command. */
static void publish_store(struct gb_mc_session *session, const char *status)
{
    const struct gb_mc_request *request = &session->event.request;
    int64_t expires_ms = gb_mc_session_expiry(session, request->exptime_s);
    struct mc_watch_line line;
    begin_line(&line, session->mc_loop->memcache, "item_store");
    add_key(&line, request->key);
    add_format(&line, " status=%s cmd=%s ttl=%lld clsid=1 cfd=%d size=%llu", status_of(status),
               gb_mc_verb_name(request->verb),
               (long long)(expires_ms == 0
                               ? 0
                               : gb_mc_left_s(expires_ms, session->mc_loop->loop->wall_ms)),
               gb_conn_fd(session->conn), (unsigned long long)request->size);
    end_line(&line, session->mc_loop->memcache, GB_MC_WATCH_MUTATIONS);
}

void gb_mc_watch_mutation_line(struct gb_mc_session *session, const char *status)
{
    enum gb_mc_verb verb = session->event.request.verb;
    bool deletes = verb == GB_MC_DELETE || verb == GB_MC_MD;
    if (deletes && (strcmp(status, "DELETED") == 0 || strcmp(status, "HD") == 0)) {
        struct mc_watch_line line;
        begin_line(&line, session->mc_loop->memcache, "deleted");
        add_key(&line, session->event.request.key);
        add_format(&line, " cmd=%s cfd=%d", verb == GB_MC_MD ? "md" : "delete",
                   gb_conn_fd(session->conn));
        end_line(&line, session->mc_loop->memcache, GB_MC_WATCH_DELETIONS);
    } else if (gb_mc_stores(verb) || verb == GB_MC_INCR || verb == GB_MC_DECR || verb == GB_MC_MA ||
               (verb == GB_MC_MG && strcmp(status, "WON") == 0)) {
        publish_store(session, status);
    }
}

/* Appends the peer in memcached's format: address and port as separate fields, with port 0 for a
 * Unix socket. */
static void add_peer(struct mc_watch_line *line, const struct gb_mc_session *session)
{
    const char *peer = gb_conn_peer(session->conn);
    const char *port = strrchr(peer, ':');
    size_t len = port != NULL ? (size_t)(port - peer) : strlen(peer);
    /* Strip the brackets of an IPv6 address. */
    if (peer[0] == '[' && len > 2) {
        peer++;
        len -= 2;
    }
    add_format(line, " rip=%.*s rport=%s transport=%s", (int)len, peer,
               port != NULL ? port + 1 : "0",
               gb_conn_listener(session->conn)->is_unix ? "local" : "tcp");
}

void gb_mc_watch_opened_line(struct gb_mc_session *session)
{
    struct mc_watch_line line;
    begin_line(&line, session->mc_loop->memcache, "conn_new");
    add_peer(&line, session);
    add_format(&line, " cfd=%d", gb_conn_fd(session->conn));
    end_line(&line, session->mc_loop->memcache, GB_MC_WATCH_CONNECTIONS);
}

static const char *close_reason(const struct gb_conn *conn)
{
    switch (gb_conn_why_closed(conn)) {
    case GB_CONN_END_client:
        return "normal";
    case GB_CONN_END_session: /* after quit, or after invalid input */
        return gb_conn_is_finishing(conn) ? "normal" : "error";
    case GB_CONN_END_idle:
        return "idle_timeout";
    case GB_CONN_END_drained:
        return "shutdown";
    default:
        return "error";
    }
}

void gb_mc_watch_closed_line(struct gb_mc_session *session)
{
    struct mc_watch_line line;
    begin_line(&line, session->mc_loop->memcache, "conn_close");
    add_peer(&line, session);
    add_format(&line, " reason=%s cfd=%d", close_reason(session->conn), gb_conn_fd(session->conn));
    end_line(&line, session->mc_loop->memcache, GB_MC_WATCH_CONNECTIONS);
}

/* Publishes an eviction. Runs on any thread, with locks of the store held. Omits keys that are too
 * long for memcached. */
static void on_eviction(void *arg, const struct goblin_eviction *eviction)
{
    struct gb_memcache *memcache = arg;
    const struct goblin_info *info = &eviction->info;
    if (eviction->key.len > GB_MC_KEY_MAX ||
        gb_parts_is_part(eviction->key, info->marks, info->flags)) {
        return;
    }
    struct mc_watch_line line;
    begin_line(&line, memcache, "eviction");
    add_key(&line, (struct gb_mc_text){eviction->key.data, eviction->key.len});
    add_format(&line, " fetch=%s ttl=%lld la=0 clsid=1 size=%llu",
               info->accesses > 0 ? "yes" : "no",
               (long long)gb_mc_left_s(info->expires_ms, eviction->now_ms),
               (unsigned long long)info->size);
    end_line(&line, memcache, GB_MC_WATCH_EVICTIONS);
}
