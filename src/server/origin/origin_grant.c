/* Copies, grants and markers of S3 objects: see origin_grant.h. */
#include "server/origin/origin_grant.h"

#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "server/origin/origin_internal.h"

/* The entry GB_HTTP_META_GRANT, by its offsets. */
enum {
    AT_SIZE = 0,
    AT_EXPIRES = 8,
    AT_MARKER = 16,
    AT_SCOPE = 24,
    AT_READER = 25,
    READER_BYTES = 32,
    ENTRY_BYTES = AT_READER + READER_BYTES,
};

/* In place of a marker's Vary. Release 0.3 wrote the headers that selected its copies. */
#define MARKER_VARY "Goblin-Version"

#define KEEP_MS (GB_ORIGIN_COPY_KEEP_S * 1000)

bool gb_origin_grant_version(const struct gb_origin_representation *object,
                             struct gb_origin_variant *out)
{
    char size[8];
    gb_store_le64(size, object->size);
    const struct gb_http_text texts[] = {
        object->etag, {size, sizeof(size)}, gb_origin_match_encoding(object->lines)};
    out->len = 0;
    return object->etag.len > 0 && object->etag.at[0] == '"' &&
           object->size != GB_ORIGIN_HEAD_LENGTH_UNKNOWN &&
           gb_origin_digest(texts, sizeof(texts) / sizeof(texts[0]), out);
}

void gb_origin_grant_read_marker(struct gb_origin_marker *marker, const struct goblin_info *info,
                                 struct goblin_slice meta)
{
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, meta.data, info != NULL ? meta.len : 0, 0);
    *marker = (struct gb_origin_marker){0};
    if (info != NULL && kept.is_vary && kept.variants.len > 0) {
        marker->version = info->version;
        marker->expires_ms = info->expires_ms;
        marker->has_old_ids = !gb_http_text_equal(kept.vary, GB_HTTP_TEXT(MARKER_VARY));
        marker->count = kept.variants.len / GB_ORIGIN_KEPT_ID_BYTES;
        memcpy(marker->ids, kept.variants.at, kept.variants.len);
    }
}

/* ---- grants -------------------------------------------------------------------------------- */

void gb_origin_grant_clear(struct gb_origin_grant *grant)
{
    free(grant->meta);
    *grant = (struct gb_origin_grant){0};
}

/* Turns the headers of a range into those of the whole: a line that begins with a blank is skipped
 * when it is read. */
static void omit_range_lines(char *lines, size_t len)
{
    struct gb_http_text name;
    struct gb_http_text value;
    for (struct gb_http_text rest = {lines, len}; gb_origin_head_next(&rest, &name, &value);) {
        if (gb_origin_head_is_checksum(name) ||
            gb_http_text_same_name(name, GB_HTTP_TEXT("Content-Range"))) {
            lines[name.at - lines] = ' ';
        }
    }
}

bool gb_origin_grant_from_head(struct gb_origin_grant *grant, const struct gb_origin *origin,
                               const struct gb_origin_head *head, struct gb_http_text version,
                               uint64_t size)
{
    char lines[GB_ORIGIN_HEAD_MAX];
    struct gb_origin_head whole = *head;
    if (head->cache.status == 206) {
        whole.lines.at = memcpy(lines, head->lines.at, head->lines.len);
        omit_range_lines(lines, head->lines.len);
        whole.cache.status = 200;
    }
    const size_t capacity = head->lines.len + (GB_ORIGIN_KEPT_MAX - GB_ORIGIN_HEAD_MAX);
    struct gb_http_meta_writer writer;
    gb_origin_grant_clear(grant);
    grant->meta = malloc(capacity);
    if (grant->meta == NULL) {
        return false;
    }
    gb_http_meta_begin(&writer, grant->meta, capacity);
    if (!gb_origin_kept_write(&whole, version, true, &writer) ||
        !gb_origin_kept_write_source(origin->source.number, &writer)) {
        gb_origin_grant_clear(grant);
        return false;
    }
    grant->meta_len = writer.len;
    grant->expires_ms = (gb_origin_head_birth_s(&whole) + gb_origin_head_kept_s(&whole)) * 1000;
    grant->size = size;
    gb_origin_kept_read(&grant->kept, grant->meta, grant->meta_len, grant->expires_ms);
    grant->kept.cache.control.no_store = head->cache.control.no_store;
    return true;
}

