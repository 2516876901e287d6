/*
 * Handles a cacheable GET or HEAD of an S3 object. http_s3_read.h describes the method. read_step,
 * at the end, calls one function for each phase.
 */
#include "server/http/proxy/http_s3_read.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_page_fills.h"
#include "server/http/proxy/http_s3_copy.h"
#include "server/http/proxy/http_s3_rules.h"
#include "server/http/proxy/http_s3_versions.h"
#include "server/origin/origin_grant.h"

#define FETCHES_MAX 4u /* fills that a request joins or starts before it is forwarded */

/* A range is *far* if it begins more than this beyond the bytes that a fill of the whole object has
 * received. A far range of at most this length is forwarded at once. */
#define NEAR_BYTES GB_MIB
#define WAIT_MS    5000 /* how long a longer far range waits for the fill to come near */
#define POLL_MS    50

/* SDKs download smaller objects with one request. */
#define MULTIPART_MIN_BYTES (5 * GB_MIB)

enum s3_read_phase {
    PHASE_START,
    PHASE_MARKER,       /* looking up the marker */
    PHASE_STORED_GRANT, /* looking up this reader's stored grant */
    PHASE_HEAD,         /* requesting a grant from the origin by HEAD */
    PHASE_FIRST_BYTE,   /* requesting a grant by a GET of one byte, if a HEAD does not suffice */
    PHASE_STORING,      /* storing the marker and the grant; `after_storing` follows */
    PHASE_GRANTED,      /* evaluating the client's conditions against the grant */
    PHASE_COPY,         /* looking up the copy */
    PHASE_FETCH,        /* starting or joining a fill, and waiting for its response */
    PHASE_FETCHED,      /* the fill has the grant's version */
    PHASE_SERVE,
};

enum grant_source {
    GRANT_NONE,
    GRANT_STORED,
    GRANT_ORIGIN,
};

/* The state of one read. If the request ends during PHASE_STORING, on_stored frees it. */
struct gb_http_s3_read {
    struct gb_http_conn *conn; /* NULL: the request has ended */
    enum s3_read_phase phase;
    enum s3_read_phase after_storing;
    struct gb_origin_marker marker;
    uint64_t epoch; /* gb_origin_grant_epoch before the marker was read */
    struct gb_origin_grant grant;
    enum grant_source source;
    size_t copies_tried; /* see gb_http_s3_copy_find */
    unsigned fetches;
    int64_t waited_ms; /* time spent waiting for a fill to come near the range */
    /* Digest that names this reader's grant; empty without --s3-ttl. */
    struct gb_origin_variant reader;
    char if_match[GB_HTTP_ETAG_BYTES]; /* quoted copies of tags that came without quotes */
    char if_none_match[GB_HTTP_ETAG_BYTES];
};

/* Changes the phase. The session calls the step again at once, unless the request is suspended. */
static enum gb_http_outcome enter_phase(struct gb_http_s3_read *read, enum s3_read_phase phase)
{
    read->phase = phase;
    return GB_HTTP_PENDING;
}

static enum gb_http_outcome suspend(struct gb_http_conn *conn)
{
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}

static struct goblin_slice base_key(const struct gb_http_conn *conn)
{
    return (struct goblin_slice){conn->request.key, conn->request.origin->base_len};
}

/* Returns whether the request has a versionId. */
static bool names_version(const struct gb_http_conn *conn)
{
    return gb_http_s3_rules_name_version(gb_http_s3_query(conn->request.s3));
}

static struct gb_http_text reader_of(const struct gb_http_s3_read *read)
{
    return (struct gb_http_text){read->reader.bytes, read->reader.len};
}

static struct goblin_slice meta_of(const struct gb_http_object *object)
{
    return (struct goblin_slice){object->meta, object->info.meta_len};
}

/* ---- requesting a grant --------------------------------------------------------------------- */

/* Sends an unshared request for a grant: a HEAD for PHASE_HEAD, which drops any previous grant, or
 * a GET of the first byte for PHASE_FIRST_BYTE. */
