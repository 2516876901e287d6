/*
 * Loads the authentication file of the memcached port, and handles the commands that log a client
 * in.
 */
#include "server/memcache/mc_auth.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/textfile.h"
#include "base/words.h"

/* Limits in bytes: for all entries together, and for the credentials of one login. */
enum { TABLE_MAX = 65536, TOKEN_MAX = 1024 };

struct gb_mc_auth {
    int reload_error; /* of the last failed attempt to replace this table; 0: none */
    size_t len;
    char text[TABLE_MAX + 1]; /* NAME:PASSWORD entries, each followed by a NUL */
};

/* Returns the entry at offset *at, and advances *at to the next entry. */
static struct gb_mc_text next_entry(const struct gb_mc_auth *auth, size_t *at)
{
    const struct gb_mc_text line = {auth->text + *at, strlen(auth->text + *at)};
    *at += line.len + 1;
    return line;
}

/* Adds one line of the file to the table. Error messages never quote the line, because any part of
 * it may be a password. */
static int add_line(struct gb_mc_auth *auth, char *line, struct goblin_error *error)
{
    if (gb_words_at_end(line)) {
        return 0;
    }
    char *password = line;
    const char *name = gb_words_trim(strsep(&password, ":"));
    if (password == NULL) {
        return gb_explain_fail(error, -EINVAL, "expected NAME:PASSWORD, but there is no colon");
    }
    if (gb_words_quote_len(name) != 0) {
        return gb_explain_fail(error, -EINVAL, "write NAME:PASSWORD without quotes");
    }
    size_t len = strlen(name) + 1 + strlen(password);
    if (len > TOKEN_MAX + 1) {
        return gb_explain_fail(error, -EINVAL,
                               "name and password are longer than %d bytes together", TOKEN_MAX);
    }
    if (auth->len + len > TABLE_MAX) {
        return gb_explain_fail(error, -EINVAL, "all names and passwords may take at most %d KiB",
                               TABLE_MAX >> 10);
    }
    (void)stpcpy(stpcpy(stpcpy(auth->text + auth->len, name), ":"), password);
    auth->len += len + 1;
    return 0;
}

static int read_file(struct gb_mc_auth *auth, const char *path, struct goblin_error *error)
{
    struct gb_textfile file;
    int result = gb_textfile_open(&file, path, error);
    if (result < 0) {
        return result;
    }
    for (char *line = NULL; result == 0 && (line = gb_textfile_next(&file)) != NULL;) {
        result = add_line(auth, line, error);
    }
    gb_textfile_close(&file);
    return result < 0 ? gb_textfile_fail_at_line(&file, result, error) : 0;
}

int gb_mc_auth_load(struct gb_mc_auth **out, const char *path, struct goblin_error *error)
{
    struct gb_mc_auth *auth = calloc(1, sizeof(*auth));
    int result = auth == NULL ? gb_explain_fail(error, -ENOMEM, "%s", goblin_strerror(-ENOMEM))
                              : read_file(auth, path, error);
    if (result < 0) {
        gb_explain_wrap(error, "authentication file");
        gb_mc_auth_free(auth);
        return result;
    }
    *out = auth;
    return GOBLIN_OK;
}

void gb_mc_auth_free(struct gb_mc_auth *auth)
{
    if (auth != NULL) {
        explicit_bzero(auth->text, auth->len);
        free(auth);
    }
}

void gb_mc_auth_reload(struct gb_mc_loop *mc_loop, enum gb_mc_auth_occasion occasion)
{
    struct gb_mc_auth *auth = NULL;
    struct goblin_error error = {{0}};
    if (mc_loop->auth == NULL) {
        return;
    }
    int result = gb_mc_auth_load(&auth, mc_loop->memcache->options.auth_file, &error);
    if (result >= 0) {
        gb_mc_auth_free(mc_loop->auth);
        mc_loop->auth = auth;
        return;
    }
    if (occasion == GB_MC_AUTH_AT_SIGNAL || result != mc_loop->auth->reload_error) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", error.text)};
        gb_log_event(mc_loop->loop->log, GOBLIN_LOG_ERROR, "passwords kept as they were", fields,
                     1);
    }
    mc_loop->auth->reload_error = result;
}

/* Compares an entry with the given credentials. Always examines all `len` bytes, so that the time
 * taken does not reveal where they differ. */
static bool equal_constant_time(struct gb_mc_text line, const char *given, size_t len)
{
    unsigned different = line.len != len;
    for (size_t i = 0; i < len; i++) {
        different |= (unsigned char)given[i] ^ (unsigned char)line.data[i < line.len ? i : 0];
    }
    return different == 0;
}

