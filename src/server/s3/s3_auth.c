/* Verifies and signs requests: see s3_auth.h. */
#include "server/s3/s3_auth.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <time.h>

#include "base/bits.h"
#include "proto/cache/origin_head.h"
#include "proto/http/http_date.h"

/* The allowed difference between the request's time and the cache's clock. */
#define SKEW_S        900
#define EXPIRES_MAX_S 604800u
#define UNSIGNED      "UNSIGNED-PAYLOAD"

/* The signature that a request states in its headers or its query. Not yet verified. */
struct unverified_signature {
    struct gb_http_text parts[GB_S3_PRESIGNED_COUNT];
    bool presigned;
    /* The two parts of the credential: the access key id, and "date/region/s3/aws4_request". */
    struct gb_http_text id;
    struct gb_http_text scope;
    int64_t time_s;
};

static bool is_name(struct gb_http_text name, const char *other)
{
    return gb_http_text_same_name(name, gb_http_text_of(other));
}

static struct gb_s3_error denied(const char *message)
{
    return (struct gb_s3_error){403, "AccessDenied", message};
}

static struct gb_s3_error malformed(const struct unverified_signature *stated, const char *message)
{
    return (struct gb_s3_error){400,
                                stated->presigned ? "AuthorizationQueryParametersError"
                                                  : "AuthorizationHeaderMalformed",
                                message};
}

/* ---- reading the stated signature ---------------------------------------------------------- */

/* Fills in stated->parts for a request that is signed in its Authorization header. */
static void read_headers(struct unverified_signature *stated, struct gb_http_text authorization,
                         struct gb_http_text lines)
{
    struct gb_http_text *parts = stated->parts;
    struct gb_http_text value;
    parts[GB_S3_ALGORITHM] = gb_s3_sign_split(&authorization, ' ');
    while (gb_http_text_next(&authorization, &value)) {
        const struct gb_http_text name = gb_s3_sign_split(&value, '=');
        if (is_name(name, "Credential")) {
            parts[GB_S3_CREDENTIAL] = value;
        } else if (is_name(name, "SignedHeaders")) {
            parts[GB_S3_SIGNED_HEADERS] = value;
        } else if (is_name(name, "Signature")) {
            parts[GB_S3_SIGNATURE] = value;
        }
    }
    parts[GB_S3_DATE] = gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-date"));
    if (parts[GB_S3_DATE].at == NULL) {
        parts[GB_S3_DATE] = gb_origin_head_find(lines, GB_HTTP_TEXT("Date"));
    }
    parts[GB_S3_TOKEN] = gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-security-token"));
    parts[GB_S3_PAYLOAD] = gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-content-sha256"));
}

/* Copies the text as a C string. Returns false if it is too long, or would not be safe in a
 * header. */
static bool copy_token(char *out, size_t size, struct gb_http_text text)
{
    if (text.len >= size || (text.len > 0 && !gb_http_text_is_token(text))) {
        return false;
    }
    *(text.len > 0 ? (char *)mempcpy(out, text.at, text.len) : out) = '\0';
    return true;
}

static bool parse_time(struct gb_http_text text, const char *format, int64_t *time_s)
{
    char date[40] = "";
    struct tm parts = {};
    if (text.len == 0 || text.len >= sizeof(date)) {
        return false;
    }
    memcpy(date, text.at, text.len);
    if (strptime(date, format, &parts) != date + text.len) {
        return false;
    }
    const int64_t offset_s = parts.tm_gmtoff;
    *time_s = timegm(&parts) - offset_s;
    return true;
}

/* Parses the request's date into stated->time_s. Besides the form 20130524T000000Z, a header may
 * have an HTTP date, or a date with a numeric zone as botocore writes it. */
static bool read_time(struct unverified_signature *stated, int64_t now_s)
{
    const struct gb_http_text text = stated->parts[GB_S3_DATE];
    if (text.len == GB_S3_DATE_LEN) {
        return parse_time(text, "%Y%m%dT%H%M%SZ", &stated->time_s);
    }
    return !stated->presigned &&
           (parse_time(text, "%a, %d %b %Y %H:%M:%S %z", &stated->time_s) ||
            (text.len > 0 && gb_http_date_parse(text, now_s, &stated->time_s) == 0));
}

