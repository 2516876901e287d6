/* The canonical form of an S3 request's target: see s3_target.h. */
#include "server/s3/s3_target.h"

#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "proto/http/http_path.h"

struct parameter {
    struct gb_http_text name; /* both escaped */
    struct gb_http_text value;
    enum gb_s3_presigned kind; /* GB_S3_PRESIGNED_COUNT: any other */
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

/* These write at *end, and advance it. A text is absent if it is malformed. */
static struct gb_http_text decode(char **end, struct gb_http_text text, bool in_query)
{
    char *start = *end;
    int64_t len =
        (in_query ? gb_http_path_decode_query : gb_http_path_decode)(text, start, text.len);
    *end += len < 0 ? 0 : len;
    return (struct gb_http_text){len < 0 ? NULL : start, (size_t)(*end - start)};
}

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
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

static int compare(const void *left, const void *right)
{
    const struct parameter *a = left;
    const struct parameter *b = right;
    int order = compare_texts(a->name, b->name);
    return order != 0 ? order : compare_texts(a->value, b->value);
}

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

int gb_s3_target_parse(struct gb_s3_target *target, struct gb_http_text path,
                       struct gb_http_text query)
{
    /* Each is decoded, and escaped at three times its length; the query is also joined twice. */
    char *end = malloc(4 * path.len + 10 * (query.len + 1));
    *target = (struct gb_s3_target){.memory = end};
    if (end == NULL) {
        return -ENOMEM;
    }
    target->path = encode(&end, decode(&end, path, false), false);
    int rc = target->path.len > 0 && path.at[0] == '/' ? parse_query(target, query, end) : -EINVAL;
    if (rc < 0) {
        free(target->memory);
        target->memory = NULL;
    }
    return rc;
}

size_t gb_s3_target_bucket_len(struct gb_http_text path)
{
    const char *slash = memchr(path.at + 1, '/', path.len - 1);
    return slash != NULL ? (size_t)(slash - path.at) : path.len;
}