bool gb_mc_auth_check(const struct gb_mc_auth *auth, struct gb_mc_text name,
                      struct gb_mc_text password)
{
    char given[TOKEN_MAX + 1];
    size_t len = name.len + 1 + password.len;
    if (len > sizeof(given) || name.len == 0) {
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

/* Checks a name without "@" as NAME@HOST, as memcached's SASL library does. */
static bool check_with_host(const struct gb_mc_auth *auth, struct gb_mc_text name,
                            struct gb_mc_text password)
{
    char full[TOKEN_MAX + HOST_NAME_MAX + 2] = "";
    if (name.len > TOKEN_MAX || memchr(name.data, '@', name.len) != NULL ||
        gethostname(full + name.len + 1, HOST_NAME_MAX + 1) != 0) {
        return false;
    }
    memcpy(full, name.data, name.len);
    full[name.len] = '@';
    size_t len = name.len + strlen(full + name.len);
    return gb_mc_auth_check(auth, (struct gb_mc_text){full, len}, password);
}

/* Returns whether the credentials are valid as given or, for SASL, with the host name added. */
static bool credentials_are_valid(const struct gb_mc_session *session, struct gb_mc_text name,
                                  struct gb_mc_text password)
{
    const struct gb_mc_auth *auth = session->mc_loop->auth;
    bool as_given = gb_mc_auth_check(auth, name, password);
    bool with_host = session->event.request.binary && check_with_host(auth, name, password);
    return as_given || with_host;
}

/* Rereads the file, checks the credentials and counts the attempt. Sets and returns
 * session->authenticated. */
static bool log_in(struct gb_mc_session *session, struct gb_mc_text name,
                   struct gb_mc_text password)
{
    gb_mc_auth_reload(session->mc_loop, GB_MC_AUTH_AT_LOGIN);
    /* A colon in the name would shift the boundary between name and password. */
    session->authenticated = name.len > 0 && memchr(name.data, ':', name.len) == NULL &&
                             credentials_are_valid(session, name, password);
    gb_mc_session_count(session, GB_MC_COUNT_auth_cmds);
    if (!session->authenticated) {
        gb_mc_session_count(session, GB_MC_COUNT_auth_errors);
    }
    return session->authenticated;
}

void gb_mc_auth_deny(struct gb_mc_session *session)
{
    session->event.request.noreply = false;
    gb_mc_parser_skip(&session->parser);
    gb_mc_reply_status(session, GB_MC_STATUS_DENIED, "CLIENT_ERROR unauthenticated");
    if (session->event.request.binary) {
        gb_conn_finish(session->conn);
    }
}

/* ---- text: a set of "NAME PASSWORD" -------------------------------------------------------- */

/* Logs in with the value of a `set`, and responds. */
static void handle_text_login(struct gb_mc_session *session, struct gb_mc_text token)
{
    struct gb_mc_text name = gb_mc_next_word(&token);
    struct gb_mc_text password = gb_mc_next_word(&token);
    if (password.len == 0) {
        gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR bad authentication token format"));
    } else if (log_in(session, name, password)) {
        gb_mc_reply_line(session, GB_MC_LITERAL("STORED"));
    } else {
        gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR authentication failure"));
    }
}

/* ---- binary: SASL -------------------------------------------------------------------------- */

/* Returns the bytes of *rest before the first NUL, and removes them and the NUL. Without a NUL,
 * returns all of *rest and leaves it empty. */
static struct gb_mc_text next_field(struct gb_mc_text *rest)
{
    struct gb_mc_text field = {rest->data, strnlen(rest->data, rest->len)};
    size_t used = field.len + (field.len < rest->len);
    *rest = (struct gb_mc_text){rest->data + used, rest->len - used};
    return field;
}

/* Handles a SASL PLAIN message, "IDENTITY\0NAME\0PASSWORD". It arrives in the auth packet, or in a
 * step packet after an empty auth packet. All users have the same rights, so the identity to act as
 * is ignored. */
static void handle_sasl_plain(struct gb_mc_session *session, struct gb_mc_text message)
{
    const struct gb_mc_request *request = &session->event.request;
    bool first = request->verb == GB_MC_SASL_AUTH;
    bool expected = first ? gb_mc_is(request->rest, "PLAIN") : session->challenged;
    session->challenged = first && expected && message.len == 0;
    if (session->challenged) {
        session->authenticated = false;
        gb_mc_reply_packet(session, GB_MC_STATUS_CONTINUE, 0, GB_MC_LITERAL(""));
        return;
    }
    (void)next_field(&message);
    struct gb_mc_text name = next_field(&message);
    /* An unexpected packet or a missing password counts as a failed login, with an empty name. */
    if (log_in(session, expected && message.len > 0 ? name : GB_MC_LITERAL(""), message)) {
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL("Authenticated"));
    } else {
        gb_mc_reply_packet(session, GB_MC_STATUS_DENIED, 0, GB_MC_LITERAL(""));
    }
}

/* ---- dispatch ------------------------------------------------------------------------------- */

/* Responds to a command that has no credentials to check, and returns true. Returns false, without
 * responding, for a login attempt. */
static bool respond_unless_login(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    bool logs_in = request->binary ? request->verb >= GB_MC_SASL_AUTH : request->verb == GB_MC_SET;
    if (session->mc_loop->auth == NULL) {
        /* Without authentication, the SASL opcodes are unknown commands. */
        gb_mc_parser_skip(&session->parser);
        gb_mc_reply_packet(session, GB_MC_STATUS_UNKNOWN, 0, GB_MC_LITERAL(""));
    } else if (request->verb == GB_MC_SASL_MECHS) {
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL("PLAIN"));
    } else if (!logs_in || request->size > TOKEN_MAX) {
        gb_mc_auth_deny(session);
    } else {
        return false;
    }
    return true;
}

ptrdiff_t gb_mc_auth_handle(struct gb_mc_session *session, const struct gb_mc_parser *before,
                            const char *data, size_t len, size_t used)
{
    session->event.request.noreply = false;
    if (respond_unless_login(session)) {
        return (ptrdiff_t)used;
    }
    const struct gb_mc_text value = {data + used, (size_t)session->event.request.size};
    size_t total_len = used + value.len + gb_mc_parser_terminator_len(&session->parser);
    /* Parse the command again when all of the credentials have arrived. */
    if (len < total_len) {
        session->parser = *before;
        gb_conn_want(session->conn, total_len);
        return 0;
    }
    gb_mc_parser_taken(&session->parser);
    if (!gb_mc_parser_finish_value(&session->parser, value.data + value.len)) {
        gb_mc_reply_line(session, GB_MC_LITERAL("CLIENT_ERROR bad command line termination"));
    } else if (session->event.request.binary) {
        handle_sasl_plain(session, value);
    } else {
        handle_text_login(session, value);
    }
    return (ptrdiff_t)total_len;
}
