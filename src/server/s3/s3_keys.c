/* Loads static AWS access keys: see s3_keys.h. */
#include "server/s3/s3_keys.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/textfile.h"

/* A reference-counted set of keys. Their strings point into `file` or the environment. */
struct gb_s3_keys {
    unsigned refs;
    struct gb_textfile file;
    struct gb_s3_keys_summary summary;
    size_t count;
    size_t capacity;
    struct gb_s3_key *list;
};

enum profile_setting { ID, SECRET, TOKEN, OLD_TOKEN, SETTINGS };

struct profile {
    unsigned line;
    const char *values[SETTINGS]; /* NULL: not set */
    const char *problem;          /* why it cannot be used, if that is known already */
};

/* The state of parsing a credentials file. */
struct credentials_reader {
    struct profile defaults; /* [DEFAULT], whose settings all profiles inherit */
    struct profile *profiles;
    size_t count;
    size_t capacity;
    struct profile *current;
    /* The previous setting of the current profile, which a more deeply indented line continues. */
    struct {
        const char *value;         /* NULL: the profile has had no setting yet */
        enum profile_setting name; /* SETTINGS: a setting that is not part of a key */
        size_t indent;
    } last;
};

/* Returns the array with space for one more element, or NULL if memory is short. */
static void *grow(void *array, size_t count, size_t *capacity, size_t each)
{
    if (count < *capacity) {
        return array;
    }
    *capacity = 2 * count + 4;
    return realloc(array, *capacity * each);
}

/* ---- keys ---------------------------------------------------------------------------------- */

/* Returns whether the text is short enough and has only printable ASCII without blanks or
 * quotes. */
static bool is_word(const char *text, size_t max_len)
{
    size_t len = 0;
    while (text[len] > ' ' && text[len] < 0x7f && text[len] != '"' && text[len] != '\'') {
        len++;
    }
    return text[len] == '\0' && len <= max_len;
}

/* Returns why the key cannot be used, or NULL if it can. Its id and token must be safe in
 * headers. */
static const char *find_problem(const struct gb_s3_key *key)
{
    if (key->id[0] == '\0' || key->secret[0] == '\0') {
        return "has only one of an access key id and a secret access key";
    }
    if (!is_word(key->id, GB_S3_KEY_TEXT_MAX) || strpbrk(key->id, "/,") != NULL ||
        strlen(key->secret) > GB_S3_KEY_TEXT_MAX || !is_word(key->token, GB_S3_TOKEN_MAX)) {
        return "has a key or token that is too long, or has quotes, blanks or other unexpected "
               "characters";
    }
    return NULL;
}

static bool is_empty(const struct gb_s3_key *key)
{
    return key->id[0] == '\0' && key->secret[0] == '\0';
}

static int add_key(struct gb_s3_keys *keys, const struct gb_s3_key *key, struct goblin_error *error)
{
    struct gb_s3_key *list = grow(keys->list, keys->count, &keys->capacity, sizeof(*list));
    if (list == NULL) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the access keys");
    }
    keys->list = list;
    list[keys->count++] = *key;
    return GOBLIN_OK;
}

static const char *value_of(const struct profile *profile, const struct profile *defaults,
                            enum profile_setting name)
{
    const char *value =
        profile->values[name] != NULL ? profile->values[name] : defaults->values[name];
    return value != NULL ? value : "";
}

/* Adds the profile's key, or records in the summary why it is unusable. A profile without a key,
 * such as one for a role, is skipped without a report. */
static int add_profile(struct gb_s3_keys *keys, const struct profile *profile,
                       const struct profile *defaults, struct goblin_error *error)
{
    struct gb_s3_keys_summary *summary = &keys->summary;
    const char *old_token = value_of(profile, defaults, OLD_TOKEN);
    const struct gb_s3_key key = {
        value_of(profile, defaults, ID), value_of(profile, defaults, SECRET),
        old_token[0] != '\0' ? old_token : value_of(profile, defaults, TOKEN)};
    if (is_empty(&key)) {
        return GOBLIN_OK;
    }
    const char *problem = profile->problem != NULL ? profile->problem : find_problem(&key);
    summary->ends_unusable = problem != NULL;
    if (problem == NULL) {
        summary->file_key_count++;
        return add_key(keys, &key, error);
    }
    if (summary->skipped_count < GB_ARRAY_LEN(summary->skipped)) {
        summary->skipped[summary->skipped_count].line = profile->line;
        summary->skipped[summary->skipped_count++].reason = problem;
    }
    return GOBLIN_OK;
}