static enum gb_http_outcome request_grant(struct gb_http_s3_read *read, enum s3_read_phase phase)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    char range[GB_HTTP_PAGE_FILLS_RANGE_MAX];
    struct gb_origin_fetch_args args = {
        .key = base_key(conn), .base = base_key(conn), .unshared = true, .unstored = true};
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (phase == PHASE_HEAD) {
        args.role = GB_ORIGIN_ROLE_HEAD;
        gb_origin_grant_clear(&read->grant);
        read->source = GRANT_NONE;
    } else {
        args.range = gb_http_page_fills_range(range, (struct gb_origin_span){0, 1});
    }
    origin->status.forward = read->marker.revision != 0 ? "stale" : "uri-miss";
    gb_http_origin_leave(origin);
    int rc = gb_http_origin_fetch(conn, &args, &origin->follower);
    read->phase = phase;
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    return GB_HTTP_PENDING;
}

static void on_stored(void *arg)
{
    struct gb_http_s3_read *read = arg;
    GB_DEV_ASSERT(read->phase == PHASE_STORING);
    if (read->conn == NULL) {
        free(read);
        return;
    }
    read->phase = read->after_storing;
    gb_http_resume(read->conn);
}

/* Stores the new grant and lists its version in the marker, then continues with phase `next`.
 * The response waits for these writes, so that the client's next request cannot find an outdated
 * grant. */
static enum gb_http_outcome store_grant(struct gb_http_s3_read *read, enum s3_read_phase next)
{
    GB_DEV_ASSERT(read->grant.meta != NULL);
    struct gb_http_conn *conn = read->conn;
    const struct gb_origin_grant_update update = {
        .key = base_key(conn),
        .grant = &read->grant,
        .marker = &read->marker,
        .epoch = read->epoch,
        .reader = reader_of(read),
        .is_current = !names_version(conn),
        .done = on_stored,
        .arg = read,
    };
    read->source = GRANT_ORIGIN;
    read->after_storing = next;
    /* A HEAD without --s3-ttl has no grant to store, and creates no marker. */
    if (conn->request.method == GB_HTTP_HEAD && read->reader.len == 0 &&
        read->marker.revision == 0) {
        return enter_phase(read, next);
    }
    int rc = gb_origin_grant_store(conn->http->origin, conn->http->loop, &update);
    return enter_phase(read, rc == GB_PENDING ? PHASE_STORING : next);
}

/* Returns whether the follower's response is a 200 or 206 that identifies a version. */
static bool has_version(const struct gb_origin_follower *follower)
{
    const int status = gb_origin_head(follower)->cache.status;
    return (status == 200 || status == 206) && gb_origin_facts(follower).variant.len > 0;
}

/* Makes the follower's response the request's grant, with the GB_ORIGIN_GRANT_ flags in `scope`.
 * Returns false if memory is short. */
static bool set_grant(struct gb_http_s3_read *read, unsigned scope)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    uint64_t size = facts.role == GB_ORIGIN_ROLE_PAGE_FILL
                        ? facts.record.size
                        : gb_origin_match_head(head, facts.variant).size;
    gb_http_origin_keep_cookies(origin);
    if (!gb_origin_grant_from_head(&read->grant, read->conn->http->origin, head, facts.variant,
                                   size)) {
        return false;
    }
    read->grant.scope = scope;
    return true;
}

/* Handles the response to the HEAD. If it yields no grant, a client's HEAD gets that response. A
 * client's GET tries the first byte, because the refusal of a HEAD has no body with an error
 * code. */
static enum gb_http_outcome handle_head_response(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const struct gb_origin_head *head = gb_origin_head(conn->request.origin->follower);
    const bool is_get = conn->request.method == GB_HTTP_GET;
    if (!has_version(conn->request.origin->follower)) {
        if (is_get) {
            return request_grant(read, PHASE_FIRST_BYTE);
        }
        return gb_http_origin_respond(conn);
    }
    const bool suffices = gb_http_s3_rules_head_suffices(head->lines);
    if (!set_grant(read, GB_ORIGIN_GRANT_CHECKSUMS | (suffices ? GB_ORIGIN_GRANT_READ : 0))) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (is_get && !suffices) {
        return request_grant(read, PHASE_FIRST_BYTE);
    }
    gb_http_origin_leave(conn->request.origin);
    return store_grant(read, PHASE_GRANTED);
}

