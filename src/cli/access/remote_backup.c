/*
 * Moves a backup between a running server and the caller's callbacks, verifying it on the way. A
 * standalone server sends its backup as one response; a cluster node sends one page per request.
 */
#include "cli/access/remote_backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "backup/backup_parser.h"
#include "backup/rate.h"
#include "base/bits.h"
#include "base/explain.h"
#include "cli/access/remote_cluster.h"

#define ATTEMPTS_MAX   30u /* per page, while the node is unavailable */
#define RETRY_DELAY_US 200000u

/* The state of one backup or restore. Either `backup` or `restore` is set. */
struct backup_transfer {
    const struct goblin_backup_options *backup;
    const struct goblin_restore_options *restore;
    struct gb_backup_parser parser;
    struct gb_rate rate;
    int local_error; /* a local error (callback or parser), explained in `error`; 0: none */
    struct goblin_error *error;
    char response[256];
};

/* Sends `request`, whose `arg` is the transfer. Returns the HTTP status or an explained error. A
 * local error takes precedence over the cancellation that it caused. */
static int send_request(const struct gb_client_server *server,
                        const struct gb_client_request *request)
{
    struct backup_transfer *transfer = request->arg;
    struct goblin_error error = {};
    struct gb_client client;
    int result = gb_client_init(&client, server, &error);
    if (result >= 0) {
        result = gb_client_perform(&client, request, &error);
        if (result == 500 && gb_client_header(&client, "Goblin-Error") != NULL) {
            result = gb_explain_fail(&error, -EIO, "the server's store could not be read");
        }
        gb_client_fini(&client);
    }
    if (transfer->local_error < 0) {
        return transfer->local_error;
    }
    if (result < 0) {
        return gb_explain_fail(transfer->error, result, "%s", error.text);
    }
    return result;
}

/* Saves the start of the response body, for the error message. */
static int on_response_body(void *arg, const void *data, size_t len)
{
    struct backup_transfer *transfer = arg;
    size_t at = strlen(transfer->response);
    memcpy(transfer->response + at, data, gb_min(len, sizeof(transfer->response) - 1 - at));
    return 0;
}

/* Turns an unsuccessful HTTP status into an explained error. */
static int explain_status(const struct backup_transfer *transfer, int status)
{
    const char *reason = transfer->response;
    if (status == 401 || status == 403) {
        reason = "pass --token-file with a write token, or an admin token if the server maps paths";
    } else if (status == 405 && strstr(reason, "admin listener") == NULL) {
        reason = "it is read-only";
    }
    return gb_explain_fail(transfer->error, status == 409 ? -EEXIST : -EIO,
                           "the server returned %d%s%.*s", status, reason[0] != '\0' ? ": " : "",
                           (int)strcspn(reason, "\r\n"), reason);
}

/* ---- backup -------------------------------------------------------------------------------- */

/* Verifies received backup bytes and passes them to the caller's write callback, at the allowed
 * rate. */
static int on_backup_data(void *arg, const void *data, size_t len)
{
    struct backup_transfer *transfer = arg;
    const struct goblin_backup_options *options = transfer->backup;
    gb_rate_wait(&transfer->rate, len);
    int rc =
        gb_backup_parser_feed(&transfer->parser, (struct goblin_slice){data, len}, transfer->error);
    if (rc == 0) {
        rc = options->write(options->arg, data, len);
        if (rc < 0) {
            gb_explain_set(transfer->error, "writing the backup: %s", goblin_strerror(rc));
        }
    }
    options->on_progress(options->arg, transfer->parser.bytes,
                         transfer->parser.page.state.totals.bytes);
    transfer->local_error = rc;
    return rc;
}

/* Requests one page of a node's backup. `token` comes from the previous page; 0 starts a backup. */
static int fetch_page(const struct gb_client_server *server, uint64_t token,
                      struct gb_cluster_reply *reply, struct goblin_error *error)
{
    char target[64] = "/_cluster/backup";
    if (token != 0) {
        (void)snprintf(target, sizeof(target), "/_cluster/backup?id=%" PRIu64, token);
    }
    int result = gb_remote_cluster_request(server, "PUT", target, reply, error);
    /* Once the backup has begun, retry, so that it survives an election or a briefly busy node. */
    for (unsigned i = 1; result == -EAGAIN && token != 0 && i < ATTEMPTS_MAX; i++) {
        (void)usleep(RETRY_DELAY_US);
        result = gb_remote_cluster_request(server, "PUT", target, reply, error);
    }
    return result;
}