/* Checks that the request's time is close to `now_s`, or that its presigned URL is valid now. */
static struct gb_s3_error check_time(struct unverified_signature *stated, int64_t now_s)
{
    uint64_t expires_s = 0;
    if (!read_time(stated, now_s)) {
        return denied("a signed request needs a valid x-amz-date or Date");
    }
    if (!stated->presigned) {
        return llabs(stated->time_s - now_s) <= SKEW_S
                   ? GB_S3_OK
                   : (struct gb_s3_error){
                         403, "RequestTimeTooSkewed",
                         "the request's time is more than 15 minutes off the cache's"};
    }
    if (gb_http_text_number(stated->parts[GB_S3_EXPIRES], &expires_s) != 0 ||
        expires_s > EXPIRES_MAX_S) {
        return malformed(stated, "X-Amz-Expires must be at most 604800 seconds");
    }
    if (stated->time_s > now_s + SKEW_S) {
        return denied("Request is not valid yet");
    }
    return now_s >= stated->time_s + (int64_t)expires_s ? denied("Request has expired") : GB_S3_OK;
}

/* Checks the syntax of the stated signature. Sets its id and scope, and the client's region and
 * payload. */
static struct gb_s3_error check_form(struct unverified_signature *stated,
                                     struct gb_s3_client *client, struct gb_http_text lines)
{
    struct gb_http_text *parts = stated->parts;
    if (!gb_http_text_equal(parts[GB_S3_ALGORITHM], GB_HTTP_TEXT(GB_S3_ALGORITHM_NAME))) {
        return (struct gb_s3_error){
            400, "InvalidRequest",
            "only Signature Version 4 is supported; use " GB_S3_ALGORITHM_NAME};
    }
    stated->scope = parts[GB_S3_CREDENTIAL];
    stated->id = gb_s3_sign_split(&stated->scope, '/');
    struct gb_http_text rest = stated->scope;
    (void)gb_s3_sign_split(&rest, '/');
    if (!copy_token(client->region, sizeof(client->region), gb_s3_sign_split(&rest, '/')) ||
        !is_name(rest, "s3/aws4_request") || parts[GB_S3_SIGNED_HEADERS].len == 0 ||
        parts[GB_S3_SIGNATURE].len == 0) {
        return malformed(stated, "expected a credential for s3, signed headers and a signature");
    }
    if (stated->presigned && parts[GB_S3_PAYLOAD].at == NULL) {
        parts[GB_S3_PAYLOAD] = GB_HTTP_TEXT(UNSIGNED);
    }
    /* A presigned URL can also bind the body by signing this header. */
    struct gb_http_text payload = gb_origin_head_find(lines, GB_HTTP_TEXT("x-amz-content-sha256"));
    payload = payload.at != NULL && is_name(parts[GB_S3_PAYLOAD], UNSIGNED) ? payload
                                                                            : parts[GB_S3_PAYLOAD];
    return payload.len > 0 && copy_token(client->payload, sizeof(client->payload), payload)
               ? GB_S3_OK
               : (struct gb_s3_error){400, "InvalidRequest",
                                      "x-amz-content-sha256 is missing or malformed"};
}

/* ---- verifying ----------------------------------------------------------------------------- */

static bool is_signed(const struct unverified_signature *stated, struct gb_http_text name)
{
    for (struct gb_http_text rest = stated->parts[GB_S3_SIGNED_HEADERS]; rest.len > 0;) {
        if (gb_http_text_same_name(gb_s3_sign_split(&rest, ';'), name)) {
            return true;
        }
    }
    return false;
}

/* Checks that the signature covers Host and every x-amz header, and that Connection names no signed
 * header. The cache signs all x-amz headers and drops the headers that Connection names, so either
 * could otherwise change the request that the client's signature permits. */
