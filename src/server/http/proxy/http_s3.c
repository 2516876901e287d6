/* Verifies the requests of S3 clients, and signs the requests to an S3 origin: see http_s3.h. */
#include "server/http/proxy/http_s3.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_s3_rules.h"
#include "server/loop/log.h"
#include "server/origin/origin_s3.h"
#include "server/s3/s3_chunks.h"
#include "server/s3/s3_keyring.h"

enum upload_state {
    UPLOAD_PLAIN, /* the body has no signed chunks */
    /* A chunk is being received. It is then sent, and the next one is received. */
    UPLOAD_GATHERING,
    UPLOAD_SENDING,
    UPLOAD_SENDING_LAST,
};

/* The buffer of a body with signed chunks. It holds one chunk at a time, because a chunk's
 * signature precedes the data that it covers. */
struct s3_chunked_upload {
    enum upload_state state;
    char *bytes;
    size_t capacity; /* charged to the network budget */
    size_t len;
    size_t sent;
    struct gb_s3_chunks chunks;
};

struct gb_http_s3 {
    struct gb_s3_keys *keys; /* a reference that keeps client.key alive */
    struct gb_s3_client client;
    char *target;    /* owned: canonical path and query, as sent to the origin */
    char *signature; /* owned: the signature headers of the latest request to the origin */
    /* Length of "/bucket" in `target` if the host name supplied it; otherwise 0. */
    size_t hosted_len;
    bool cacheable;
    struct s3_chunked_upload upload;
};

/* Returns S3's usual error code for a status. */
static const char *code_of(int status)
{
    switch (status) {
    case 405:
        return "MethodNotAllowed";
    case 412:
        return "PreconditionFailed";
    case 416:
        return "InvalidRange";
    case 501:
        return "NotImplemented";
    case 503:
        return "SlowDown";
    default:
        return status < 500 ? "InvalidRequest" : "InternalError";
    }
}

enum gb_http_outcome gb_http_s3_respond_error(struct gb_http_conn *conn, int status,
                                              const char *code, const char *message)
{
    char body[512];
    /* The message is cut before the first character that XML would need escaped. */
    (void)snprintf(body, sizeof(body),
                   "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"
                   "<Error><Code>%s</Code><Message>%.*s</Message></Error>\n",
                   code != NULL ? code : code_of(status), (int)gb_min(strcspn(message, "<&"), 256),
                   message);
    return gb_http_respond_copy(conn, status, "application/xml", gb_http_text_of(body));
}

/* ---- the client's request ------------------------------------------------------------------ */

/* Creates the request's `s3` state and its key, decides whether the request is cacheable, and
 * verifies its signature. */
static struct gb_s3_error accept_request(struct gb_http_conn *conn,
                                         const struct gb_s3_target *target)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_s3 *s3 = request->s3 = calloc(1, sizeof(*s3));
    request->key = malloc(3 * target->path.len + GB_ORIGIN_SUFFIX_MAX);
    if (s3 == NULL || request->key == NULL) {
        return GB_S3_BUSY;
    }
    request->key_len = gb_s3_target_resolve(target->path, GB_S3_PLUS_ESCAPED, (char *)request->key);
    s3->hosted_len = (size_t)(target->signed_path.at - target->path.at);
    s3->cacheable =
        gb_http_s3_rules_are_met(conn, target) &&
        gb_origin_s3_may_cache(conn->http->origin, target->path, conn->http->loop->now_ms);
    size_t query_len = (s3->cacheable ? gb_http_s3_rules_query(target->query) : target->query).len;
    if (asprintf(&s3->target, "%.*s%s%.*s", (int)target->path.len, target->path.at,
                 query_len > 0 ? "?" : "", (int)query_len, target->query.at) < 0) {
        s3->target = NULL;
        return GB_S3_BUSY;
    }
    const struct gb_s3_request signed_request = {request->method_name, target, request->head->lines,
                                                 conn->http->loop->wall_ms / 1000};
    struct gb_s3_error error =
        gb_s3_keyring_verify(conn->http->s3_keys, &s3->client, &signed_request, &s3->keys);
    if (gb_http_has_body(conn) && gb_s3_chunks_detect(&s3->upload.chunks, s3->client.payload)) {
        s3->upload.state = UPLOAD_GATHERING;
        s3->upload.chunks.client = s3->client.signer;
    }
    return error;
}

/* Extracts the bucket from the request's host name. Leaves `bucket` empty if the bucket is in the
 * path. */
