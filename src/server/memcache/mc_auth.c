/* Handles the commands that log a memcached client in. */
#include "server/memcache/mc_auth.h"

#include <limits.h>
#include <string.h>
#include <unistd.h>

void gb_mc_auth_reload(struct gb_mc_loop *mc_loop, enum gb_passwords_occasion occasion)
{
    gb_passwords_reload(&mc_loop->auth, mc_loop->memcache->options.auth_file, mc_loop->loop->log,
                        occasion);
}

/* Checks a name without "@" as NAME@HOST, as memcached's SASL library does. */
static bool check_with_host(const struct gb_passwords *auth, struct gb_mc_text name,
                            struct gb_mc_text password)
{
    char full[GB_PASSWORDS_LOGIN_MAX + HOST_NAME_MAX + 2] = "";
    if (name.len > GB_PASSWORDS_LOGIN_MAX || memchr(name.data, '@', name.len) != NULL ||
        gethostname(full + name.len + 1, HOST_NAME_MAX + 1) != 0) {
        return false;
    }
    memcpy(full, name.data, name.len);
    full[name.len] = '@';
    size_t len = name.len + strlen(full + name.len);
    return gb_passwords_check(auth, (struct goblin_slice){full, len}, gb_mc_slice(password));
}

/* Returns whether the credentials are valid as given or, for SASL, with the host name added. */
static bool credentials_are_valid(const struct gb_mc_session *session, struct gb_mc_text name,
                                  struct gb_mc_text password)
{
    const struct gb_passwords *auth = session->mc_loop->auth;
    bool as_given = gb_passwords_check(auth, gb_mc_slice(name), gb_mc_slice(password));
    bool with_host = session->event.request.binary && check_with_host(auth, name, password);
    return as_given || with_host;
}

/* Rereads the file, checks the credentials and counts the attempt. Sets and returns
 * session->authenticated. */
static bool log_in(struct gb_mc_session *session, struct gb_mc_text name,
                   struct gb_mc_text password)
{
    gb_mc_auth_reload(session->mc_loop, GB_PASSWORDS_AT_LOGIN);
    session->authenticated = name.len > 0 && credentials_are_valid(session, name, password);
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
    size_t used = field.len < rest->len ? field.len + 1 : field.len;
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

/* Returns whether the command is a login attempt with credentials that the server can check. */
static bool is_login(const struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    bool logs_in = request->binary ? request->verb >= GB_MC_SASL_AUTH : request->verb == GB_MC_SET;
    return session->mc_loop->auth != NULL && request->verb != GB_MC_SASL_MECHS && logs_in &&
           request->size <= GB_PASSWORDS_LOGIN_MAX;
}

/* Responds to a command that has no credentials to check. */
static void respond_without_login(struct gb_mc_session *session)
{
    const struct gb_mc_request *request = &session->event.request;
    if (session->mc_loop->auth == NULL) {
        /* Without authentication, the SASL opcodes are unknown commands. */
        gb_mc_parser_skip(&session->parser);
        gb_mc_reply_packet(session, GB_MC_STATUS_UNKNOWN, 0, GB_MC_LITERAL(""));
    } else if (request->verb == GB_MC_SASL_MECHS) {
        gb_mc_reply_packet(session, GB_MC_STATUS_OK, 0, GB_MC_LITERAL("PLAIN"));
    } else {
        gb_mc_auth_deny(session);
    }
}

ptrdiff_t gb_mc_auth_handle(struct gb_mc_session *session, const struct gb_mc_parser *before,
                            const char *data, size_t len, size_t used)
{
    session->event.request.noreply = false;
    if (!is_login(session)) {
        respond_without_login(session);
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
