/*
 * The path and query of an S3 request in canonical form: escaped once, with sorted parameters.
 * That form is what signatures cover, what the origin gets and what names an object in the cache.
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
    struct gb_http_text path;
    struct gb_http_text query;        /* without the parameters of a presigned URL */
    struct gb_http_text signed_query; /* without only its signature */
    struct gb_http_text presigned[GB_S3_PRESIGNED_COUNT]; /* decoded, or absent */
    char *memory;                                         /* of the texts; the caller frees it */
};

/* Errors: -EINVAL, also for a repeated parameter of a presigned URL; -ENOMEM. */
int gb_s3_target_parse(struct gb_s3_target *target, struct gb_http_text path,
                       struct gb_http_text query);

/* The length of "/bucket" in a path. */
size_t gb_s3_target_bucket_len(struct gb_http_text path);

#endif
