/*
 * Static AWS access keys, from the environment and from every profile of the credentials file.
 * No other source is ever asked. The file is read as the AWS CLI reads it, and a profile that
 * cannot be used is skipped.
 *
 * Threads: a set belongs to one loop.
 */
#ifndef GB_SERVER_S3_KEYS_H
#define GB_SERVER_S3_KEYS_H

#include <limits.h>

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

/* What became of the file's profiles. */
struct gb_s3_keys_summary {
    size_t file_key_count;
    bool ends_unusable;   /* the last profile was skipped, as when the file is cut off */
    size_t skipped_count; /* only the first few are listed */
    struct {
        unsigned line;
        const char *reason; /* static */
    } skipped[16];
};

/* AWS_SHARED_CREDENTIALS_FILE, or else ~/.aws/credentials. */
void gb_s3_keys_path(char path[PATH_MAX]);

/* Reads the variables, and that file if it exists.
 * Errors, explained without any of the file's text: those of the file; -EINVAL; -ENOMEM. */
int gb_s3_keys_load(struct gb_s3_keys **out, struct goblin_error *error);
struct gb_s3_keys *gb_s3_keys_ref(struct gb_s3_keys *keys);
void gb_s3_keys_unref(struct gb_s3_keys *keys); /* accepts NULL */

const struct gb_s3_keys_summary *gb_s3_keys_summary(const struct gb_s3_keys *keys);

/* The next key with this id after `after`, which is NULL at first; NULL if there is none. */
const struct gb_s3_key *gb_s3_keys_find(const struct gb_s3_keys *keys, struct gb_http_text id,
                                        const struct gb_s3_key *after);

#endif
