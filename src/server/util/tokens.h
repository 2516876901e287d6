/*
 * Bearer tokens (RFC 6750) from a file, for HTTP and gRPC. A token is also accepted as the password
 * of Basic authentication, with any user name. The file looks like this:
 *
 *     # a comment
 *     read   n0b0dy-kn0ws-this
 *     write  n0r-this-0ne-either
 *     admin  and-least-0f-all-this
 *     read   anonymous
 *
 * Each role includes the lower ones. `anonymous` gives a role to requests without a token. Tokens
 * are 16 to 256 characters without spaces, may be quoted, and may be followed by a comment. A token
 * that is listed twice has the higher role.
 *
 * Threads: any; a set of tokens is constant once loaded.
 */
#ifndef GB_SERVER_TOKENS_H
#define GB_SERVER_TOKENS_H

#include <goblin/goblin.h>

#include "proto/http/http_text.h"

enum gb_role { GB_ROLE_NONE, GB_ROLE_READ, GB_ROLE_WRITE, GB_ROLE_ADMIN };

enum gb_tokens_verdict {
    GB_TOKENS_ALLOWED,
    GB_TOKENS_FORBIDDEN, /* a known token with a lower role */
    GB_TOKENS_UNKNOWN,   /* a token is needed, and none or an unknown one was sent */
};

struct gb_tokens;

/* Loads a token file. If `path` is NULL, succeeds and sets *out to NULL. Errors: the errno of
 * reading the file, -EINVAL or -ENOMEM, with a message in `error`. */
int gb_tokens_load(struct gb_tokens **out, const char *path, struct goblin_error *error);
void gb_tokens_free(struct gb_tokens *tokens); /* accepts NULL */

/* Returns whether they allow nothing. */
bool gb_tokens_are_empty(const struct gb_tokens *tokens);

/* Checks whether the value of an Authorization field, which may be absent, grants the role
 * `needed`. The time taken does not depend on how much of a token matches. */
enum gb_tokens_verdict gb_tokens_check(const struct gb_tokens *tokens,
                                       struct gb_http_text authorization, enum gb_role needed);

/* Returns whether the listener must decide about a request: there are no tokens, or it has none
 * and `anonymous` may do more than read. `tokens` may be NULL. */
bool gb_tokens_leave_to_listener(const struct gb_tokens *tokens, struct gb_http_text authorization);

/* Returns whether any token, or anonymous access, has a lower role in `after` than in `before`. */
bool gb_tokens_revoke_any(const struct gb_tokens *before, const struct gb_tokens *after);

#endif
