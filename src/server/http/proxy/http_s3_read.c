/* GET and HEAD of an S3 object: see http_s3_read.h. */
#include "server/http/proxy/http_s3_read.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_s3_copy.h"
#include "server/http/proxy/http_s3_rules.h"
#include "server/http/proxy/http_s3_versions.h"
#include "server/origin/origin_grant.h"

#define FETCHES_MAX 4u /* that a request joins or starts before it is forwarded */

#define NEAR_BYTES GB_MIB /* a range so short, or so near a fill of the whole, never waits */
#define WAIT_MS    5000   /* for the fill to get that near */
#define POLL_MS    50

/* SDKs download smaller objects with one request. */
#define MULTIPART_MIN_BYTES (5 * GB_MIB)

enum phase {
    PHASE_START,
    PHASE_MARKER,       /* looking it up */
    PHASE_STORED_GRANT, /* likewise */
    PHASE_HEAD,         /* asking the origin for a grant */
    PHASE_FIRST_BYTE,   /* likewise, where a HEAD does not suffice */
    PHASE_STORING,      /* the marker and the grant; then comes `after_storing` */
    PHASE_GRANTED,      /* evaluating the conditions */
    PHASE_COPY,         /* looking it up */
    PHASE_FETCH,        /* starting or joining a fill, and waiting for its response */
    PHASE_FETCHED,      /* the fill has the grant's version */
    PHASE_SERVE,
};

enum grant_source {
    GRANT_NONE,
    GRANT_STORED,
    GRANT_ORIGIN,
};

/* It outlives a request that ends during PHASE_STORING. */
struct gb_http_s3_read {
    struct gb_http_conn *conn; /* NULL: the request is over */
    enum phase phase;
    enum phase after_storing;
    struct gb_origin_marker marker;
    uint64_t epoch; /* of the key, before the marker was read */
    struct gb_origin_grant grant;
    enum grant_source source;
    size_t old_copies_tried;
    unsigned fetches;
    int64_t waited_ms;                 /* for a fill to come near the range */
    struct gb_origin_variant reader;   /* empty without --s3-ttl */
    char if_match[GB_HTTP_ETAG_BYTES]; /* the conditions, if they came without quotes */
    char if_none_match[GB_HTTP_ETAG_BYTES];
};

/* The session calls the step again at once, unless the request is suspended. */
static enum gb_http_outcome enter(struct gb_http_s3_read *read, enum phase phase)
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

/* ---- asking for a grant -------------------------------------------------------------------- */

static enum gb_http_outcome ask(struct gb_http_s3_read *read, enum phase phase)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    char range[GB_HTTP_PAGES_RANGE_MAX];
    struct gb_origin_fetch_args request = {
        .key = base_key(conn), .base = base_key(conn), .alone = true, .unstored = true};
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (phase == PHASE_HEAD) {
        request.role = GB_ORIGIN_ROLE_HEAD;
        gb_origin_grant_clear(&read->grant);
        read->source = GRANT_NONE;
    } else {
        request.range = gb_http_pages_range(range, 0, 1);
    }
    origin->status.forward = read->marker.version != 0 ? "stale" : "uri-miss";
    gb_http_origin_leave(origin);
    int rc = gb_http_origin_fetch(conn, &request, &origin->follower);
    return rc < 0 ? gb_http_origin_refuse(conn, rc) : enter(read, phase);
}

static void on_stored(void *arg)
{
    struct gb_http_s3_read *read = arg;
    if (read->conn == NULL) {
        free(read);
        return;
    }
    read->phase = read->after_storing;
    gb_http_resume(read->conn);
}

/* The response waits for this, so that the client's next request cannot meet an outdated grant. */
static enum gb_http_outcome store_grant(struct gb_http_s3_read *read, enum phase next)
{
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
    if (conn->request.method == GB_HTTP_HEAD && read->reader.len == 0 &&
        read->marker.version == 0) {
        return enter(read, next);
    }
    int rc = gb_origin_grant_store(conn->http->origin, conn->http->loop, &update);
    return enter(read, rc == GB_PENDING ? PHASE_STORING : next);
}

