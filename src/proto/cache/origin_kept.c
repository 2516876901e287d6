/*
 * The stored form of an origin's response: see origin_kept.h. Sizes in parentheses are bytes, and
 * numbers are little-endian.
 */
#include "proto/cache/origin_kept.h"

#include "base/bits.h"
#include "proto/http/http_date.h"

/* The entry GB_HTTP_META_ORIGIN: how long the response is kept (8) and fresh (8), from its
 * creation, and a byte that release 0.1 set to 1 if the origin sent an Expires field. */
#define ORIGIN_BYTES 17u

/* The entry GB_HTTP_META_RESPONSE: the status (2), the flags below (1), and the seconds of
 * stale-while-revalidate and stale-if-error (4 each; all bits set: absent). */
#define RESPONSE_BYTES   11u
#define NO_CACHE         1u
#define MUST_REVALIDATE  2u
#define HAS_S_MAXAGE     4u
#define COVERS_REDIRECTS 8u
#define NOT_GUESSED      16u

/* Releases up to 0.7 guessed a lifetime of up to a day for a response that stated none. */
static constexpr int64_t GUESS_MAX_S = 86400;

/* The entry GB_HTTP_META_PAGES: the id (8), the object's size (8) and the page size (4). */
#define PAGES_BYTES 20u

/* Stored durations are clamped to this many seconds. */
#define SECONDS_MAX (INT64_C(1) << 40)

static int64_t clamp_seconds(int64_t seconds)
{
    if (seconds < 0) {
        return 0;
    }
    return seconds > SECONDS_MAX ? SECONDS_MAX : seconds;
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Writes the entries GB_HTTP_META_ORIGIN and GB_HTTP_META_RESPONSE. */
static void put_caching_entries(const struct gb_origin_head *head,
                                struct gb_http_meta_writer *writer)
{
    const struct gb_cache_control *control = &head->cache.control;
    unsigned char bytes[ORIGIN_BYTES] = {};
    gb_store_le64(bytes, (uint64_t)gb_origin_head_kept_s(head));
    gb_store_le64(bytes + 8, (uint64_t)gb_cache_control_lifetime(&head->cache));
    gb_http_meta_entry(writer, GB_HTTP_META_ORIGIN,
                       (struct gb_http_text){(const char *)bytes, ORIGIN_BYTES});
    gb_store_le16(bytes, (uint16_t)head->cache.status);
    bytes[2] =
        (unsigned char)(COVERS_REDIRECTS | NOT_GUESSED | (control->no_cache ? NO_CACHE : 0) |
                        (control->must_revalidate || control->proxy_revalidate ? MUST_REVALIDATE
                                                                               : 0) |
                        (control->s_maxage_s != GB_CACHE_CONTROL_ABSENT ? HAS_S_MAXAGE : 0));
    gb_store_le32(bytes + 3, (uint32_t)control->stale_while_revalidate_s);
    gb_store_le32(bytes + 7, (uint32_t)control->stale_if_error_s);
    gb_http_meta_entry(writer, GB_HTTP_META_RESPONSE,
                       (struct gb_http_text){(const char *)bytes, RESPONSE_BYTES});
}

static void put_text(struct gb_http_meta_writer *writer, enum gb_http_meta_kind kind,
                     struct gb_http_text text)
{
    if (text.at != NULL) {
        gb_http_meta_entry(writer, kind, text);
    }
}

/* Appends a field line to the last entry, which begins at offset `entry`. */
static void put_line(struct gb_http_meta_writer *writer, size_t entry, struct gb_http_text name,
                     struct gb_http_text value)
{
    gb_http_meta_extend(writer, entry, name);
    gb_http_meta_extend(writer, entry, GB_HTTP_TEXT(":"));
    gb_http_meta_extend(writer, entry, value);
    gb_http_meta_extend(writer, entry, GB_HTTP_TEXT("\n"));
}

static void put_lines(const struct gb_origin_head *head, struct gb_http_meta_writer *writer)
{
    struct gb_http_text lines = head->lines;
    struct gb_http_text name;
    struct gb_http_text value;
    bool has_date = false;
    size_t entry = writer->len;
    gb_http_meta_entry(writer, GB_HTTP_META_LINES, GB_HTTP_TEXT(""));
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (!gb_http_text_same_name(name, GB_HTTP_TEXT("Age")) &&
            !gb_http_text_same_name(name, GB_HTTP_TEXT("Set-Cookie")) &&
            gb_origin_head_passes(head->lines, name)) {
            put_line(writer, entry, name, value);
            has_date = has_date || gb_http_text_same_name(name, GB_HTTP_TEXT("Date"));
        }
    }
    if (!has_date) {
        char date[GB_HTTP_DATE_LEN + 1];
        put_line(writer, entry, GB_HTTP_TEXT("Date"),
                 gb_http_text_of(gb_http_date_write(head->cache.received_s, date)));
    }
}

