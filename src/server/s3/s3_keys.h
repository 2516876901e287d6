/*
 * Static AWS access keys, from the environment and from every profile of the credentials file.
 * No other source is ever asked.
 *
 * Threads: a set belongs to one loop.
 */
#ifndef GB_SERVER_S3_KEYS_H
#define GB_SERVER_S3_KEYS_H

#include <goblin/goblin.h>

#include "proto/http/http_text.h"

#define GB_S3_KEY_TEXT_MAX 256u /* of an id or a secret */
#define GB_S3_TOKEN_MAX    8192u

struct gb_s3_key {
    const char *id;
    const char *secret;
    const char *token; /* empty: it has none */
};

struct gb_s3_keys;

/* Reads the variables, and AWS_SHARED_CREDENTIALS_FILE or else ~/.aws/credentials, if that exists.
 * Errors, explained without any of the file's text: those of the file; -EINVAL; -ENOMEM. */
int gb_s3_keys_load(struct gb_s3_keys **out, struct goblin_error *error);
struct gb_s3_keys *gb_s3_keys_ref(struct gb_s3_keys *keys);
void gb_s3_keys_unref(struct gb_s3_keys *keys); /* accepts NULL */

/* The next key with this id after `after`, which is NULL at first; NULL if there is none. */
const struct gb_s3_key *gb_s3_keys_find(const struct gb_s3_keys *keys, struct gb_http_text id,
                                        const struct gb_s3_key *after);

#endif
