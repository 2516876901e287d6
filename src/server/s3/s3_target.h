/*
 * Converts the path and query of an S3 request to canonical form: escaped once, with sorted
 * parameters. Signatures cover that form, the origin receives it, and the cache names objects by
 * it.
 *
 * One spelling has no canonical form. Amazon reads a raw `+` in a path as a blank and MinIO as a
 * plus, so it is left unchanged.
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
    struct gb_http_text path;         /* in path style: "/bucket/key" */
    struct gb_http_text signed_path;  /* without a bucket from the host name */
    struct gb_http_text query;        /* without the parameters of a presigned URL */
    struct gb_http_text signed_query; /* with them, except for the signature */
    struct gb_http_text presigned[GB_S3_PRESIGNED_COUNT]; /* decoded, or absent */
    char *memory;                                         /* holds the texts; the caller frees it */
};

/* The possible readings of a raw `+` in a path. */
enum gb_s3_plus {
    GB_S3_PLUS_ESCAPED,
    GB_S3_PLUS_BLANK,
    GB_S3_PLUS_RAW, /* only in signatures: some cover the path as it is sent */
    GB_S3_PLUS_COUNT,
};

/* Builds the canonical target. `bucket` is the bucket in the host name, or empty.
 * Errors: -EINVAL, also for a repeated parameter of a presigned URL; -ENOMEM. */
int gb_s3_target_parse(struct gb_s3_target *target, const char *bucket, struct gb_http_text path,
                       struct gb_http_text query);

static inline bool gb_s3_target_has_plus(struct gb_http_text path)
{
    return memchr(path.at, '+', path.len) != NULL;
}

/* Returns the spelling of a raw `+` under this reading: "%2B", "%20" or "+". */
const char *gb_s3_target_plus(enum gb_s3_plus plus);

/* Writes the path to `out` with each raw `+` replaced, and returns the new length. `out` must hold
 * three times the path's length. */
size_t gb_s3_target_resolve(struct gb_http_text path, enum gb_s3_plus plus, char *out);

/* Returns the length of "/bucket" in a path. */
size_t gb_s3_target_bucket_len(struct gb_http_text path);

#endif
