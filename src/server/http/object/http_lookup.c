/*
 * Looks up the object of a request, and derives its validators (ETag and Last-Modified) and its
 * response headers from its metadata.
 *
 * A lookup is one asynchronous read of the store, in one of three forms:
 * - Metadata only, when preconditions or ranges must be evaluated first or no body is needed.
 * - Metadata and value, for a plain GET. The first chunk completes the lookup, and all chunks go to
 *   http_body.c.
 * - Verification, when a recent read of the key failed in mid-response (suspects.h). The failed
 *   part is read first, so that a repeated failure gets an error status.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "proto/http/http_meta.h"
#include "server/backend/count_get.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

#define VERIFY_BYTES (512 * GB_KIB) /* more than the chunk in which the read failed */

/* The version distinguishes the values of a key. It does so even across stores, because each
 * store's versions start at a random number. */
void gb_http_etag(char *etag, uint64_t version, uint64_t size)
{
    (void)snprintf(etag, GB_HTTP_ETAG_BYTES, "\"%" PRIx64 "-%" PRIx64 "\"", version, size);
}

void gb_http_object_clear(struct gb_http_object *object)
{
    free(object->meta);
    *object = (struct gb_http_object){.modified_ms = -1};
}

/* Parses the metadata, and sets the entity tag. */
static void read_meta(struct gb_http_object *object)
{
    struct gb_origin_kept *kept = &object->kept;
    gb_origin_kept_read(kept, object->meta, object->info.meta_len, object->info.expires_ms);
    if (!kept->is_object) {
        kept->cache.status = 200;
        kept->record = (struct gb_origin_record){};
        gb_http_etag(object->etag, object->info.version, object->info.size);
    } else if (kept->etag.len > 0 && kept->etag.len < sizeof(object->etag)) {
        memcpy(object->etag, kept->etag.at, kept->etag.len); /* the rest is zero */
    }
    object->modified_ms = kept->modified_ms;
}

/* If memory is short, the metadata is omitted and info.meta_len is 0. */
void gb_http_object_fill(struct gb_http_object *object, const struct goblin_info *info,
                         struct goblin_slice meta)
{
    gb_http_object_clear(object);
    object->info = *info;
    object->info.meta_len = 0;
    if (meta.len > 0) {
        object->meta = malloc(meta.len);
    } else {
        object->meta = NULL;
    }
    if (object->meta != NULL) {
        memcpy(object->meta, meta.data, meta.len);
        object->info.meta_len = (uint16_t)meta.len;
    }
    read_meta(object);
}

bool gb_http_has_conditions(const struct gb_http_conn *conn)
{
    const struct gb_http_conditions *conditions = &conn->request.fields.conditions;
    return conditions->if_match.at != NULL || conditions->if_none_match.at != NULL ||
           conditions->if_modified_since.at != NULL || conditions->if_unmodified_since.at != NULL;
}

enum gb_http_verdict gb_http_evaluate_conditions(struct gb_http_conn *conn,
                                                 const struct gb_http_object *object, bool reading)
{
    const struct gb_http_validators validators = {
        .exists = object != NULL,
        .has_modified = object != NULL && object->modified_ms >= 0,
        .etag = gb_http_text_of(object != NULL ? object->etag : NULL),
        .modified_s = object != NULL ? object->modified_ms / 1000 : 0,
    };
    return gb_http_conditional_judge(&conn->request.fields.conditions, &validators, reading,
                                     conn->http->loop->wall_ms / 1000);
}

/* ---- lookup --------------------------------------------------------------------------------- */

/* Completes the lookup with the first chunk, and forwards the chunks to the body if the value was
 * requested too. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_lookup *lookup = &conn->request.lookup;
    if (lookup->done) {
        return gb_http_body_chunk(conn, chunk);
    }
    gb_http_object_fill(&lookup->object, chunk->info, chunk->meta);
    lookup->result = GOBLIN_OK;
    lookup->done = true;
    lookup->from_disk = !chunk->resident;
    if (lookup->with_body) {
        conn->request.body.source =
            (struct gb_http_source){.version = chunk->info->version, .end = chunk->info->size};
        return gb_http_body_chunk(conn, chunk);
    }
    gb_http_resume(conn);
    return GOBLIN_CHUNK_DONE;
}

/* Replaces on_chunk for a suspect value. It discards the bytes, and leaves the lookup incomplete
 * until the whole part that failed has been read. */