bool gb_origin_grant_from_store(struct gb_origin_grant *grant, const struct gb_origin *origin,
                                struct goblin_slice meta, struct gb_origin_grant_owner owner)
{
    struct gb_origin_kept kept;
    gb_origin_grant_clear(grant);
    gb_origin_kept_read(&kept, meta.data, meta.len, 0);
    const char *entry = kept.grant.at;
    if (kept.grant.len != ENTRY_BYTES || kept.variant.len < GB_ORIGIN_KEPT_ID_BYTES ||
        gb_load_le64(entry + AT_MARKER) != owner.marker_version ||
        !gb_http_text_equal((struct gb_http_text){entry + AT_READER, READER_BYTES}, owner.reader) ||
        !gb_origin_source_owns(origin, &kept)) {
        return false;
    }
    grant->meta = malloc(meta.len);
    if (grant->meta == NULL) {
        return false;
    }
    memcpy(grant->meta, meta.data, meta.len);
    grant->meta_len = meta.len;
    grant->expires_ms = (int64_t)gb_load_le64(entry + AT_EXPIRES);
    grant->size = gb_load_le64(entry + AT_SIZE);
    grant->scope = (unsigned char)entry[AT_SCOPE];
    gb_origin_kept_read(&grant->kept, grant->meta, grant->meta_len, grant->expires_ms);
    gb_origin_s3_limit(&origin->options, &grant->kept.cache);
    return true;
}

/* ---- storing ------------------------------------------------------------------------------- */

struct writing {
    struct gb_origin *origin;
    struct gb_loop *loop;
    struct gb_origin_grant_update update; /* without its grant, marker and reader */
    char id[GB_ORIGIN_KEPT_ID_BYTES];
    uint64_t displaced;      /* the id that the marker has dropped; 0: none */
    uint64_t marker_version; /* as it was read, and then as it was edited */
    struct gb_edit edit;
    struct gb_change change;
    unsigned char marker[GB_ORIGIN_KEPT_VARIANTS * GB_ORIGIN_KEPT_ID_BYTES + 64];
    unsigned char grant[GOBLIN_META_MAX]; /* its last entry is GB_HTTP_META_GRANT */
    size_t grant_len;                     /* 0: it is not stored */
    int64_t grant_expires_ms;
    unsigned char key[];
};

static size_t find_id(const struct gb_origin_marker *marker, const char *id)
{
    size_t at = 0;
    while (at < marker->count && memcmp(marker->ids[at], id, GB_ORIGIN_KEPT_ID_BYTES) != 0) {
        at++;
    }
    return at;
}

/* The marker must outlive a copy that is stored now. */
static bool is_listed(const struct gb_origin_marker *marker, const char *id, bool is_current,
                      int64_t now_ms)
{
    const size_t at = find_id(marker, id);
    return at < marker->count && (!is_current || at + 1 == marker->count) &&
           marker->expires_ms >= now_ms + KEEP_MS;
}

static void remove_id(struct gb_origin_marker *marker, size_t at)
{
    marker->count--;
    memmove(marker->ids[at], marker->ids[at + 1], (marker->count - at) * GB_ORIGIN_KEPT_ID_BYTES);
}

/* A named version goes before the current one. */
static void list_id(struct writing *writing, struct gb_origin_marker *marker)
{
    size_t at = find_id(marker, writing->id);
    bool goes_last = writing->update.is_current || at + 1 == marker->count;
    if (at < marker->count) {
        remove_id(marker, at);
    } else if (marker->count == GB_ORIGIN_KEPT_VARIANTS) {
        memcpy(&writing->displaced, marker->ids[0], GB_ORIGIN_KEPT_ID_BYTES);
        remove_id(marker, 0);
    }
    at = marker->count++;
    if (!goes_last && at > 0) {
        memcpy(marker->ids[at], marker->ids[at - 1], GB_ORIGIN_KEPT_ID_BYTES);
        at--;
    }
    memcpy(marker->ids[at], writing->id, GB_ORIGIN_KEPT_ID_BYTES);
}

