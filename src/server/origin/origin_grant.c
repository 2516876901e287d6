/*
 * Encodes and decodes the grants and markers of S3 objects, and writes them to the store. See
 * origin_grant.h, which also distinguishes an object's version from a marker's revision.
 */
#include "server/origin/origin_grant.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/context.h"
#include "server/origin/origin_internal.h"

/* Byte offsets in the metadata entry GB_HTTP_META_GRANT. Numbers are little-endian. */
enum {
    AT_SIZE = 0,
    AT_EXPIRES = 8,
    AT_MARKER = 16, /* the marker's revision */
    AT_SCOPE = 24,
    AT_READER = 25,
    READER_BYTES = 32,
    ENTRY_BYTES = AT_READER + READER_BYTES,
};

/* Stored in a marker in place of Vary. Release 0.3 stored the headers that selected its copies. */
#define MARKER_VARY "Goblin-Version"

#define KEEP_MS (GB_ORIGIN_COPY_KEEP_S * 1000)

bool gb_origin_grant_copy_id(const struct gb_origin_representation *object,
                             struct gb_origin_variant *out)
{
    char size[8];
    gb_store_le64(size, object->size);
    const struct gb_http_text texts[] = {
        object->etag, {size, sizeof(size)}, gb_origin_match_encoding(object->lines)};
    out->len = 0;
    return object->etag.len > 0 && object->etag.at[0] == '"' &&
           object->size != GB_ORIGIN_HEAD_LENGTH_UNKNOWN &&
           gb_origin_digest(texts, GB_ARRAY_LEN(texts), out);
}

void gb_origin_grant_read_marker(struct gb_origin_marker *marker, const struct goblin_info *info,
                                 struct goblin_slice meta)
{
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, meta.data, info != NULL ? meta.len : 0, 0);
    *marker = (struct gb_origin_marker){};
    if (info != NULL && kept.is_vary && kept.variants.len > 0) {
        marker->revision = info->version;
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
    *grant = (struct gb_origin_grant){};
}