static struct gb_s3_error read_host(struct gb_http_conn *conn, char bucket[GB_S3_BUCKET_MAX + 1])
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_s3_domains domains = gb_origin_options(conn->http->origin)->s3_domains;
    const enum gb_s3_host kind = gb_s3_host_parse(domains, request->fields.host, bucket);
    if (kind == GB_S3_HOST_BAD_BUCKET) {
        return (struct gb_s3_error){400, "InvalidBucketName", "the host name has no valid bucket"};
    }
    /* Without a domain, "logs.cache.example" may be the cache, or its bucket "logs". */
    const struct gb_http_text host = request->fields.host;
    if (kind == GB_S3_HOST_UNKNOWN &&
        (domains.count > 0 || memchr(host.at, '.', host.len) != nullptr)) {
        return (struct gb_s3_error){400, "InvalidRequest",
                                    "the host name is not below any --s3-domain of this cache"};
    }
    return GB_S3_OK;
}

/* Returns whether the signed Host header names the bucket that the request uses. They can differ,
 * because an absolute request target overrides Host, but the signature covers only Host. */
static bool is_bucket_signed(const struct gb_http_conn *conn, const char *bucket)
{
    const struct gb_http_request *request = &conn->request;
    char signed_bucket[GB_S3_BUCKET_MAX + 1];
    if (request->parts.authority.at == NULL || request->s3->client.key == NULL) {
        return true;
    }
    (void)gb_s3_host_parse(gb_origin_options(conn->http->origin)->s3_domains,
                           gb_origin_head_find(request->head->lines, GB_HTTP_TEXT("Host")),
                           signed_bucket);
    return strcmp(bucket, signed_bucket) == 0;
}

enum gb_http_outcome gb_http_s3_begin(struct gb_http_conn *conn)
{
    char bucket[GB_S3_BUCKET_MAX + 1];
    struct gb_s3_target target = {};
    struct gb_s3_error error = read_host(conn, bucket);
    if (error.status == 0) {
        int rc = gb_s3_target_parse(&target, bucket, conn->request.parts.path,
                                    conn->request.parts.query);
        if (rc == 0) {
            error = accept_request(conn, &target);
        } else if (rc == -ENOMEM) {
            error = GB_S3_BUSY;
        } else {
            error = (struct gb_s3_error){400, "InvalidURI", "malformed path or query"};
        }
    }
    if (error.status == 0 && !is_bucket_signed(conn, bucket)) {
        error = GB_S3_MISMATCH;
    }
    free(target.memory);
    if (error.status == 0) {
        return GB_HTTP_PENDING;
    }
    return gb_http_s3_respond_error(conn, error.status, error.code, error.message);
}

bool gb_http_s3_map_location(const struct gb_http_s3 *s3, struct gb_http_text *path)
{
    const size_t len = s3->hosted_len;
    if (len == 0) {
        return true;
    }
    if (path->len <= len || memcmp(path->at, s3->target, len) != 0 || path->at[len] != '/') {
        return false;
    }
    *path = (struct gb_http_text){path->at + len, path->len - len};
    return true;
}

bool gb_http_s3_is_cacheable(const struct gb_http_s3 *s3)
{
    return s3->cacheable;
}

struct gb_http_text gb_http_s3_query(const struct gb_http_s3 *s3)
{
    const char *mark = strchr(s3->target, '?');
    return gb_http_text_of(mark != NULL ? mark + 1 : "");
}

struct gb_http_text gb_http_s3_identity(const struct gb_http_s3 *s3)
{
    return gb_http_text_of(s3->client.key != NULL ? s3->client.key->id : "");
}

/* ---- requests to the origin ----------------------------------------------------------------- */

bool gb_http_s3_withholds(const struct gb_http_s3 *s3, struct gb_http_text name)
{
    return gb_http_text_same_name(name, GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY)) ||
           (s3->cacheable && gb_http_s3_rules_omit(name)) ||
           (s3->client.key != NULL && gb_s3_auth_replaces(name));
}