/* Whether the response to the request's own fetch names a version. */
static bool has_version(const struct gb_origin_follower *follower)
{
    const int status = gb_origin_head(follower)->cache.status;
    return (status == 200 || status == 206) && gb_origin_facts(follower).variant.len > 0;
}

static bool take_grant(struct gb_http_s3_read *read, unsigned scope)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    uint64_t size = facts.role == GB_ORIGIN_ROLE_RECORD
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

/* The refusal of a HEAD has no body, and so no error code for a GET. */
static enum gb_http_outcome take_head(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const struct gb_origin_head *head = gb_origin_head(conn->request.origin->follower);
    const bool is_get = conn->request.method == GB_HTTP_GET;
    if (!has_version(conn->request.origin->follower)) {
        return is_get ? ask(read, PHASE_FIRST_BYTE) : gb_http_origin_answer(conn);
    }
    const bool suffices = gb_http_s3_rules_head_suffices(head->lines);
    if (!take_grant(read, GB_ORIGIN_GRANT_CHECKSUMS | (suffices ? GB_ORIGIN_GRANT_READ : 0))) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (is_get && !suffices) {
        return ask(read, PHASE_FIRST_BYTE);
    }
    gb_http_origin_leave(conn->request.origin);
    return store_grant(read, PHASE_GRANTED);
}

/* The headers of a HEAD for the same version are kept, since they have the checksums. */
static enum gb_http_outcome take_first_byte(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_origin_follower *follower = conn->request.origin->follower;
    const int status = gb_origin_head(follower)->cache.status;
    if (!has_version(follower)) {
        return status < 300 || status == 416 ? gb_http_origin_forward(conn)
                                             : gb_http_origin_answer(conn);
    }
    if (!gb_http_text_equal(read->grant.kept.variant, gb_origin_facts(follower).variant) &&
        !take_grant(read, 0)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    read->grant.scope |= GB_ORIGIN_GRANT_READ;
    gb_http_origin_leave(conn->request.origin);
    return store_grant(read, PHASE_GRANTED);
}

static enum gb_http_outcome await_grant(struct gb_http_s3_read *read)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    switch (gb_origin_state(origin->follower)) {
    case GB_ORIGIN_ASKING:
        return suspend(read->conn);
    case GB_ORIGIN_ANSWERED:
        origin->status.forward_status = gb_origin_head(origin->follower)->cache.status;
        return read->phase == PHASE_HEAD ? take_head(read) : take_first_byte(read);
    default:
        return gb_http_origin_answer_failure(read->conn);
    }
}

/* ---- the marker and a stored grant --------------------------------------------------------- */

static enum gb_http_outcome start(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    if (!gb_http_origin_forget(conn)) {
        return GB_HTTP_PENDING;
    }
    gb_http_origin_leave(conn->request.origin);
    gb_origin_grant_clear(&read->grant);
    read->source = GRANT_NONE;
    read->epoch = gb_origin_epoch(conn->http->origin, base_key(conn));
    conn->request.key_len = conn->request.origin->base_len;
    return enter(read, PHASE_MARKER);
}

static bool is_suffix(struct gb_http_text range)
{
    return range.len > 0 && memmem(range.at, range.len, "=-", 2) != NULL;
}

/* A cold read fetches at once, unless it may need no bytes or needs the size to find its page. */
static enum gb_http_outcome consult_origin(struct gb_http_s3_read *read)
{
    const struct gb_http_request *request = &read->conn->request;
    gb_origin_grant_clear(&read->grant);
    read->source = GRANT_NONE;
    if (request->method == GB_HTTP_HEAD || gb_http_s3_copy_may_exist(read->conn, &read->marker) ||
        is_suffix(request->fields.range) || request->fields.conditions.if_none_match.at != NULL ||
        request->fields.conditions.if_modified_since.at != NULL) {
        return ask(read, PHASE_HEAD);
    }
    return enter(read, PHASE_FETCH);
}