/* Downloads the backup page by page if the server is a cluster node. `status` is the server's
 * response to the request for a standalone backup, and is reported if the server is not a node. */
static int fetch_from_node(const struct gb_client_server *server, struct backup_transfer *transfer,
                           int status)
{
    struct gb_cluster_reply reply = {.text = NULL};
    uint64_t pages = 0;
    int result = gb_remote_cluster_request(server, "GET", "/_cluster", &reply, transfer->error);
    /* A node responds to the standalone request with 400. If it then refuses /_cluster, keep that
     * error, which names the missing admin token. In all other cases report the first status. */
    if (result < 0 && (result != -EACCES || status != 400)) {
        result = explain_status(transfer, status);
    }
    for (bool more = result >= 0; more;) {
        result = fetch_page(server, transfer->parser.page.next, &reply, transfer->error);
        if (result >= 0) {
            result = on_backup_data(transfer, reply.text, reply.len);
        }
        /* Each response must hold exactly one page. The last page has no next token. */
        pages++;
        more = result >= 0 && transfer->parser.pages == pages && transfer->parser.page.next != 0;
    }
    free(reply.text);
    return result;
}

int gb_remote_backup_save(const struct gb_client_server *server,
                          const struct goblin_backup_options *options,
                          struct goblin_backup_result *result, struct goblin_error *error)
{
    struct backup_transfer transfer = {
        .backup = options, .rate.bytes_s = options->rate_bytes_s, .error = error};
    int rc = send_request(server, &(struct gb_client_request){.method = "GET",
                                                              .target = "/?backup",
                                                              .write = on_backup_data,
                                                              .wanted_status = 200,
                                                              .write_other = on_response_body,
                                                              .arg = &transfer});
    if (rc >= 0 && rc != 200) {
        rc = fetch_from_node(server, &transfer, rc);
    }
    if (rc >= 0) {
        rc = gb_backup_parser_finish(&transfer.parser, result, error);
    }
    gb_backup_parser_fini(&transfer.parser);
    return rc;
}

/* ---- restore ------------------------------------------------------------------------------- */

/* Reads backup bytes from the caller for the upload and verifies them, at the allowed rate. */
static int on_restore_read(void *arg, void *buffer, size_t len, size_t *got)
{
    struct backup_transfer *transfer = arg;
    const struct goblin_restore_options *options = transfer->restore;
    int rc = options->read(options->arg, buffer, len, got);
    if (rc < 0) {
        gb_explain_set(transfer->error, "reading the backup: %s", goblin_strerror(rc));
    } else {
        gb_rate_wait(&transfer->rate, *got);
        rc = gb_backup_parser_feed(&transfer->parser, (struct goblin_slice){buffer, *got},
                                   transfer->error);
        options->on_progress(options->arg, transfer->parser.bytes,
                             transfer->parser.page.state.totals.bytes);
    }
    transfer->local_error = rc;
    return rc;
}

int gb_remote_backup_restore(const struct gb_client_server *server,
                             const struct goblin_restore_options *options,
                             struct goblin_backup_result *result, struct goblin_error *error)
{
    struct backup_transfer transfer = {
        .restore = options, .rate.bytes_s = options->rate_bytes_s, .error = error};
    int rc =
        send_request(server, &(struct gb_client_request){
                                 .method = "PUT",
                                 .target = options->overwrite ? "/?restore&overwrite" : "/?restore",
                                 .headers = "Expect: 100-continue\r\n",
                                 .read = on_restore_read,
                                 .size_bytes = GB_CLIENT_CHUNKED,
                                 .write = on_response_body,
                                 .wanted_status = GB_CLIENT_ANY_STATUS,
                                 .arg = &transfer});
    if (rc == 200) {
        gb_explain_set(error, "%.*s", (int)strcspn(transfer.response, "\r\n"), transfer.response);
    }
    if (rc >= 0) {
        if (rc == 200 || rc == 204) {
            rc = gb_backup_parser_finish(&transfer.parser, result, error);
        } else {
            rc = explain_status(&transfer, rc);
        }
    }
    gb_backup_parser_fini(&transfer.parser);
    return rc;
}
