/* Decides which S3 requests are cacheable: see http_s3_rules.h. */
#include "server/http/proxy/http_s3_rules.h"

#include <stdio.h>

#include "base/macros.h"
#include "server/origin/origin_s3.h"
#include "server/s3/s3_auth.h"

/* The request headers that a policy or the response may depend on. MinIO takes the client's address
 * and scheme from the last four. */
#define READER_HEADERS                                                                             \
    GB_ORIGIN_S3_IDENTITY ",Cookie,Origin,Referer,User-Agent,x-amz-checksum-mode,"                 \
                          "x-amz-expected-bucket-owner,x-amz-request-payer,"                       \
                          "Forwarded,X-Forwarded-For,X-Forwarded-Proto,X-Real-IP"

/* Returns whether a comma-separated list contains the name, ignoring case. */
static bool is_listed(struct gb_http_text list, struct gb_http_text name)
{
    for (struct gb_http_text element; gb_http_text_next(&list, &element);) {
        if (gb_http_text_same_name(name, element)) {
            return true;
        }
    }
    return false;
}

/* The Java SDK's x-amz-te lets S3 append a checksum to the body. */
bool gb_http_s3_rules_omit(struct gb_http_text name)
{
    return is_listed(GB_HTTP_TEXT("Accept-Encoding,x-amz-te"), name);
}

/* Returns whether the cache knows how a header affects a read. */
static bool is_known_header(struct gb_http_text name)
{
    return is_listed(GB_HTTP_TEXT(READER_HEADERS ",x-amz-api-version,x-amz-user-agent"), name) ||
           gb_http_s3_rules_omit(name) || gb_s3_auth_replaces(name);
}

/* Returns whether a condition's value is a single entity tag without quotes. */
static bool is_bare_tag(struct gb_http_text tags)
{
    return tags.len <= GB_ORIGIN_HEAD_ETAG_MAX && gb_http_text_is_token(tags) && tags.at[0] != '*';
}

static bool is_plain_condition(struct gb_http_text tags)
{
    return tags.len == 0 || tags.at[0] == '"' || is_bare_tag(tags);
}

void gb_http_s3_rules_quote(struct gb_http_text *tags, char buffer[GB_HTTP_ETAG_BYTES])
{
    if (tags->len > 0 && is_bare_tag(*tags)) {
        (void)snprintf(buffer, GB_HTTP_ETAG_BYTES, "\"%.*s\"", (int)tags->len, tags->at);
        *tags = gb_http_text_of(buffer);
    }
}

static bool has_parameter(struct gb_http_text query, struct gb_http_text wanted)
{
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_http_path_next_parameter(&query, &name, &value)) {
        if (gb_http_text_equal(name, wanted)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the query has only parameters that the cache understands. SDKs add x-id, and the
 * JavaScript SDK also puts the checksum mode into its links. */
static bool is_plain_query(struct gb_http_text query)
{
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_http_path_next_parameter(&query, &name, &value)) {
        bool is_operation = gb_http_text_equal(name, GB_HTTP_TEXT("x-id")) &&
                            is_listed(GB_HTTP_TEXT("GetObject,HeadObject"), value);
        if (!is_operation && !gb_http_text_equal(name, GB_HTTP_TEXT("versionId")) &&
            !gb_http_text_equal(name, GB_HTTP_TEXT("x-amz-checksum-mode"))) {
            return false;
        }
    }
    return true;
}

/* The query is sorted and x-id comes after the other two parameters, so cutting it off suffices. */
struct gb_http_text gb_http_s3_rules_query(struct gb_http_text query)
{
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = query; gb_http_path_next_parameter(&rest, &name, &value);) {
        if (gb_http_text_equal(name, GB_HTTP_TEXT("x-id"))) {
            query.len = name.at > query.at ? (size_t)(name.at - query.at) - 1 : 0;
            break;
        }
    }
    return query;
}

/* Returns whether the request has no range, or is a GET of one well-formed range. Origins differ in
 * how they treat several ranges, a malformed range, or a range on a HEAD. */
static bool has_plain_range(const struct gb_http_request *request)
{
    const struct gb_http_text range = request->fields.range;
    struct gb_http_ranges ranges;
    return range.at == NULL ||
           (request->method == GB_HTTP_GET && memchr(range.at, ',', range.len) == NULL &&
            gb_http_range_resolve(range, INT64_MAX, &ranges) == GB_HTTP_RANGE_PART);
}

bool gb_http_s3_rules_are_met(const struct gb_http_conn *conn, const struct gb_s3_target *target)
{
    const struct gb_http_request *request = &conn->request;
    for (size_t i = 0; i < request->head->count; i++) {
        const struct gb_http_text name = request->head->headers[i].name;
        if (gb_s3_sign_is_amz(name) && !is_known_header(name)) {
            return false;
        }
    }
    return (request->method == GB_HTTP_GET || request->method == GB_HTTP_HEAD) &&
           has_plain_range(request) && !gb_http_has_body(conn) &&
           target->path.len > gb_s3_target_bucket_len(target->path) + 1 &&
           is_plain_condition(request->fields.conditions.if_match) &&
           is_plain_condition(request->fields.conditions.if_none_match) &&
           is_plain_query(target->query);
}

bool gb_http_s3_rules_digest_reader(struct gb_http_text lines, struct gb_http_text query,
                                    struct gb_origin_variant *out)
{
    struct gb_origin_variant headers;
    if (!gb_origin_select_variant(GB_HTTP_TEXT(READER_HEADERS), lines, false, &headers)) {
        return false;
    }
    const struct gb_http_text texts[] = {{headers.bytes, headers.len}, query};
    return gb_origin_digest(texts, GB_ARRAY_LEN(texts), out);
}

bool gb_http_s3_rules_show_current(struct gb_http_text query)
{
    const struct gb_http_text harmless = GB_HTTP_TEXT(
        "x-id,x-amz-checksum-mode,partNumber,response-cache-control,response-expires,"
        "response-content-disposition,response-content-language,response-content-type");
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_http_path_next_parameter(&query, &name, &value)) {
        if (!is_listed(harmless, name)) {
            return false;
        }
    }
    return true;
}

bool gb_http_s3_rules_name_version(struct gb_http_text query)
{
    return has_parameter(query, GB_HTTP_TEXT("versionId"));
}

bool gb_http_s3_rules_want_checksums(struct gb_http_text lines, struct gb_http_text query)
{
    const struct gb_http_text mode = GB_HTTP_TEXT("x-amz-checksum-mode");
    return gb_origin_head_find(lines, mode).at != NULL || has_parameter(query, mode);
}

/* A GET also needs kms:Decrypt under SSE-KMS, and fails on an archived object. Any encryption other
 * than S3's own (AES256) may need such a permission. */
bool gb_http_s3_rules_head_suffices(struct gb_http_text lines)
{
    const struct gb_http_text encryption =
        gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-server-side-encryption"));
    return (encryption.at == NULL || gb_http_text_equal(encryption, GB_HTTP_TEXT("AES256"))) &&
           gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-archive-status")).at == NULL &&
           !is_listed(GB_HTTP_TEXT("GLACIER,DEEP_ARCHIVE"),
                      gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-storage-class")));
}