static int verify_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_lookup *lookup = &conn->request.lookup;
    if (chunk->offset <= lookup->request.offset) {
        gb_http_object_fill(&lookup->object, chunk->info, chunk->meta);
    }
    if (chunk->last) {
        const struct goblin_slice key = {conn->request.key, conn->request.key_len};
        gb_suspects_remove(conn->http->loop->context->suspects, key);
    }
    return GOBLIN_CHUNK_DONE;
}

/* Ends the lookup's read. If no chunk has completed the lookup, `result` completes it now.
 * Otherwise `result` concerns only the body. */
static void on_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_lookup *lookup = &conn->request.lookup;
    gb_loop_request_ended(conn->http->loop);
    lookup->reading = false;
    if (!lookup->done) {
        lookup->result = result;
        lookup->done = true;
        conn->request.body.active = NULL;
    } else if (lookup->with_body) {
        gb_http_body_done(conn, result, info);
    }
    gb_http_end_operation(conn);
}

/* Returns the flag for how the store counts the lookup. A read of metadata alone is no get, and
 * normally no access. But pages and S3 copies are found through this object, so a GET of them is an
 * access to it. */
static unsigned counting_flag(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    if (request->lookup.with_body) {
        /* An empty object of an origin may only lead to a variant or to pages. */
        struct goblin_info info;
        bool may_lead = request->origin != NULL &&
                        goblin_stat(conn->http->loop->store,
                                    (struct goblin_slice){request->key, request->key_len},
                                    &info) == GOBLIN_OK &&
                        info.size == 0;
        return may_lead ? GOBLIN_GET_AUXILIARY : 0;
    }
    bool is_access = request->origin != NULL && request->method == GB_HTTP_GET &&
                     (request->s3 != NULL || conn->http->hooks->may_use_pages(conn));
    return is_access ? GOBLIN_GET_AUXILIARY : GOBLIN_GET_QUIET;
}

/* Starts the lookup's read, or queues the lookup if the reader has no free request slot. A miss or
 * an error may complete the lookup at once. */
static void submit_lookup(struct gb_http_conn *conn)
{
    struct gb_http_lookup *lookup = &conn->request.lookup;
    struct gb_loop *loop = conn->http->loop;
    const unsigned counting = counting_flag(conn);
    lookup->request = (struct goblin_request){
        .key = {conn->request.key, conn->request.key_len},
        /* An offset past the end of every value reads the metadata alone. */
        .offset = lookup->with_body ? 0 : UINT64_MAX,
        .flags = GOBLIN_GET_META | counting | (gb_loop_has_reads(loop) ? GOBLIN_GET_LATER : 0u),
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = conn,
    };
    /* For a suspect value, verify the part that failed instead. The body is read separately. */
    if (conn->request.method == GB_HTTP_GET && conn->request.fields.range.at == NULL &&
        gb_suspects_find(loop->context->suspects, lookup->request.key, &lookup->request.offset)) {
        lookup->with_body = false;
        lookup->request.length = VERIFY_BYTES;
        lookup->request.on_chunk = verify_chunk;
    }
    if (lookup->with_body) {
        gb_download_prepare(&lookup->request, false);
    }
    lookup->reading = true;
    conn->request.body.active = lookup->with_body ? &lookup->request : NULL;
    gb_http_ref(conn);
    int rc = gb_backend_read(loop, &lookup->request);
    if (rc == GOBLIN_OK) {
        if (counting == 0) {
            conn->request.counted = true;
        }
        if (lookup->reading && lookup->with_body) {
            gb_download_submitted(conn->socket, &lookup->request, 0);
        }
        if (lookup->reading) {
            gb_loop_schedule_poll(loop);
        }
        return;
    }
    /* The read did not start, so no callback will run. */
    lookup->reading = false;
    conn->request.body.active = NULL;
    gb_http_unref(conn);
    if (rc == -EAGAIN) {
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->reader_queue, &lookup->waiter);
        return;
    }
    lookup->result = rc;
    lookup->done = true;
}

