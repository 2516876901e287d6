/*
 * Validates the origin's options, and keeps the table of fills. Requests use the table to find a
 * fill that they can join, and purges use it to stop the fills of a key. It is hashed by base key,
 * so all variants of a key are in one bucket. See origin.h.
 */
#include "server/origin/origin.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <sys/random.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/mapping.h"
#include "base/rng.h"
#include "proto/cache/origin_site.h"
#include "proto/cache/origin_url.h"
#include "server/origin/origin_head_reservation.h"
#include "server/origin/origin_internal.h"
#include "server/origin/origin_path_rules.h"
#include "server/s3/s3_keys.h"

#define TIMEOUT_MS          30000
#define S3_WRITE_TIMEOUT_MS 900000 /* an origin may be silent while it copies an object */
#define STREAMS             8u

/* ---- options ------------------------------------------------------------------------------- */

static bool has_part(CURLU *url, CURLUPart part)
{
    char *text = NULL;
    bool has = curl_url_get(url, part, &text, 0) == CURLUE_OK;
    curl_free(text);
    return has;
}

static bool has_http_scheme(CURLU *url)
{
    char *scheme = NULL;
    bool web = curl_url_get(url, CURLUPART_SCHEME, &scheme, 0) == CURLUE_OK &&
               (strcmp(scheme, "http") == 0 || strcmp(scheme, "https") == 0);
    curl_free(scheme);
    return web;
}

static int check_url(const char *flag, const char *text, struct goblin_error *error)
{
    int rc = GOBLIN_OK;
    CURLU *url = curl_url();
    if (url == NULL) {
        return -ENOMEM;
    }
    if (curl_url_set(url, CURLUPART_URL, text, 0) != CURLUE_OK || !has_http_scheme(url)) {
        rc = gb_explain_option(error, "%s %.200s: expected http://HOST[:PORT][/PATH] or https://…",
                               flag, text);
    } else if (has_part(url, CURLUPART_QUERY) || has_part(url, CURLUPART_FRAGMENT)) {
        rc = gb_explain_option(
            error, "%s %.200s: the URL may have a path, but no query or fragment", flag, text);
    }
    curl_url_cleanup(url);
    return rc;
}

static int check_proxy(const struct gb_origin_options *options, struct goblin_error *error)
{
    if (!options->proxy && (options->preserve_host || options->bypass_cookie_count > 0)) {
        return gb_explain_option(error, "%s needs --proxy",
                                 options->preserve_host ? "--preserve-host" : "--bypass-cookie");
    }
    if (options->proxy && options->redirects > 0) {
        return gb_explain_option(error, "--origin-redirects: --proxy passes redirects on");
    }
    for (unsigned i = 0; i < options->bypass_cookie_count; i++) {
        const char *name = options->bypass_cookies[i];
        const char *problem = gb_path_rules_diagnose_cookie(name);
        if (problem != NULL) {
            return gb_explain_option(error, "--bypass-cookie %.200s: %s", name, problem);
        }
    }
    return GOBLIN_OK;
}

static int check_trusted(const struct gb_origin_options *options, struct goblin_error *error)
{
    if (!options->proxy && options->trusted_proxy_count > 0) {
        return gb_explain_option(error, "--trusted-proxy needs --proxy");
    }
    for (unsigned i = 0; i < options->trusted_proxy_count; i++) {
        struct gb_cidr range;
        if (!gb_cidr_parse(&range, gb_http_text_of(options->trusted_proxies[i]))) {
            return gb_explain_option(error,
                                     "--trusted-proxy %.200s: expected ADDRESS[/BITS] or unix",
                                     options->trusted_proxies[i]);
        }
    }
    return GOBLIN_OK;
}