/* ---- the file ------------------------------------------------------------------------------ */

/* Returns the length of the white-space character with which the text begins, or 0. Python, in
 * which the AWS CLI is written, also counts Unicode's spaces. */
static size_t space_len(const char *text)
{
    const unsigned char *bytes = (const unsigned char *)text;
    if (bytes[0] == 0xc2) {
        return bytes[1] == 0xa0 || bytes[1] == 0x85 ? 2 : 0;
    }
    if (bytes[0] == 0xe2 && bytes[1] == 0x80) {
        return (bytes[2] >= 0x80 && bytes[2] <= 0x8a) || bytes[2] == 0xaf ? 3 : 0;
    }
    if (strncmp(text, "\xe3\x80\x80", 3) == 0) {
        return 3;
    }
    return text[0] != '\0' && strchr(" \t\f\v", text[0]) != NULL ? 1 : 0;
}

static char *trim(char *text)
{
    while (space_len(text) > 0) {
        text += space_len(text);
    }
    char *end = text;
    for (char *at = text; *at != '\0';) {
        size_t len = space_len(at);
        at += len > 0 ? len : 1;
        end = len > 0 ? end : at;
    }
    *end = '\0';
    return text;
}

static enum profile_setting setting_of(const char *name)
{
    static const char *const names[SETTINGS] = {"aws_access_key_id", "aws_secret_access_key",
                                                "aws_session_token", "aws_security_token"};
    unsigned setting = 0;
    while (setting < SETTINGS && strcasecmp(name, names[setting]) != 0) {
        setting++;
    }
    return (enum profile_setting)setting;
}

static int begin_profile(struct credentials_reader *reader, const char *heading, unsigned line,
                         struct goblin_error *error)
{
    reader->last.value = NULL;
    if (gb_has_prefix(heading, "[DEFAULT]")) {
        reader->current = &reader->defaults;
        return GOBLIN_OK;
    }
    struct profile *profiles =
        grow(reader->profiles, reader->count, &reader->capacity, sizeof(*profiles));
    if (profiles == NULL) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the access keys");
    }
    reader->profiles = profiles;
    reader->current = &profiles[reader->count++];
    *reader->current = (struct profile){.line = line};
    return GOBLIN_OK;
}

/* Parses one line of the file. A line that is indented more than the previous setting continues
 * that setting's value. If such a line sets part of a key, it is still accepted, unless it is
 * nested in a setting without a value. */
static int read_line(struct credentials_reader *reader, char *raw, unsigned number,
                     struct goblin_error *error)
{
    GB_ASSERT(reader->current != NULL);
    char *line = trim(raw);
    const size_t indent = (size_t)(line - raw);
    const bool deeper = reader->last.value != NULL && indent > reader->last.indent;
    if (line[0] == '\0' || line[0] == '#' || line[0] == ';') {
        return GOBLIN_OK;
    }
    if (line[0] == '[' && !deeper && (strchr(line, ']') != NULL || strpbrk(line, "=:") == NULL)) {
        return begin_profile(reader, line, number, error);
    }
    char *sign = strpbrk(line, "=:");
    if (sign != NULL) {
        *sign = '\0';
    }
    const enum profile_setting name = sign != NULL ? setting_of(trim(line)) : SETTINGS;
    if (deeper && (name == SETTINGS || reader->last.value[0] == '\0')) {
        if (reader->last.name < SETTINGS && sign == NULL) {
            reader->current->problem = "has a key or token of several lines";
        }
        return GOBLIN_OK;
    }
    if (sign == NULL) {
        return gb_explain_fail(error, -EINVAL, "expected [PROFILE] or NAME = VALUE");
    }
    reader->last.value = trim(sign + 1);
    reader->last.name = name;
    reader->last.indent = deeper ? reader->last.indent : indent;
    if (name < SETTINGS) {
        if (reader->current->values[name] != NULL) {
            reader->current->problem = "has a key or token twice";
        }
        reader->current->values[name] = reader->last.value;
    }
    return GOBLIN_OK;
}