static enum gb_http_outcome find_marker(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const struct gb_http_look *look = &conn->request.look;
    if (!gb_http_look(conn, false)) {
        return suspend(conn);
    }
    gb_origin_grant_read_marker(&read->marker,
                                look->result == GOBLIN_OK ? &look->object.info : NULL,
                                meta_of(&look->object));
    if (!gb_http_origin_forget(conn)) {
        return GB_HTTP_PENDING;
    }
    if (read->marker.version == 0 || read->reader.len == 0 ||
        conn->request.origin->paging == GB_HTTP_PAGING_RESTARTED) {
        return consult_origin(read);
    }
    conn->request.key_len =
        gb_origin_grant_key(conn->request.key, base_key(conn).len, read->reader.bytes);
    return enter(read, PHASE_STORED_GRANT);
}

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

static enum gb_http_outcome find_grant(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    if (!gb_http_look(conn, false)) {
        return suspend(conn);
    }
    const struct gb_origin_grant_owner owner = {reader_of(read), read->marker.version};
    bool found = conn->request.look.result == GOBLIN_OK &&
                 gb_origin_grant_from_store(&read->grant, conn->http->origin,
                                            meta_of(&conn->request.look.object), owner) &&
                 covers_request(read);
    if (!gb_http_origin_forget(conn)) {
        return GB_HTTP_PENDING;
    }
    if (!found) {
        return consult_origin(read);
    }
    read->source = GRANT_STORED;
    return enter(read, PHASE_GRANTED);
}

/* ---- with a grant -------------------------------------------------------------------------- */

static bool would_mix_versions(const struct gb_http_s3_read *read)
{
    return gb_http_s3_versions_would_mix(read->conn, read->grant.kept.variant);
}

static void note_download(const struct gb_http_s3_read *read)
{
    gb_http_s3_versions_note(read->conn, read->grant.kept.variant, read->grant.size,
                             read->source == GRANT_STORED ? GB_ORIGIN_DOWNLOAD_REMEMBERED
                                                          : GB_ORIGIN_DOWNLOAD_ASKED);
}