static int check_s3(const struct gb_origin_options *options, struct goblin_error *error)
{
    const char *host = strstr(options->url, "://");
    const char *rest = host != NULL ? host + 3 + strcspn(host + 3, "/@") : options->url;
    if (rest[strspn(rest, "/")] != '\0') {
        return gb_explain_option(
            error, "--s3: expected http[s]://HOST[:PORT], without a user or a bucket");
    }
    if (options->preserve_host || options->bypass_cookie_count > 0) {
        return gb_explain_option(error, "%s cannot be used with --s3",
                                 options->preserve_host ? "--preserve-host" : "--bypass-cookie");
    }
    for (unsigned i = 0; i < options->s3_domains.count; i++) {
        if (!gb_s3_host_is_domain(options->s3_domains.names[i])) {
            return gb_explain_option(error,
                                     "--s3-domain %.200s: expected a host name without a port",
                                     options->s3_domains.names[i]);
        }
    }
    /* The keys are loaded only to validate them. */
    struct gb_s3_keys *keys = NULL;
    int rc = gb_s3_keys_load(&keys, error);
    gb_s3_keys_unref(keys);
    if (rc < 0) {
        return GOBLIN_EOPTION;
    }
    return check_url("--s3", options->url, error);
}

int gb_origin_check(const struct gb_origin_options *options, struct goblin_error *error)
{
    int rc = check_proxy(options, error);
    if (rc >= 0) {
        rc = check_trusted(options, error);
    }
    if (rc >= 0) {
        rc = gb_origin_path_rules_check(options, error);
    }
    if (rc >= 0 && options->moved_from != NULL) {
        if (options->url == NULL) {
            rc = gb_explain_option(error, "--origin-moved-from needs --proxy or --origin");
        } else {
            rc = check_url("--origin-moved-from", options->moved_from, error);
        }
    }
    if (rc < 0 || options->url == NULL) {
        return rc;
    }
    if (options->s3) {
        rc = check_s3(options, error);
    } else {
        rc = check_url(options->proxy ? "--proxy" : "--origin", options->url, error);
    }
    if (rc >= 0 && options->ca_file != NULL && access(options->ca_file, R_OK) != 0) {
        rc = gb_explain_option(error, "--origin-ca %.200s: the file cannot be read",
                               options->ca_file);
    }
    return rc;
}

/* Copies the options with their defaults applied, parses them, and draws the server's random
 * name. */
static int apply_options(struct gb_origin *origin, const struct gb_origin_options *options)
{
    origin->options = *options;
    if (options->timeout_ms == 0) {
        origin->options.timeout_ms = TIMEOUT_MS;
    }
    if (options->write_timeout_ms == 0) {
        origin->options.write_timeout_ms = options->s3 && options->timeout_ms == 0
                                               ? S3_WRITE_TIMEOUT_MS
                                               : origin->options.timeout_ms;
    }
    if (options->object_bytes == 0) {
        origin->options.object_bytes = GB_GIB;
    }
    if (options->paged_object_bytes == 0 || options->paged_object_bytes > INT64_MAX) {
        origin->options.paged_object_bytes = INT64_MAX;
    }
    if (options->streams == 0) {
        origin->options.streams = STREAMS;
    }
    origin->base = strdup(options->url);
    origin->trusted = calloc(options->trusted_proxy_count + 1, sizeof(*origin->trusted));
    if (origin->base == NULL || origin->trusted == NULL) {
        return -ENOMEM;
    }
    for (unsigned i = 0; i < options->trusted_proxy_count; i++) {
        (void)gb_cidr_parse(&origin->trusted[i], gb_http_text_of(options->trusted_proxies[i]));
    }
    size_t len = strlen(origin->base);
    while (len > 0 && origin->base[len - 1] == '/') {
        origin->base[--len] = '\0';
    }
    origin->path = gb_origin_url_path(gb_origin_base(origin));
    uint64_t random = 0;
    if (getrandom(&random, sizeof(random), 0) != (ssize_t)sizeof(random)) {
        return -errno;
    }
    (void)snprintf(origin->name, sizeof(origin->name), "goblin-%016" PRIx64, random);
    return GOBLIN_OK;
}