static int read_file(struct gb_s3_keys *keys, const char *path, struct goblin_error *error)
{
    int rc = gb_textfile_open(&keys->file, path, error);
    if (rc < 0) {
        return rc;
    }
    struct credentials_reader reader = {};
    /* An unnamed profile receives the settings before any heading, and yields a key that is only in
     * [DEFAULT]. */
    rc = begin_profile(&reader, "", 1, error);
    while (rc >= 0) {
        char *line = gb_textfile_next(&keys->file);
        if (line == NULL) {
            break;
        }
        rc = read_line(&reader, line, keys->file.line, error);
    }
    for (size_t i = 0; rc >= 0 && i < reader.count; i++) {
        rc = add_profile(keys, &reader.profiles[i], &reader.defaults, error);
    }
    free(reader.profiles);
    if (rc < 0) {
        return gb_textfile_fail_at_line(&keys->file, rc, error);
    }
    return GOBLIN_OK;
}

/* ---- the set ------------------------------------------------------------------------------- */

static const char *variable(const char *name)
{
    const char *value = secure_getenv(name);
    return value != NULL ? value : "";
}

static int read_environment(struct gb_s3_keys *keys, struct goblin_error *error)
{
    const struct gb_s3_key key = {variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"),
                                  variable("AWS_SESSION_TOKEN")};
    if (is_empty(&key)) {
        return GOBLIN_OK;
    }
    const char *problem = find_problem(&key);
    if (problem != NULL) {
        return gb_explain_fail(error, -EINVAL, "the environment %s", problem);
    }
    return add_key(keys, &key, error);
}

void gb_s3_keys_path(char path[PATH_MAX])
{
    const char *named = variable("AWS_SHARED_CREDENTIALS_FILE");
    const char *file = named[0] != '\0' ? named : "~/.aws/credentials";
    bool at_home = gb_has_prefix(file, "~/");
    const char *home = "";
    if (at_home) {
        home = variable("HOME");
        file++; /* the tilde */
    }
    (void)snprintf(path, PATH_MAX, "%s%s", home, file);
}

int gb_s3_keys_load(struct gb_s3_keys **out, struct goblin_error *error)
{
    const bool named = variable("AWS_SHARED_CREDENTIALS_FILE")[0] != '\0';
    char path[PATH_MAX];
    gb_s3_keys_path(path);
    struct gb_s3_keys *keys = calloc(1, sizeof(*keys));
    if (keys == NULL) {
        return gb_explain_fail(error, -ENOMEM, "no memory for the access keys");
    }
    keys->refs = 1;
    int rc = read_environment(keys, error);
    /* As with AWS's tools, naming a missing file is a way to use only the variables. It is an error
     * if they hold no key. */
    if (rc >= 0 && (access(path, F_OK) == 0 || (named && (errno != ENOENT || keys->count == 0)))) {
        rc = read_file(keys, path, error);
    }
    if (rc < 0) {
        gb_s3_keys_unref(keys);
        return rc;
    }
    *out = keys;
    return GOBLIN_OK;
}

const struct gb_s3_keys_summary *gb_s3_keys_summary(const struct gb_s3_keys *keys)
{
    return &keys->summary;
}

struct gb_s3_keys *gb_s3_keys_ref(struct gb_s3_keys *keys)
{
    GB_DEV_ASSERT(keys->refs > 0);
    keys->refs++;
    return keys;
}

void gb_s3_keys_unref(struct gb_s3_keys *keys)
{
    GB_DEV_ASSERT(keys == NULL || keys->refs > 0);
    if (keys == NULL) {
        return;
    }
    keys->refs--;
    if (keys->refs > 0) {
        return;
    }
    if (keys->file.text != NULL) {
        gb_textfile_close(&keys->file);
    }
    free(keys->list);
    free(keys);
}

const struct gb_s3_key *gb_s3_keys_find(const struct gb_s3_keys *keys, struct gb_http_text id,
                                        const struct gb_s3_key *after)
{
    GB_DEV_ASSERT(after == NULL || (after >= keys->list && after < keys->list + keys->count));
    for (size_t i = after != NULL ? (size_t)(after - keys->list) + 1 : 0; i < keys->count; i++) {
        if (gb_http_text_equal(id, gb_http_text_of(keys->list[i].id))) {
            return &keys->list[i];
        }
    }
    return NULL;
}
