/*
 * Handles /purge?url=URL and /purge?prefix=URL on the admin listener.
 *
 * For a prefix, a worker thread scans the store for a batch of keys, and the event loop deletes
 * them through the backend. The two alternate until the scan has no more keys. The keys of variants
 * and of separately stored headers begin with their URL's key, so they are deleted too, but not
 * counted. If the store cannot keep its keys in order, the scan is one walk of all keys.
 *
 * With --preserve-host, keys begin with a site: scheme and host (origin_site.h). A URL is then
 * purged under both schemes, and a bare path is searched for among the keys of all sites.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/scan.h>

#include "base/assert.h"
#include "proto/cache/origin_site.h"
#include "server/http/proxy/http_origin.h"
#include "server/loop/work.h"
#include "server/s3/s3_target.h"

#define BATCH_KEYS  256u
#define BATCH_BYTES (4u * GOBLIN_KEY_MAX)
#define WALK_KEYS   65536u /* visited for one batch, so that other walks get their turn */

/* The sites under which the request's key is purged. */
enum sites {
    SITES_ONE,  /* only the key itself */
    SITES_BOTH, /* the key, and then the key with the other scheme */
    SITES_ALL,  /* the key is a request target, and matches after any site */
};

/* The keys to purge, relative to the request's key. */
struct scope {
    bool by_prefix;
    enum sites sites;
};

/* A purge in progress. A worker owns it while `job` runs, and otherwise the event loop. */
struct gb_http_purge {
    struct gb_job job;
    struct gb_http_conn *conn;
    struct scope scope;
    struct gb_origin_cutoff cutoff;
    struct gb_change change;
    uint64_t removed;
    /* The result of the last scan or delete. An error ends the purge. */
    int result;
    bool running;
    bool more;       /* another scan is needed after this batch */
    uint64_t cursor; /* of the walk; 0: none is in progress */
    size_t count;
    size_t next; /* index in `keys` of the next key to delete */
    size_t used_bytes;
    struct goblin_slice keys[BATCH_KEYS];
    /* The text of `keys`, of which `used_bytes` are taken. */
    unsigned char bytes[BATCH_BYTES];
    /* The last key of the previous batch, after which the scan resumes. */
    unsigned char after[GOBLIN_KEY_MAX];
};

static struct goblin_slice key_of(const struct gb_http_purge *purge)
{
    return (struct goblin_slice){purge->conn->request.key, purge->conn->request.key_len};
}

/* ---- on the worker ------------------------------------------------------------------------- */

/* Returns the prefix of the keys to scan. */
static struct goblin_slice prefix_of(const struct gb_http_purge *purge)
{
    return purge->scope.sites == SITES_ALL ? GOBLIN_LITERAL("") : key_of(purge);
}

/* Returns whether `key`, without its site, matches the purged target. A newline after the target
 * begins the suffix of a variant or of separate headers. */
static bool has_target(const struct gb_http_purge *purge, struct goblin_slice key)
{
    const struct goblin_slice target = key_of(purge);
    const char *text = key.data;
    size_t site = gb_origin_site_len((struct gb_http_text){text, key.len});
    size_t end = site + target.len;
    return end <= key.len && memcmp(text + site, target.data, target.len) == 0 &&
           (purge->scope.by_prefix || end == key.len || text[end] == '\n');
}

/* Adds a scanned key to the batch, and stops the scan when the batch is full. */
static int collect_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_http_purge *purge = arg;
    struct goblin_info shown = *info;
    const struct goblin_slice prefix = prefix_of(purge);
    if (key.len < prefix.len ||
        (prefix.len > 0 && memcmp(key.data, prefix.data, prefix.len) != 0) ||
        !gb_backend_is_visible(purge->conn->http->loop->backend, key, &shown) ||
        (purge->scope.sites == SITES_ALL && !has_target(purge, key))) {
        return 0;
    }
    unsigned char *copy = purge->bytes + purge->used_bytes;
    memcpy(copy, key.data, key.len);
    purge->keys[purge->count++] = (struct goblin_slice){copy, key.len};
    purge->used_bytes += key.len;
    purge->more =
        purge->count == BATCH_KEYS || sizeof(purge->bytes) - purge->used_bytes < GOBLIN_KEY_MAX;
    return purge->more ? GOBLIN_CHANGED : 0; /* any nonzero result ends the scan */
}