/* Handles the response to the GET of the first byte, which proves the right to read. If the HEAD
 * has shown the same version, its headers are kept, since they have the checksums. */
static enum gb_http_outcome handle_first_byte(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_origin_follower *follower = conn->request.origin->follower;
    const int status = gb_origin_head(follower)->cache.status;
    /* An error also applies to the client's request. A success or a 416 concerns only one byte. */
    if (!has_version(follower)) {
        if (status < 300 || status == 416) {
            return gb_http_origin_forward(conn);
        }
        return gb_http_origin_respond(conn);
    }
    if (!gb_http_text_equal(read->grant.kept.variant, gb_origin_facts(follower).variant) &&
        !set_grant(read, 0)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    read->grant.scope |= GB_ORIGIN_GRANT_READ;
    gb_http_origin_leave(conn->request.origin);
    return store_grant(read, PHASE_GRANTED);
}

static enum gb_http_outcome await_grant(struct gb_http_s3_read *read)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    if (origin->follower == NULL) { /* the request has waited for admission */
        return request_grant(read, read->phase);
    }
    switch (gb_origin_state(origin->follower)) {
    case GB_ORIGIN_REQUESTING:
        return suspend(read->conn);
    case GB_ORIGIN_RESPONDED:
        origin->status.forward_status = gb_origin_head(origin->follower)->cache.status;
        if (read->phase == PHASE_HEAD) {
            return handle_head_response(read);
        }
        return handle_first_byte(read);
    default:
        return gb_http_origin_respond_failure(read->conn);
    }
}

/* ---- the marker and a stored grant --------------------------------------------------------- */

/* Drops the results of any earlier attempt, and prepares the lookup of the marker. */
static enum gb_http_outcome start_read(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    if (!gb_http_origin_discard_lookup(conn)) {
        return GB_HTTP_PENDING;
    }
    gb_http_origin_leave(conn->request.origin);
    gb_origin_grant_clear(&read->grant);
    read->source = GRANT_NONE;
    read->copies_tried = 0; /* it refers to the previous marker */
    read->epoch = gb_origin_grant_epoch(conn->http->origin, base_key(conn));
    conn->request.origin->stamp = gb_origin_stamp(conn->http->origin);
    conn->request.key_len = conn->request.origin->base_len;
    return enter_phase(read, PHASE_MARKER);
}

static bool is_suffix(struct gb_http_text range)
{
    return range.len > 0 && memmem(range.at, range.len, "=-", 2) != NULL;
}

/* Continues without a stored grant. A cold read fetches at once, and that response is its grant. A
 * HEAD comes first if the request may need no bytes from the origin, or needs the object's size to
 * find the page of a suffix range. */
static enum gb_http_outcome consult_origin(struct gb_http_s3_read *read)
{
    const struct gb_http_request *request = &read->conn->request;
    gb_origin_grant_clear(&read->grant);
    read->source = GRANT_NONE;
    if (request->method == GB_HTTP_HEAD || gb_http_s3_copy_may_exist(read->conn, &read->marker) ||
        is_suffix(request->fields.range) || request->fields.conditions.if_none_match.at != NULL ||
        request->fields.conditions.if_modified_since.at != NULL) {
        return request_grant(read, PHASE_HEAD);
    }
    if (read->marker.count == 1) { /* the request's key is now that of the missing copy */
        gb_http_count_lookup(read->conn);
    }
    return enter_phase(read, PHASE_FETCH);
}

/* Reads the marker. Continues with the stored grant if there may be one, and otherwise with the
 * origin. */
