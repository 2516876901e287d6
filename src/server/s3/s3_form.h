/*
 * Finds the object key in a browser's form upload, which is multipart/form-data (RFC 7578), so that
 * the cache can invalidate that key.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_S3_FORM_H
#define GB_SERVER_S3_FORM_H

#include "server/s3/s3_batch.h"

/* How many bytes of a form are searched. Amazon allows 20 KB before the file. */
#define GB_S3_FORM_HEAD_MAX 65536u

/* Writes the form's key, with ${filename} replaced, and returns its length. `type` is the request's
 * Content-Type, and `body` the start of its body. Returns 0 if the form is malformed or cut off
 * before its file, or if origins may differ on which key it names. */
size_t gb_s3_form_key(struct gb_http_text type, struct gb_http_text body,
                      char key[GB_S3_OBJECT_KEY_MAX]);

#endif
