/*
 * Verifies a signed aws-chunked body and signs it again, in place and one chunk at a time. Each
 * signature depends on the previous one, beginning with the signature of the request.
 *
 *     SIZE;chunk-signature=SIGNATURE CRLF DATA CRLF        for each chunk; SIZE is hexadecimal
 *     0;chunk-signature=SIGNATURE CRLF
 *     NAME:VALUE CRLF x-amz-trailer-signature:SIGNATURE CRLF    only with a trailer
 *     CRLF
 *
 * Threads: any.
 */
#ifndef GB_SERVER_S3_CHUNKS_H
#define GB_SERVER_S3_CHUNKS_H

#include "server/s3/s3_auth.h"

#define GB_S3_CHUNK_MAX (1u << 20)

/* The two chains of signatures: that of the client, and that of the cache's request to the
 * origin. */
struct gb_s3_chunks {
    struct gb_s3_signer client;
    struct gb_s3_signer own;
    bool has_trailer;
};

/* Returns whether `payload`, the value of x-amz-content-sha256, announces signed chunks. Sets
 * chunks->has_trailer. */
bool gb_s3_chunks_detect(struct gb_s3_chunks *chunks, const char *payload);

/* Processes the first `len` bytes of a chunk; `ended` means that the body ends after them. Sets
 * *wanted to the length at which to call again. If that equals `len`, the chunk is complete,
 * verified and signed again. The last chunk is complete only at the end of the body. */
struct gb_s3_error gb_s3_chunks_process(struct gb_s3_chunks *chunks, char *bytes, size_t len,
                                        bool ended, size_t *wanted);

#endif
