/* The key in a browser's form upload, which is multipart/form-data (RFC 7578). Threads: any. */
#ifndef GB_SERVER_S3_FORM_H
#define GB_SERVER_S3_FORM_H

#include "server/s3/s3_batch.h"

/* How much of a form is searched. Amazon allows 20 KB before the file. */
#define GB_S3_FORM_HEAD_MAX 65536u

/* `type` is the request's Content-Type, and `body` the start of its body. Writes the key, with
 * ${filename} replaced, and returns its length. 0: the form is malformed or cut off before its
 * file, or origins may differ on which key it names. */
size_t gb_s3_form_key(struct gb_http_text type, struct gb_http_text body,
                      char key[GB_S3_OBJECT_KEY_MAX]);

#endif