/* Responds if no bytes are needed. */
static enum gb_http_outcome answer_without_copy(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_ranges ranges;
    if (!gb_http_s3_copy_apply_grant(conn, &read->grant,
                                     (struct goblin_info){.size = read->grant.size}, NULL)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    conn->request.origin->phase = GB_HTTP_ORIGIN_SERVE;
    if (gb_http_get_select(conn, &ranges) == GB_HTTP_RESPONDED) {
        note_download(read);
        return GB_HTTP_RESPONDED;
    }
    conn->request.origin->phase = GB_HTTP_ORIGIN_RESOLVE;
    conn->request.status = 0;
    return GB_HTTP_PENDING;
}

/* A client that expects another version or size may have learnt of it from a listing. */
static bool contradicts_grant(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_ranges ranges;
    return gb_http_range_resolve(conn->request.fields.range, read->grant.size, &ranges) ==
               GB_HTTP_RANGE_NONE ||
           (gb_http_has_conditions(conn) &&
            gb_http_s3_copy_apply_grant(conn, &read->grant, (struct goblin_info){0}, NULL) &&
            gb_http_judge(conn, &conn->request.look.object, true) == GB_HTTP_PRECONDITION_FAILED);
}

static enum gb_http_outcome use_grant(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const bool is_head = conn->request.method == GB_HTTP_HEAD;
    GB_ASSERT(read->source != GRANT_NONE && (is_head || read->grant.scope & GB_ORIGIN_GRANT_READ));
    if (read->source == GRANT_STORED && contradicts_grant(read)) {
        return ask(read, PHASE_HEAD);
    }
    if (read->grant.size == 0 && conn->request.fields.range.at != NULL) {
        return gb_http_origin_forward(conn); /* origins differ on a suffix of nothing */
    }
    if (would_mix_versions(read)) {
        return gb_http_s3_versions_refuse(conn);
    }
    bool may_start_download =
        is_head && read->source == GRANT_STORED && read->grant.size > MULTIPART_MIN_BYTES;
    if (!may_start_download && answer_without_copy(read) == GB_HTTP_RESPONDED) {
        return GB_HTTP_RESPONDED;
    }
    read->old_copies_tried = 0;
    return read->grant.kept.cache.control.no_store ? gb_http_origin_forward(conn)
                                                   : enter(read, PHASE_COPY);
}

/* The ranges that follow a HEAD would meet the origin's version in any missing page. So a stored
 * grant answers it only if no page is missing. */
static enum gb_http_outcome answer_head_if_complete(struct gb_http_s3_read *read, bool found)
{
    struct gb_http_conn *conn = read->conn;
    if (found && !gb_http_s3_copy_lacks_pages(conn)) {
        return answer_without_copy(read);
    }
    return gb_http_origin_forget(conn) ? ask(read, PHASE_HEAD) : GB_HTTP_PENDING;
}

/* Release 0.3 kept a copy for each reader. All that its marker lists are tried twice: first for one
 * that has all the wanted bytes, then for any. */
static enum gb_http_outcome find_copy(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    const struct gb_http_object *object = &conn->request.look.object;
    const size_t tried = read->old_copies_tried;
    const size_t old_copies = read->marker.has_old_ids ? read->marker.count : 0;
    const char *id = tried == 0 ? read->grant.kept.variant.at
                                : read->marker.ids[(tried - 1) % read->marker.count];
    conn->request.key_len = gb_origin_variant_key(conn->request.key, base_key(conn).len, id);
    if (!gb_http_look(conn, gb_http_wants_body(conn))) {
        return suspend(conn);
    }
    const bool found = gb_http_s3_copy_matches(conn, &read->grant) &&
                       !(tried > 0 && tried <= old_copies && gb_http_s3_copy_lacks_pages(conn));
    if (!found && tried < 2 * old_copies) {
        read->old_copies_tried += gb_http_origin_forget(conn);
        return GB_HTTP_PENDING;
    }
    if (conn->request.method == GB_HTTP_HEAD) {
        return answer_head_if_complete(read, found);
    }
    if (!found) {
        return gb_http_origin_forget(conn) ? enter(read, PHASE_FETCH) : GB_HTTP_PENDING;
    }
    const struct gb_origin_record record = object->record;
    gb_metrics_add(conn->http->loop->metrics, GB_METRICS_origin_revalidated,
                   read->source == GRANT_ORIGIN);
    return gb_http_s3_copy_apply_grant(conn, &read->grant, object->info, &record)
               ? enter(read, PHASE_SERVE)
               : gb_http_respond_error(conn, -ENOMEM);
}

static enum gb_http_outcome serve(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    conn->request.origin->phase = GB_HTTP_ORIGIN_SERVE;
    enum gb_http_outcome outcome = conn->request.look.object.record.id != 0
                                       ? gb_http_pages_serve(conn)
                                       : gb_http_get(conn, NULL);
    if (outcome == GB_HTTP_RESPONDED && conn->request.origin->use < GB_HTTP_CACHE_BYPASS) {
        note_download(read);
    }
    return outcome;
}

/* ---- fetching the bytes -------------------------------------------------------------------- */

/* Fills are shared by object and query, whoever signed them. Errors: as gb_http_origin_fetch. */
static int begin_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_request *request = &conn->request;
    const uint64_t page_bytes = gb_origin_options(conn->http->origin)->page_bytes;
    const struct gb_http_text query = gb_http_s3_query(request->s3);
    const uint64_t version = gb_origin_hash((struct goblin_slice){query.at, query.len});
    char range[GB_HTTP_PAGES_RANGE_MAX];
    struct gb_http_ranges ranges;
    struct gb_origin_fetch_args fetch = {.base = base_key(conn),
                                         .alone = ++read->fetches == FETCHES_MAX};
    request->key_len = names_version(conn)
                           ? gb_origin_variant_key(request->key, fetch.base.len, &version)
                           : fetch.base.len;
    fetch.key = (struct goblin_slice){request->key, request->key_len};
    fetch.role = page_bytes > 0 ? GB_ORIGIN_ROLE_GET : GB_ORIGIN_ROLE_UNPAGED;
    gb_cache_control_init(&fetch.control);
    uint64_t size = read->source != GRANT_NONE ? read->grant.size : INT64_MAX;
    if (page_bytes > 0 && size > page_bytes &&
        gb_http_range_resolve(request->fields.range, size, &ranges) == GB_HTTP_RANGE_PART) {
        fetch.role = GB_ORIGIN_ROLE_PROBE;
        fetch.page.number = ranges.at[0].first / page_bytes;
        fetch.range = gb_http_pages_range(range, fetch.page.number * page_bytes,
                                          (fetch.page.number + 1) * page_bytes);
    }
    int rc = gb_http_origin_fetch(conn, &fetch, &request->origin->follower);
    read->fetches -= rc == -EAGAIN;
    return rc;
}

