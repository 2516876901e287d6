/*
 * AWS Signature Version 4 for S3, on GnuTLS's SHA-256.
 *
 * A function that returns false has run out of memory. Threads: any.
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

struct gb_s3_signer {
    unsigned char key[GB_S3_HEX_LEN / 2];
    char date[GB_S3_DATE_LEN + 1];
    char scope[GB_S3_REGION_MAX + 32];
    char signature[GB_S3_HEX_LEN + 1]; /* the latest, which the next chunk's depends on */
};

struct gb_s3_message {
    const char *method;
    struct gb_http_text path; /* both canonical */
    struct gb_http_text query;
    enum gb_s3_plus plus;        /* how the signature reads a raw one in the path */
    struct gb_http_text lines;   /* the headers, as in origin_head.h */
    struct gb_http_text names;   /* of the signed ones, separated by semicolons */
    struct gb_http_text payload; /* the body's hash, or a word that stands for it */
};

bool gb_s3_sign_init(struct gb_s3_signer *signer, const char *secret, int64_t time_s,
                     const char *region);

/* These set signer->signature. */
bool gb_s3_sign_request(struct gb_s3_signer *signer, const struct gb_s3_message *message);
bool gb_s3_sign_chunk(struct gb_s3_signer *signer, const char *data_hash);
bool gb_s3_sign_trailer(struct gb_s3_signer *signer, const char *lines_hash);

bool gb_s3_sign_hash(struct gb_http_text data, char hex[GB_S3_HEX_LEN + 1]);

/* Compares in a time that does not depend on how much matches. */
bool gb_s3_sign_equal(const char *secret, struct gb_http_text given);

/* Takes from *rest up to the next separator, and that too. */
struct gb_http_text gb_s3_sign_split(struct gb_http_text *rest, char separator);

bool gb_s3_sign_is_amz(struct gb_http_text name);

#endif
