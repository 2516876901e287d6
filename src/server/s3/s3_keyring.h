/*
 * Holds the access keys of one event loop, and reloads them when the credentials file changes.
 *
 * The file may be read while it is half written. So the keys from before a change stay valid until
 * the file has been unchanged for a moment. A file that is missing, malformed or without any usable
 * key changes nothing.
 *
 * Threads: the keyring's event loop.
 * Blocks: for a stat of the file, and to read it if it has changed.
 */
#ifndef GB_SERVER_S3_KEYRING_H
#define GB_SERVER_S3_KEYRING_H

#include "server/loop/loop.h"
#include "server/s3/s3_auth.h"

struct gb_s3_keyring;

/* Creates a keyring and loads its keys. Errors: as gb_s3_keys_load. */
int gb_s3_keyring_create(struct gb_s3_keyring **out, struct gb_loop *loop,
                         struct goblin_error *error);
void gb_s3_keyring_destroy(struct gb_s3_keyring *ring); /* accepts NULL */

/* Loads the file as it is now, and drops all former keys at once. An error changes nothing. */
int gb_s3_keyring_reload(struct gb_s3_keyring *ring, struct goblin_error *error);

/* Verifies a request like gb_s3_auth_verify, with the current and then the former keys. Checks the
 * file once a second, and before it refuses a key.
 * Owns: the caller gets a reference in *keys, also after an error. It keeps client->key alive. */
struct gb_s3_error gb_s3_keyring_verify(struct gb_s3_keyring *ring, struct gb_s3_client *client,
                                        const struct gb_s3_request *request,
                                        struct gb_s3_keys **keys);

#endif