/* The request's own response is a grant, and newer than any that it had. */
static enum gb_http_outcome take_own_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_head *head = gb_origin_head(origin->follower);
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    const int status = head->cache.status;
    if (status == 206 || status == 416 || head->partial) { /* a probe that made no record */
        return gb_http_origin_forward(conn);
    }
    if (!has_version(origin->follower)) {
        return gb_http_origin_answer(conn);
    }
    bool is_whole = facts.role == GB_ORIGIN_ROLE_GET || facts.role == GB_ORIGIN_ROLE_UNPAGED ||
                    conn->request.fields.range.at == NULL;
    if (!take_grant(read, GB_ORIGIN_GRANT_READ | (is_whole ? GB_ORIGIN_GRANT_CHECKSUMS : 0))) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    struct gb_origin_follower *rival =
        facts.yielded ? gb_origin_follow_rival(origin->follower) : NULL;
    if (rival != NULL) {
        gb_http_origin_leave(origin);
        origin->follower = rival;
    }
    return store_grant(read, rival != NULL ? PHASE_FETCH : PHASE_FETCHED);
}

static enum gb_http_outcome await_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_origin *origin = read->conn->request.origin;
    struct gb_origin_follower *follower = origin->follower;
    const enum gb_origin_state state = gb_origin_state(follower);
    if (state == GB_ORIGIN_ASKING) {
        return suspend(read->conn);
    }
    if (gb_origin_is_first(follower)) {
        if (state != GB_ORIGIN_ANSWERED) {
            return gb_http_origin_answer_failure(read->conn);
        }
        origin->status.forward_status = gb_origin_head(follower)->cache.status;
        return take_own_fetch(read);
    }
    if (state == GB_ORIGIN_ANSWERED && gb_origin_head(follower)->cache.status == 200 &&
        gb_http_text_equal(gb_origin_facts(follower).variant, read->grant.kept.variant)) {
        return enter(read, PHASE_FETCHED);
    }
    gb_http_origin_leave(origin);
    return enter(read, PHASE_COPY);
}

static enum gb_http_outcome fetch(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    if (origin->follower != NULL) {
        return await_fetch(read);
    }
    if (conn->request.fields.cache_control.only_if_cached) {
        return gb_http_respond_text(conn, 504, "not in the cache");
    }
    if (read->fetches >= FETCHES_MAX ||
        (conn->request.fields.range.at != NULL &&
         gb_origin_is_unpaged(conn->http->origin, base_key(conn), conn->http->loop->now_ms))) {
        return gb_http_origin_forward(conn);
    }
    origin->status.forward = "uri-miss";
    if (read->source != GRANT_NONE && read->fetches == 0) {
        origin->follower = gb_http_s3_copy_follow_writer(conn, read->grant.kept.variant.at);
        read->fetches += origin->follower != NULL;
    }
    int rc = origin->follower != NULL ? GOBLIN_OK : begin_fetch(read);
    if (rc == -EAGAIN) { /* the copy may be there when its turn has come */
        read->phase = read->source == GRANT_NONE ? PHASE_START : PHASE_COPY;
        return suspend(conn);
    }
    if (rc < 0) {
        return gb_http_origin_refuse(conn, rc);
    }
    bool needs_grant = !gb_origin_is_first(origin->follower) && read->source == GRANT_NONE;
    return needs_grant ? ask(read, PHASE_HEAD) : GB_HTTP_PENDING;
}

