/*
 * The table of credentials for memcached and Redis clients, from a file of NAME:PASSWORD lines.
 *
 * The password is everything after the first colon of its line. Blanks around a name, empty lines
 * and lines that start with # or ; are ignored. A name may have several passwords.
 *
 * Threads: one at a time for each table.
 */
#ifndef GB_SERVER_PASSWORDS_H
#define GB_SERVER_PASSWORDS_H

#include "server/loop/log.h"

enum { GB_PASSWORDS_LOGIN_MAX = 1024 }; /* bytes of a name and a password together */

struct gb_passwords;

/* Errors: those of gb_textfile_open; -EINVAL for a malformed line, an empty password, or more than
 * 64 KiB of names and passwords. `error` explains each. */
int gb_passwords_load(struct gb_passwords **out, const char *path, struct goblin_error *error);
void gb_passwords_free(struct gb_passwords *auth);

/* Returns an explained error unless the file can be loaded and has a user who can log in. Otherwise
 * returns GOBLIN_OK, and `error` has a warning about a doubtful password or is empty. */
int gb_passwords_check_file(const char *path, struct goblin_error *error);

enum gb_passwords_occasion { GB_PASSWORDS_AT_SIGNAL, GB_PASSWORDS_AT_LOGIN };

/* Replaces *table, unless it is NULL. On failure, keeps the old table and logs the error. A login
 * does not log the same error as the previous attempt again. */
void gb_passwords_reload(struct gb_passwords **table, const char *path, struct gb_log *log,
                         enum gb_passwords_occasion occasion);

/* Returns whether the table has this name with this password. Takes the same time whether or not
 * they match. */
bool gb_passwords_check(const struct gb_passwords *auth, struct goblin_slice name,
                        struct goblin_slice password);

#endif
