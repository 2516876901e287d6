/* Loads the authentication file, and checks logins against it: see passwords.h. */
#include "server/conn/passwords.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "base/textfile.h"
#include "base/words.h"

enum { TABLE_MAX = 65536 }; /* bytes of all entries together */

struct gb_passwords {
    int reload_error; /* of the last failed attempt to replace this table; 0: none */
    size_t len;
    char text[TABLE_MAX + 1]; /* NAME:PASSWORD entries, each followed by a NUL */
};

/* Returns the entry at offset *at, and advances *at to the next entry. */
static struct goblin_slice next_entry(const struct gb_passwords *auth, size_t *at)
{
    const struct goblin_slice line = {auth->text + *at, strlen(auth->text + *at)};
    *at += line.len + 1;
    return line;
}

/* Adds one line of the file to the table. Error messages never quote the line, because any part of
 * it may be a password. */
static int add_line(struct gb_passwords *auth, char *line, struct goblin_error *error)
{
    if (gb_words_at_end(line)) {
        return 0;
    }
    char *password = line;
    const char *name = gb_words_trim(strsep(&password, ":"));
    if (password == NULL) {
        return gb_explain_fail(error, -EINVAL, "expected NAME:PASSWORD, but there is no colon");
    }
    if (password[0] == '\0') {
        return gb_explain_fail(error, -EINVAL, "the password is empty, so anyone could log in");
    }
    if (gb_words_quote_len(name) != 0) {
        return gb_explain_fail(error, -EINVAL, "write NAME:PASSWORD without quotes");
    }
    size_t len = strlen(name) + 1 + strlen(password);
    if (len > GB_PASSWORDS_LOGIN_MAX + 1) {
        return gb_explain_fail(error, -EINVAL,
                               "name and password are longer than %d bytes together",
                               GB_PASSWORDS_LOGIN_MAX);
    }
    if (auth->len + len > TABLE_MAX) {
        return gb_explain_fail(error, -EINVAL, "all names and passwords may take at most %d KiB",
                               TABLE_MAX >> 10);
    }
    (void)stpcpy(stpcpy(stpcpy(auth->text + auth->len, name), ":"), password);
    auth->len += len + 1;
    return 0;
}

static int read_file(struct gb_passwords *auth, const char *path, struct goblin_error *error)
{
    struct gb_textfile file;
    int result = gb_textfile_open(&file, path, error);
    if (result < 0) {
        return result;
    }
    while (result == 0) {
        char *line = gb_textfile_next(&file);
        if (line == NULL) {
            break;
        }
        result = add_line(auth, line, error);
    }
    gb_textfile_close(&file);
    if (result < 0) {
        return gb_textfile_fail_at_line(&file, result, error);
    }
    return 0;
}

int gb_passwords_load(struct gb_passwords **out, const char *path, struct goblin_error *error)
{
    struct gb_passwords *auth = calloc(1, sizeof(*auth));
    int result;
    if (auth == NULL) {
        result = gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM));
    } else {
        result = read_file(auth, path, error);
    }
    if (result < 0) {
        gb_explain_wrap(error, "authentication file");
        gb_passwords_free(auth);
        return result;
    }
    *out = auth;
    return GOBLIN_OK;
}

void gb_passwords_free(struct gb_passwords *auth)
{
    if (auth != NULL) {
        explicit_bzero(auth->text, auth->len);
        free(auth);
    }
}

/* Compares an entry with the given credentials. Always examines all `len` bytes, so that the time
 * taken does not reveal where they differ. */
static bool equal_constant_time(struct goblin_slice line, const char *given, size_t len)
{
    unsigned different = line.len != len;
    for (size_t i = 0; i < len; i++) {
        different |=
            (unsigned char)given[i] ^ ((const unsigned char *)line.data)[i < line.len ? i : 0];
    }
    return different == 0;
}

bool gb_passwords_check(const struct gb_passwords *auth, struct goblin_slice name,
                        struct goblin_slice password)
{
    char given[GB_PASSWORDS_LOGIN_MAX + 1];
    size_t len = name.len + 1 + password.len;
    /* A colon in the name would shift the boundary between name and password. */
    if (len > sizeof(given) || name.len == 0 || memchr(name.data, ':', name.len) != NULL) {
        return false;
    }
    memcpy(given, name.data, name.len);
    given[name.len] = ':';
    memcpy(given + name.len + 1, password.data, password.len);
    /* Compare with every entry, even after a match, to keep the time constant. */
    bool found = false;
    for (size_t at = 0; at < auth->len;) {
        bool match = equal_constant_time(next_entry(auth, &at), given, len);
        found = found || match;
    }
    explicit_bzero(given, sizeof(given));
    return found;
}

/* Returns as gb_passwords_check_file does. */
static int check_table(const struct gb_passwords *auth, const char *path,
                       struct goblin_error *error)
{
    bool has_user = false;
    gb_explain_set(error, "%s", "");
    for (size_t at = 0; at < auth->len;) {
        const struct goblin_slice entry = next_entry(auth, &at);
        const char *name = entry.data;
        const int name_len = (int)strcspn(name, ":");
        has_user = has_user || name_len > 0;
        if (name_len > 0 && isblank((unsigned char)name[entry.len - 1])) {
            gb_explain_set(error,
                           "authentication file %s: the password of %.*s ends with a blank, which "
                           "clients must send too",
                           path, name_len, name);
            gb_explain_scrub(error);
        }
    }
    if (!has_user) {
        return gb_explain_fail(error, -EINVAL,
                               "authentication file %s has no user, so no client can log in; add a "
                               "line NAME:PASSWORD",
                               path);
    }
    return GOBLIN_OK;
}

int gb_passwords_check_file(const char *path, struct goblin_error *error)
{
    struct gb_passwords *auth = NULL;
    int result = gb_passwords_load(&auth, path, error);
    if (auth != NULL) {
        result = check_table(auth, path, error);
    }
    gb_passwords_free(auth);
    return result;
}

void gb_passwords_reload(struct gb_passwords **table, const char *path, struct gb_log *log,
                         enum gb_passwords_occasion occasion)
{
    struct gb_passwords *auth = NULL;
    struct goblin_error error = {};
    if (*table == NULL) {
        return;
    }
    int result = gb_passwords_load(&auth, path, &error);
    if (auth != NULL) {
        if (auth->len != (*table)->len || memcmp(auth->text, (*table)->text, auth->len) != 0) {
            (void)check_table(auth, path, &error);
        }
        if (error.text[0] != '\0') {
            const struct gb_log_field fields[] = {GB_LOG_TEXT("text", error.text)};
            gb_log_event(log, GOBLIN_LOG_WARN, "passwords", fields, 1);
        }
        gb_passwords_free(*table);
        *table = auth;
        return;
    }
    if (occasion == GB_PASSWORDS_AT_SIGNAL || result != (*table)->reload_error) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(log, GOBLIN_LOG_ERROR, "passwords kept as they were", fields, 1);
    }
    (*table)->reload_error = result;
}