/* The length of the client's range if the fill of the whole is still far from it; otherwise 0. */
static uint64_t far_range_len(const struct gb_http_s3_read *read,
                              const struct gb_origin_facts *facts)
{
    struct gb_http_ranges ranges;
    bool is_far = facts->role != GB_ORIGIN_ROLE_RECORD && !facts->unranged && facts->keeps &&
                  gb_http_range_resolve(read->conn->request.fields.range, read->grant.size,
                                        &ranges) == GB_HTTP_RANGE_PART &&
                  ranges.at[0].first > facts->come + NEAR_BYTES;
    return is_far ? ranges.at[0].len : 0;
}

static enum gb_http_outcome use_fetch(struct gb_http_s3_read *read)
{
    struct gb_http_conn *conn = read->conn;
    struct gb_http_origin *origin = conn->request.origin;
    const struct gb_origin_facts facts = gb_origin_facts(origin->follower);
    const bool is_record = facts.role == GB_ORIGIN_ROLE_RECORD;
    if (would_mix_versions(read)) {
        return gb_http_s3_versions_refuse(conn);
    }
    const uint64_t far_len = far_range_len(read, &facts);
    if ((is_record && !facts.keeps) ||
        (far_len > 0 && (far_len <= NEAR_BYTES || read->waited_ms >= WAIT_MS))) {
        return gb_http_origin_forward(conn);
    }
    if (far_len > 0) {
        if (!gb_http_is_paused(conn)) {
            read->waited_ms += POLL_MS;
            gb_http_resume_after(conn, POLL_MS);
        }
        return suspend(conn);
    }
    if (is_record && !gb_origin_is_over(origin->follower)) { /* so the next request finds it */
        return suspend(conn);
    }
    origin->status.stored = facts.keeps;
    origin->status.collapsed = !facts.first;
    if (!gb_http_s3_copy_apply_grant(conn, &read->grant,
                                     (struct goblin_info){.size = read->grant.size},
                                     is_record ? &facts.record : NULL)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (!is_record) {
        return gb_http_origin_answer_object(conn);
    }
    gb_http_origin_leave(origin);
    return enter(read, PHASE_SERVE);
}

/* ---- the request --------------------------------------------------------------------------- */

static enum gb_http_outcome step(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_s3_read *read = conn->request.origin->s3_read;
    (void)input;
    switch (read->phase) {
    case PHASE_START:
        return start(read);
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
        return fetch(read);
    case PHASE_FETCHED:
        return use_fetch(read);
    case PHASE_SERVE:
        break;
    }
    return serve(read);
}

enum gb_http_outcome gb_http_s3_read_begin(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_http_s3_read *read = origin->s3_read = calloc(1, sizeof(*read));
    int rc = read == NULL ? -ENOMEM : gb_http_origin_read_fields(conn);
    if (rc < 0) {
        return gb_http_respond_error(conn, rc);
    }
    read->conn = conn;
    gb_http_s3_rules_quote(&conn->request.fields.conditions.if_match, read->if_match);
    gb_http_s3_rules_quote(&conn->request.fields.conditions.if_none_match, read->if_none_match);
    if (gb_origin_options(conn->http->origin)->s3_ttl_ms > 0 &&
        !gb_http_s3_rules_reader(origin->headers.lines, gb_http_s3_query(conn->request.s3),
                                 &read->reader)) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    origin->scope = GB_HTTP_SCOPE_WHOLE; /* the origin never sees the client's conditions */
    conn->request.step = step;
    return GB_HTTP_PENDING;
}

enum gb_http_outcome gb_http_s3_read_again(struct gb_http_conn *conn)
{
    conn->request.status = 0;
    return enter(conn->request.origin->s3_read, PHASE_COPY);
}

enum gb_http_outcome gb_http_s3_read_restart(struct gb_http_conn *conn)
{
    conn->request.status = 0;
    conn->request.origin->status = (struct gb_http_cache_status){0};
    return enter(conn->request.origin->s3_read, PHASE_START);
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
