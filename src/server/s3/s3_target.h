/*
 * The path and query of an S3 request in canonical form: escaped once, with sorted parameters.
 * That form is what signatures cover, what the origin gets and what names an object in the cache.
 *
 * One spelling has no canonical form. Amazon reads a raw `+` in a path as a blank and MinIO as a
 * plus, so it stays as it came.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_S3_TARGET_H
#define GB_SERVER_S3_TARGET_H

#include "proto/http/http_text.h"

#define GB_S3_PARAMETERS_MAX 128u

/* The parameters of a presigned URL. */
enum gb_s3_presigned {
    GB_S3_ALGORITHM,
    GB_S3_CREDENTIAL,
    GB_S3_DATE,
    GB_S3_EXPIRES,
    GB_S3_SIGNED_HEADERS,
    GB_S3_SIGNATURE,
    GB_S3_TOKEN,
    GB_S3_PAYLOAD,
    GB_S3_V2_KEY,
    GB_S3_PRESIGNED_COUNT,
};

struct gb_s3_target {
    struct gb_http_text path;         /* in path style */
    struct gb_http_text signed_path;  /* without a bucket that came in the host name */
    struct gb_http_text query;        /* without the parameters of a presigned URL */
    struct gb_http_text signed_query; /* without only its signature */
    struct gb_http_text presigned[GB_S3_PRESIGNED_COUNT]; /* decoded, or absent */
    char *memory;                                         /* of the texts; the caller frees it */
};

/* What a raw `+` in a path may stand for. */
enum gb_s3_plus {
    GB_S3_PLUS_ESCAPED,
    GB_S3_PLUS_BLANK,
    GB_S3_PLUS_RAW, /* only in signatures: some cover the path as it is sent */
    GB_S3_PLUS_COUNT,
};

/* `bucket` is that of the host name, or empty.
 * Errors: -EINVAL, also for a repeated parameter of a presigned URL; -ENOMEM. */
int gb_s3_target_parse(struct gb_s3_target *target, const char *bucket, struct gb_http_text path,
                       struct gb_http_text query);

static inline bool gb_s3_target_has_plus(struct gb_http_text path)
{
    return memchr(path.at, '+', path.len) != NULL;
}

const char *gb_s3_target_plus(enum gb_s3_plus plus);

/* Writes the path with each raw `+` replaced, in at most three times its length. Returns the new
 * length. */
size_t gb_s3_target_resolve(struct gb_http_text path, enum gb_s3_plus plus, char *out);

/* The length of "/bucket" in a path. */
size_t gb_s3_target_bucket_len(struct gb_http_text path);

#endif