static enum gb_http_outcome find_marker(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const struct gb_http_lookup *look = &conn->request.lookup;
    if (!gb_http_lookup(conn, false)) {
        return suspend(conn);
    }
    if (look->result == GOBLIN_MISS) {
        gb_http_count_lookup(conn);
    }
    gb_origin_grant_read_marker(&read->marker,
                                look->result == GOBLIN_OK ? &look->object.info : NULL,
                                meta_of(&look->object));
    if (!gb_http_origin_discard_lookup(conn)) {
        return GB_HTTP_PENDING;
    }
    if (read->marker.revision == 0 || read->reader.len == 0 ||
        conn->request.origin->paging == GB_HTTP_PAGING_RESTARTED) {
        return consult_origin(read);
    }
    conn->request.key_len =
        gb_origin_grant_key(conn->request.key, base_key(conn).len, read->reader.bytes);
    return enter_phase(read, PHASE_STORED_GRANT);
}

/* Returns whether the stored grant is fresh enough and has the scope that the request needs. */
static bool covers_request(const struct gb_http_s3_read *read)
{
    const struct gb_http_request *request = &read->conn->request;
    unsigned needed = request->method == GB_HTTP_GET ? GB_ORIGIN_GRANT_READ : 0;
    if (request->fields.range.at == NULL &&
        gb_http_s3_rules_want_checksums(request->origin->headers.lines,
                                        gb_http_s3_query(request->s3))) {
        needed |= GB_ORIGIN_GRANT_CHECKSUMS;
    }
    return (read->grant.scope & needed) == needed &&
           gb_cache_control_use(&read->grant.kept.cache, &request->fields.cache_control,
                                read->conn->http->loop->wall_ms / 1000) == GB_CACHE_FRESH;
}

/* Reads this reader's stored grant, and consults the origin unless the grant covers the request. */
static enum gb_http_outcome find_grant(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    if (!gb_http_lookup(conn, false)) {
        return suspend(conn);
    }
    const struct gb_origin_grant_owner owner = {reader_of(read), read->marker.revision};
    bool found = conn->request.lookup.result == GOBLIN_OK &&
                 gb_origin_grant_from_store(&read->grant, conn->http->origin,
                                            meta_of(&conn->request.lookup.object), owner) &&
                 covers_request(read);
    if (!gb_http_origin_discard_lookup(conn)) {
        return GB_HTTP_PENDING;
    }
    if (!found) {
        return consult_origin(read);
    }
    read->source = GRANT_STORED;
    return enter_phase(read, PHASE_GRANTED);
}

/* ---- with a grant -------------------------------------------------------------------------- */

static bool would_mix_versions(const struct gb_http_s3_read *read)
{
    return gb_http_s3_versions_would_mix(read->conn, read->grant.kept.variant);
}

/* Records that the reader has received the grant's version (http_s3_versions.h). */
static void track_download(const struct gb_http_s3_read *read)
{
    gb_http_s3_versions_track(read->conn, read->grant.kept.variant, read->grant.size,
                              read->source == GRANT_STORED ? GB_ORIGIN_DOWNLOAD_FROM_STORE
                                                           : GB_ORIGIN_DOWNLOAD_FROM_ORIGIN);
}

/* Responds from the grant alone if the response needs no bytes, as for a HEAD, a 304 or a 412.
 * Otherwise returns GB_HTTP_PENDING. */