static enum gb_edit_answer edit_marker(struct gb_edit *edit, const struct goblin_info *info,
                                       struct goblin_slice meta, struct goblin_slice value)
{
    struct writing *writing = edit->arg;
    const int64_t now_ms = writing->loop->wall_ms;
    struct gb_origin_marker marker;
    struct gb_http_meta_writer writer;
    (void)value;
    writing->displaced = 0;
    gb_origin_grant_read_marker(&marker, info, meta);
    if (is_listed(&marker, writing->id, writing->update.is_current, now_ms)) {
        return GB_EDIT_LEAVE;
    }
    if (writing->update.is_current && marker.version != 0 &&
        marker.version != writing->marker_version &&
        find_id(&marker, writing->id) + 1 != marker.count) {
        /* Another answer has come meanwhile, and either may be the newer. Neither is remembered. */
        writing->update.is_current = false;
        writing->grant_len = 0;
    }
    list_id(writing, &marker);
    gb_http_meta_begin(&writer, writing->marker, sizeof(writing->marker));
    (void)gb_origin_kept_write_marker(
        marker.has_old_ids ? GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY) : GB_HTTP_TEXT(MARKER_VARY),
        (struct gb_http_text){marker.ids[0], marker.count * GB_ORIGIN_KEPT_ID_BYTES}, &writer);
    edit->options = (struct goblin_put_options){.meta = {writing->marker, writer.len},
                                                .expires_ms = now_ms + 2 * KEEP_MS};
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

static void finish(struct writing *writing)
{
    writing->update.done(writing->update.arg);
    free(writing);
}

static void on_grant_stored(struct gb_change *change)
{
    finish(change->arg);
}

/* The epoch is compared after the marker has been written. Any later purge deletes that marker, and
 * so ends the grant. Returns whether the put is pending. */
static bool put_grant(struct writing *writing)
{
    if (writing->grant_len == 0 || writing->marker_version == 0 ||
        gb_origin_epoch(writing->origin, writing->update.key) != writing->update.epoch) {
        return false;
    }
    unsigned char *entry = writing->grant + writing->grant_len - ENTRY_BYTES;
    gb_store_le64(entry + AT_MARKER, writing->marker_version);
    writing->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {writing->key,
                gb_origin_grant_key(writing->key, writing->update.key.len, entry + AT_READER)},
        .value = GOBLIN_LITERAL(""),
        .options = {.meta = {writing->grant, writing->grant_len},
                    .expires_ms = writing->grant_expires_ms},
        .done = on_grant_stored,
        .arg = writing,
    };
    return gb_backend_change(writing->loop, &writing->change) == GB_PENDING;
}

static void take_marker(struct writing *writing)
{
    writing->marker_version = writing->edit.result == GOBLIN_OK ? writing->edit.version : 0;
    if (writing->marker_version != 0 && writing->displaced != 0) {
        size_t len =
            gb_origin_variant_key(writing->key, writing->update.key.len, &writing->displaced);
        const struct gb_origin_purge purge = {.key = {writing->key, len}};
        (void)gb_origin_purge(writing->origin, writing->loop, &purge);
    }
}

static void on_marker_edited(struct gb_edit *edit)
{
    struct writing *writing = edit->arg;
    take_marker(writing);
    if (!put_grant(writing)) {
        finish(writing);
    }
}

static bool has_lifetime(const struct gb_origin_kept *kept, int64_t now_ms)
{
    return !kept->cache.control.no_store && !kept->cache.control.no_cache &&
           (kept->birth_s + kept->lifetime_s) * 1000 > now_ms;
}

