/*
 * /purge?url=URL and /purge?prefix=URL, on the admin listener.
 *
 * For a prefix, a worker collects a batch of keys and the loop deletes them through the backend,
 * until a batch is the last. Variants and heads begin with their URL's key, so they go with it, but
 * are not counted. Where keys begin with a site (origin_site.h), a URL is purged under both
 * schemes, and a path is searched for among the keys of all sites.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/scan.h>

#include "proto/cache/origin_site.h"
#include "server/http/proxy/http_origin.h"
#include "server/loop/work.h"
#include "server/s3/s3_target.h"

#define BATCH_KEYS  256u
#define BATCH_BYTES (4u * GOBLIN_KEY_MAX)

enum sites {
    SITES_ONE,  /* the key as it stands */
    SITES_BOTH, /* then once more with the other scheme */
    SITES_ALL,  /* the key is a target, behind any site */
};

/* What is to go, besides the request's key. */
struct scope {
    bool by_prefix;
    enum sites sites;
};

/* The worker's while `job` runs, else the loop's. */
struct gb_http_purge {
    struct gb_job job;
    struct gb_http_conn *conn;
    struct scope scope;
    struct gb_origin_cutoff cutoff;
    struct gb_change change;
    uint64_t removed;
    int result;
    bool running;
    bool more; /* keys follow the batch */
    size_t count;
    size_t next; /* of the batch's keys, to be deleted */
    size_t used_bytes;
    struct goblin_slice keys[BATCH_KEYS];
    unsigned char bytes[BATCH_BYTES];
    unsigned char after[GOBLIN_KEY_MAX];
};

static struct goblin_slice key_of(const struct gb_http_purge *purge)
{
    return (struct goblin_slice){purge->conn->request.key, purge->conn->request.key_len};
}

/* ---- on the worker ------------------------------------------------------------------------- */

/* What the keys to look at begin with. */
static struct goblin_slice prefix_of(const struct gb_http_purge *purge)
{
    return purge->scope.sites == SITES_ALL ? GOBLIN_LITERAL("") : key_of(purge);
}

static bool has_target(const struct gb_http_purge *purge, struct goblin_slice key)
{
    const struct goblin_slice target = key_of(purge);
    const char *text = key.data;
    size_t site = gb_origin_site_len((struct gb_http_text){text, key.len});
    size_t end = site + target.len;
    return end <= key.len && memcmp(text + site, target.data, target.len) == 0 &&
           (purge->scope.by_prefix || end == key.len || text[end] == '\n');
}

static int collect_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_http_purge *purge = arg;
    struct goblin_info shown = *info;
    if (!gb_backend_is_visible(purge->conn->http->loop->backend, key, &shown) ||
        (purge->scope.sites == SITES_ALL && !has_target(purge, key))) {
        return 0;
    }
    if (purge->count == BATCH_KEYS || key.len > sizeof(purge->bytes) - purge->used_bytes) {
        purge->more = true;
        return GOBLIN_CHANGED; /* any answer ends the scan */
    }
    unsigned char *copy = purge->bytes + purge->used_bytes;
    memcpy(copy, key.data, key.len);
    purge->keys[purge->count++] = (struct goblin_slice){copy, key.len};
    purge->used_bytes += key.len;
    return 0;
}

static void collect(struct gb_job *job)
{
    struct gb_http_purge *purge = (struct gb_http_purge *)(void *)job;
    struct goblin_range range = {.prefix = prefix_of(purge)};
    if (purge->count > 0) {
        const struct goblin_slice last = purge->keys[purge->count - 1];
        memcpy(purge->after, last.data, last.len);
        range.after = (struct goblin_slice){purge->after, last.len};
    }
    purge->count = purge->next = purge->used_bytes = 0;
    purge->more = false;
    purge->result = goblin_scan(purge->conn->http->loop->store, &range, collect_key, purge);
}

/* ---- on the loop --------------------------------------------------------------------------- */

static void go_on(struct gb_http_purge *purge);
static void start(struct gb_http_purge *purge);

static void collected(struct gb_job *job)
{
    go_on((struct gb_http_purge *)(void *)job);
}

static void note(struct gb_http_purge *purge, struct goblin_slice key, int result)
{
    bool is_part = purge->conn->http->origin != NULL && gb_origin_is_own_key(key);
    purge->removed += result == GOBLIN_OK && !is_part;
    purge->result = result;
}

static void deleted(struct gb_change *change)
{
    note(change->arg, change->key, change->result);
    go_on(change->arg);
}

static void purged(void *arg, int result)
{
    note(arg, key_of(arg), result);
    go_on(arg);
}