static enum gb_http_outcome respond_without_copy(struct gb_http_s3_read *read)
{
    GB_DEV_ASSERT(read->source != GRANT_NONE);
    struct gb_http_conn *conn = read->conn;
    if (!gb_http_s3_copy_apply_grant(conn, &read->grant,
                                     (struct goblin_info){.size = read->grant.size}, NULL)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    const enum gb_http_outcome outcome = gb_http_origin_serve_without_body(conn);
    if (outcome == GB_HTTP_RESPONDED) {
        conn->request.fetched = read->source != GRANT_STORED;
        track_download(read);
        return GB_HTTP_RESPONDED;
    }
    return GB_HTTP_PENDING;
}

/* Evaluates the request against its grant. Responds if no bytes are needed, and otherwise continues
 * with the copy. */
static enum gb_http_outcome use_grant(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const bool is_head = conn->request.method == GB_HTTP_HEAD;
    GB_ASSERT(read->source != GRANT_NONE && (is_head || read->grant.scope & GB_ORIGIN_GRANT_READ));
    if (read->source == GRANT_STORED && gb_http_s3_copy_contradicts_grant(conn, &read->grant)) {
        return request_grant(read, PHASE_HEAD);
    }
    if (read->grant.size == 0 && conn->request.fields.range.at != NULL) {
        /* Origins differ on a suffix range of an empty object. */
        return gb_http_origin_forward(conn);
    }
    if (would_mix_versions(read)) {
        return gb_http_s3_versions_refuse(conn);
    }
    /* A HEAD of a large object may begin a download in ranges: see respond_head_if_complete. */
    bool may_start_download =
        is_head && read->source == GRANT_STORED && read->grant.size > MULTIPART_MIN_BYTES;
    if (!may_start_download) {
        const enum gb_http_outcome outcome = respond_without_copy(read);
        if (outcome == GB_HTTP_RESPONDED) {
            return GB_HTTP_RESPONDED;
        }
    }
    read->copies_tried = 0;
    if (read->grant.kept.cache.control.no_store) {
        return gb_http_origin_forward(conn);
    }
    return enter_phase(read, PHASE_COPY);
}

/* Responds to a HEAD from a stored grant only if the copy is complete, and otherwise requests a new
 * grant. The ranges that follow the HEAD would get the origin's current version for any missing
 * page, and that may not be the grant's version. */
static enum gb_http_outcome respond_head_if_complete(struct gb_http_s3_read *read, bool found)
{
    struct gb_http_conn *conn = read->conn;
    if (found && !gb_http_s3_copy_lacks_pages(conn)) {
        return respond_without_copy(read);
    }
    if (gb_http_origin_discard_lookup(conn)) {
        return request_grant(read, PHASE_HEAD);
    }
    return GB_HTTP_PENDING;
}

/* Looks up the copy of the grant's version, and continues by serving it or by fetching it. */
static enum gb_http_outcome find_copy(struct gb_http_s3_read *read)
{
    GB_DEV_ASSERT(read->source != GRANT_NONE);
    struct gb_http_conn *conn = read->conn;
    const struct gb_http_object *object = &conn->request.lookup.object;
    const enum gb_http_s3_copy_result result =
        gb_http_s3_copy_find(conn, &read->grant, &read->marker, &read->copies_tried);
    if (result == GB_HTTP_S3_COPY_PENDING) {
        return GB_HTTP_PENDING;
    }
    const bool found = result == GB_HTTP_S3_COPY_FOUND;
    if (conn->request.method == GB_HTTP_HEAD) {
        return respond_head_if_complete(read, found);
    }
    if (!found) {
        gb_http_count_lookup(conn);
        if (gb_http_origin_discard_lookup(conn)) {
            return enter_phase(read, PHASE_FETCH);
        }
        return GB_HTTP_PENDING;
    }
    const struct gb_origin_record record = object->kept.record;
    if (read->source == GRANT_ORIGIN) {
        gb_metrics_add(conn->http->loop->metrics, GB_METRICS_origin_revalidated, 1);
    }
    if (gb_http_s3_copy_apply_grant(conn, &read->grant, object->info, &record)) {
        return enter_phase(read, PHASE_SERVE);
    }
    return gb_http_respond_error(conn, -ENOMEM);
}

/* Responds with the request's object: the bytes of the copy and the headers of the grant. */
static enum gb_http_outcome serve_copy(struct gb_http_s3_read *read)
{
    GB_DEV_ASSERT(read->source != GRANT_NONE && (read->grant.scope & GB_ORIGIN_GRANT_READ) != 0);
    struct gb_http_conn *conn = read->conn;
    enum gb_http_outcome outcome = gb_http_origin_serve(conn);
    if (outcome == GB_HTTP_RESPONDED && conn->request.origin->use < GB_HTTP_CACHE_BYPASS) {
        track_download(read);
    }
    return outcome;
}

/* ---- fetching the bytes -------------------------------------------------------------------- */

/* Starts or joins a fill for the object, or for the pages of the client's range. Fills are
 * shared by object and query, whichever key signed them. The last allowed fetch is not shared.
 * Errors: as gb_http_origin_fetch. */
static int begin_fetch(struct gb_http_s3_read *read)
{
    GB_DEV_ASSERT(read->conn->request.method == GB_HTTP_GET && read->fetches < FETCHES_MAX);
    struct gb_http_conn *conn = read->conn;
    struct gb_http_request *request = &conn->request;
    const uint64_t page_bytes = gb_origin_options(conn->http->origin)->page_bytes;
    const struct gb_http_text query = gb_http_s3_query(request->s3);
    const uint64_t query_hash = gb_origin_hash((struct goblin_slice){query.at, query.len});
    char range[GB_HTTP_PAGE_FILLS_RANGE_MAX];
    struct gb_http_ranges ranges;
    struct gb_origin_fetch_args args = {.base = base_key(conn),
                                        .stamp = request->origin->stamp,
                                        .unshared = read->fetches + 1 == FETCHES_MAX};
    /* Fills are found by key, so a read of a versionId adds a hash of the query to its key. */
    if (names_version(conn)) {
        request->key_len = gb_origin_variant_key(request->key, args.base.len, &query_hash);
    } else {
        request->key_len = args.base.len;
    }
    args.key = (struct goblin_slice){request->key, request->key_len};
    args.role = page_bytes > 0 ? GB_ORIGIN_ROLE_GET : GB_ORIGIN_ROLE_UNPAGED;
    gb_cache_control_init(&args.control);
    uint64_t size = read->source != GRANT_NONE ? read->grant.size : INT64_MAX;
    if (page_bytes > 0 && size > page_bytes &&
        gb_http_range_resolve(request->fields.range, size, &ranges) == GB_HTTP_RANGE_PART) {
        const struct gb_origin_record pages = {.size = size, .page_bytes = page_bytes};
        const struct gb_origin_span span = {ranges.at[0].first,
                                            ranges.at[0].first + ranges.at[0].len};
        args.range = gb_http_page_fills_range(range, gb_http_page_fills_align(&pages, span));
    }
    int rc = gb_http_origin_fetch(conn, &args, &request->origin->follower);
    if (rc != -EAGAIN) { /* a request that waits for admission has fetched nothing */
        read->fetches++;
    }
    return rc;
}

/* Returns whether a 206 that has not become a page fill holds the client's range, and sets the
 * relay's offset. */
static bool has_range(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    struct gb_origin_span body;
    struct gb_http_ranges ranges;
    if (!gb_origin_head_read_range(head, &body.first, &body.end) ||
        head->length != body.end - body.first ||
        gb_http_range_resolve(conn->request.fields.range, gb_origin_head_whole_length(head),
                              &ranges) != GB_HTTP_RANGE_PART ||
        ranges.at[0].first < body.first || ranges.at[0].first + ranges.at[0].len > body.end ||
        !has_version(origin->follower)) {
        return false;
    }
    origin->relay.offset = body.first;
    return true;
}

/* Handles the response to the request's own fetch. That response is a grant, and is newer than any
 * grant that the request had. */
static enum gb_http_outcome handle_own_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    const int status = head->cache.status;
    if (status == 416 || head->partial || (status == 206 && !has_range(conn))) {
        return gb_http_origin_forward(conn);
    }
    if (!has_version(origin->follower)) {
        return gb_http_origin_respond(conn);
    }
    const bool is_whole = conn->request.fields.range.at == NULL || facts.range_ignored ||
                          gb_origin_options(conn->http->origin)->page_bytes == 0;
    if (!set_grant(read, GB_ORIGIN_GRANT_READ | (is_whole ? GB_ORIGIN_GRANT_CHECKSUMS : 0))) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    /* If another fill is already storing the same bytes, read them from that fill. */
    struct gb_origin_follower *duplicate = NULL;
    if (facts.yielded) {
        duplicate = gb_origin_follow_duplicate(origin->follower);
    }
    if (duplicate != NULL) {
        gb_http_origin_leave(origin);
        origin->follower = duplicate;
    }
    return store_grant(read, duplicate != NULL ? PHASE_FETCH : PHASE_FETCHED);
}