/* Replaces the batch with the next keys of the scan. */
static void collect_batch(struct gb_job *job)
{
    struct gb_http_purge *purge = (struct gb_http_purge *)(void *)job;
    struct goblin_range range = {.prefix = prefix_of(purge)};
    GB_DEV_ASSERT(purge->next == purge->count);
    if (purge->count > 0) {
        const struct goblin_slice last = purge->keys[purge->count - 1];
        memcpy(purge->after, last.data, last.len);
        range.after = (struct goblin_slice){purge->after, last.len};
    }
    purge->count = purge->next = purge->used_bytes = 0;
    purge->more = false;
    struct goblin *store = purge->conn->http->loop->store;
    if (purge->cursor == 0 && goblin_sort_keys(store) == GOBLIN_OK) {
        purge->result = goblin_scan(store, &range, collect_key, purge);
    } else {
        purge->result = goblin_iterate(store, &purge->cursor, WALK_KEYS, collect_key, purge);
        purge->more = purge->cursor != 0;
    }
}

/* ---- on the loop --------------------------------------------------------------------------- */

static void continue_purge(struct gb_http_purge *purge);
static void start_purge(struct gb_http_purge *purge);

static void on_collected(struct gb_job *job)
{
    continue_purge((struct gb_http_purge *)(void *)job);
}

/* Records the result of a delete, and counts the key unless it is an internal one. */
static void record_result(struct gb_http_purge *purge, struct goblin_slice key, int result)
{
    bool is_internal = purge->conn->http->origin != NULL && gb_origin_is_internal_key(key);
    if (result == GOBLIN_OK && !is_internal) {
        purge->removed++;
    }
    purge->result = result;
}

static void on_deleted(struct gb_change *change)
{
    record_result(change->arg, change->key, change->result);
    continue_purge(change->arg);
}

static void on_purged(void *arg, int result)
{
    record_result(arg, key_of(arg), result);
    continue_purge(arg);
}

/* Advances the purge until it must wait for a delete or a scan, whose callback calls this function
 * again. Deletes the batch, scans for the next one, repeats everything for the other scheme, and
 * finally resumes the request. An error or an abandoned request skips to the end. */
static void continue_purge(struct gb_http_purge *purge)
{
    struct gb_http_conn *conn = purge->conn;
    struct gb_loop *loop = conn->http->loop;
    GB_DEV_ASSERT(purge->running && purge->next <= purge->count);
    while (purge->result >= 0 && !conn->request.abandoned && purge->next < purge->count) {
        purge->change = (struct gb_change){.kind = GB_CHANGE_DELETE,
                                           .key = purge->keys[purge->next++],
                                           .done = on_deleted,
                                           .arg = purge};
        int result = gb_backend_change(loop, &purge->change);
        if (result == GB_PENDING) {
            return;
        }
        record_result(purge, purge->change.key, result);
    }
    if (purge->result >= 0 && !conn->request.abandoned && purge->more) {
        purge->job =
            (struct gb_job){.kind = GB_JOB_WALK, .run = collect_batch, .done = on_collected};
        gb_work_submit(loop->work, loop, &purge->job);
        return;
    }
    if (purge->result >= 0 && !conn->request.abandoned && purge->scope.sites == SITES_BOTH) {
        purge->scope.sites = SITES_ONE;
        purge->count = purge->next = 0;
        conn->request.key_len =
            gb_origin_site_switch((char *)conn->request.key, conn->request.key_len);
        start_purge(purge);
        return;
    }
    purge->running = false;
    gb_http_end_operation(conn);
}

static void on_pause_done(struct gb_job *job)
{
    start_purge((struct gb_http_purge *)(void *)job);
}

/* Returns how to find the fills of a purge that scans the store. */
static enum gb_origin_match match_of(const struct gb_http_purge *purge)
{
    if (purge->scope.sites != SITES_ALL) {
        return GB_ORIGIN_MATCH_PREFIX;
    }
    return purge->scope.by_prefix ? GB_ORIGIN_MATCH_TARGET_PREFIX : GB_ORIGIN_MATCH_TARGET;
}

/* Starts to purge the request's current key: by a scan for a prefix or for all sites, and otherwise
 * directly. */