int gb_origin_create(struct gb_origin **out, const struct gb_origin_options *options,
                     unsigned loops, struct goblin_error *error)
{
    /* This must precede every other libcurl call. Its state is kept until the process exits. */
    if (gb_origin_head_reservation_init_curl() != CURLE_OK) {
        return -ENOMEM;
    }
    int rc = gb_origin_check(options, error);
    if (rc < 0) {
        return rc;
    }
    struct gb_origin *origin = calloc(1, sizeof(*origin));
    if (origin == NULL) {
        return -ENOMEM;
    }
    (void)pthread_mutex_init(&origin->lock, NULL);
    (void)pthread_mutex_init(&origin->downloads.lock, NULL);
    (void)pthread_mutex_init(&origin->share.lock, NULL);
    atomic_init(&origin->stamp, 1);
    origin->loop_count = loops;
    origin->loops = calloc(loops, sizeof(struct gb_origin_loop *));
    if (origin->loops == NULL) {
        rc = -ENOMEM;
    } else {
        rc = apply_options(origin, options);
    }
    if (rc < 0) {
        gb_origin_destroy(origin);
        return rc;
    }
    if (origin->options.page_bytes > 0) {
        gb_mapping_limit_heaps(loops + 1); /* workers store the pages */
    }
    *out = origin;
    return GOBLIN_OK;
}

void gb_origin_destroy(struct gb_origin *origin)
{
    if (origin == NULL) {
        return;
    }
    (void)pthread_mutex_destroy(&origin->lock);
    (void)pthread_mutex_destroy(&origin->downloads.lock);
    (void)pthread_mutex_destroy(&origin->share.lock);
    free(origin->loops);
    free(origin->base);
    free(origin->trusted);
    free(origin);
}

bool gb_origin_trusts(const struct gb_origin *origin, struct gb_http_text address)
{
    struct gb_cidr peer;
    if (origin->options.trusted_proxy_count == 0 || !gb_cidr_parse(&peer, address)) {
        return false;
    }
    for (unsigned i = 0; i < origin->options.trusted_proxy_count; i++) {
        if (gb_cidr_contains(&origin->trusted[i], &peer)) {
            return true;
        }
    }
    return false;
}

bool gb_origin_writes_scheme(const struct gb_origin_options *options)
{
    return options->preserve_host || options->trusted_proxy_count > 0;
}

const char *gb_origin_name(const struct gb_origin *origin)
{
    return origin->name;
}

bool gb_origin_is_proxy(const struct gb_origin *origin)
{
    return origin != NULL && origin->options.proxy;
}

const struct gb_origin_options *gb_origin_options(const struct gb_origin *origin)
{
    return &origin->options;
}

struct gb_http_text gb_origin_base(const struct gb_origin *origin)
{
    return gb_http_text_of(origin->base);
}

struct gb_http_text gb_origin_path(const struct gb_origin *origin)
{
    return origin->path;
}

void gb_origin_count(const struct gb_origin *origin, uint64_t *running, uint64_t *waiting)
{
    *running = *waiting = 0;
    for (unsigned i = 0; origin != NULL && i < origin->loop_count; i++) {
        *running += atomic_load_explicit(&origin->share.loops[i].running, memory_order_relaxed);
        *waiting += atomic_load_explicit(&origin->share.loops[i].waiting, memory_order_relaxed);
    }
}

uint64_t gb_origin_reserve_store(struct gb_origin *origin, const struct gb_loop *loop,
                                 uint64_t bytes)
{
    const uint64_t limit = loop->context->disk_bytes / 4;
    uint64_t reserved = atomic_load(&origin->reserved_bytes);
    while (!atomic_compare_exchange_weak(&origin->reserved_bytes, &reserved,
                                         reserved + gb_min(bytes, limit - reserved))) {
    }
    return gb_min(bytes, limit - reserved);
}

void gb_origin_release_store(struct gb_origin *origin, uint64_t bytes)
{
    (void)atomic_fetch_sub(&origin->reserved_bytes, bytes);
}

/* ---- the table of fills --------------------------------------------------------------------- */

uint64_t gb_origin_hash(struct goblin_slice key)
{
    const unsigned char *bytes = key.data;
    uint64_t hash = key.len;
    for (size_t i = 0; i < key.len; i += 8) {
        uint64_t word = 0;
        memcpy(&word, bytes + i, gb_min(8, key.len - i));
        hash = gb_rng_mix(hash ^ word);
    }
    return hash;
}

struct gb_origin_fill **gb_origin_bucket(struct gb_origin *origin, struct goblin_slice base)
{
    return &origin->buckets[gb_origin_hash(base) % GB_ORIGIN_BUCKETS];
}

uint64_t gb_origin_epoch(struct gb_origin *origin, struct goblin_slice base)
{
    return atomic_load(&origin->epochs[gb_origin_hash(base) % GB_ORIGIN_BUCKETS]);
}