static struct gb_s3_error check_coverage(const struct unverified_signature *stated,
                                         struct gb_http_text lines)
{
    struct gb_http_text name;
    struct gb_http_text value;
    size_t count = 0;
    for (struct gb_http_text rest = stated->parts[GB_S3_SIGNED_HEADERS]; rest.len > 0; count++) {
        (void)gb_s3_sign_split(&rest, ';');
    }
    if (count > GB_S3_SIGNED_NAMES_MAX || !is_signed(stated, GB_HTTP_TEXT("host"))) {
        return denied("the signature must cover Host, and at most 256 headers");
    }
    while (gb_origin_head_next(&lines, &name, &value)) {
        bool implied = !stated->presigned && is_name(name, "x-amz-content-sha256");
        if (gb_s3_sign_is_amz(name) && !implied && !is_signed(stated, name)) {
            return denied("the request has x-amz headers that are not signed");
        }
        for (struct gb_http_text option;
             is_name(name, "Connection") && gb_http_text_next(&value, &option);) {
            if (is_signed(stated, option)) {
                return denied("Connection names a signed header");
            }
        }
    }
    return GB_S3_OK;
}

/* Verifies the signature and the session token against one key. Sets client->key on success. */
static struct gb_s3_error check_key(struct gb_s3_client *client, const struct gb_s3_key *key,
                                    const struct unverified_signature *stated,
                                    const struct gb_s3_request *request)
{
    struct gb_s3_message message = {
        .method = request->method,
        .path = request->target->signed_path,
        .query = request->target->signed_query,
        .lines = request->lines,
        .names = stated->parts[GB_S3_SIGNED_HEADERS],
        .payload = stated->parts[GB_S3_PAYLOAD],
    };
    if (!gb_s3_sign_init(&client->signer, key->secret, stated->time_s, client->region)) {
        return GB_S3_BUSY;
    }
    if (!gb_http_text_equal(stated->scope, gb_http_text_of(client->signer.scope))) {
        return malformed(stated, "the credential's date is not the request's");
    }
    /* Clients differ in how they sign a raw `+` in the path, so try each reading. */
    for (;; message.plus++) {
        if (!gb_s3_sign_request(&client->signer, &message)) {
            return GB_S3_BUSY;
        }
        if (gb_s3_sign_equal(client->signer.signature, stated->parts[GB_S3_SIGNATURE])) {
            break;
        }
        if (message.plus + 1 == GB_S3_PLUS_COUNT || !gb_s3_target_has_plus(message.path)) {
            return GB_S3_MISMATCH;
        }
    }
    if (!gb_s3_sign_equal(key->token, stated->parts[GB_S3_TOKEN])) {
        return (struct gb_s3_error){403, "InvalidToken", "the session token is not this key's"};
    }
    client->key = key;
    client->plus = message.plus;
    return GB_S3_OK;
}

struct gb_s3_error gb_s3_auth_verify(struct gb_s3_client *client, const struct gb_s3_keys *keys,
                                     const struct gb_s3_request *request)
{
    const struct gb_http_text authorization =
        gb_origin_head_find(request->lines, GB_HTTP_TEXT("Authorization"));
    struct unverified_signature stated = {};
    *client = (struct gb_s3_client){};
    for (size_t i = 0; i < GB_S3_PRESIGNED_COUNT; i++) {
        stated.parts[i] = request->target->presigned[i];
        if (stated.parts[i].at != NULL) {
            stated.presigned = true;
        }
    }
    /* A browser's CORS preflight repeats the URL of the real request, including a signature for
     * another method. Treat it as unsigned. */
    if (strcmp(request->method, "OPTIONS") == 0 && authorization.at == NULL &&
        gb_origin_head_find(request->lines, GB_HTTP_TEXT("Access-Control-Request-Method")).at !=
            NULL) {
        stated.presigned = false;
    }
    /* The request is signed in neither place, or in both. */
    if (stated.presigned == (authorization.at != NULL)) {
        return !stated.presigned ? GB_S3_OK
                                 : (struct gb_s3_error){
                                       400, "InvalidArgument",
                                       "the request is signed in both its headers and its query"};
    }
    if (!stated.presigned) {
        read_headers(&stated, authorization, request->lines);
    }
    struct gb_s3_error error = check_form(&stated, client, request->lines);
    if (error.status == 0) {
        error = check_time(&stated, request->now_s);
    }
    if (error.status == 0) {
        error = check_coverage(&stated, request->lines);
    }
    if (error.status != 0) {
        return error;
    }
    /* Several keys may have the same id, so try each. */
    error = (struct gb_s3_error){403, "InvalidAccessKeyId", "the cache does not have this key"};
    const struct gb_s3_key *key = NULL;
    while (error.status != 0) {
        key = gb_s3_keys_find(keys, stated.id, key);
        if (key == NULL) {
            break;
        }
        error = check_key(client, key, &stated, request);
    }
    return error;
}