/* Converts the headers of a range response to those of the whole object, by hiding Content-Range
 * and the checksums. The parser skips a line that begins with a blank. */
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
                               const struct gb_origin_head *head, struct gb_http_text copy_id,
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
    if (!gb_origin_kept_write(&whole, copy_id, true, &writer) ||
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
        gb_load_le64(entry + AT_MARKER) != owner.marker_revision ||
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

static _Atomic uint64_t *endings_of(struct gb_origin *origin, struct goblin_slice key)
{
    return &origin->grant_endings[gb_origin_hash(key) % GB_ARRAY_LEN(origin->grant_endings)];
}

uint64_t gb_origin_grant_epoch(struct gb_origin *origin, struct goblin_slice key)
{
    return gb_origin_epoch(origin, key) + atomic_load(endings_of(origin, key));
}

/* The state of one gb_origin_grant_store: an edit of the marker, followed by a put of the grant. */
struct grant_write {
    struct gb_origin *origin;
    struct gb_loop *loop;
    struct gb_origin_grant_update update; /* its grant, marker and reader must not be used */
    char id[GB_ORIGIN_KEPT_ID_BYTES];
    uint64_t displaced;       /* the id that the marker dropped; 0: none */
    uint64_t marker_revision; /* as first read; after the edit, the new one */
    struct gb_edit edit;
    struct gb_change change;
    unsigned char marker[GB_ORIGIN_KEPT_VARIANTS * GB_ORIGIN_KEPT_ID_BYTES + 64];
    unsigned char grant[GOBLIN_META_MAX]; /* metadata; its last entry is GB_HTTP_META_GRANT */
    size_t grant_len;                     /* 0: the grant is not stored */
    int64_t grant_expires_ms;
    unsigned char key[];
};

/* Returns the index of `id` in the marker, or marker->count if it is not listed. */
static size_t find_id(const struct gb_origin_marker *marker, const char *id)
{
    size_t index = 0;
    while (index < marker->count && memcmp(marker->ids[index], id, GB_ORIGIN_KEPT_ID_BYTES) != 0) {
        index++;
    }
    return index;
}

/* Returns whether the marker needs no change: it lists the version, last if it is the current one,
 * and will outlive a copy that is stored now. */
static bool is_listed(const struct gb_origin_marker *marker, const char *id, bool is_current,
                      int64_t now_ms)
{
    const size_t index = find_id(marker, id);
    return index < marker->count && (!is_current || index + 1 == marker->count) &&
           marker->expires_ms >= now_ms + KEEP_MS;
}

static void remove_id(struct gb_origin_marker *marker, size_t index)
{
    GB_DEV_ASSERT(index < marker->count);
    marker->count--;
    memmove(marker->ids[index], marker->ids[index + 1],
            (marker->count - index) * GB_ORIGIN_KEPT_ID_BYTES);
}

/* Adds or moves the grant's version in the marker's list, and drops the oldest id if the list is
 * full. The current version goes last; a version that was requested by name goes just before it. */
static void list_id(struct grant_write *grant_write, struct gb_origin_marker *marker)
{
    size_t index = find_id(marker, grant_write->id);
    bool goes_last = grant_write->update.is_current || index + 1 == marker->count;
    if (index < marker->count) {
        remove_id(marker, index);
    } else if (marker->count == GB_ORIGIN_KEPT_VARIANTS) {
        memcpy(&grant_write->displaced, marker->ids[0], GB_ORIGIN_KEPT_ID_BYTES);
        remove_id(marker, 0);
    }
    index = marker->count++;
    if (!goes_last && index > 0) {
        memcpy(marker->ids[index], marker->ids[index - 1], GB_ORIGIN_KEPT_ID_BYTES);
        index--;
    }
    memcpy(marker->ids[index], grant_write->id, GB_ORIGIN_KEPT_ID_BYTES);
}

/* Builds the new marker from the stored one. The backend calls it again if the marker changes
 * before the write. */
static enum gb_edit_answer edit_marker(struct gb_edit *edit, const struct goblin_info *info,
                                       struct goblin_slice meta, struct goblin_slice value)
{
    struct grant_write *grant_write = edit->arg;
    const int64_t now_ms = grant_write->loop->wall_ms;
    struct gb_origin_marker marker;
    struct gb_http_meta_writer writer;
    (void)value;
    grant_write->displaced = 0;
    gb_origin_grant_read_marker(&marker, info, meta);
    if (is_listed(&marker, grant_write->id, grant_write->update.is_current, now_ms)) {
        return GB_EDIT_LEAVE;
    }
    if (grant_write->update.is_current && marker.revision != 0 &&
        marker.revision != grant_write->marker_revision &&
        find_id(&marker, grant_write->id) + 1 != marker.count) {
        /* Another response has changed the current version meanwhile, and either response may be
         * the newer. Keep neither grant: this one is not stored, and rewriting the marker ends the
         * other. */
        grant_write->update.is_current = false;
        grant_write->grant_len = 0;
    }
    list_id(grant_write, &marker);
    gb_http_meta_begin(&writer, grant_write->marker, sizeof(grant_write->marker));
    (void)gb_origin_kept_write_marker(
        marker.has_old_ids ? GB_HTTP_TEXT(GB_ORIGIN_S3_IDENTITY) : GB_HTTP_TEXT(MARKER_VARY),
        (struct gb_http_text){marker.ids[0], marker.count * GB_ORIGIN_KEPT_ID_BYTES}, &writer);
    edit->options = (struct goblin_put_options){.meta = {grant_write->marker, writer.len},
                                                .expires_ms = now_ms + 2 * KEEP_MS};
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

static void finish_write(struct grant_write *grant_write)
{
    grant_write->update.done(grant_write->update.arg);
    free(grant_write);
}

static void on_grant_stored(struct gb_change *change)
{
    finish_write(change->arg);
}

/*
 * Stores the grant, unless the object's epoch has changed. Returns whether the put is pending.
 *
 * The epoch is compared after the marker has been written. Whatever changes the epoch later finds
 * that marker, and deletes or rewrites it to end the grant.
 */
static bool put_grant(struct grant_write *grant_write)
{
    if (grant_write->grant_len == 0 || grant_write->marker_revision == 0 ||
        gb_origin_grant_epoch(grant_write->origin, grant_write->update.key) !=
            grant_write->update.epoch) {
        return false;
    }
    GB_DEV_ASSERT(grant_write->grant_len >= ENTRY_BYTES);
    unsigned char *entry = grant_write->grant + grant_write->grant_len - ENTRY_BYTES;
    gb_store_le64(entry + AT_MARKER, grant_write->marker_revision);
    grant_write->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {grant_write->key, gb_origin_grant_key(grant_write->key, grant_write->update.key.len,
                                                      entry + AT_READER)},
        .value = GOBLIN_LITERAL(""),
        .options = {.meta = {grant_write->grant, grant_write->grant_len},
                    .expires_ms = grant_write->grant_expires_ms},
        .done = on_grant_stored,
        .arg = grant_write,
    };
    return gb_backend_change(grant_write->loop, &grant_write->change) == GB_PENDING;
}

/* Records the marker's new revision after the edit, and purges the copy that the marker dropped. */
static void apply_marker_result(struct grant_write *grant_write)
{
    grant_write->marker_revision =
        grant_write->edit.result == GOBLIN_OK ? grant_write->edit.version : 0;
    if (grant_write->marker_revision != 0 && grant_write->displaced != 0) {
        size_t len = gb_origin_variant_key(grant_write->key, grant_write->update.key.len,
                                           &grant_write->displaced);
        const struct gb_origin_purge purge = {.key = {grant_write->key, len}};
        (void)gb_origin_purge(grant_write->origin, grant_write->loop, &purge);
    }
}

static void on_marker_edited(struct gb_edit *edit)
{
    struct grant_write *grant_write = edit->arg;
    apply_marker_result(grant_write);
    if (!put_grant(grant_write)) {
        finish_write(grant_write);
    }
}

static bool has_lifetime(const struct gb_origin_kept *kept, int64_t now_ms)
{
    return !kept->cache.control.no_store && !kept->cache.control.no_cache &&
           (kept->birth_s + kept->lifetime_s) * 1000 > now_ms;
}

/* Encodes the grant for the store, except for the marker's revision, which put_grant fills in.
 * Leaves grant_len at 0 if the grant has no lifetime or its headers do not fit an object's
 * metadata. */
static void encode_grant(struct grant_write *grant_write,
                         const struct gb_origin_grant_update *update)
{
    const struct gb_origin_grant *grant = update->grant;
    char entry[ENTRY_BYTES] = {};
    if (!has_lifetime(&grant->kept, grant_write->loop->wall_ms) ||
        grant->meta_len > sizeof(grant_write->grant) || update->reader.len != READER_BYTES) {
        return;
    }
    gb_store_le64(entry + AT_SIZE, grant->size);
    gb_store_le64(entry + AT_EXPIRES, (uint64_t)grant->expires_ms);
    entry[AT_SCOPE] = (char)grant->scope;
    memcpy(entry + AT_READER, update->reader.at, READER_BYTES);
    struct gb_http_meta_writer writer;
    gb_http_meta_begin_copy(&writer, grant_write->grant, sizeof(grant_write->grant),
                            (struct gb_http_text){(const char *)grant->meta, grant->meta_len});
    gb_http_meta_entry(&writer, GB_HTTP_META_GRANT, (struct gb_http_text){entry, sizeof(entry)});
    grant_write->grant_len = writer.full ? 0 : writer.len;
    grant_write->grant_expires_ms = (grant->kept.birth_s + grant->kept.lifetime_s) * 1000;
}

int gb_origin_grant_store(struct gb_origin *origin, struct gb_loop *loop,
                          const struct gb_origin_grant_update *update)
{
    const char *id = update->grant->kept.variant.at;
    bool listed = is_listed(update->marker, id, update->is_current, loop->wall_ms);
    if (listed && !has_lifetime(&update->grant->kept, loop->wall_ms)) {
        return GOBLIN_OK;
    }
    struct grant_write *grant_write =
        calloc(1, sizeof(*grant_write) + update->key.len + GB_ORIGIN_SUFFIX_MAX);
    if (grant_write == NULL) {
        return GOBLIN_OK;
    }
    grant_write->origin = origin;
    grant_write->loop = loop;
    grant_write->update = *update;
    grant_write->update.key.data = memcpy(grant_write->key, update->key.data, update->key.len);
    grant_write->marker_revision = update->marker->revision;
    memcpy(grant_write->id, id, sizeof(grant_write->id));
    encode_grant(grant_write, update);
    if (!listed) {
        grant_write->edit = (struct gb_edit){.key = grant_write->update.key,
                                             .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                             .decide = edit_marker,
                                             .done = on_marker_edited,
                                             .arg = grant_write};
        if (gb_backend_edit(loop, &grant_write->edit) == GB_PENDING) {
            return GB_PENDING;
        }
        apply_marker_result(grant_write);
    }
    if (put_grant(grant_write)) {
        return GB_PENDING;
    }
    free(grant_write);
    return GOBLIN_OK;
}

/* ---- ending grants -------------------------------------------------------------------------- */

struct grant_ending {
    struct gb_origin_grant_end end;
    char id[GB_ORIGIN_KEPT_ID_BYTES];
    struct gb_edit edit;
    unsigned char meta[GOBLIN_META_MAX];
    unsigned char key[];
};

/* Stores the marker unchanged. That gives it a new revision, which ends all stored grants. */
static enum gb_edit_answer rewrite_marker(struct gb_edit *edit, const struct goblin_info *info,
                                          struct goblin_slice meta, struct goblin_slice value)
{
    struct grant_ending *grant_ending = edit->arg;
    struct gb_origin_marker marker;
    (void)value;
    gb_origin_grant_read_marker(&marker, info, meta);
    if (marker.revision == 0 || (grant_ending->end.unless_current != NULL &&
                                 find_id(&marker, grant_ending->id) + 1 == marker.count)) {
        return GB_EDIT_LEAVE;
    }
    edit->options = (struct goblin_put_options){
        .meta = {memcpy(grant_ending->meta, meta.data, meta.len), meta.len},
        .expires_ms = marker.expires_ms};
    edit->keeps = GOBLIN_KEEP_EXPIRY;
    edit->value = GOBLIN_LITERAL("");
    return GB_EDIT_STORE;
}

static void on_ended(struct gb_edit *edit)
{
    struct grant_ending *grant_ending = edit->arg;
    if (grant_ending->end.done != NULL) {
        grant_ending->end.done(grant_ending->end.arg, edit->result);
    }
    free(grant_ending);
}

int gb_origin_grant_end(struct gb_loop *loop, const struct gb_origin_grant_end *end)
{
    (void)atomic_fetch_add(endings_of(loop->context->origin, end->key), 1);
    struct grant_ending *grant_ending = calloc(1, sizeof(*grant_ending) + end->key.len);
    if (grant_ending == NULL) {
        return -ENOMEM;
    }
    grant_ending->end = *end;
    if (end->unless_current != NULL) {
        memcpy(grant_ending->id, end->unless_current, sizeof(grant_ending->id));
    }
    grant_ending->edit = (struct gb_edit){
        .key = {memcpy(grant_ending->key, end->key.data, end->key.len), end->key.len},
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .decide = rewrite_marker,
        .done = on_ended,
        .arg = grant_ending,
    };
    int rc = gb_backend_edit(loop, &grant_ending->edit);
    if (rc != GB_PENDING) {
        free(grant_ending);
    }
    return rc;
}
