/*
 * Finds the bucket in a host name, as in "bucket.localhost:9000" (virtual-hosted style).
 *
 * A name has a bucket if it is a subdomain of `localhost` or of one of the server's domains. The
 * longest matching domain counts. Case, a port and a final dot make no difference.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_S3_HOST_H
#define GB_SERVER_S3_HOST_H

#include "proto/http/http_text.h"

#define GB_S3_BUCKET_MAX 255u

struct gb_s3_domains {
    const char *const *names;
    unsigned count;
};

enum gb_s3_host {
    GB_S3_HOST_PLAIN, /* an address, a domain itself, or no host at all */
    GB_S3_HOST_BUCKET,
    GB_S3_HOST_BAD_BUCKET,
    GB_S3_HOST_UNKNOWN, /* any other name */
};

/* Classifies `host`, which is the value of a Host header or absent. Writes the bucket in lower
 * case; it is empty unless the result is GB_S3_HOST_BUCKET. */
enum gb_s3_host gb_s3_host_parse(struct gb_s3_domains domains, struct gb_http_text host,
                                 char bucket[GB_S3_BUCKET_MAX + 1]);

/* Returns whether the text is a valid domain: a host name without a port, and not an address. */
bool gb_s3_host_is_domain(const char *text);

#endif
