/* Keeps an S3 download on one version: see http_s3_versions.h. */
#include "server/http/proxy/http_s3_versions.h"

#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_s3_rules.h"
#include "server/origin/origin_grant.h"

static bool tracks_versions(const struct gb_http_conn *conn)
{
    return gb_origin_options(conn->http->origin)->s3_ttl_ms > 0 &&
           (conn->request.method == GB_HTTP_GET || conn->request.method == GB_HTTP_HEAD) &&
           gb_http_s3_rules_show_current(gb_http_s3_query(conn->request.s3));
}

static uint64_t hash_text(struct gb_http_text text)
{
    return gb_origin_hash((struct goblin_slice){text.at, text.len});
}

/* Describes the request as part of a download. A reader is identified by its access key, its
 * address and the first word of User-Agent, since SDKs vary the rest of that header. */
static struct gb_origin_download download_of(const struct gb_http_conn *conn,
                                             struct gb_http_text version)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_text lines = request->origin->headers.lines;
    struct gb_http_text agent = gb_origin_head_find(lines, GB_HTTP_TEXT("User-Agent"));
    const char *blank = agent.len > 0 ? memchr(agent.at, ' ', agent.len) : NULL;
    agent.len = blank != NULL ? (size_t)(blank - agent.at) : agent.len;
    const uint64_t reader[] = {
        hash_text(gb_http_s3_identity(request->s3)), hash_text(agent),
        hash_text(gb_origin_head_find(lines, GB_HTTP_TEXT("X-Forwarded-For")))};
    struct gb_http_ranges ranges;
    bool is_range =
        gb_http_range_resolve(request->fields.range, INT64_MAX, &ranges) == GB_HTTP_RANGE_PART;
    return (struct gb_origin_download){
        .object = gb_origin_hash((struct goblin_slice){request->key, request->origin->base_len}),
        .reader = gb_origin_hash((struct goblin_slice){reader, sizeof(reader)}),
        .version = gb_load_le64(version.at),
        .first = is_range ? ranges.at[0].first : GB_ORIGIN_DOWNLOAD_ANY,
        .at_ms = conn->http->loop->now_ms,
    };
}

/* Returns whether the request is a GET of a range without If-Match or If-Range. Other requests
 * cannot mix versions: they check the version themselves, or get the whole object. */
static bool is_unchecked_range(const struct gb_http_request *request)
{
    const struct gb_http_fields *fields = &request->fields;
    return request->method == GB_HTTP_GET && fields->range.at != NULL &&
           fields->conditions.if_match.at == NULL && fields->if_range.at == NULL;
}

void gb_http_s3_versions_track(const struct gb_http_conn *conn, struct gb_http_text version,
                               uint64_t size, enum gb_origin_download_source source)
{
    const struct gb_http_request *request = &conn->request;
    const bool is_part = request->method == GB_HTTP_HEAD
                             ? request->status == 200
                             : request->status == 206 && is_unchecked_range(request);
    if (tracks_versions(conn) && is_part) {
        struct gb_origin_download part = download_of(conn, version);
        struct gb_http_ranges ranges;
        part.source = source;
        if (request->method == GB_HTTP_HEAD) {
            part.announced = size;
        } else if (gb_http_range_resolve(request->fields.range, size, &ranges) ==
                   GB_HTTP_RANGE_PART) {
            part.delivered = ranges.at[0].len;
        }
        gb_origin_downloads_add(conn->http->origin, &part);
    }
}

bool gb_http_s3_versions_would_mix(const struct gb_http_conn *conn, struct gb_http_text version)
{
    if (!tracks_versions(conn) || !is_unchecked_range(&conn->request)) {
        return false;
    }
    const struct gb_origin_download part = download_of(conn, version);
    return gb_origin_downloads_would_mix(conn->http->origin, &part);
}

enum gb_http_outcome gb_http_s3_versions_refuse(struct gb_http_conn *conn)
{
    return gb_http_respond_text(conn, 412,
                                "the object has changed; send If-Match, or retry in a minute");
}

/* ---- ending contradicted grants ------------------------------------------------------------- */

/* If the request ends while this is pending, on_grants_ended frees it. */
struct gb_http_s3_ending {
    struct gb_http_conn *conn; /* NULL: the request has ended */
    enum { ENDING_PENDING, ENDING_DONE } state;
};

static void on_grants_ended(void *arg, int result)
{
    struct gb_http_s3_ending *ending = arg;
    (void)result;
    if (ending->conn == NULL) {
        free(ending);
        return;
    }
    ending->state = ENDING_DONE;
    gb_http_resume(ending->conn);
}

/* The request's step until the grants have ended. */
static enum gb_http_outcome await_ending(struct gb_http_conn *conn, struct gb_http_input *input)
{
    (void)input;
    if (conn->request.origin->s3_ending->state == ENDING_PENDING) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return gb_http_origin_respond(conn);
}

/* Ends the object's grants, unless `version` is the current one. Returns as gb_origin_grant_end. */
static int end_grants(struct gb_http_conn *conn, const char *version)
{
    struct gb_http_s3_ending *ending = malloc(sizeof(*ending));
    if (ending == NULL) {
        return -ENOMEM;
    }
    *ending = (struct gb_http_s3_ending){conn, ENDING_PENDING};
    const struct gb_origin_grant_end end = {
        .key = {conn->request.key, conn->request.origin->base_len},
        .unless_current = version,
        .done = on_grants_ended,
        .arg = ending,
    };
    int rc = gb_origin_grant_end(conn->http->loop, &end);
    if (rc == GB_PENDING) {
        conn->request.origin->s3_ending = ending;
    } else {
        free(ending);
    }
    return rc;
}

bool gb_http_s3_versions_observe(struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    const int status = gb_origin_head(origin->follower)->cache.status;
    const struct gb_http_text version = gb_origin_facts(origin->follower).variant;
    const bool has_version = (status == 200 || status == 206) && version.len > 0;
    if (!tracks_versions(conn) || origin->base_len > GOBLIN_KEY_MAX ||
        !(has_version || status == 404 || status == 412)) {
        return true;
    }
    if (origin->s3_ending == NULL) {
        const int rc = end_grants(conn, has_version ? version.at : NULL);
        if (rc == GB_PENDING) {
            conn->request.step = await_ending;
            gb_http_suspend(conn);
            return false;
        }
    }
    if (has_version && gb_http_s3_versions_would_mix(conn, version)) {
        (void)gb_http_s3_versions_refuse(conn);
        return false;
    }
    return true;
}

void gb_http_s3_versions_clean(struct gb_http_conn *conn)
{
    struct gb_http_s3_ending *ending = conn->request.origin->s3_ending;
    if (ending != NULL && ending->state == ENDING_PENDING) {
        ending->conn = NULL;
    } else {
        free(ending);
    }
}
