/* Fuzz: comparing a response with a record, and reading S3's markers and grants. The input is the
 * headers of two responses, separated by a zero byte, and is also read as metadata. */
#include <string.h>

#include "fuzz/fuzz.h"
#include "server/origin/origin_grant.h"

#define NOW_S 1767225600

static struct gb_origin *the_origin(void)
{
    static struct gb_origin *origin;
    const struct gb_origin_options options = {.url = "http://127.0.0.1:1", .proxy = true};
    struct goblin_error error = {.text = ""};
    GB_ASSERT(origin != NULL || gb_origin_create(&origin, &options, 1, &error) == GOBLIN_OK);
    return origin;
}

static void check_match(const struct gb_origin_head *first, const struct gb_origin_head *second)
{
    const struct gb_origin_part part = {
        .of = gb_origin_match_head(first, GB_HTTP_TEXT("")), .end = 2, .request = GB_HTTP_TEXT("")};
    if (gb_origin_match(gb_origin_options(the_origin()), &part, second) == GB_ORIGIN_MATCH_PART) {
        GB_ASSERT(first->etag.len > 0 && gb_http_text_equal(first->etag, second->etag));
        GB_ASSERT(gb_origin_head_whole_length(second) == part.of.size);
        GB_ASSERT(gb_http_text_same_name(gb_origin_match_encoding(first->lines),
                                         gb_origin_match_encoding(second->lines)));
    }
}

static void check_grant(const struct gb_origin_head *head, struct goblin_slice meta)
{
    const struct gb_origin_representation object = gb_origin_match_head(head, GB_HTTP_TEXT(""));
    const char reader[32] = {};
    struct gb_origin_variant version;
    struct gb_origin_grant grant = {};
    struct gb_origin_marker marker;
    if (gb_origin_grant_copy_id(&object, &version) &&
        gb_origin_grant_from_head(&grant, the_origin(), head,
                                  (struct gb_http_text){version.bytes, version.len}, object.size)) {
        GB_ASSERT(grant.kept.variant.len == version.len &&
                  gb_origin_head_find(grant.kept.lines, GB_HTTP_TEXT("Content-Range")).at == NULL);
    }
    const struct gb_origin_grant_owner owner = {{reader, sizeof(reader)}, 0};
    GB_ASSERT(gb_origin_grant_from_store(&grant, the_origin(), meta, owner) ==
              (grant.meta != NULL));
    gb_origin_grant_clear(&grant);
    gb_origin_grant_read_marker(&marker, &(struct goblin_info){.version = 1}, meta);
    GB_ASSERT(marker.count <= GB_ORIGIN_KEPT_VARIANTS);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || size > GOBLIN_META_MAX) {
        return 0;
    }
    const char *text = (const char *)data;
    const size_t first_len = strnlen(text, size);
    const size_t rest = first_len < size ? first_len + 1 : first_len;
    struct gb_origin_head first;
    struct gb_origin_head second;
    gb_origin_head_read(&first, 200, (struct gb_http_text){text, first_len}, NOW_S, NOW_S);
    gb_origin_head_read(&second, 206, (struct gb_http_text){text + rest, size - rest}, NOW_S,
                        NOW_S);
    check_match(&first, &second);
    check_grant(&second, (struct goblin_slice){data, size});
    return 0;
}
