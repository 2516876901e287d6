/* An object's metadata and validators, before anything is decided by them. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "proto/http/http_meta.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

#define VERIFY_BYTES (512 * GB_KIB) /* more than the chunk in which a read has failed */

/* The version tells two values of a key apart, also across stores: their bases are random. */
void gb_http_etag(char *etag, uint64_t version, uint64_t size)
{
    (void)snprintf(etag, GB_HTTP_ETAG_BYTES, "\"%" PRIx64 "-%" PRIx64 "\"", version, size);
}

void gb_http_object_clear(struct gb_http_object *object)
{
    free(object->meta);
    *object = (struct gb_http_object){.modified_ms = -1};
}

/* Takes the status and entity tag from a cached response. False: the object is not one. */
static bool describe_cached(struct gb_http_object *object)
{
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, object->meta, object->info.meta_len, object->info.expires_ms);
    if (!kept.is_object) {
        return false;
    }
    size_t len = kept.etag.len < sizeof(object->etag) ? kept.etag.len : 0;
    if (len > 0) {
        memcpy(object->etag, kept.etag.at, len);
    }
    object->etag[len] = '\0';
    object->record = kept.record;
    object->status = kept.cache.status;
    return true;
}

/* Without memory for it the metadata is left out; `info` then says that there is none. */
void gb_http_object_fill(struct gb_http_object *object, const struct goblin_info *info,
                         struct goblin_slice meta)
{
    gb_http_object_clear(object);
    object->info = *info;
    object->info.meta_len = 0;
    object->meta = meta.len > 0 ? malloc(meta.len) : NULL;
    if (object->meta != NULL) {
        memcpy(object->meta, meta.data, meta.len);
        object->info.meta_len = (uint16_t)meta.len;
    }
    object->status = 200;
    object->is_origins = describe_cached(object);
    if (!object->is_origins) {
        gb_http_etag(object->etag, info->version, info->size);
    }
    object->modified_ms = gb_http_meta_modified_ms(object->meta, object->info.meta_len);
}

bool gb_http_has_conditions(const struct gb_http_conn *conn)
{
    const struct gb_http_conditions *conditions = &conn->request.fields.conditions;
    return conditions->if_match.at != NULL || conditions->if_none_match.at != NULL ||
           conditions->if_modified_since.at != NULL || conditions->if_unmodified_since.at != NULL;
}

enum gb_http_verdict gb_http_judge(struct gb_http_conn *conn, const struct gb_http_object *object,
                                   bool reading)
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

/* ---- looking ------------------------------------------------------------------------------- */

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_look *look = &conn->request.look;
    if (look->over) {
        return gb_http_body_chunk(conn, chunk);
    }
    gb_http_object_fill(&look->object, chunk->info, chunk->meta);
    look->result = GOBLIN_OK;
    look->over = true;
    look->from_disk = !chunk->resident;
    if (look->body) {
        conn->request.body.version = chunk->info->version;
        return gb_http_body_chunk(conn, chunk);
    }
    gb_http_resume(conn);
    return GOBLIN_CHUNK_DONE;
}

/* The look at a suspect value ends only when the part that failed has been read. */
static int verify_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_look *look = &conn->request.look;
    if (chunk->offset <= look->request.offset) {
        gb_http_object_fill(&look->object, chunk->info, chunk->meta);
    }
    if (chunk->last) {
        const struct goblin_slice key = {conn->request.key, conn->request.key_len};
        gb_suspects_remove(conn->http->loop->context->suspects, key);
    }
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_look *look = &conn->request.look;
    gb_loop_request_ended(conn->http->loop);
    look->reading = false;
    if (!look->over) {
        look->result = result;
        look->over = true;
        conn->request.body.active = NULL;
    } else if (look->body) {
        gb_http_body_done(conn, result, info);
    }
    gb_http_end_operation(conn);
}

static void submit(struct gb_http_conn *conn)
{
    struct gb_http_look *look = &conn->request.look;
    struct gb_loop *loop = conn->http->loop;
    /* Pages and S3 copies are found through this object, so reading them counts as its access. */
    bool counts =
        look->body || (conn->request.origin != NULL && conn->request.method == GB_HTTP_GET &&
                       (conn->request.s3 != NULL || conn->http->hooks->may_use_pages(conn)));
    look->request = (struct goblin_request){
        .key = {conn->request.key, conn->request.key_len},
        /* Behind the end of anything: metadata alone. */
        .offset = look->body ? 0 : UINT64_MAX,
        .flags = GOBLIN_GET_META | GOBLIN_GET_LATER | (counts ? 0 : (unsigned)GOBLIN_GET_QUIET),
        .ahead = gb_loop_is_wary(loop) ? 1 : GB_HTTP_AHEAD,
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = conn,
    };
    if (conn->request.method == GB_HTTP_GET && conn->request.fields.range.at == NULL &&
        gb_suspects_find(loop->context->suspects, look->request.key, &look->request.offset)) {
        look->body = false;
        look->request.length = VERIFY_BYTES;
        look->request.on_chunk = verify_chunk;
    }
    look->reading = true;
    conn->request.body.active = look->body ? &look->request : NULL;
    gb_http_ref(conn);
    int rc = gb_backend_read(loop, &look->request);
    if (rc == GOBLIN_OK) {
        if (look->reading) {
            gb_loop_touch_reader(loop);
        }
        return;
    }
    look->reading = false;
    conn->request.body.active = NULL;
    gb_http_unref(conn);
    if (rc == -EAGAIN) {
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->request_line, &look->waiter);
        return;
    }
    look->result = rc;
    look->over = true;
}

static void woken(struct gb_waiter *waiter)
{
    struct gb_http_look *look =
        (struct gb_http_look *)(void *)((char *)waiter - offsetof(struct gb_http_look, waiter));
    struct gb_http_conn *conn = look->request.arg;
    submit(conn);
    if (look->over) {
        gb_http_resume(conn);
    }
}

bool gb_http_look(struct gb_http_conn *conn, bool body)
{
    struct gb_http_look *look = &conn->request.look;
    if (!look->begun) {
        look->begun = true;
        look->body = body;
        look->waiter.wake = woken;
        look->object.modified_ms = -1;
        submit(conn);
    }
    return look->over;
}

/* ---- headers ------------------------------------------------------------------------------- */

/* The fields that were kept, but those about a body if there is none. */
static void add_meta(struct gb_http_response *response, const struct gb_http_object *object,
                     const char *type)
{
    struct gb_http_text rest = gb_http_meta_entries(object->meta, object->info.meta_len);
    struct gb_http_meta_entry entry;
    bool typed = false;
    while (gb_http_meta_next(&rest, &entry)) {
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
        typed = typed || entry.kind == GB_HTTP_META_CONTENT_TYPE;
    }
    if (type != NULL && !typed) {
        gb_http_add_field(response, "Content-Type",
                          type[0] != '\0' ? type : "application/octet-stream");
    }
}

void gb_http_add_object(struct gb_http_conn *conn, struct gb_http_response *response,
                        const struct gb_http_object *object, const char *type)
{
    int64_t now_ms = conn->http->loop->wall_ms;
    if (object->is_origins && conn->http->hooks->add_origin_headers(conn, response, object, type)) {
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
    add_meta(response, object, type);
    if (type != NULL) {
        gb_http_add_field(response, "Accept-Ranges", "bytes");
    }
}