/* Waits for the fill's headers. Another reader's fill is used only if it carries the grant's
 * version; otherwise the copy is looked up again. */
static enum gb_http_outcome await_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    struct gb_origin_follower *follower = origin->follower;
    const enum gb_origin_state state = gb_origin_state(follower);
    if (state == GB_ORIGIN_REQUESTING) {
        return suspend(read->conn);
    }
    if (gb_origin_is_first(follower)) {
        if (state != GB_ORIGIN_RESPONDED) {
            return gb_http_origin_respond_failure(read->conn);
        }
        origin->status.forward_status = gb_origin_head(follower)->cache.status;
        return handle_own_fetch(read);
    }
    if (state == GB_ORIGIN_RESPONDED && gb_origin_head(follower)->cache.status == 200 &&
        gb_http_text_equal(gb_origin_facts(follower).variant, read->grant.kept.variant)) {
        return enter_phase(read, PHASE_FETCHED);
    }
    gb_http_origin_leave(origin);
    return enter_phase(read, PHASE_COPY);
}

/* Starts or joins a fill for the bytes, or continues to wait for its headers. */
static enum gb_http_outcome fetch_bytes(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->follower != NULL) {
        return await_fetch(read);
    }
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (read->fetches >= FETCHES_MAX) {
        return gb_http_origin_forward(conn);
    }
    origin->status.forward = "uri-miss";
    /* Prefer a fill that is already storing the grant's version. */
    if (read->source != GRANT_NONE && read->fetches == 0) {
        origin->follower = gb_http_s3_copy_follow_writer(conn, read->grant.kept.variant.at);
        if (origin->follower != NULL) {
            read->fetches++;
        }
    }
    int rc = GOBLIN_OK;
    if (origin->follower == NULL) {
        rc = begin_fetch(read);
    }
    /* The copy may have been stored meanwhile, or will have been when the request is admitted. */
    if (rc == -EAGAIN || rc == -EEXIST) {
        read->phase = read->source == GRANT_NONE ? PHASE_START : PHASE_COPY;
        origin->stamp = gb_origin_stamp(conn->http->origin);
        if (rc == -EAGAIN) {
            return suspend(conn);
        }
        return GB_HTTP_PENDING;
    }
    if (rc < 0) {
        return gb_http_origin_handle_error(conn, rc);
    }
    /* Another reader's fill grants this reader nothing. */
    bool needs_grant = !gb_origin_is_first(origin->follower) && read->source == GRANT_NONE;
    if (needs_grant) {
        return request_grant(read, PHASE_HEAD);
    }
    return GB_HTTP_PENDING;
}

