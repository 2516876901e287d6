/*
 * The access keys of one loop, which follow changes of the credentials file.
 *
 * A change may be read while it is half written. So the keys from before it stay valid until the
 * file has been left alone for a moment, and a file that is missing, malformed or without any
 * usable key changes nothing.
 *
 * Threads: the loop's. Blocks: for a stat of the file, and to read it if it has changed.
 */
#ifndef GB_SERVER_S3_KEYRING_H
#define GB_SERVER_S3_KEYRING_H

#include "server/loop/loop.h"
#include "server/s3/s3_auth.h"

struct gb_s3_keyring;

/* Errors: as gb_s3_keys_load. */
int gb_s3_keyring_create(struct gb_s3_keyring **out, struct gb_loop *loop,
                         struct goblin_error *error);
void gb_s3_keyring_destroy(struct gb_s3_keyring *ring); /* accepts NULL */

/* Takes the file as it is now, and drops all former keys at once. An error changes nothing. */
int gb_s3_keyring_reload(struct gb_s3_keyring *ring, struct goblin_error *error);

/* As gb_s3_auth_verify. It checks the file once a second, and before it refuses a key.
 * Owns: the caller gets a reference in *keys, which holds client->key. */
struct gb_s3_error gb_s3_keyring_verify(struct gb_s3_keyring *ring, struct gb_s3_client *client,
                                        const struct gb_s3_request *request,
                                        struct gb_s3_keys **keys);

#endif
