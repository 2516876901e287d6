/*
 * Bearer tokens (RFC 6750) from a file, for HTTP and gRPC. A token also counts as the password of
 * Basic authentication, with any user name.
 *
 *     # a comment
 *     read   n0b0dy-kn0ws-this
 *     write  n0r-this-0ne-either
 *     admin  and-least-0f-all-this
 *     read   anonymous
 *
 * Each role includes those before it. `anonymous` stands for a request without a token. Tokens are
 * 16 to 256 characters without blanks, and may be in quotes. A comment may follow. A token that is
 * listed twice has the higher role.
 *
 * Threads: a set of tokens is constant once loaded.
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

/* *out is NULL if `path` is. Errors: those of the file, explained; -EINVAL; -ENOMEM. */
int gb_tokens_load(struct gb_tokens **out, const char *path, struct goblin_error *error);
void gb_tokens_free(struct gb_tokens *tokens); /* accepts NULL */

/* Judges the value of an Authorization field, which may be absent. The time taken does not depend
 * on how much of a token matches. */
enum gb_tokens_verdict gb_tokens_judge(const struct gb_tokens *tokens,
                                       struct gb_http_text authorization, enum gb_role needed);

/* Whether somebody may do less under `after` than under `before`. */
bool gb_tokens_revoke_any(const struct gb_tokens *before, const struct gb_tokens *after);

#endif