/* Returns the length of the client's range if it is far (see NEAR_BYTES), and otherwise 0. */
static uint64_t far_range_len(const struct gb_http_s3_read *read,
                              const struct gb_origin_facts *facts)
{
    struct gb_http_ranges ranges;
    bool is_far =
        facts->role != GB_ORIGIN_ROLE_PAGE_FILL && !facts->range_ignored && facts->storing &&
        gb_http_range_resolve(read->conn->request.fields.range, read->grant.size, &ranges) ==
            GB_HTTP_RANGE_PART &&
        ranges.at[0].first > facts->received + NEAR_BYTES;
    return is_far ? ranges.at[0].len : 0;
}

/* Responds with the bytes of a fill that has the grant's version, and with the grant's headers. If
 * the fill has created a record, continues with its pages instead. */
static enum gb_http_outcome use_fetch(struct gb_http_s3_read *read)
{
    GB_DEV_ASSERT(read->source != GRANT_NONE && (read->grant.scope & GB_ORIGIN_GRANT_READ) != 0);
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    const bool is_record = facts.role == GB_ORIGIN_ROLE_PAGE_FILL;
    if (would_mix_versions(read)) {
        return gb_http_s3_versions_refuse(conn);
    }
    const uint64_t far_len = far_range_len(read, &facts);
    if (far_len > 0 && (far_len <= NEAR_BYTES || read->waited_ms >= WAIT_MS)) {
        return gb_http_origin_forward(conn);
    }
    /* Poll until the fill is near the range, or WAIT_MS have passed. */
    if (far_len > 0) {
        if (!gb_http_is_paused(conn)) {
            read->waited_ms += POLL_MS;
            gb_http_resume_after(conn, POLL_MS);
        }
        return suspend(conn);
    }
    conn->request.fetched = true;
    origin->status.stored = facts.storing;
    origin->status.collapsed = !facts.first;
    if (!gb_http_s3_copy_apply_grant(conn, &read->grant,
                                     (struct goblin_info){.size = read->grant.size},
                                     is_record ? &facts.record : NULL)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (is_record) {
        return enter_phase(read, PHASE_SERVE);
    }
    return gb_http_origin_respond_object(conn);
}

/* ---- the request --------------------------------------------------------------------------- */

/* Runs the current phase. This is the request's step. */
static enum gb_http_outcome read_step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_s3_read *read = conn->request.origin->s3_read;
    (void)input;
    switch (read->phase) {
    case PHASE_START:
        return start_read(read);
    case PHASE_MARKER:
        return find_marker(read);
    case PHASE_STORED_GRANT:
        return find_grant(read);
    case PHASE_HEAD:
    case PHASE_FIRST_BYTE:
        return await_grant(read);
    case PHASE_STORING:
        return suspend(conn);
    case PHASE_GRANTED:
        return use_grant(read);
    case PHASE_COPY:
        return find_copy(read);
    case PHASE_FETCH:
        return fetch_bytes(read);
    case PHASE_FETCHED:
        return use_fetch(read);
    case PHASE_SERVE:
        break;
    }
    return serve_copy(read);
}