/* ---- signing ------------------------------------------------------------------------------- */

bool gb_s3_auth_replaces(struct gb_http_text name)
{
    return is_name(name, "Authorization") || is_name(name, "x-amz-date") ||
           is_name(name, "x-amz-content-sha256") || is_name(name, "x-amz-security-token");
}

static int compare_names(struct gb_http_text a, struct gb_http_text b)
{
    int order = strncasecmp(a.at, b.at, gb_min(a.len, b.len));
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

/* Returns the first header name after `last`, in alphabetical order, that S3 requires to be signed.
 * Returns an absent text if there is none. */
static struct gb_http_text next_to_sign(struct gb_http_text lines, struct gb_http_text last)
{
    struct gb_http_text next = {NULL, 0};
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&lines, &name, &value)) {
        if ((gb_s3_sign_is_amz(name) || is_name(name, "Host") || is_name(name, "Content-MD5") ||
             is_name(name, "Content-Type")) &&
            compare_names(name, last) > 0 && (next.at == NULL || compare_names(name, next) < 0)) {
            next = name;
        }
    }
    return next;
}

/* Returns the value of SignedHeaders: the names to sign, sorted, in lower case and separated by
 * semicolons. The caller frees it. Returns NULL if memory is short. */
static char *list_names(struct gb_http_text lines)
{
    char *names = calloc(lines.len + 1, 1);
    if (names == NULL) {
        return NULL;
    }
    size_t len = 0;
    for (struct gb_http_text name = next_to_sign(lines, GB_HTTP_TEXT("")); name.at != NULL;
         name = next_to_sign(lines, name)) {
        if (len > 0) {
            names[len++] = ';';
        }
        for (size_t i = 0; i < name.len; i++) {
            names[len++] = gb_http_text_lower(name.at[i]);
        }
    }
    return names;
}

char *gb_s3_auth_sign(const struct gb_s3_client *client, struct gb_s3_message message,
                      struct gb_http_text host, int64_t now_s, struct gb_s3_signer *signer)
{
    const struct gb_s3_key *key = client->key;
    char *all = NULL;
    char *added = NULL;
    if (!gb_s3_sign_init(signer, key->secret, now_s, client->region) ||
        asprintf(&all, "%.*sHost:%.*s\nx-amz-date:%s\nx-amz-content-sha256:%.*s%s%s\n",
                 (int)message.lines.len, message.lines.at, (int)host.len, host.at, signer->date,
                 (int)message.payload.len, message.payload.at,
                 key->token[0] != '\0' ? "\nx-amz-security-token:" : "", key->token) < 0) {
        return NULL;
    }
    /* `all` is the message's lines followed by the added ones. Only the added ones are returned. */
    const char *own = all + message.lines.len;
    message.lines = gb_http_text_of(all);
    char *names = list_names(message.lines);
    message.names = gb_http_text_of(names);
    message.plus = client->plus;
    if (names == NULL || !gb_s3_sign_request(signer, &message) ||
        asprintf(&added,
                 "%sAuthorization:" GB_S3_ALGORITHM_NAME
                 " Credential=%s/%s, SignedHeaders=%s, Signature=%s\n",
                 own, key->id, signer->scope, names, signer->signature) < 0) {
        added = NULL;
    }
    free(names);
    free(all);
    return added;
}
