/*
 * Writes the responses that carry no object, in the text, meta or binary form that the command
 * requires, and translates backend errors into responses. The gb_mc_reply_write_ functions only
 * format a response into the caller's buffer; the others append it to the connection's output.
 */
#include "server/memcache/mc_session.h"

#include <errno.h>
#include <string.h>

void gb_mc_reply_line(struct gb_mc_session *session, struct gb_mc_text text)
{
    if (session->event.request.noreply) {
        return;
    }
    unsigned char *to = gb_conn_reserve(session->conn, text.len + 2);
    if (to != NULL) {
        (void)gb_mc_write_line((char *)to, text);
        gb_conn_commit(session->conn, text.len + 2);
    }
}

void gb_mc_reply_meta(struct gb_mc_session *session, const char code[2],
                      const struct gb_mc_object *object, bool nominal)
{
    /* Quiet mode suppresses only a command's usual (nominal) outcome. */
    if (nominal && session->event.request.noreply) {
        return;
    }
    unsigned char *to = gb_conn_reserve(session->conn, GB_MC_META_HEAD_MAX);
    if (to != NULL) {
        const char *end = gb_mc_write_meta((char *)to, &session->event.request, code, object);
        gb_conn_commit(session->conn, (size_t)(end - (char *)to));
    }
}

static char *write_packet(char *to, const struct gb_mc_request *request, enum gb_mc_status status,
                          uint64_t cas, struct gb_mc_text value)
{
    const struct gb_mc_response response = {.status = status, .cas = cas, .value_len = value.len};
    return gb_mc_write_text(gb_mc_binary_write(to, request, &response), value);
}

void gb_mc_reply_packet(struct gb_mc_session *session, enum gb_mc_status status, uint64_t cas,
                        struct gb_mc_text value)
{
    if (status == GB_MC_STATUS_OK && session->event.request.noreply) {
        return;
    }
    value = value.len > 0 ? value : gb_mc_binary_status_text(status);
    unsigned char *to = gb_conn_reserve(session->conn, GB_MC_BINARY_HEADER + value.len);
    if (to != NULL) {
        (void)write_packet((char *)to, &session->event.request, status, cas, value);
        gb_conn_commit(session->conn, GB_MC_BINARY_HEADER + value.len);
    }
}

void gb_mc_reply_status(struct gb_mc_session *session, enum gb_mc_status status, const char *line)
{
    if (session->event.request.binary) {
        gb_mc_reply_packet(session, status, 0, GB_MC_LITERAL(""));
    } else {
        gb_mc_reply_line(session, (struct gb_mc_text){line, strlen(line)});
    }
}

/* ---- errors --------------------------------------------------------------------------------- */

static enum gb_mc_status status_of(int error)
{
    if (error == GOBLIN_ETOOBIG) {
        return GB_MC_STATUS_TOO_LARGE;
    }
    if (error == -ENOMEM || error == -ENOSPC || error == -EDQUOT) {
        return GB_MC_STATUS_NO_MEMORY;
    }
    return gb_backend_is_unavailable(error) ? GB_MC_STATUS_UNAVAILABLE : GB_MC_STATUS_FAILED;
}

static bool is_retrieval(enum gb_mc_verb verb)
{
    return verb == GB_MC_GET || verb == GB_MC_GETS || verb == GB_MC_GAT || verb == GB_MC_GATS;
}

/* Returns the message for an error. Uses memcached's wording for "too large" and "out of memory",
 * and Goblin's own for everything else, including a cluster's full quota. */
static struct gb_mc_text error_text(const struct gb_mc_session *session,
                                    const struct gb_mc_request *request, int error)
{
    enum gb_mc_status status = status_of(error);
    bool quota = error == -ENOSPC && session->replicated != NULL;
    if (status != GB_MC_STATUS_TOO_LARGE && (status != GB_MC_STATUS_NO_MEMORY || quota)) {
        const char *text = gb_backend_explain(session->mc_loop->loop->backend, error);
        return (struct gb_mc_text){text, strnlen(text, GB_MC_ERROR_MAX - GB_MC_BINARY_HEADER)};
    }
    if (request->binary) {
        return gb_mc_binary_status_text(status);
    }
    if (status == GB_MC_STATUS_TOO_LARGE) {
        return GB_MC_LITERAL("object too large for cache");
    }
    return is_retrieval(request->verb) ? GB_MC_LITERAL("out of memory writing get response")
                                       : GB_MC_LITERAL("out of memory storing object");
}

char *gb_mc_reply_write_error(const struct gb_mc_session *session,
                              const struct gb_mc_request *request, int error,
                              char to[GB_MC_ERROR_MAX])
{
    const struct gb_mc_text text = error_text(session, request, error);
    if (request->binary) {
        return write_packet(to, request, status_of(error), 0, text);
    }
    return gb_mc_write_line(gb_mc_write_text(to, GB_MC_LITERAL("SERVER_ERROR ")), text);
}

char *gb_mc_reply_write_read_error(const struct gb_mc_session *session,
                                   const struct gb_mc_request *request, int error,
                                   char to[GB_MC_ERROR_MAX])
{
    static_assert(GB_MC_BINARY_HEADER + GB_BACKEND_TEXT_MAX <= GB_MC_ERROR_MAX, "the text fits");
    /* An error that is unrelated to the stored value, such as no quorum, gets the general
     * wording. */
    if (gb_backend_classify_read(error) == GB_READ_FAILURE_OTHER) {
        return gb_mc_reply_write_error(session, request, error, to);
    }
    char buffer[GB_BACKEND_TEXT_MAX];
    const char *reason = gb_backend_explain_read(session->mc_loop->loop->backend, error, buffer);
    const struct gb_mc_text text = {reason, strlen(reason)};
    if (request->binary) {
        return write_packet(to, request, GB_MC_STATUS_FAILED, 0, text);
    }
    return gb_mc_write_line(gb_mc_write_text(to, GB_MC_LITERAL("SERVER_ERROR ")), text);
}

void gb_mc_reply_error(struct gb_mc_session *session, int error)
{
    const struct gb_mc_request *request = &session->event.request;
    enum gb_mc_verb verb = request->verb;
    bool meta = verb == GB_MC_MG || verb == GB_MC_MS || verb == GB_MC_MD || verb == GB_MC_MA;
    /* Count as memcached does: store_too_large excludes binary commands, and store_no_memory
     * excludes gets. */
    if (status_of(error) == GB_MC_STATUS_TOO_LARGE && !request->binary) {
        gb_mc_session_count(session, GB_MC_COUNT_store_too_large);
    } else if (status_of(error) == GB_MC_STATUS_NO_MEMORY && !is_retrieval(verb)) {
        gb_mc_session_count(session, GB_MC_COUNT_store_no_memory);
    }
    if (!request->noreply || meta || request->binary) {
        char text[GB_MC_ERROR_MAX];
        const char *end = gb_mc_reply_write_error(session, request, error, text);
        gb_conn_append(session->conn, text, (size_t)(end - text));
    }
}
