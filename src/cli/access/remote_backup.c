/* Backing up and restoring a running server. */
#include "cli/access/remote_backup.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "backup/intake.h"
#include "backup/rate.h"
#include "base/bits.h"
#include "base/explain.h"
#include "cli/access/remote_cluster.h"

#define ATTEMPTS 30u /* for a page, while the node is unavailable */
#define PAUSE_US 200000u

struct passage {
    const struct goblin_backup_options *backup;
    const struct goblin_restore_options *restore;
    struct gb_intake intake;
    struct gb_rate rate;
    int fault; /* on this side, explained in `error` */
    struct goblin_error *error;
    char answer[256];
};

/* The status, or an explained error. */
static int ask(const struct gb_client_server *server, const struct gb_client_request *request)
{
    struct passage *passage = request->arg;
    struct goblin_error error = {{0}};
    struct gb_client client;
    int result = gb_client_init(&client, server, &error);
    if (result >= 0) {
        result = gb_client_perform(&client, request, &error);
        if (result == 500 && gb_client_header(&client, "Goblin-Error") != NULL) {
            result = gb_explain_fail(&error, -EIO, "the server's store could not be read");
        }
        gb_client_fini(&client);
    }
    if (passage->fault < 0) {
        return passage->fault;
    }
    return result < 0 ? gb_explain_fail(passage->error, result, "%s", error.text) : result;
}

static int explain_status(const struct passage *passage, int status)
{
    const char *why = passage->answer;
    if (status == 401 || status == 403) {
        why = "pass --token-file with a write token, or an admin token if the server maps paths";
    } else if (status == 405 || (status == 400 && why[0] == '\0')) {
        why = "it is read-only, or of an earlier release";
    }
    return gb_explain_fail(passage->error, status == 409 ? -EEXIST : -EIO,
                           "the server returned %d%s%.*s", status, why[0] != '\0' ? ": " : "",
                           (int)strcspn(why, "\r\n"), why);
}

/* ---- backup -------------------------------------------------------------------------------- */

static int pass_on(void *arg, const void *data, size_t len)
{
    struct passage *passage = arg;
    const struct goblin_backup_options *options = passage->backup;
    gb_rate_wait(&passage->rate, len);
    int rc = gb_intake_feed(&passage->intake, (struct goblin_slice){data, len}, passage->error);
    if (rc == 0 && (rc = options->write(options->arg, data, len)) < 0) {
        gb_explain_set(passage->error, "writing the backup: %s", goblin_strerror(rc));
    }
    options->on_progress(options->arg, passage->intake.bytes,
                         passage->intake.page.state.totals.bytes);
    passage->fault = rc;
    return rc;
}

static int fetch_page(const struct gb_client_server *server, uint64_t token,
                      struct gb_cluster_reply *reply, struct goblin_error *error)
{
    char target[64] = "/_cluster/backup";
    if (token != 0) {
        (void)snprintf(target, sizeof(target), "/_cluster/backup?id=%" PRIu64, token);
    }
    int result = gb_cluster_admin_ask(server, "PUT", target, reply, error);
    /* A backup that has begun outlasts an election or a busy moment. */
    for (unsigned i = 1; result == -EAGAIN && token != 0 && i < ATTEMPTS; i++) {
        (void)usleep(PAUSE_US);
        result = gb_cluster_admin_ask(server, "PUT", target, reply, error);
    }
    return result;
}

/* `status` is what the server said to the request for a single store's backup. */
static int fetch_from_node(const struct gb_client_server *server, struct passage *passage,
                           int status)
{
    struct gb_cluster_reply reply = {.text = NULL};
    uint64_t pages = 0;
    int result = gb_cluster_admin_ask(server, "GET", "/_cluster", &reply, passage->error);
    if (result < 0 && (result != -EACCES || status != 400)) {
        result = explain_status(passage, status);
    }
    for (bool more = result >= 0; more;) {
        result = fetch_page(server, passage->intake.page.next, &reply, passage->error);
        result = result < 0 ? result : pass_on(passage, reply.text, reply.len);
        more = result >= 0 && passage->intake.pages == ++pages && passage->intake.page.next != 0;
    }
    free(reply.text);
    return result;
}

int gb_remote_backup_save(const struct gb_client_server *server,
                          const struct goblin_backup_options *options,
                          struct goblin_backup_result *result, struct goblin_error *error)
{
    struct passage passage = {
        .backup = options, .rate.bytes_s = options->rate_bytes_s, .error = error};
    int rc = ask(server, &(struct gb_client_request){.method = "GET",
                                                     .target = "/?backup",
                                                     .write = pass_on,
                                                     .wanted_status = 200,
                                                     .arg = &passage});
    if (rc >= 0 && rc != 200) {
        rc = fetch_from_node(server, &passage, rc);
    }
    rc = rc < 0 ? rc : gb_intake_finish(&passage.intake, result, error);
    gb_intake_fini(&passage.intake);
    return rc;
}

/* ---- restore ------------------------------------------------------------------------------- */

static int read_more(void *arg, void *buffer, size_t len, size_t *got)
{
    struct passage *passage = arg;
    const struct goblin_restore_options *options = passage->restore;
    int rc = options->read(options->arg, buffer, len, got);
    if (rc < 0) {
        gb_explain_set(passage->error, "reading the backup: %s", goblin_strerror(rc));
    } else {
        gb_rate_wait(&passage->rate, *got);
        rc = gb_intake_feed(&passage->intake, (struct goblin_slice){buffer, *got}, passage->error);
        options->on_progress(options->arg, passage->intake.bytes,
                             passage->intake.page.state.totals.bytes);
    }
    passage->fault = rc;
    return rc;
}

static int note_answer(void *arg, const void *data, size_t len)
{
    struct passage *passage = arg;
    size_t at = strlen(passage->answer);
    memcpy(passage->answer + at, data, gb_min(len, sizeof(passage->answer) - 1 - at));
    return 0;
}

int gb_remote_backup_restore(const struct gb_client_server *server,
                             const struct goblin_restore_options *options,
                             struct goblin_backup_result *result, struct goblin_error *error)
{
    struct passage passage = {
        .restore = options, .rate.bytes_s = options->rate_bytes_s, .error = error};
    int rc = ask(server, &(struct gb_client_request){
                             .method = "PUT",
                             .target = options->overwrite ? "/?restore&overwrite" : "/?restore",
                             .headers = "Expect: 100-continue\r\n",
                             .read = read_more,
                             .size_bytes = GB_CLIENT_CHUNKED,
                             .write = note_answer,
                             .wanted_status = GB_CLIENT_ANY_STATUS,
                             .arg = &passage});
    if (rc >= 0) {
        rc = rc == 204 ? gb_intake_finish(&passage.intake, result, error)
                       : explain_status(&passage, rc);
    }
    gb_intake_fini(&passage.intake);
    return rc;
}