uint64_t gb_origin_stamp(const struct gb_origin *origin)
{
    return atomic_load_explicit(&origin->stamp, memory_order_acquire);
}

bool gb_origin_has_responded(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->lock);
    bool responded = fill->audience.state == GB_ORIGIN_RESPONDED;
    (void)pthread_mutex_unlock(&fill->lock);
    return responded;
}

/*
 * Returns a fill of the same key that the request may join, or NULL. The caller holds the table's
 * lock.
 *
 * A request does not wait for a response that it probably cannot use: because it has no-cache, or
 * because the key's last response was not shared. It still joins a fill whose headers have arrived,
 * since that costs no wait and the response may be worth validating once it is stored.
 */
static struct gb_origin_fill *find_locked(struct gb_origin *origin,
                                          const struct gb_origin_fetch_args *args)
{
    GB_ASSERT_LOCKED(&origin->lock);
    bool may_wait =
        !args->control.no_cache && !gb_origin_is_unshared(origin, args->key, args->with_cookie);
    struct gb_origin_fill *fill = *gb_origin_bucket(origin, args->base);
    while (fill != NULL && (fill->entry.listing != GB_ORIGIN_LISTED_SHARED ||
                            fill->request.key.len != args->key.len ||
                            memcmp(fill->request.key.data, args->key.data, args->key.len) != 0 ||
                            !(may_wait || gb_origin_has_responded(fill)))) {
        fill = fill->entry.chain;
    }
    return fill;
}

void gb_origin_unshare_locked(struct gb_origin_fill *fill)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
    if (fill->entry.listing == GB_ORIGIN_LISTED_SHARED) {
        fill->entry.listing = GB_ORIGIN_LISTED_PRIVATE;
    }
}

void gb_origin_unshare(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    gb_origin_unshare_locked(fill);
    (void)pthread_mutex_unlock(&fill->origin->lock);
}

static bool is_match(struct goblin_slice base, struct goblin_slice key, enum gb_origin_match match)
{
    const char *text = base.data;
    size_t start = 0;
    if (match == GB_ORIGIN_MATCH_TARGET || match == GB_ORIGIN_MATCH_TARGET_PREFIX) {
        start = gb_origin_site_len((struct gb_http_text){text, base.len});
    }
    const size_t end = start + key.len;
    if (end > base.len || (key.len > 0 && memcmp(text + start, key.data, key.len) != 0)) {
        return false;
    }
    return end == base.len || match == GB_ORIGIN_MATCH_PREFIX ||
           match == GB_ORIGIN_MATCH_TARGET_PREFIX;
}

bool gb_origin_invalidate_fills(struct gb_origin *origin, struct goblin_slice key,
                                enum gb_origin_match match, struct gb_origin_cutoff *cutoff)
{
    /* Only a whole key selects a bucket. */
    const bool exact = match == GB_ORIGIN_MATCH_KEY;
    struct gb_origin_fill **bucket = exact ? gb_origin_bucket(origin, key) : origin->buckets;
    struct gb_origin_fill **end = exact ? bucket + 1 : bucket + GB_ORIGIN_BUCKETS;
    bool must_wait = false;
    (void)pthread_mutex_lock(&origin->lock);
    if (cutoff->first_later == 0) {
        cutoff->first_later = origin->entered + 1;
    }
    for (; bucket < end; bucket++) {
        (void)atomic_fetch_add(&origin->epochs[bucket - origin->buckets], 1);
        for (struct gb_origin_fill *fill = *bucket; fill != NULL; fill = fill->entry.chain) {
            if (is_match(fill->request.base, key, match)) {
                gb_origin_unshare_locked(fill);
                atomic_store(&fill->entry.invalidated, true);
                /* Wait for a commit, and for other writes only of fills older than the purge. */
                must_wait = must_wait || fill->entry.claim == GB_ORIGIN_CLAIM_COMMIT ||
                            (fill->entry.claim == GB_ORIGIN_CLAIM_WRITE &&
                             fill->entry.number < cutoff->first_later);
            }
        }
    }
    (void)pthread_mutex_unlock(&origin->lock);
    return must_wait;
}

