/*
 * Reads the headers of a response that are stored apart from its body, in a second object
 * (origin_keys.h). That happens when they exceed an object's metadata or a 304 has updated them.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/http/proxy/http_origin.h"

/* A pending read. It outlives a request that ends meanwhile. */
struct gb_http_origin_apart {
    struct gb_http_conn *conn; /* NULL: the request has abandoned the read */
    struct gb_edit edit;       /* an edit that reads the object and changes nothing */
    unsigned char key[];
};

/* Replaces the metadata and expiry of the request's object by those of the second object. The
 * second object's own metadata is a store version, which must be that of the request's object. */
static enum gb_edit_answer apply_headers(struct gb_edit *edit, const struct goblin_info *info,
                                         struct goblin_slice meta, struct goblin_slice value)
{
    const struct gb_http_origin_apart *apart = edit->arg;
    if (apart->conn == NULL || info == NULL || value.data == NULL || meta.len != 8) {
        return GB_EDIT_LEAVE;
    }
    struct gb_http_object *object = &apart->conn->request.lookup.object;
    if (gb_load_le64(meta.data) == object->info.version) {
        struct goblin_info updated = object->info;
        updated.expires_ms = info->expires_ms;
        gb_http_object_fill(object, &updated, value);
    }
    return GB_EDIT_LEAVE;
}

/* Marks the headers as read, whether or not they were found, and frees the read. */
static void finish_read(struct gb_http_origin_apart *apart)
{
    if (apart->conn != NULL) {
        GB_DEV_ASSERT(apart->conn->request.origin->apart.pending == apart);
        apart->conn->request.origin->apart.pending = NULL;
        apart->conn->request.origin->apart.state = GB_HTTP_APART_READ;
    }
    free(apart);
}

static void on_read_done(struct gb_edit *edit)
{
    struct gb_http_origin_apart *apart = edit->arg;
    struct gb_http_conn *conn = apart->conn;
    finish_read(apart);
    if (conn != NULL) {
        gb_http_resume(conn);
    }
}

bool gb_http_origin_load_head(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    struct gb_http_origin *origin = request->origin;
    if (origin->apart.state == GB_HTTP_APART_READ || origin->apart.pending != NULL) {
        return origin->apart.pending == NULL;
    }
    /* The object's own headers are out of date, so it counts as stale until the others are read. */
    struct gb_http_object *object = &request->lookup.object;
    object->info.expires_ms = 0;
    gb_origin_kept_read(&object->kept, object->meta, object->info.meta_len, 0);
    struct gb_http_origin_apart *apart =
        malloc(sizeof(*apart) + request->key_len + GB_ORIGIN_SUFFIX_MAX);
    if (apart == NULL) {
        return true;
    }
    memcpy(apart->key, request->key, request->key_len);
    apart->conn = conn;
    apart->edit = (struct gb_edit){
        .key = {apart->key, gb_origin_head_key(apart->key, request->key_len)},
        .flags = GOBLIN_GET_META,
        .value_bytes = GB_ORIGIN_KEPT_MAX,
        .decide = apply_headers,
        .done = on_read_done,
        .arg = apart,
    };
    origin->apart.pending = apart;
    if (gb_backend_edit(conn->http->loop, &apart->edit) != GB_PENDING) {
        finish_read(apart);
    }
    return origin->apart.state == GB_HTTP_APART_READ;
}

void gb_http_origin_drop_head(struct gb_http_origin *origin)
{
    if (origin->apart.pending != NULL) {
        origin->apart.pending->conn = NULL;
        origin->apart.pending = NULL;
    }
    origin->apart.state = GB_HTTP_APART_UNREAD;
}