static void go_on(struct gb_http_purge *purge)
{
    struct gb_http_conn *conn = purge->conn;
    struct gb_loop *loop = conn->http->loop;
    while (purge->result >= 0 && !conn->request.abandoned && purge->next < purge->count) {
        purge->change = (struct gb_change){.kind = GB_CHANGE_DELETE,
                                           .key = purge->keys[purge->next++],
                                           .done = deleted,
                                           .arg = purge};
        int result = gb_backend_change(loop, &purge->change);
        if (result == GB_PENDING) {
            return;
        }
        note(purge, purge->change.key, result);
    }
    if (purge->result >= 0 && !conn->request.abandoned && purge->more) {
        purge->job = (struct gb_job){.run = collect, .done = collected};
        gb_work_submit(loop->work, loop, &purge->job);
        return;
    }
    if (purge->result >= 0 && !conn->request.abandoned && purge->scope.sites == SITES_BOTH) {
        purge->scope.sites = SITES_ONE;
        purge->count = purge->next = 0;
        conn->request.key_len =
            gb_origin_site_switch((char *)conn->request.key, conn->request.key_len);
        start(purge);
        return;
    }
    purge->running = false;
    gb_http_end_operation(conn);
}

static void paused(struct gb_job *job)
{
    start((struct gb_http_purge *)(void *)job);
}

static void start(struct gb_http_purge *purge)
{
    struct gb_http *http = purge->conn->http;
    const struct goblin_slice key = key_of(purge);
    if (key.len > GOBLIN_KEY_MAX || (key.len == 0 && !purge->scope.by_prefix)) {
        purge->more = false; /* no object has such a key */
    } else if (purge->scope.by_prefix || purge->scope.sites == SITES_ALL) {
        if (http->origin != NULL &&
            !gb_origin_purge_fills(http->origin, prefix_of(purge), false, &purge->cutoff)) {
            purge->job = (struct gb_job){.run = gb_origin_purge_pause, .done = paused};
            gb_work_submit(http->loop->work, http->loop, &purge->job);
            return;
        }
        purge->more = true;
    } else if (http->origin == NULL) {
        purge->keys[purge->count++] = key;
    } else {
        const struct gb_origin_purge ask = {.key = key, .done = purged, .arg = purge};
        int result = gb_origin_purge(http->origin, http->loop, &ask);
        if (result == GB_PENDING) {
            return;
        }
        note(purge, key, result);
    }
    go_on(purge);
}

/* ---- the request --------------------------------------------------------------------------- */

static int append(struct gb_http_request *request, struct gb_http_text text)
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
    return len < 0 ? -EINVAL : append(request, (struct gb_http_text){site, (size_t)len});
}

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
    /* A bucket's "/" is kept, or the prefix would cover other buckets too. */
    target.path.len = (size_t)(target.signed_path.at - target.path.at) + target.signed_path.len;
    request->key = malloc(3 * target.path.len);
    if (request->key != NULL) {
        request->key_len =
            gb_s3_target_resolve(target.path, GB_S3_PLUS_ESCAPED, (char *)request->key);
    }
    free(target.memory);
    return request->key != NULL ? GOBLIN_OK : -ENOMEM;
}

/* Gives the request the key that a GET of the URL would have. */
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
    int rc = origin != NULL && gb_origin_options(origin)->preserve_host
                 ? append_site(&conn->request, url, target.authority, scope)
                 : GOBLIN_OK;
    if (rc < 0) {
        return rc;
    }
    rc = gb_origin_is_proxy(origin) ? append(&conn->request, target.path)
                                    : (int)gb_http_route_key(conn, target.authority, target.path);
    if (rc < 0 || target.query.at == NULL) {
        return rc;
    }
    if (origin == NULL) { /* the query is no part of a key, and dropping it would widen a prefix */
        return scope->by_prefix ? -EINVAL : GOBLIN_OK;
    }
    rc = append(&conn->request, GB_HTTP_TEXT("?"));
    return rc < 0 ? rc : append(&conn->request, target.query);
}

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
    int rc = len < 0 ? -EINVAL : make_key(conn, (struct gb_http_text){url, (size_t)len}, scope);
    free(url);
    return rc;
}

static enum gb_http_outcome refuse(struct gb_http_conn *conn, int fault)
{
    return fault == -ENOMEM ? gb_http_respond_error(conn, fault)
           : fault == -ENXIO
               ? gb_http_respond_text(conn, 400,
                                      "the URL's host is no --s3-domain, nor a bucket below one")
           : fault == -ENOENT
               ? gb_http_respond_text(conn, 404, "no --http-map rule matches this URL")
               : gb_http_respond_text(conn, 400,
                                      "expected one parameter, url or prefix, "
                                      "with a percent-encoded URL or path");
}

enum gb_http_outcome gb_http_purge(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_purge *purge = conn->request.purge;
    (void)input;
    if (purge == NULL) {
        struct scope scope = {.sites = SITES_ONE};
        int rc = read_parameter(conn, &scope);
        purge = rc < 0 ? NULL : calloc(1, sizeof(*purge));
        if (purge == NULL) {
            return refuse(conn, rc < 0 ? rc : -ENOMEM);
        }
        gb_limits_take_anyway(conn->http->loop->limits, sizeof(*purge));
        conn->request.purge = purge;
        purge->conn = conn;
        purge->scope = scope;
        purge->running = true;
        gb_http_ref(conn);
        start(purge);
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
        gb_loop_give_bytes(conn->http->loop, sizeof(*purge));
        free(purge);
        conn->request.purge = NULL;
    }
}
