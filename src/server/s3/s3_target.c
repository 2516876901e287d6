/* Builds the canonical form of an S3 request's target: see s3_target.h. */
#include "server/s3/s3_target.h"

#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "proto/http/http_path.h"

struct parameter {
    struct gb_http_text name; /* name and value are escaped */
    struct gb_http_text value;
    enum gb_s3_presigned kind; /* GB_S3_PRESIGNED_COUNT: not a parameter of a presigned URL */
};

static enum gb_s3_presigned kind_of(struct gb_http_text name)
{
    static const char *const names[GB_S3_PRESIGNED_COUNT] = {
        "X-Amz-Algorithm",      "X-Amz-Credential",     "X-Amz-Date",
        "X-Amz-Expires",        "X-Amz-SignedHeaders",  "X-Amz-Signature",
        "X-Amz-Security-Token", "X-Amz-Content-Sha256", "AWSAccessKeyId"};
    unsigned kind = 0;
    while (kind < GB_S3_PRESIGNED_COUNT &&
           !gb_http_text_same_name(name, gb_http_text_of(names[kind]))) {
        kind++;
    }
    return (enum gb_s3_presigned)kind;
}

/* Writes the unescaped text at *end, advances *end and returns the result, which is absent if the
 * text is malformed. */
static struct gb_http_text decode(char **end, struct gb_http_text text, bool in_query)
{
    char *start = *end;
    int64_t len;
    if (in_query) {
        len = gb_http_path_decode_query(text, start, text.len);
    } else {
        len = gb_http_path_decode(text, start, text.len);
    }
    *end += len < 0 ? 0 : len;
    return (struct gb_http_text){len < 0 ? NULL : start, (size_t)(*end - start)};
}

/* Like decode, but escapes the text. An absent text stays absent. */
static struct gb_http_text encode(char **end, struct gb_http_text text, bool in_query)
{
    char *start = *end;
    for (size_t i = 0; i < text.len; i++) {
        if (in_query && text.at[i] == '/') {
            *end = stpcpy(*end, "%2F");
        } else {
            *end += gb_http_path_encode((struct gb_http_text){text.at + i, 1}, *end, 3);
        }
    }
    return (struct gb_http_text){text.at == NULL ? NULL : start, (size_t)(*end - start)};
}

/* Writes the parameters as a query at *end, advances *end and returns the query. The parameters of
 * a presigned URL are included only with `presigned`, and its signature never. */
static struct gb_http_text join(char **end, const struct parameter *list, size_t count,
                                bool presigned)
{
    char *start = *end;
    for (size_t i = 0; i < count; i++) {
        if (list[i].kind == GB_S3_PRESIGNED_COUNT ||
            (presigned && list[i].kind != GB_S3_SIGNATURE)) {
            *end = stpcpy(*end, *end > start ? "&" : "");
            *end = stpcpy(mempcpy(*end, list[i].name.at, list[i].name.len), "=");
            *end = mempcpy(*end, list[i].value.at, list[i].value.len);
        }
    }
    return (struct gb_http_text){start, (size_t)(*end - start)};
}

static int compare_texts(struct gb_http_text a, struct gb_http_text b)
{
    int order = memcmp(a.at, b.at, gb_min(a.len, b.len));
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

static int compare(const void *left, const void *right)
{
    const struct parameter *a = left;
    const struct parameter *b = right;
    int order = compare_texts(a->name, b->name);
    return order != 0 ? order : compare_texts(a->value, b->value);
}

/* Sets the target's two queries and its presigned parameters, using the memory from `end` on. */
static int parse_query(struct gb_s3_target *target, struct gb_http_text query, char *end)
{
    struct parameter list[GB_S3_PARAMETERS_MAX];
    struct gb_http_text name;
    struct gb_http_text value;
    size_t count = 0;
    for (; gb_http_path_next_parameter(&query, &name, &value); count++) {
        name = decode(&end, name, true);
        value = decode(&end, value, true);
        enum gb_s3_presigned kind = kind_of(name);
        if (name.at == NULL || value.at == NULL || count == GB_S3_PARAMETERS_MAX ||
            (kind < GB_S3_PRESIGNED_COUNT && target->presigned[kind].at != NULL)) {
            return -EINVAL;
        }
        if (kind < GB_S3_PRESIGNED_COUNT) {
            target->presigned[kind] = value;
        }
        list[count].kind = kind;
        list[count].name = encode(&end, name, true);
        list[count].value = encode(&end, value, true);
    }
    qsort(list, count, sizeof(list[0]), compare);
    target->query = join(&end, list, count, false);
    target->signed_query = join(&end, list, count, true);
    return 0;
}

/* Writes the canonical path at *end, and advances *end. `scratch` must be as long as the path.
 * Returns false if the path is malformed. */
static bool write_path(char **end, struct gb_http_text path, char *scratch)
{
    for (;;) {
        const char *plus = memchr(path.at, '+', path.len);
        const size_t len = plus != NULL ? (size_t)(plus - path.at) : path.len;
        char *decoded = scratch;
        if (encode(end, decode(&decoded, (struct gb_http_text){path.at, len}, false), false).at ==
            NULL) {
            return false;
        }
        if (plus == NULL) {
            return true;
        }
        *(*end)++ = '+';
        path = (struct gb_http_text){plus + 1, path.len - len - 1};
    }
}

int gb_s3_target_parse(struct gb_s3_target *target, const char *bucket, struct gb_http_text path,
                       struct gb_http_text query)
{
    *target = (struct gb_s3_target){};
    if (path.len == 0 || path.at[0] != '/') {
        return -EINVAL;
    }
    /* Path and query are decoded (1x) and escaped (3x), and the query is also joined twice (6x). */
    char *memory = malloc(1 + strlen(bucket) + 4 * path.len + 10 * (query.len + 1));
    if (memory == NULL) {
        return -ENOMEM;
    }
    char *start = memory + path.len;
    char *own = start;
    if (bucket[0] != '\0') {
        own = stpcpy(stpcpy(start, "/"), bucket);
    }
    char *end = own;
    int rc = -EINVAL;
    if (write_path(&end, path, memory)) {
        rc = parse_query(target, query, end);
    }
    if (rc < 0) {
        free(memory);
        return rc;
    }
    target->memory = memory;
    target->signed_path = (struct gb_http_text){own, (size_t)(end - own)};
    /* The bucket itself is "/" in virtual-hosted style, and "/bucket" in path style. */
    target->path =
        (struct gb_http_text){start, (size_t)((own > start && path.len == 1 ? own : end) - start)};
    return 0;
}

const char *gb_s3_target_plus(enum gb_s3_plus plus)
{
    GB_DEV_ASSERT(plus < GB_S3_PLUS_COUNT);
    if (plus == GB_S3_PLUS_ESCAPED) {
        return "%2B";
    }
    return plus == GB_S3_PLUS_BLANK ? "%20" : "+";
}

size_t gb_s3_target_resolve(struct gb_http_text path, enum gb_s3_plus plus, char *out)
{
    const struct gb_http_text mark = gb_http_text_of(gb_s3_target_plus(plus));
    char *end = out;
    for (size_t i = 0; i < path.len; i++) {
        if (path.at[i] == '+') {
            end = mempcpy(end, mark.at, mark.len);
        } else {
            *end++ = path.at[i];
        }
    }
    return (size_t)(end - out);
}

size_t gb_s3_target_bucket_len(struct gb_http_text path)
{
    const char *slash = memchr(path.at + 1, '/', path.len - 1);
    return slash != NULL ? (size_t)(slash - path.at) : path.len;
}
