/*
 * Computes AWS Signature Version 4 for S3, with GnuTLS's SHA-256.
 *
 * Errors: a function that signs or hashes returns false if it has run out of memory.
 * Threads: any.
 */
#ifndef GB_SERVER_S3_SIGN_H
#define GB_SERVER_S3_SIGN_H

#include "server/s3/s3_target.h"

#define GB_S3_ALGORITHM_NAME   "AWS4-HMAC-SHA256"
#define GB_S3_EMPTY_HASH       "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define GB_S3_HEX_LEN          64u
#define GB_S3_DATE_LEN         16u /* 20130524T000000Z */
#define GB_S3_REGION_MAX       64u
#define GB_S3_SIGNED_NAMES_MAX 256u

/* A signing key, derived from a secret for one day and region, and the time of the request. */
struct gb_s3_signer {
    unsigned char key[GB_S3_HEX_LEN / 2];
    char date[GB_S3_DATE_LEN + 1];
    char scope[GB_S3_REGION_MAX + 32];
    /* The latest signature; that of the next chunk depends on it. */
    char signature[GB_S3_HEX_LEN + 1];
};

/* The parts of a request that its signature covers. */
struct gb_s3_message {
    const char *method;
    struct gb_http_text path; /* path and query are in canonical form (s3_target.h) */
    struct gb_http_text query;
    enum gb_s3_plus plus;        /* how the signature reads a raw `+` in the path */
    struct gb_http_text lines;   /* the headers, as in origin_head.h */
    struct gb_http_text names;   /* names of the signed headers, separated by semicolons */
    struct gb_http_text payload; /* the body's hash, or a word such as UNSIGNED-PAYLOAD */
};

/* Derives the signing key and the credential scope for a request at `time_s`. */
bool gb_s3_sign_init(struct gb_s3_signer *signer, const char *secret, int64_t time_s,
                     const char *region);

/* Each of these three sets signer->signature. */
bool gb_s3_sign_request(struct gb_s3_signer *signer, const struct gb_s3_message *message);
bool gb_s3_sign_chunk(struct gb_s3_signer *signer, const char *data_hash);
bool gb_s3_sign_trailer(struct gb_s3_signer *signer, const char *lines_hash);

/* Writes the SHA-256 of `data` in hexadecimal. */
bool gb_s3_sign_hash(struct gb_http_text data, char hex[GB_S3_HEX_LEN + 1]);

/* Compares two texts in a time that does not depend on how much of them matches. */
bool gb_s3_sign_equal(const char *secret, struct gb_http_text given);

/* Returns the text before the next separator, or all of it if there is none, and advances *rest
 * past the separator. */
struct gb_http_text gb_s3_sign_split(struct gb_http_text *rest, char separator);

/* Returns whether a header name begins with "x-amz-". */
bool gb_s3_sign_is_amz(struct gb_http_text name);

#endif
