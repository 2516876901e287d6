/*
 * Loads static AWS access keys from the environment and from every profile of the credentials file.
 * No other source is ever consulted. The file is parsed as the AWS CLI parses it, and a profile
 * that cannot be used is skipped.
 *
 * Threads: a set of keys belongs to one event loop.
 */
#ifndef GB_SERVER_S3_KEYS_H
#define GB_SERVER_S3_KEYS_H

#include <limits.h>

#include <goblin/goblin.h>

#include "proto/http/http_text.h"

#define GB_S3_KEY_TEXT_MAX 256u /* length of an id or a secret */
#define GB_S3_TOKEN_MAX    8192u

struct gb_s3_key {
    const char *id;
    const char *secret;
    const char *token; /* the session token; empty: none */
};

struct gb_s3_keys;

/* The result of reading the file's profiles. */
struct gb_s3_keys_summary {
    size_t file_key_count;
    bool ends_unusable;   /* the last profile was skipped, as when the file is cut off */
    size_t skipped_count; /* entries in `skipped`, which lists only the first few */
    struct {
        unsigned line;
        const char *reason; /* static */
    } skipped[16];
};

/* Writes the path of the credentials file: AWS_SHARED_CREDENTIALS_FILE, or ~/.aws/credentials. */
void gb_s3_keys_path(char path[PATH_MAX]);

/* Reads the environment variables, and the credentials file if it exists. *out has one reference.
 * Errors: those of reading the file; -EINVAL; -ENOMEM. The message never quotes the file. */
int gb_s3_keys_load(struct gb_s3_keys **out, struct goblin_error *error);
struct gb_s3_keys *gb_s3_keys_ref(struct gb_s3_keys *keys);
void gb_s3_keys_unref(struct gb_s3_keys *keys); /* accepts NULL */

const struct gb_s3_keys_summary *gb_s3_keys_summary(const struct gb_s3_keys *keys);

/* Returns the next key with this id after `after`, or the first if `after` is NULL. Returns NULL if
 * there is none. */
const struct gb_s3_key *gb_s3_keys_find(const struct gb_s3_keys *keys, struct gb_http_text id,
                                        const struct gb_s3_key *after);

#endif