static void on_woken(struct gb_waiter *waiter)
{
    struct gb_http_lookup *lookup = GB_CONTAINER_OF(waiter, struct gb_http_lookup, waiter);
    struct gb_http_conn *conn = lookup->request.arg;
    submit_lookup(conn);
    if (lookup->done) {
        gb_http_resume(conn);
    }
}

bool gb_http_lookup(struct gb_http_conn *conn, bool with_body)
{
    struct gb_http_lookup *lookup = &conn->request.lookup;
    if (!lookup->begun) {
        lookup->begun = true;
        lookup->with_body = with_body;
        lookup->waiter.wake = on_woken;
        lookup->object.modified_ms = -1;
        submit_lookup(conn);
    }
    return lookup->done;
}

void gb_http_count_lookup(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    /* A client that asks by HEAD first sends no GET for an object that is missing. */
    bool is_get = request->method == GB_HTTP_GET ||
                  (request->method == GB_HTTP_HEAD && request->lookup.done &&
                   request->lookup.result == GOBLIN_MISS);
    if (is_get && !request->counted) {
        request->counted = true;
        gb_count_get(conn->http->loop, (struct goblin_slice){request->key, request->key_len});
    }
}

/* ---- headers ------------------------------------------------------------------------------- */

/* Adds the header fields stored in the object's metadata. `type` is as for gb_http_add_object: NULL
 * omits the fields that describe a body, and a non-empty string replaces the Content-Type. */
static void add_stored_fields(const struct gb_http_conn *conn, struct gb_http_response *response,
                              const struct gb_http_object *object, const char *type)
{
    struct gb_http_text rest = gb_http_meta_entries(object->meta, object->info.meta_len);
    struct gb_http_meta_entry entry;
    bool has_type = false;
    while (gb_http_meta_next_with(&rest, &entry, conn->http->options->stored_headers)) {
        bool about_body = entry.kind == GB_HTTP_META_CONTENT_TYPE ||
                          entry.kind == GB_HTTP_META_CONTENT_ENCODING ||
                          entry.kind == GB_HTTP_META_CONTENT_LANGUAGE ||
                          entry.kind == GB_HTTP_META_CONTENT_DISPOSITION;
        bool replaced = entry.kind == GB_HTTP_META_CONTENT_TYPE && type != NULL && type[0] != '\0';
        if (entry.name.len == 0 || (about_body && type == NULL) || replaced) {
            continue;
        }
        if (entry.value.len > 0) {
            gb_http_add_line(response, entry.name, entry.value);
        }
        has_type = has_type || entry.kind == GB_HTTP_META_CONTENT_TYPE;
    }
    if (type != NULL && !has_type) {
        gb_http_add_field(response, "Content-Type",
                          type[0] != '\0' ? type : "application/octet-stream");
    }
}

void gb_http_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                        const struct gb_http_object *object, const char *type)
{
    int64_t now_ms = conn->http->loop->wall_ms;
    /* A cached response that has its origin's header lines is served with those. */
    if (object->kept.is_object &&
        conn->http->hooks->add_origin_headers(conn, response, object, type)) {
        return;
    }
    if (object->etag[0] != '\0') {
        gb_http_add_field(response, "ETag", object->etag);
    }
    if (object->modified_ms >= 0) {
        gb_http_add_date(response, "Last-Modified", object->modified_ms);
    }
    if (!conn->http->hooks->add_origin_age(conn, response, object) &&
        object->info.expires_ms != 0) {
        gb_http_add_date(response, "Expires", object->info.expires_ms);
        if (object->modified_ms >= 0 && object->modified_ms <= now_ms) {
            gb_http_add_number(response, "Age", (uint64_t)(now_ms - object->modified_ms) / 1000);
        }
    }
    add_stored_fields(conn, response, object, type);
    if (type != NULL) {
        gb_http_add_field(response, "Accept-Ranges", "bytes");
    }
}