/* Returns the hash under which origin->unshared lists a key. Requests with cookies are listed
 * separately, because they may get other responses than those without. */
static uint64_t unshared_hash(struct goblin_slice key, bool with_cookie)
{
    const uint64_t hash = gb_origin_hash(key);
    return with_cookie ? hash ^ 1 : hash;
}

void gb_origin_note_sharing(struct gb_origin_fill *fill, bool shared)
{
    uint64_t hash = unshared_hash(fill->request.key, fill->request.with_cookie);
    _Atomic uint64_t *slot = &fill->origin->unshared[hash % GB_ORIGIN_BUCKETS];
    /* Clear the slot only if it lists this key. */
    if (!shared || atomic_load(slot) == hash) {
        atomic_store(slot, shared ? 0 : hash);
    }
}

bool gb_origin_is_unshared(struct gb_origin *origin, struct goblin_slice key, bool with_cookie)
{
    uint64_t hash = unshared_hash(key, with_cookie);
    return atomic_load(&origin->unshared[hash % GB_ORIGIN_BUCKETS]) == hash;
}

static void insert_locked(struct gb_origin_fill *fill, bool shared)
{
    GB_ASSERT_LOCKED(&fill->origin->lock);
    GB_DEV_ASSERT(fill->entry.listing == GB_ORIGIN_UNLISTED);
    struct gb_origin_fill **bucket = gb_origin_bucket(fill->origin, fill->request.base);
    fill->entry.listing = shared ? GB_ORIGIN_LISTED_SHARED : GB_ORIGIN_LISTED_PRIVATE;
    fill->entry.number = ++fill->origin->entered;
    fill->entry.chain = *bucket;
    *bucket = fill;
    gb_origin_ref(fill);
}

void gb_origin_enter_table(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->origin->lock);
    insert_locked(fill, false);
    (void)pthread_mutex_unlock(&fill->origin->lock);
}

void gb_origin_leave_table(struct gb_origin_fill *fill)
{
    struct gb_origin *origin = fill->origin;
    (void)pthread_mutex_lock(&origin->lock);
    bool was_listed = fill->entry.listing != GB_ORIGIN_UNLISTED;
    if (was_listed) {
        const struct goblin_slice base = fill->request.base;
        struct gb_origin_fill **link = gb_origin_bucket(origin, base);
        if (fill->entry.claim >= GB_ORIGIN_CLAIM_WRITE) {
            origin->stamps[link - origin->buckets] = atomic_fetch_add(&origin->stamp, 1) + 1;
        }
        while (*link != fill) {
            link = &(*link)->entry.chain;
        }
        *link = fill->entry.chain;
        fill->entry.listing = GB_ORIGIN_UNLISTED;
    }
    (void)pthread_mutex_unlock(&origin->lock);
    if (was_listed) {
        gb_origin_unref(fill, fill->loop);
    }
}

void gb_origin_ref(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(atomic_load(&fill->refs) > 0);
    (void)atomic_fetch_add_explicit(&fill->refs, 1, memory_order_relaxed);
}

void gb_origin_unref(struct gb_origin_fill *fill, struct gb_loop *loop)
{
    /* Release and acquire, so that the thread which frees the fill sees the writes of all
     * others. */
    if (atomic_fetch_sub_explicit(&fill->refs, 1, memory_order_acq_rel) == 1) {
        GB_DEV_ASSERT(fill->phase == GB_ORIGIN_PHASE_FINISHED && fill->updates == 0);
        GB_DEV_ASSERT(fill->entry.listing == GB_ORIGIN_UNLISTED &&
                      fill->audience.followers == NULL);
        gb_origin_fill_free(fill, loop);
    }
}

/* Returns a page fill that will deliver the missing pages, or NULL. The caller holds the table's
 * lock. */
static struct gb_origin_fill *find_page_fill_locked(struct gb_origin *origin,
                                                    const struct gb_origin_fetch_args *args,
                                                    uint64_t record_id)
{
    struct gb_origin_fill *fill = *gb_origin_bucket(origin, args->base);
    while (fill != NULL && (gb_origin_is_invalidated(fill) ||
                            !gb_page_fill_may_join(fill, record_id, args->pages.missing))) {
        fill = fill->entry.chain;
    }
    return fill;
}