bool gb_origin_kept_write(const struct gb_origin_head *head, struct gb_http_text variant,
                          bool lines, struct gb_http_meta_writer *writer)
{
    put_caching_entries(head, writer);
    if (head->cache.modified_s != GB_CACHE_CONTROL_ABSENT) {
        gb_http_meta_modified(writer, head->cache.modified_s * 1000);
    }
    put_text(writer, GB_HTTP_META_ETAG, head->etag);
    put_text(writer, GB_HTTP_META_VARIANT, variant);
    if (lines) {
        put_lines(head, writer);
    }
    return !writer->full;
}

bool gb_origin_kept_write_source(uint64_t source, struct gb_http_meta_writer *writer)
{
    char bytes[8];
    gb_store_le64(bytes, source);
    gb_http_meta_entry(writer, GB_HTTP_META_SOURCE, (struct gb_http_text){bytes, sizeof(bytes)});
    return !writer->full;
}

bool gb_origin_kept_write_requester(uint64_t requester, struct gb_http_meta_writer *writer)
{
    char bytes[8];
    gb_store_le64(bytes, requester);
    if (requester != 0) {
        gb_http_meta_entry(writer, GB_HTTP_META_REQUESTER,
                           (struct gb_http_text){bytes, sizeof(bytes)});
    }
    return !writer->full;
}

bool gb_origin_kept_write_pages(const struct gb_origin_record *record,
                                struct gb_http_meta_writer *writer)
{
    char bytes[PAGES_BYTES];
    gb_store_le64(bytes, record->id);
    gb_store_le64(bytes + 8, record->size);
    gb_store_le32(bytes + 16, (uint32_t)record->page_bytes);
    if (record->id != 0) {
        gb_http_meta_entry(writer, GB_HTTP_META_PAGES, (struct gb_http_text){bytes, sizeof(bytes)});
        gb_http_meta_entry(writer, GB_HTTP_META_PAGES_CHECKED, GB_HTTP_TEXT(""));
    }
    return !writer->full;
}

bool gb_origin_kept_write_marker(struct gb_http_text vary, struct gb_http_text variants,
                                 struct gb_http_meta_writer *writer)
{
    gb_http_meta_entry(writer, GB_HTTP_META_VARY, vary);
    gb_http_meta_entry(writer, GB_HTTP_META_VARIANTS, variants);
    return !writer->full;
}

/* ---- reading --------------------------------------------------------------------------------- */

static void read_origin_entry(struct gb_origin_kept *kept, struct gb_http_text entry,
                              int64_t expires_ms)
{
    if (entry.len != ORIGIN_BYTES) {
        return;
    }
    kept->is_object = true;
    kept->kept_s = clamp_seconds((int64_t)gb_load_le64(entry.at));
    kept->lifetime_s = clamp_seconds((int64_t)gb_load_le64(entry.at + 8));
    kept->has_expires = entry.at[16] != 0;
    kept->may_state_guess = kept->lifetime_s > 0 && kept->lifetime_s <= GUESS_MAX_S;
    /* A response without an expiry counts as older than any lifetime. */
    kept->birth_s = expires_ms == 0 ? -SECONDS_MAX : expires_ms / 1000 - kept->kept_s;
}

static int64_t read_seconds(const char *at)
{
    uint32_t seconds = gb_load_le32(at);
    return seconds == UINT32_MAX ? GB_CACHE_CONTROL_ABSENT : seconds;
}

/* Parses GB_HTTP_META_RESPONSE. It uses lifetime_s, so GB_HTTP_META_ORIGIN must precede it. */
static void read_response_entry(struct gb_origin_kept *kept, struct gb_http_text entry)
{
    int status = entry.len == RESPONSE_BYTES ? gb_load_le16(entry.at) : 0;
    if (status < 200 || status > 999) {
        return;
    }
    struct gb_cache_control *control = &kept->cache.control;
    unsigned flags = (unsigned char)entry.at[2];
    kept->is_old = false;
    kept->covers_redirects = (flags & COVERS_REDIRECTS) != 0;
    if ((flags & NOT_GUESSED) != 0) {
        kept->may_state_guess = false;
    }
    kept->cache.status = status;
    control->no_cache = (flags & NO_CACHE) != 0;
    control->must_revalidate = (flags & MUST_REVALIDATE) != 0;
    control->max_age_s = kept->lifetime_s;
    control->s_maxage_s = (flags & HAS_S_MAXAGE) != 0 ? kept->lifetime_s : GB_CACHE_CONTROL_ABSENT;
    control->stale_while_revalidate_s = read_seconds(entry.at + 3);
    control->stale_if_error_s = read_seconds(entry.at + 7);
}

static void read_pages(struct gb_origin_kept *kept, struct gb_http_text entry)
{
    if (entry.len != PAGES_BYTES) {
        return;
    }
    const struct gb_origin_record record = {gb_load_le64(entry.at), gb_load_le64(entry.at + 8),
                                            gb_load_le32(entry.at + 16)};
    if (record.page_bytes > 0 && record.size > 0 && record.size <= INT64_MAX) {
        kept->record = record;
    }
}

