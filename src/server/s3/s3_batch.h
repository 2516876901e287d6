/* Finds the keys in the XML body of a batch delete (DeleteObjects), using Expat. Threads: any. */
#ifndef GB_SERVER_S3_BATCH_H
#define GB_SERVER_S3_BATCH_H

#include "proto/http/http_text.h"

#define GB_S3_BATCH_BODY_MAX (2u << 20)
#define GB_S3_BATCH_KEYS_MAX 1000u
#define GB_S3_OBJECT_KEY_MAX 1024u

/* Calls `visit` with each key. Returns false if the body is malformed, has no key or exceeds S3's
 * limits; some keys may then not have been visited. */
bool gb_s3_batch_parse(struct gb_http_text body, void (*visit)(void *arg, struct gb_http_text key),
                       void *arg);

#endif
