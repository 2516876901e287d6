/* Finds and checks the stored copy of an S3 object: see http_s3_copy.h. */
#include "server/http/proxy/http_s3_copy.h"

#include "base/assert.h"
#include "server/http/proxy/http_origin.h"
#include "server/http/proxy/http_page_fills.h"
#include "server/origin/origin_source.h"

static void wake(void *conn)
{
    gb_http_resume(conn);
}

struct gb_origin_follower *gb_http_s3_copy_follow_writer(struct gb_http_conn *conn, const char *id)
{
    const struct goblin_slice base = {conn->request.key, conn->request.origin->base_len};
    conn->request.key_len = gb_origin_variant_key(conn->request.key, base.len, id);
    struct gb_origin_follower *follower =
        gb_origin_follow_writer(conn->http->origin, conn->http->loop, base,
                                (struct goblin_slice){conn->request.key, conn->request.key_len});
    if (follower != NULL) {
        gb_origin_set_wake(follower, wake, conn);
    }
    return follower;
}

bool gb_http_s3_copy_may_exist(struct gb_http_conn *conn, const struct gb_origin_marker *marker)
{
    struct goblin_info info;
    if (marker->count != 1) {
        return marker->count > 1;
    }
    struct gb_origin_follower *writer = gb_http_s3_copy_follow_writer(conn, marker->ids[0]);
    const bool is_being_stored = writer != NULL;
    gb_origin_leave(writer);
    const struct goblin_slice key = {conn->request.key, conn->request.key_len};
    return is_being_stored || gb_backend_stat(conn->http->loop, key, &info) == GOBLIN_OK;
}

/* Returns whether the lookup has found a usable copy of the grant's version. */
static bool matches_grant(const struct gb_http_conn *conn, const struct gb_origin_grant *grant)
{
    const struct gb_http_object *object = &conn->request.lookup.object;
    struct gb_origin_kept kept;
    struct gb_origin_variant version;
    if (conn->request.lookup.result != GOBLIN_OK) {
        return false;
    }
    gb_origin_kept_read(&kept, object->meta, object->info.meta_len, 0);
    if (!kept.is_object || kept.cache.status != 200 ||
        !gb_origin_source_owns(conn->http->origin, &kept) ||
        (kept.record.id != 0 && !gb_http_pages_are_usable(conn))) {
        return false;
    }
    /* A copy of release 0.3 has its reader's id, so compute its version from its headers. */
    const struct gb_origin_representation stored = gb_origin_match_kept(&kept, object->info.size);
    return gb_http_text_equal(kept.variant, grant->kept.variant) ||
           (gb_origin_grant_copy_id(&stored, &version) &&
            gb_http_text_equal((struct gb_http_text){version.bytes, version.len},
                               grant->kept.variant));
}

bool gb_http_s3_copy_lacks_pages(const struct gb_http_conn *conn)
{
    const struct gb_origin_record *record = &conn->request.lookup.object.kept.record;
    struct gb_http_ranges ranges;
    if (gb_http_range_resolve(conn->request.fields.range, record->size, &ranges) !=
        GB_HTTP_RANGE_PART) {
        ranges.at[0] = (struct gb_http_range){0, record->size};
    }
    if (record->id == 0) {
        return false;
    }
    const struct gb_origin_span missing = gb_http_page_fills_find_missing(
        conn->http->loop, record,
        (struct gb_origin_span){ranges.at[0].first, ranges.at[0].first + ranges.at[0].len});
    return missing.first < missing.end;
}

/* Release 0.3 kept a copy for each reader. If the grant's own copy is missing and the marker is
 * from that release, all listed copies are tried in two passes: first for a copy that has all the
 * wanted bytes, then for any copy of the version. */
enum gb_http_s3_copy_result gb_http_s3_copy_find(struct gb_http_conn *conn,
                                                 const struct gb_origin_grant *grant,
                                                 const struct gb_origin_marker *marker,
                                                 size_t *tried)
{
    struct gb_http_request *request = &conn->request;
    const size_t old_copies = marker->has_old_ids ? marker->count : 0;
    GB_DEV_ASSERT(*tried <= 2 * old_copies);
    const bool is_first_pass = *tried > 0 && *tried <= old_copies;
    const char *id =
        *tried == 0 ? grant->kept.variant.at : marker->ids[(*tried - 1) % marker->count];
    request->key_len = gb_origin_variant_key(request->key, request->origin->base_len, id);
    if (!gb_http_lookup(conn, gb_http_wants_body(conn))) {
        gb_http_suspend(conn);
        return GB_HTTP_S3_COPY_PENDING;
    }
    if (matches_grant(conn, grant) && !(is_first_pass && gb_http_s3_copy_lacks_pages(conn))) {
        return GB_HTTP_S3_COPY_FOUND;
    }
    if (*tried >= 2 * old_copies) {
        return GB_HTTP_S3_COPY_MISSING;
    }
    if (gb_http_origin_discard_lookup(conn)) {
        (*tried)++;
    }
    return GB_HTTP_S3_COPY_PENDING;
}

bool gb_http_s3_copy_apply_grant(struct gb_http_conn *conn, const struct gb_origin_grant *grant,
                                 struct goblin_info info, const struct gb_origin_record *record)
{
    unsigned char meta[GB_ORIGIN_KEPT_MAX + 128];
    struct gb_http_object *object = &conn->request.lookup.object;
    struct gb_http_meta_writer writer;
    gb_http_meta_begin_copy(&writer, meta, sizeof(meta),
                            (struct gb_http_text){(const char *)grant->meta, grant->meta_len});
    if (record != NULL) {
        (void)gb_origin_kept_write_pages(record, &writer);
    }
    info.expires_ms = grant->expires_ms;
    gb_http_object_fill(object, &info, (struct goblin_slice){meta, writer.len});
    return !writer.full && object->meta != NULL;
}

bool gb_http_s3_copy_contradicts_grant(struct gb_http_conn *conn,
                                       const struct gb_origin_grant *grant)
{
    struct gb_http_ranges ranges;
    return gb_http_range_resolve(conn->request.fields.range, grant->size, &ranges) ==
               GB_HTTP_RANGE_NONE ||
           (gb_http_has_conditions(conn) &&
            gb_http_s3_copy_apply_grant(conn, grant, (struct goblin_info){}, NULL) &&
            gb_http_evaluate_conditions(conn, &conn->request.lookup.object, true) ==
                GB_HTTP_PRECONDITION_FAILED);
}