int gb_http_s3_sign(struct gb_http_conn *conn, struct gb_origin_fetch_args *args)
{
    struct gb_http_s3 *s3 = conn->request.s3;
    args->path = s3->target;
    if (s3->client.key == NULL) {
        return GOBLIN_OK;
    }
    struct gb_s3_message message = {
        .method = gb_origin_method(args),
        .query = gb_http_text_of(s3->target),
        .lines = args->lines,
        .payload = gb_http_text_of(s3->cacheable ? GB_S3_EMPTY_HASH : s3->client.payload),
    };
    message.path = gb_s3_sign_split(&message.query, '?');
    const char *host = strrchr(gb_origin_base(conn->http->origin).at, '/') + 1;
    free(s3->signature);
    s3->signature = gb_s3_auth_sign(&s3->client, message, gb_http_text_of(host),
                                    conn->http->loop->wall_ms / 1000, &s3->upload.chunks.own);
    args->extra = gb_http_text_of(s3->signature);
    return s3->signature != NULL ? GOBLIN_OK : -ENOMEM;
}

/* ---- signed chunks ------------------------------------------------------------------------- */

bool gb_http_s3_has_chunks(const struct gb_http_s3 *s3)
{
    return s3 != NULL && s3->upload.state != UPLOAD_PLAIN;
}

/* Grows the chunk buffer to `capacity` bytes. Returns false if memory is short. */
static bool grow_buffer(struct gb_loop *loop, struct s3_chunked_upload *upload, size_t capacity)
{
    if (capacity <= upload->capacity) {
        return true;
    }
    if (!gb_loop_take_or_borrow(loop, capacity - upload->capacity)) {
        return false;
    }
    char *bytes = realloc(upload->bytes, capacity);
    upload->capacity = capacity;
    upload->bytes = bytes != NULL ? bytes : upload->bytes;
    return bytes != NULL;
}

/* Moves input into the buffer until the chunk is complete or the input is used up. A complete chunk
 * has been verified and signed again, and changes the upload's state to sending. */
static struct gb_s3_error gather_chunk(struct gb_loop *loop, struct s3_chunked_upload *upload,
                                       struct gb_http_input *input, bool ended)
{
    GB_DEV_ASSERT(upload->state == UPLOAD_GATHERING && upload->sent == 0);
    for (;;) {
        size_t wanted = 0;
        struct gb_s3_error error =
            gb_s3_chunks_process(&upload->chunks, upload->bytes, upload->len, ended, &wanted);
        if (error.status == 0 && wanted == upload->len) {
            upload->state = ended ? UPLOAD_SENDING_LAST : UPLOAD_SENDING;
        }
        if (error.status != 0 || wanted == upload->len || input->len == 0) {
            return error;
        }
        if (!grow_buffer(loop, upload, wanted)) {
            return GB_S3_BUSY;
        }
        size_t len = gb_min(input->len, wanted - upload->len);
        memcpy(upload->bytes + upload->len, input->data, len);
        upload->len += len;
        input->data += len;
        input->len -= len;
    }
}

bool gb_http_s3_send(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct s3_chunked_upload *upload = &conn->request.s3->upload;
    GB_DEV_ASSERT(upload->state != UPLOAD_PLAIN);
    GB_DEV_ASSERT(upload->sent <= upload->len && upload->len <= upload->capacity);
    const bool ended = input->len == 0;
    for (;;) {
        struct gb_s3_error error = GB_S3_OK;
        if (upload->state == UPLOAD_GATHERING) {
            error = gather_chunk(conn->http->loop, upload, input, ended);
        }
        if (error.status != 0) {
            /* Abort the upload: the origin never gets the last chunk. */
            gb_http_origin_leave(conn->request.origin);
            (void)gb_http_s3_respond_error(conn, error.status, error.code, error.message);
            return false;
        }
        while (upload->state != UPLOAD_GATHERING && upload->sent < upload->len) {
            size_t taken = gb_origin_send(conn->request.origin->follower,
                                          upload->bytes + upload->sent, upload->len - upload->sent);
            if (taken == 0) {
                gb_http_suspend(conn);
                return false;
            }
            upload->sent += taken;
        }
        if (upload->state != UPLOAD_SENDING) {
            return true;
        }
        upload->state = UPLOAD_GATHERING;
        upload->len = upload->sent = 0;
    }
}

void gb_http_s3_clean(struct gb_http_conn *conn)
{
    struct gb_http_s3 *s3 = conn->request.s3;
    if (s3 == NULL) {
        return;
    }
    gb_loop_give_bytes(conn->http->loop, s3->upload.capacity);
    gb_s3_keys_unref(s3->keys);
    free(s3->upload.bytes);
    free(s3->target);
    free(s3->signature);
    free(s3);
    conn->request.s3 = NULL;
}