static void start_purge(struct gb_http_purge *purge)
{
    GB_DEV_ASSERT(purge->running && purge->count == 0);
    struct gb_http *http = purge->conn->http;
    const struct goblin_slice key = key_of(purge);
    if (key.len > GOBLIN_KEY_MAX || (key.len == 0 && !purge->scope.by_prefix)) {
        purge->more = false; /* no object can have such a key */
    } else if (purge->scope.by_prefix || purge->scope.sites == SITES_ALL) {
        /* Stop running fills from storing these keys. If one is already writing, retry later. */
        if (http->origin != NULL) {
            const bool are_stopped =
                gb_origin_purge_fills(http->origin, key, match_of(purge), &purge->cutoff);
            if (!are_stopped) {
                purge->job = (struct gb_job){.run = gb_origin_purge_pause, .done = on_pause_done};
                gb_work_submit(http->loop->work, http->loop, &purge->job);
                return;
            }
        }
        purge->more = true;
    } else if (http->origin == NULL) {
        purge->keys[purge->count++] = key;
    } else {
        const struct gb_origin_purge args = {.key = key, .done = on_purged, .arg = purge};
        int result = gb_origin_purge(http->origin, http->loop, &args);
        if (result == GB_PENDING) {
            return;
        }
        record_result(purge, key, result);
    }
    continue_purge(purge);
}

/* ---- the request --------------------------------------------------------------------------- */

/* Appends text to the request's key. The spare byte lets the scheme change from http to https. */
static int append_to_key(struct gb_http_request *request, struct gb_http_text text)
{
    unsigned char *key = realloc(request->key, request->key_len + text.len + 1);
    if (key == NULL) {
        return -ENOMEM;
    }
    memcpy(key + request->key_len, text.at, text.len);
    request->key = key;
    request->key_len += text.len;
    return GOBLIN_OK;
}

/* Appends the URL's site to the request's key, if the URL has a host, and sets scope->sites. */
static int append_site(struct gb_http_request *request, struct gb_http_text url,
                       struct gb_http_text host, struct scope *scope)
{
    char site[GB_ORIGIN_SITE_MAX];
    scope->sites = host.at == NULL ? SITES_ALL : SITES_BOTH;
    if (host.at == NULL) {
        return GOBLIN_OK;
    }
    bool secure = gb_http_text_lower(url.at[strlen("http")]) == 's';
    int64_t len = gb_origin_site_write(secure, host, site);
    if (len < 0) {
        return -EINVAL;
    }
    return append_to_key(request, (struct gb_http_text){site, (size_t)len});
}

/* Sets the request's key to the canonical S3 path of the URL. Errors: -ENXIO for a host that names
 * no valid bucket or domain; -EINVAL; -ENOMEM. */
static int make_s3_key(struct gb_http_conn *conn, const struct gb_http_target *url)
{
    struct gb_http_request *request = &conn->request;
    const struct gb_s3_domains domains = gb_origin_options(conn->http->origin)->s3_domains;
    char bucket[GB_S3_BUCKET_MAX + 1];
    const enum gb_s3_host kind = gb_s3_host_parse(domains, url->authority, bucket);
    struct gb_s3_target target;
    if (kind == GB_S3_HOST_BAD_BUCKET || (kind == GB_S3_HOST_UNKNOWN && domains.count > 0)) {
        return -ENXIO;
    }
    int rc = gb_s3_target_parse(&target, bucket, url->path, url->query);
    if (rc < 0) {
        return rc;
    }
    /* Keep the "/" after a bucket, or the prefix would also match buckets with longer names. */
    target.path.len = (size_t)(target.signed_path.at - target.path.at) + target.signed_path.len;
    request->key = malloc(3 * target.path.len);
    if (request->key != NULL) {
        request->key_len =
            gb_s3_target_resolve(target.path, GB_S3_PLUS_ESCAPED, (char *)request->key);
    }
    free(target.memory);
    return request->key != NULL ? GOBLIN_OK : -ENOMEM;
}

/* Applies --drop-query to the request's key. A prefix that loses all of its query would match
 * longer paths too, so it then stands for that one URL. */
static void drop_query(struct gb_http_conn *conn, struct scope *scope)
{
    struct gb_http_request *request = &conn->request;
    request->key_len = gb_path_rules_drop_query(&gb_origin_options(conn->http->origin)->path_rules,
                                                (char *)request->key, request->key_len);
    scope->by_prefix = scope->by_prefix && memchr(request->key, '?', request->key_len) != NULL;
}

/* Sets the request's key to the key that a GET of the URL would have. refuse_request explains the
 * errors. */