enum gb_http_outcome gb_http_s3_read_begin(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_s3_read *read = origin->s3_read = calloc(1, sizeof(*read));
    int rc = -ENOMEM;
    if (read != NULL) {
        rc = gb_http_origin_build_headers(conn);
    }
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    read->conn = conn;
    gb_http_s3_rules_quote(&conn->request.fields.conditions.if_match, read->if_match);
    gb_http_s3_rules_quote(&conn->request.fields.conditions.if_none_match, read->if_none_match);
    if (gb_origin_options(conn->http->origin)->s3_ttl_ms > 0 &&
        !gb_http_s3_rules_digest_reader(origin->headers.lines, gb_http_s3_query(conn->request.s3),
                                        &read->reader)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    origin->scope = GB_HTTP_SCOPE_WHOLE; /* the origin never sees the client's conditions */
    conn->request.step = read_step;
    return GB_HTTP_PENDING;
}

enum gb_http_outcome gb_http_s3_read_repeat_lookup(struct gb_http_conn *conn)
{
    return enter_phase(conn->request.origin->s3_read, PHASE_COPY);
}

enum gb_http_outcome gb_http_s3_read_restart(struct gb_http_conn *conn)
{
    return enter_phase(conn->request.origin->s3_read, PHASE_START);
}

void gb_http_s3_read_clean(struct gb_http_conn *conn)
{
    struct gb_http_s3_read *read = conn->request.origin->s3_read;
    if (read == NULL) {
        return;
    }
    conn->request.origin->s3_read = NULL;
    read->conn = NULL;
    gb_origin_grant_clear(&read->grant);
    if (read->phase != PHASE_STORING) {
        free(read);
    }
}