/*
 * Sets *out to a fill that the request can join, or to NULL. The caller holds the table's lock.
 * Errors: -EEXIST, as for gb_origin_follow.
 *
 * A fill leaves the table, and a page fill its page, only after the put. So bytes that were being
 * fetched during the caller's lookup are now either in a fill or in the store.
 */
static int find_shared_locked(struct gb_origin_loop *home, const struct gb_origin_fetch_args *args,
                              struct gb_origin_fill **out)
{
    struct gb_origin *origin = home->origin;
    if (args->role != GB_ORIGIN_ROLE_PAGES) {
        const size_t bucket = (size_t)(gb_origin_bucket(origin, args->base) - origin->buckets);
        *out = find_locked(origin, args);
        return *out == NULL && args->stamp != 0 && origin->stamps[bucket] > args->stamp ? -EEXIST
                                                                                        : GOBLIN_OK;
    }
    struct gb_origin_kept old;
    gb_origin_kept_read(&old, args->meta.data, args->meta.len, 0);
    const uint64_t page = args->pages.missing.first / old.record.page_bytes;
    *out = find_page_fill_locked(origin, args, old.record.id);
    return *out == NULL && gb_origin_paging_find(home->loop, &old.record, page, NULL) ? -EEXIST
                                                                                      : GOBLIN_OK;
}

/*
 * Finds a fill to join or creates one, and adds a follower to it. Both happen under the table's
 * lock, so that the request which created a fill is its first follower.
 *
 * If there is no memory for the follower, *follower is NULL although the result is GOBLIN_OK. The
 * caller then has no reference of its own, and may use *out only if the fill is new.
 */
static int find_or_create(struct gb_origin_loop *home, const struct gb_origin_fetch_args *args,
                          struct gb_origin_fill **out, struct gb_origin_follower **follower,
                          bool *is_new)
{
    struct gb_origin *origin = home->origin;
    struct gb_origin_fill *fill = NULL;
    (void)pthread_mutex_lock(&origin->lock);
    int rc = args->unshared ? GOBLIN_OK : find_shared_locked(home, args, &fill);
    *is_new = fill == NULL;
    if (rc >= 0 && fill == NULL) {
        rc = gb_origin_fill_admit(&fill, home, args);
        /* A request that is only forwarded stores nothing, so it is not listed. */
        if (rc >= 0 && args->method == NULL) {
            insert_locked(fill, !args->unshared && args->role != GB_ORIGIN_ROLE_PAGES);
        }
    }
    if (rc >= 0) {
        *follower = gb_origin_follower_create(fill, home->loop);
    } else {
        *follower = NULL;
    }
    if (*follower != NULL) {
        gb_origin_ref(fill);
    }
    (void)pthread_mutex_unlock(&origin->lock);
    *out = fill;
    return rc;
}

int gb_origin_follow(struct gb_origin *origin, struct gb_loop *loop,
                     const struct gb_origin_fetch_args *args, struct gb_origin_follower **out)
{
    struct gb_origin_loop *home = origin->loops[loop->number];
    struct gb_origin_fill *fill = NULL;
    bool is_new = false;
    if (home == NULL) {
        return GOBLIN_ECLOSED;
    }
    struct gb_origin_follower *follower = NULL;
    int rc = GOBLIN_OK;
    if (args->queue_entry != NULL) {
        rc = gb_origin_queue_admit_client(&home->queue, args->queue_entry);
    }
    if (rc >= 0) {
        rc = find_or_create(home, args, &fill, &follower, &is_new);
    }
    if (rc < 0) {
        return rc;
    }
    /* If a new fill cannot start, its follower sees GB_ORIGIN_FAILED. */
    if (is_new) {
        if (follower != NULL) {
            rc = gb_origin_fill_start(fill, args);
        } else {
            rc = -ENOMEM;
        }
        if (rc < 0) {
            gb_origin_fill_abort(fill, rc);
        }
    } else if (args->queue_entry != NULL) {
        gb_origin_queue_entry_cancel(args->queue_entry);
        gb_metrics_add(loop->metrics, GB_METRICS_origin_collapsed, 1);
    }
    if (follower == NULL) {
        return -ENOMEM;
    }
    *out = follower;
    return GOBLIN_OK;
}
