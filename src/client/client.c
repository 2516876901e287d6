/* Opens, polls and closes a client, and provides its error messages. */
#include "client/client.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

#include "base/bits.h"
#include "base/explain.h"

#define TIMEOUT_MAX_MS 60000u

const char *goblin_client_strerror(int status)
{
    switch (status) {
    case GOBLIN_OK:
        return "done";
    case GOBLIN_MISS:
        return "no such key";
    case GOBLIN_EXISTS:
        return "the lock is taken";
    case GOBLIN_CHANGED:
        return "a condition does not hold";
    case GOBLIN_CLIENT_SYNCED:
        return "the watch has reported the whole state";
    case GOBLIN_CLIENT_EUNAVAILABLE:
        return "no node could serve the request in time";
    case GOBLIN_CLIENT_EUNKNOWN:
        return "the write may or may not have been committed";
    case GOBLIN_ECORRUPT:
        return "a value is damaged on every node";
    case -ENOSPC:
        return "a quota or a limit of the cluster is reached";
    default:
        return status < 0 && status > INT_MIN ? strerror(-status) : "unknown status";
    }
}

const char *goblin_client_last_error(const struct goblin_client *client)
{
    return client->last_error.text;
}

int gb_client_fail(struct goblin_client *client, int status)
{
    return gb_explain_fail(&client->last_error, status, "%s", goblin_client_strerror(status));
}

int gb_client_import(void *to, size_t size, const void *from, size_t from_size)
{
    memset(to, 0, size);
    memcpy(to, from, gb_min(size, from_size));
    for (size_t i = size; i < from_size; i++) {
        if (((const unsigned char *)from)[i] != 0) {
            return -E2BIG;
        }
    }
    return GOBLIN_OK;
}

/* ---- opening and closing ------------------------------------------------------------------- */

#define STRING_OPTION_COUNT 5u

/* Returns the address of one of the options' string fields, so that callers can loop over them. */
static const char **string_option(struct goblin_client_options *options, unsigned number)
{
    const char **const texts[STRING_OPTION_COUNT] = {&options->servers, &options->token,
                                                     &options->ca_file, &options->cert_file,
                                                     &options->key_file};
    return texts[number];
}

/* Replaces the options' strings with copies, and builds the authorization header. Returns false if
 * memory ran out. Every string is then a copy or NULL, so that closing can free them all. */
static bool copy_strings(struct goblin_client *client)
{
    bool copied = true;
    for (unsigned i = 0; i < STRING_OPTION_COUNT; i++) {
        const char **text = string_option(&client->options, i);
        if (*text == NULL) {
            continue;
        }
        *text = strdup(*text);
        if (*text == NULL) {
            copied = false;
        }
    }
    if (client->options.token != NULL &&
        asprintf(&client->authorization, "Bearer %s", client->options.token) < 0) {
        client->authorization = NULL;
        copied = false;
    }
    return copied;
}

/* Validates the options and fills in defaults, then creates the client's id, TLS credentials and
 * nodes. After an error the caller closes the client. */
static int init_client(struct goblin_client *client, struct goblin_error *error)
{
    struct goblin_client_options *options = &client->options;
    unsigned char random[16];
    if (!copy_strings(client)) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    if (options->timeout_ms > TIMEOUT_MAX_MS || options->attempt_ms > TIMEOUT_MAX_MS) {
        return gb_explain_fail(error, -EINVAL, "timeout_ms and attempt_ms are at most 60000");
    }
    if (options->token != NULL &&
        (strlen(options->token) > 256 || strpbrk(options->token, " \t\r\n"))) {
        return gb_explain_fail(error, -EINVAL, "a token is at most 256 characters without blanks");
    }
    options->timeout_ms = options->timeout_ms == 0 ? 10000 : options->timeout_ms;
    options->attempt_ms = options->attempt_ms == 0 ? 2000 : options->attempt_ms;
    if (getrandom(random, sizeof(random), 0) != (ssize_t)sizeof(random)) {
        return gb_explain_fail(error, -EIO, "no random bytes for the client's id");
    }
    for (size_t i = 0; i < sizeof(random); i++) {
        (void)snprintf(client->id + 2 * i, 3, "%02x", random[i]);
    }
    int rc = GOBLIN_OK;
    bool insecure = (options->flags & GOBLIN_CLIENT_INSECURE) != 0;
    if (options->tls || insecure || options->ca_file != NULL || options->cert_file != NULL ||
        options->key_file != NULL) {
        rc = gb_transport_credentials(&client->credentials, options->ca_file, options->cert_file,
                                      options->key_file, insecure, error);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_nodes_init(client, error);
}

int goblin_client_open_sized(struct goblin_client **out,
                             const struct goblin_client_options *options,
                             struct goblin_error *error, size_t options_size)
{
    struct goblin_client_options ours;
    *out = NULL;
    if (gb_client_import(&ours, sizeof(ours), options, options_size) < 0 ||
        (ours.flags & ~(uint64_t)(GOBLIN_CLIENT_BALANCED | GOBLIN_CLIENT_INSECURE)) != 0) {
        return gb_explain_fail(error, -E2BIG, "an option is newer than this library");
    }
    struct goblin_client *client = calloc(1, sizeof(*client));
    if (client == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    client->options = ours;
    client->wake_ms = INT64_MAX;
    int rc = init_client(client, error);
    if (rc < 0) {
        goblin_client_close(client);
        return rc;
    }
    *out = client;
    return gb_explain_fail(error, GOBLIN_OK, "%s", "");
}

void goblin_client_close(struct goblin_client *client)
{
    if (client == NULL) {
        return;
    }
    /* The callbacks of the cancelled calls can neither start new calls nor block. */
    client->closing = true;
    client->polling = true;
    while (client->calls != NULL) {
        gb_retry_finish(client->calls, -ECANCELED);
    }
    gb_watch_collect(client, true);
    for (size_t i = 0; i < client->node_count; i++) {
        gb_channel_drop(&client->channels[i], "");
    }
    if (client->credentials != NULL) {
        gnutls_certificate_free_credentials(client->credentials);
    }
    for (unsigned i = 0; i < STRING_OPTION_COUNT; i++) {
        free((void *)(uintptr_t)*string_option(&client->options, i));
    }
    gb_unresolved_locks_fini(&client->unresolved_locks);
    free(client->authorization);
    free(client->free_slots);
    free(client);
}

int goblin_client_poll(struct goblin_client *client, int timeout_ms)
{
    return gb_client_poll_or_wake(client, timeout_ms, -1);
}

int gb_client_poll_or_wake(struct goblin_client *client, int timeout_ms, int wake_fd)
{
    if (client->polling) {
        return gb_client_fail(client, -EDEADLK);
    }
    client->polling = true;
    gb_watch_collect(client, false);
    /* Wait no longer than until the next member refresh or call timer. */
    int64_t wake_ms = gb_nodes_refresh(client);
    wake_ms = client->wake_ms < wake_ms ? client->wake_ms : wake_ms;
    if (wake_ms != INT64_MAX) {
        int64_t due_ms = wake_ms - gb_client_now_ms();
        if (timeout_ms < 0 || due_ms < timeout_ms) {
            timeout_ms = due_ms > 0 ? (int)due_ms : 0;
        }
    }
    gb_channel_poll_or_wake(client->channels, client->node_count, timeout_ms, wake_fd);
    gb_retry_run_timers(client);
    client->polling = false;
    return GOBLIN_OK;
}
