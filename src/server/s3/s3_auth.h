/*
 * Verifies the AWS Signature Version 4 of a client's request, and signs the cache's own requests
 * with the same key and region.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_S3_AUTH_H
#define GB_SERVER_S3_AUTH_H

#include "server/s3/s3_keys.h"
#include "server/s3/s3_sign.h"
#include "server/s3/s3_target.h"

/* An error response in S3's terms. The texts are static. */
struct gb_s3_error {
    int status; /* 0: no error */
    const char *code;
    const char *message;
};

#define GB_S3_OK   ((struct gb_s3_error){})
#define GB_S3_BUSY ((struct gb_s3_error){503, "SlowDown", "the cache is short of memory"})
#define GB_S3_MISMATCH                                                                             \
    ((struct gb_s3_error){403, "SignatureDoesNotMatch", "the signature is wrong"})

/* A client's request that is to be verified. */
struct gb_s3_request {
    const char *method;
    const struct gb_s3_target *target;
    struct gb_http_text lines; /* all its headers */
    int64_t now_s;
};

/* The result of verifying a request. */
struct gb_s3_client {
    const struct gb_s3_key *key; /* NULL: the request is unsigned, and the rest is zero */
    char region[GB_S3_REGION_MAX + 1];
    /* The value of x-amz-content-sha256: the body's hash, or a word such as UNSIGNED-PAYLOAD. */
    char payload[GB_S3_HEX_LEN + 1];
    /* How the client's signature read a raw `+` in the path. The cache signs the same way. */
    enum gb_s3_plus plus;
    struct gb_s3_signer signer;
};

/* Verifies the signature in the request's Authorization header or presigned query, and fills in
 * *client. An unsigned request succeeds with client->key NULL. */
struct gb_s3_error gb_s3_auth_verify(struct gb_s3_client *client, const struct gb_s3_keys *keys,
                                     const struct gb_s3_request *request);

/* Returns whether gb_s3_auth_sign writes this header, so that the client's must be left out. */
bool gb_s3_auth_replaces(struct gb_http_text name);

/* Signs a message to `host` with the client's key; message.names and message.plus are ignored.
 * Returns the header lines to add to the message, for the caller to free, or NULL if memory is
 * short. *signer can then sign the chunks of the body. */
char *gb_s3_auth_sign(const struct gb_s3_client *client, struct gb_s3_message message,
                      struct gb_http_text host, int64_t now_s, struct gb_s3_signer *signer);

#endif
