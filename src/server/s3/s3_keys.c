/* Static AWS access keys: see s3_keys.h. */
#include "server/s3/s3_keys.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/textfile.h"

#define KEYS_MAX 1024u

/* The texts lie in the file or the environment. */
struct gb_s3_keys {
    unsigned refs;
    struct gb_textfile file;
    size_t count;
    struct gb_s3_key list[KEYS_MAX];
};

static const struct gb_s3_key no_key = {"", "", ""};

static bool is_word(const char *text, size_t most)
{
    size_t len = 0;
    while (text[len] > ' ' && text[len] < 0x7f && text[len] != '"' && text[len] != '\'') {
        len++;
    }
    return text[len] == '\0' && len <= most;
}

/* A profile without a key, such as one for a role, is skipped. */
static int add_key(struct gb_s3_keys *keys, const struct gb_s3_key *key, const char *where,
                   struct goblin_error *error)
{
    if (key->id[0] == '\0' && key->secret[0] == '\0') {
        return GOBLIN_OK;
    }
    if (key->id[0] == '\0' || key->secret[0] == '\0') {
        return gb_explain_fail(
            error, -EINVAL, "%s has only one of an access key id and a secret access key", where);
    }
    if (!is_word(key->id, GB_S3_KEY_TEXT_MAX) || strpbrk(key->id, "/,") != NULL ||
        !is_word(key->secret, GB_S3_KEY_TEXT_MAX) || !is_word(key->token, GB_S3_TOKEN_MAX)) {
        return gb_explain_fail(error, -EINVAL,
                               "%s has a key or token that is too long, or has quotes, blanks or "
                               "other unexpected characters",
                               where);
    }
    if (keys->count == KEYS_MAX) {
        return gb_explain_fail(error, -EINVAL, "more than %u access keys", KEYS_MAX);
    }
    keys->list[keys->count++] = *key;
    return GOBLIN_OK;
}

static char *trim(char *text)
{
    const struct gb_http_text trimmed = gb_http_text_trim(gb_http_text_of(text));
    text += trimmed.at - text;
    text[trimmed.len] = '\0';
    return text;
}

static int read_setting(struct gb_s3_key *key, char *line, struct goblin_error *error)
{
    char *sign = strpbrk(line, "=:");
    if (sign == NULL) {
        return gb_explain_fail(error, -EINVAL, "expected [PROFILE] or NAME = VALUE");
    }
    *sign = '\0';
    const char *name = trim(line);
    const char **value = strcasecmp(name, "aws_access_key_id") == 0       ? &key->id
                         : strcasecmp(name, "aws_secret_access_key") == 0 ? &key->secret
                         : strcasecmp(name, "aws_session_token") == 0     ? &key->token
                                                                          : NULL;
    if (value != NULL && **value != '\0') {
        return gb_explain_fail(error, -EINVAL, "the profile has %s twice", name);
    }
    if (value != NULL) {
        *value = trim(sign + 1);
    }
    return GOBLIN_OK;
}

static int read_file(struct gb_s3_keys *keys, const char *path, struct goblin_error *error)
{
    struct gb_s3_key key = no_key;
    struct gb_textfile profile;
    int rc = gb_textfile_open(&profile, path, error);
    if (rc < 0) {
        return rc;
    }
    keys->file = profile;
    for (;;) {
        char *line = gb_textfile_next(&keys->file);
        line = line != NULL ? trim(line) : NULL;
        if (line == NULL || line[0] == '[') {
            rc = add_key(keys, &key, "the profile", error);
            if (rc < 0 || line == NULL) {
                return rc < 0 ? gb_textfile_blame(&profile, rc, error) : GOBLIN_OK;
            }
            key = no_key;
            profile.line = keys->file.line;
        } else if (strchr("#;", line[0]) == NULL && (rc = read_setting(&key, line, error)) < 0) {
            return gb_textfile_blame(&keys->file, rc, error);
        }
    }
}

static const char *variable(const char *name)
{
    const char *value = secure_getenv(name);
    return value != NULL ? value : "";
}

int gb_s3_keys_load(struct gb_s3_keys **out, struct goblin_error *error)
{
    const struct gb_s3_key own = {variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"),
                                  variable("AWS_SESSION_TOKEN")};
    const char *named = variable("AWS_SHARED_CREDENTIALS_FILE");
    const char *file = named[0] != '\0' ? named : "~/.aws/credentials";
    bool at_home = strncmp(file, "~/", 2) == 0;
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s%s", at_home ? variable("HOME") : "", file + at_home);
    struct gb_s3_keys *keys = calloc(1, sizeof(*keys));
    if (keys == NULL) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the access keys");
    }
    keys->refs = 1;
    int rc = add_key(keys, &own, "the environment", error);
    /* As with AWS's tools, naming a missing file is a way to use only the variables. */
    if (rc >= 0 &&
        (access(path, F_OK) == 0 || (named[0] != '\0' && (errno != ENOENT || keys->count == 0)))) {
        rc = read_file(keys, path, error);
    }
    if (rc < 0) {
        gb_s3_keys_unref(keys);
        return rc;
    }
    *out = keys;
    return GOBLIN_OK;
}

struct gb_s3_keys *gb_s3_keys_ref(struct gb_s3_keys *keys)
{
    keys->refs++;
    return keys;
}

void gb_s3_keys_unref(struct gb_s3_keys *keys)
{
    if (keys == NULL || --keys->refs > 0) {
        return;
    }
    if (keys->file.text != NULL) {
        gb_textfile_close(&keys->file);
    }
    free(keys);
}

const struct gb_s3_key *gb_s3_keys_find(const struct gb_s3_keys *keys, struct gb_http_text id,
                                        const struct gb_s3_key *after)
{
    for (const struct gb_s3_key *key = after != NULL ? after + 1 : keys->list;
         key < keys->list + keys->count; key++) {
        if (gb_http_text_equal(id, gb_http_text_of(key->id))) {
            return key;
        }
    }
    return NULL;
}
