/* Decides whether a response may supply bytes of a stored object. See origin_match.h. */
#include "server/origin/origin_match.h"

#include <inttypes.h>
#include <stdio.h>

#include "server/origin/origin_keys.h"

#define ENCODINGS_MAX 256u /* limit for all Content-Encoding values together, in bytes */

struct gb_origin_representation gb_origin_match_kept(const struct gb_origin_kept *kept,
                                                     uint64_t size)
{
    return (struct gb_origin_representation){
        .etag = kept->etag,
        .size = kept->record.id != 0 ? kept->record.size : size,
        .modified_s = kept->modified_ms < 0 ? GB_CACHE_CONTROL_ABSENT : kept->modified_ms / 1000,
        .lines = kept->lines,
        .variant = kept->variant,
    };
}

struct gb_origin_representation gb_origin_match_head(const struct gb_origin_head *head,
                                                     struct gb_http_text variant)
{
    bool is_part = head->cache.status == 206 || head->partial;
    return (struct gb_origin_representation){
        .etag = head->etag,
        .size = is_part ? gb_origin_head_whole_length(head) : head->length,
        .modified_s = head->cache.modified_s,
        .lines = head->lines,
        .variant = variant,
    };
}

struct gb_http_text gb_origin_match_encoding(struct gb_http_text lines)
{
    struct gb_http_text name;
    struct gb_http_text value;
    while (gb_origin_head_next(&lines, &name, &value)) {
        if (gb_http_text_same_name(name, GB_HTTP_TEXT("Content-Encoding")) && value.len > 0 &&
            !gb_http_text_same_name(value, GB_HTTP_TEXT("identity"))) {
            return value;
        }
    }
    return GB_HTTP_TEXT("");
}

/* Returns the values of all headers with this name as one list in `out`. Its pointer is NULL if the
 * list does not fit. */
static struct gb_http_text join_values(struct gb_http_text lines, struct gb_http_text name,
                                       char *out, size_t size)
{
    int64_t len = gb_origin_head_join(lines, name, out, size);
    return (struct gb_http_text){len < 0 ? NULL : out, len < 0 ? 0 : (size_t)len};
}

static bool has_same_encoding(struct gb_http_text a, struct gb_http_text b)
{
    if (gb_origin_match_encoding(a).len == 0 && gb_origin_match_encoding(b).len == 0) {
        return true;
    }
    char buffers[2][ENCODINGS_MAX];
    a = join_values(a, GB_HTTP_TEXT("Content-Encoding"), buffers[0], ENCODINGS_MAX);
    b = join_values(b, GB_HTTP_TEXT("Content-Encoding"), buffers[1], ENCODINGS_MAX);
    return a.len > 0 && gb_http_text_same_name(a, b);
}

static bool is_listed(struct gb_http_text list, struct gb_http_text name)
{
    for (struct gb_http_text element; gb_http_text_next(&list, &element);) {
        if (gb_http_text_same_name(element, name)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the response belongs to the stored variant. Its Vary may name only headers that
 * also select the stored variant, and the request must have that variant's values for them. */
static bool has_same_variant(const struct gb_origin_part *part, struct gb_http_text response)
{
    char buffers[2][GB_ORIGIN_VARY_MAX];
    const struct gb_http_text stored =
        join_values(part->of.lines, GB_HTTP_TEXT("Vary"), buffers[0], GB_ORIGIN_VARY_MAX);
    struct gb_http_text names =
        join_values(response, GB_HTTP_TEXT("Vary"), buffers[1], GB_ORIGIN_VARY_MAX);
    if (stored.at == NULL || names.at == NULL) {
        return false;
    }
    for (struct gb_http_text name; gb_http_text_next(&names, &name);) {
        if (!is_listed(stored, name)) {
            return false;
        }
    }
    struct gb_origin_variant selected;
    return part->of.variant.len == 0 ||
           (gb_origin_select_variant(stored, part->request, false, &selected) &&
            gb_http_text_equal((struct gb_http_text){selected.bytes, selected.len},
                               part->of.variant));
}

/* Returns whether the response carries the representation of `part`: the same strong ETag, size and
 * encoding and, except for S3, the same variant and no other date. */
static bool is_same_representation(const struct gb_origin_options *options,
                                   const struct gb_origin_part *part,
                                   const struct gb_origin_head *response)
{
    const struct gb_origin_representation *old = &part->of;
    const struct gb_origin_representation new = gb_origin_match_head(response, old->variant);
    /* An unknown size is acceptable only for a whole object without an encoding. */
    bool is_measurable = old->size != GB_ORIGIN_HEAD_LENGTH_UNKNOWN ||
                         (part->end == 0 && gb_origin_match_encoding(old->lines).len == 0);
    /* A stored object has a size even if its origin sends it in chunks. */
    const bool is_chunked = part->is_measured && new.size == GB_ORIGIN_HEAD_LENGTH_UNKNOWN &&
                            response->cache.status == 200 &&
                            !response->partial &&gb_origin_match_encoding(old->lines).len == 0;
    const bool sizes_differ = old->size != new.size && !is_chunked;
    if (old->etag.len == 0 || old->etag.at[0] != '"' || !gb_http_text_equal(old->etag, new.etag) ||
        !is_measurable || sizes_differ || !has_same_encoding(old->lines, new.lines)) {
        return false;
    }
    bool dates_differ = old->modified_s != GB_CACHE_CONTROL_ABSENT &&
                        new.modified_s != GB_CACHE_CONTROL_ABSENT &&
                        old->modified_s != new.modified_s;
    return options->s3 || (!dates_differ && has_same_variant(part, new.lines));
}

/*
 * Returns whether the response's body is exactly the requested range.
 *
 * A chunked body has no length yet, and is measured as it arrives. It is rejected if it is also
 * encoded: the origin may have compressed just the range, and those bytes would not be part of the
 * encoded object.
 */
static bool is_exact_range(const struct gb_origin_part *part, const struct gb_origin_head *response)
{
    char range[80];
    (void)snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, part->first,
                   part->end - 1, part->of.size);
    bool fits = response->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN
                    ? gb_origin_match_encoding(response->lines).len == 0
                    : response->length == part->end - part->first;
    return fits && part->first < part->end &&
           gb_http_text_same_name(
               gb_origin_head_find(response->lines, GB_HTTP_TEXT("Content-Range")),
               gb_http_text_of(range));
}

enum gb_origin_match_result gb_origin_match_status(int status)
{
    if (status >= 500 || status == 408 || status == 429) {
        return GB_ORIGIN_MATCH_ERROR;
    }
    bool is_gone = status == 404 || status == 410 || status == 412 || status == 416;
    return is_gone ? GB_ORIGIN_MATCH_OTHER_VERSION : GB_ORIGIN_MATCH_REFUSAL;
}

enum gb_origin_match_result gb_origin_match(const struct gb_origin_options *options,
                                            const struct gb_origin_part *part,
                                            const struct gb_origin_head *response)
{
    const int status = response->cache.status;
    if (status != 200 && status != 206) {
        return gb_origin_match_status(status);
    }
    if (response->bad) {
        return GB_ORIGIN_MATCH_ERROR;
    }
    if (!is_same_representation(options, part, response)) {
        return GB_ORIGIN_MATCH_OTHER_VERSION;
    }
    if (status == 200 && !response->partial) {
        return GB_ORIGIN_MATCH_WHOLE;
    }
    return is_exact_range(part, response) ? GB_ORIGIN_MATCH_PART : GB_ORIGIN_MATCH_OTHER_VERSION;
}