static void read_entry(struct gb_origin_kept *kept, const struct gb_http_meta_entry *entry,
                       int64_t expires_ms)
{
    switch (entry->kind) {
    case GB_HTTP_META_MODIFIED: {
        int64_t modified_ms = (int64_t)gb_load_le64(entry->value.at);
        kept->modified_ms = modified_ms < 0 ? -1 : modified_ms;
        break;
    }
    case GB_HTTP_META_ORIGIN:
        read_origin_entry(kept, entry->value, expires_ms);
        break;
    case GB_HTTP_META_RESPONSE:
        read_response_entry(kept, entry->value);
        break;
    case GB_HTTP_META_SOURCE:
        kept->source = entry->value.len == 8 ? gb_load_le64(entry->value.at) : 0;
        break;
    case GB_HTTP_META_REQUESTER:
        kept->requester = entry->value.len == 8 ? gb_load_le64(entry->value.at) : 0;
        break;
    case GB_HTTP_META_PAGES:
        read_pages(kept, entry->value);
        break;
    case GB_HTTP_META_PAGES_CHECKED:
        kept->record_is_checked = true;
        break;
    case GB_HTTP_META_GRANT:
        kept->grant = entry->value;
        break;
    case GB_HTTP_META_ETAG:
        kept->etag = entry->value;
        break;
    case GB_HTTP_META_LINES:
        kept->lines = entry->value;
        break;
    case GB_HTTP_META_VARY:
        kept->vary = entry->value;
        break;
    case GB_HTTP_META_VARIANT:
        kept->variant = entry->value;
        break;
    case GB_HTTP_META_VARIANTS:
        kept->is_old = false;
        kept->variants = entry->value;
        kept->variants.len = gb_min(gb_align_down(entry->value.len, GB_ORIGIN_KEPT_ID_BYTES),
                                    (size_t)GB_ORIGIN_KEPT_VARIANTS * GB_ORIGIN_KEPT_ID_BYTES);
        break;
    /* Old responses (is_old) keep their directives in this entry. */
    case GB_HTTP_META_CACHE_CONTROL:
        if (kept->is_object) {
            gb_cache_control_add(&kept->cache.control, entry->value);
        }
        break;
    default:
        break;
    }
}

/* Returns whether the origin has stated the response's lifetime. The metadata does not show whether
 * CDN-Cache-Control counted, so the headers must state one with and without it. */
static bool states_lifetime(const struct gb_origin_kept *kept)
{
    if (kept->is_old) {
        return kept->has_expires || kept->cache.control.max_age_s != GB_CACHE_CONTROL_ABSENT ||
               kept->cache.control.s_maxage_s != GB_CACHE_CONTROL_ABSENT;
    }
    struct gb_origin_head head;
    gb_origin_head_read(&head, kept->cache.status, kept->lines, kept->birth_s, kept->birth_s);
    const int64_t plain_s = gb_cache_control_lifetime(&head.cache);
    gb_origin_head_for_gateway(&head);
    return plain_s > 0 && gb_cache_control_lifetime(&head.cache) > 0;
}

static void forget_lifetime(struct gb_origin_kept *kept)
{
    kept->lifetime_s = 0;
    kept->cache.control.max_age_s = 0;
    kept->cache.control.s_maxage_s = GB_CACHE_CONTROL_ABSENT;
    kept->may_state_guess = false;
}

void gb_origin_kept_read(struct gb_origin_kept *kept, const void *meta, size_t len,
                         int64_t expires_ms)
{
    struct gb_http_text rest = gb_http_meta_entries(meta, len);
    struct gb_http_meta_entry entry;
    /* Metadata counts as old until an entry is found that release 0.1 did not write. */
    *kept = (struct gb_origin_kept){.is_old = true, .modified_ms = -1, .cache.status = 200};
    gb_cache_control_init(&kept->cache.control);
    while (gb_http_meta_next(&rest, &entry)) {
        read_entry(kept, &entry, expires_ms);
    }
    kept->is_vary = !kept->is_object && kept->vary.at != NULL;
    if (kept->may_state_guess && !states_lifetime(kept)) {
        forget_lifetime(kept);
    }
    /* Describe the response as if it had arrived at its creation time, so that cache_control.h
     * computes the stored lifetime and the correct age. */
    kept->cache.date_s = kept->cache.requested_s = kept->cache.received_s = kept->birth_s;
    kept->cache.expires_s = kept->birth_s + kept->lifetime_s;
    kept->cache.modified_s = kept->cache.age_s = GB_CACHE_CONTROL_ABSENT;
}

bool gb_origin_kept_lists(const struct gb_origin_kept *marker, const void *id)
{
    for (size_t at = 0; at < marker->variants.len; at += GB_ORIGIN_KEPT_ID_BYTES) {
        if (memcmp(marker->variants.at + at, id, GB_ORIGIN_KEPT_ID_BYTES) == 0) {
            return true;
        }
    }
    return false;
}

bool gb_origin_kept_is_dated_for(const struct gb_origin_kept *kept, struct gb_http_text request)
{
    const bool is_shared = kept->lifetime_s > 0 && !kept->cache.control.no_cache;
    return kept->modified_ms >= 0 &&
           (is_shared || kept->requester == gb_origin_head_requester(request));
}