static int make_key(struct gb_http_conn *conn, struct gb_http_text url, struct scope *scope)
{
    struct gb_origin *origin = conn->http->origin;
    struct gb_http_target target;
    if (gb_http_path_split(url, &target) != 0 || target.path.at[0] != '/') {
        return -EINVAL;
    }
    if (conn->http->s3_keys != NULL) {
        return make_s3_key(conn, &target);
    }
    int rc = GOBLIN_OK;
    if (origin != NULL && gb_origin_options(origin)->preserve_host) {
        rc = append_site(&conn->request, url, target.authority, scope);
    }
    if (rc < 0) {
        return rc;
    }
    if (gb_origin_is_proxy(origin)) {
        rc = append_to_key(&conn->request, target.path);
    } else {
        rc = (int)gb_http_route_key(conn, target.authority, target.path);
    }
    if (rc < 0 || target.query.at == NULL) {
        return rc;
    }
    /* Without an origin, keys have no query. Dropping it would widen a prefix. */
    if (origin == NULL) {
        return scope->by_prefix ? -EINVAL : GOBLIN_OK;
    }
    rc = append_to_key(&conn->request, GB_HTTP_TEXT("?"));
    if (rc >= 0) {
        rc = append_to_key(&conn->request, target.query);
    }
    if (rc >= 0) {
        drop_query(conn, scope);
    }
    return rc;
}

/* Parses the single parameter, url or prefix, into the request's key and *scope. */
static int read_parameter(struct gb_http_conn *conn, struct scope *scope)
{
    struct gb_http_text query = conn->request.parts.query;
    struct gb_http_text name;
    struct gb_http_text value;
    if (!gb_http_path_next_parameter(&query, &name, &value) || query.len > 0 || value.len == 0) {
        return -EINVAL;
    }
    scope->by_prefix = gb_http_text_equal(name, GB_HTTP_TEXT("prefix"));
    if (!scope->by_prefix && !gb_http_text_equal(name, GB_HTTP_TEXT("url"))) {
        return -EINVAL;
    }
    char *url = malloc(value.len);
    if (url == NULL) {
        return -ENOMEM;
    }
    int64_t len = gb_http_path_decode(value, url, value.len);
    int rc = -EINVAL;
    if (len >= 0) {
        rc = make_key(conn, (struct gb_http_text){url, (size_t)len}, scope);
    }
    free(url);
    return rc;
}

static enum gb_http_outcome refuse_request(struct gb_http_conn *conn, int error)
{
    switch (error) {
    case -ENOMEM:
        return gb_http_respond_error(conn, error);
    case -ENXIO:
        return gb_http_respond_text(conn, 400,
                                    "the URL's host is no --s3-domain, nor a bucket below one");
    case -ENOENT:
        return gb_http_respond_text(conn, 404, "no --http-map rule matches this URL");
    default:
        return gb_http_respond_text(conn, 400,
                                    "expected one parameter, url or prefix, "
                                    "with a percent-encoded URL or path");
    }
}

enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_purge *purge = conn->request.purge;
    (void)input;
    if (purge == NULL) {
        struct scope scope = {.sites = SITES_ONE};
        int rc = read_parameter(conn, &scope);
        if (rc < 0) {
            purge = NULL;
        } else {
            purge = calloc(1, sizeof(*purge));
        }
        if (purge == NULL || !gb_loop_take_fixed(conn->http->loop, sizeof(*purge))) {
            free(purge);
            return refuse_request(conn, rc < 0 ? rc : -ENOMEM);
        }
        conn->request.purge = purge;
        purge->conn = conn;
        purge->scope = scope;
        purge->running = true;
        /* continue_purge releases this reference at the end. */
        gb_http_ref(conn);
        start_purge(purge);
    }
    if (purge->running) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (purge->result < 0) {
        return gb_http_respond_error(conn, purge->result);
    }
    char text[48];
    (void)snprintf(text, sizeof(text), "{\"removed\":%" PRIu64 "}\n", purge->removed);
    return gb_http_respond_copy(conn, 200, "application/json", gb_http_text_of(text));
}

void gb_http_purge_clean(struct gb_http_conn *conn)
{
    struct gb_http_purge *purge = conn->request.purge;
    if (purge != NULL && !purge->running) {
        gb_loop_give_fixed(conn->http->loop, sizeof(*purge));
        free(purge);
        conn->request.purge = NULL;
    }
}
