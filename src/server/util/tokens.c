/* Loads and checks bearer tokens: see tokens.h. */
#include "server/util/tokens.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/explain.h"
#include "base/textfile.h"
#include "base/words.h"
#include "proto/http/http_auth.h"

#define TOKEN_MIN 16u
#define TOKEN_MAX 256u

struct token {
    unsigned char bytes[TOKEN_MAX]; /* padded with zeros */
    size_t len;
    enum gb_role role;
};

struct gb_tokens {
    struct token *list;
    size_t count;
    enum gb_role anonymous;
};

void gb_tokens_free(struct gb_tokens *tokens)
{
    if (tokens == NULL) {
        return;
    }
    if (tokens->list != NULL) {
        explicit_bzero(tokens->list, tokens->count * sizeof(*tokens->list));
    }
    free(tokens->list);
    free(tokens);
}

/* Adds a token, or sets the role of "anonymous". Error messages never quote the line, because any
 * word of it may be a secret. */
static int add_token(struct gb_tokens *tokens, const char *text, enum gb_role role,
                     struct goblin_error *error)
{
    size_t len = strlen(text);
    if (strcasecmp(text, "anonymous") == 0) {
        tokens->anonymous = role > tokens->anonymous ? role : tokens->anonymous;
        return 0;
    }
    if (len < TOKEN_MIN || len > TOKEN_MAX) {
        return gb_explain_fail(error, -EINVAL,
                               "expected 'anonymous' or a token of %u to %u characters, not %zu",
                               TOKEN_MIN, TOKEN_MAX, len);
    }
    /* Grow the list without realloc, so that the old copy of the secrets can be wiped. */
    struct token *list = calloc(tokens->count + 1, sizeof(*list));
    if (list == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    }
    if (tokens->count > 0) {
        memcpy(list, tokens->list, tokens->count * sizeof(*list));
        explicit_bzero(tokens->list, tokens->count * sizeof(*list));
    }
    free(tokens->list);
    tokens->list = list;
    struct token *token = &list[tokens->count++];
    memcpy(token->bytes, text, len);
    token->len = len;
    token->role = role;
    return 0;
}

static enum gb_role parse_role(const char *name)
{
    static const char *const names[] = {"", "read", "write", "admin"};
    for (enum gb_role role = GB_ROLE_READ; role <= GB_ROLE_ADMIN; role++) {
        if (strcasecmp(name, names[role]) == 0) {
            return role;
        }
    }
    return GB_ROLE_NONE;
}

static int parse_line(struct gb_tokens *tokens, char *line, struct goblin_error *error)
{
    if (gb_words_at_end(line)) {
        return 0;
    }
    enum gb_role role = parse_role(gb_words_cut(&line));
    if (role == GB_ROLE_NONE) {
        return gb_explain_fail(error, -EINVAL,
                               "expected 'read', 'write' or 'admin', a space and a token");
    }
    const char *token = gb_words_cut_token(line, error);
    if (token == NULL) {
        return -EINVAL;
    }
    return add_token(tokens, token, role, error);
}

bool gb_tokens_are_empty(const struct gb_tokens *tokens)
{
    return tokens->count == 0 && tokens->anonymous == GB_ROLE_NONE;
}

int gb_tokens_load(struct gb_tokens **out, const char *path, struct goblin_error *error)
{
    *out = NULL;
    if (path == NULL) {
        return GOBLIN_OK;
    }
    struct gb_tokens *tokens = calloc(1, sizeof(*tokens));
    if (tokens == NULL) {
        return gb_explain_fail(error, -ENOMEM, "%s: %s", path, goblin_strerror(-ENOMEM));
    }
    struct gb_textfile file;
    int rc = gb_textfile_open(&file, path, error);
    if (rc == 0) {
        while (rc == 0) {
            char *line = gb_textfile_next(&file);
            if (line == NULL) {
                break;
            }
            rc = parse_line(tokens, line, error);
        }
        if (rc < 0) {
            rc = gb_textfile_fail_at_line(&file, rc, error);
        }
        gb_textfile_close(&file);
    }
    if (rc < 0) {
        gb_tokens_free(tokens);
        return rc;
    }
    *out = tokens;
    return GOBLIN_OK;
}

/* Compares a token in constant time: every byte is examined, even after a difference. `bytes` must
 * be padded with zeros to TOKEN_MAX. */
static bool token_equals(const struct token *token, const unsigned char *bytes, size_t len)
{
    size_t differences = token->len ^ len;
    for (size_t i = 0; i < TOKEN_MAX; i++) {
        differences |= (size_t)(token->bytes[i] ^ bytes[i]);
    }
    return differences == 0;
}

/* Returns the highest role of a token, or GB_ROLE_NONE. Always compares all tokens. */
static enum gb_role role_of(const struct gb_tokens *tokens, const unsigned char *bytes, size_t len)
{
    enum gb_role role = GB_ROLE_NONE;
    for (size_t i = 0; i < tokens->count; i++) {
        bool same = token_equals(&tokens->list[i], bytes, len);
        role = same && tokens->list[i].role > role ? tokens->list[i].role : role;
    }
    return role;
}

bool gb_tokens_leave_to_listener(const struct gb_tokens *tokens, struct gb_http_text authorization)
{
    return tokens == nullptr || (authorization.at == nullptr && tokens->anonymous > GB_ROLE_READ);
}

bool gb_tokens_revoke_any(const struct gb_tokens *before, const struct gb_tokens *after)
{
    for (size_t i = 0; i < before->count; i++) {
        const struct token *token = &before->list[i];
        if (role_of(after, token->bytes, token->len) < token->role) {
            return true;
        }
    }
    return after->anonymous < before->anonymous;
}

enum gb_tokens_verdict gb_tokens_check(const struct gb_tokens *tokens,
                                       struct gb_http_text authorization, enum gb_role needed)
{
    char scratch[GB_HTTP_AUTH_BYTES];
    unsigned char bytes[TOKEN_MAX] = {};
    if (authorization.at == NULL) {
        return tokens->anonymous >= needed ? GB_TOKENS_ALLOWED : GB_TOKENS_UNKNOWN;
    }
    const struct gb_http_text given = gb_http_auth_secret(authorization, scratch);
    if (given.at == NULL || given.len > TOKEN_MAX) {
        return GB_TOKENS_UNKNOWN;
    }
    memcpy(bytes, given.at, given.len);
    enum gb_role role = role_of(tokens, bytes, given.len);
    if (role == GB_ROLE_NONE) {
        return GB_TOKENS_UNKNOWN;
    }
    return role >= needed ? GB_TOKENS_ALLOWED : GB_TOKENS_FORBIDDEN;
}