/* A grant whose headers do not fit into an object's metadata is not stored. */
static void encode_grant(struct writing *writing, const struct gb_origin_grant_update *update)
{
    const struct gb_origin_grant *grant = update->grant;
    char entry[ENTRY_BYTES] = {0};
    if (!has_lifetime(&grant->kept, writing->loop->wall_ms) ||
        grant->meta_len > sizeof(writing->grant) || update->reader.len != READER_BYTES) {
        return;
    }
    gb_store_le64(entry + AT_SIZE, grant->size);
    gb_store_le64(entry + AT_EXPIRES, (uint64_t)grant->expires_ms);
    entry[AT_SCOPE] = (char)grant->scope;
    memcpy(entry + AT_READER, update->reader.at, READER_BYTES);
    struct gb_http_meta_writer writer;
    gb_http_meta_begin_copy(&writer, writing->grant, sizeof(writing->grant),
                            (struct gb_http_text){(const char *)grant->meta, grant->meta_len});
    gb_http_meta_entry(&writer, GB_HTTP_META_GRANT, (struct gb_http_text){entry, sizeof(entry)});
    writing->grant_len = writer.full ? 0 : writer.len;
    writing->grant_expires_ms = (grant->kept.birth_s + grant->kept.lifetime_s) * 1000;
}

int gb_origin_grant_store(struct gb_origin *origin, struct gb_loop *loop,
                          const struct gb_origin_grant_update *update)
{
    const char *id = update->grant->kept.variant.at;
    bool listed = is_listed(update->marker, id, update->is_current, loop->wall_ms);
    if (listed && !has_lifetime(&update->grant->kept, loop->wall_ms)) {
        return GOBLIN_OK;
    }
    struct writing *writing = calloc(1, sizeof(*writing) + update->key.len + GB_ORIGIN_KEY_MORE);
    if (writing == NULL) {
        return GOBLIN_OK;
    }
    writing->origin = origin;
    writing->loop = loop;
    writing->update = *update;
    writing->update.key.data = memcpy(writing->key, update->key.data, update->key.len);
    writing->marker_version = update->marker->version;
    memcpy(writing->id, id, sizeof(writing->id));
    encode_grant(writing, update);
    if (!listed) {
        writing->edit = (struct gb_edit){.key = writing->update.key,
                                         .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                         .decide = edit_marker,
                                         .done = on_marker_edited,
                                         .arg = writing};
        if (gb_backend_edit(loop, &writing->edit) == GB_PENDING) {
            return GB_PENDING;
        }
        take_marker(writing);
    }
    if (put_grant(writing)) {
        return GB_PENDING;
    }
    free(writing);
    return GOBLIN_OK;
}

/* ---- ending -------------------------------------------------------------------------------- */

struct ending {
    struct gb_origin_grant_end end;
    char id[GB_ORIGIN_KEPT_ID_BYTES];
    struct gb_edit edit;
    unsigned char meta[GOBLIN_META_MAX];
    unsigned char key[];
};

/* Storing the marker unchanged gives it a new store version. */
static enum gb_edit_answer rewrite_marker(struct gb_edit *edit, const struct goblin_info *info,
                                          struct goblin_slice meta, struct goblin_slice value)
{
    struct ending *ending = edit->arg;
    struct gb_origin_marker marker;
    (void)value;
    gb_origin_grant_read_marker(&marker, info, meta);
    if (marker.version == 0 ||
        (ending->end.unless_current != NULL && find_id(&marker, ending->id) + 1 == marker.count)) {
        return GB_EDIT_LEAVE;
    }
    edit->options =
        (struct goblin_put_options){.meta = {memcpy(ending->meta, meta.data, meta.len), meta.len},
                                    .expires_ms = marker.expires_ms};
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

static void on_ended(struct gb_edit *edit)
{
    struct ending *ending = edit->arg;
    if (ending->end.done != NULL) {
        ending->end.done(ending->end.arg, edit->result);
    }
    free(ending);
}

int gb_origin_grant_end(struct gb_loop *loop, const struct gb_origin_grant_end *end)
{
    struct ending *ending = calloc(1, sizeof(*ending) + end->key.len);
    if (ending == NULL) {
        return -ENOMEM;
    }
    ending->end = *end;
    if (end->unless_current != NULL) {
        memcpy(ending->id, end->unless_current, sizeof(ending->id));
    }
    ending->edit = (struct gb_edit){
        .key = {memcpy(ending->key, end->key.data, end->key.len), end->key.len},
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .decide = rewrite_marker,
        .done = on_ended,
        .arg = ending,
    };
    int rc = gb_backend_edit(loop, &ending->edit);
    if (rc != GB_PENDING) {
        free(ending);
    }
    return rc;
}
