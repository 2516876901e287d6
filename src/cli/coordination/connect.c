/*
 * Connects to a cluster's gRPC service (see connect.h). The addresses come from --grpc, or from the
 * list of members that the node at --server returns over HTTP.
 */
#include "cli/coordination/connect.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cli/access/remote_cluster.h"

#define SERVERS_MAX      16u /* passed to the client, which discovers any others */
#define SERVERS_BYTES    8192u
#define RETRY_MS         200
#define PROBE_MS         500  /* time for each member to respond at its recorded address */
#define OUTAGE_MS        3000 /* longer than a failover takes */
/* Versions that differ by more than this belong to different clusters, not to a lagging node. */
#define LAG_VERSIONS_MAX (UINT64_C(1) << 32)

/* The cluster's status according to the node at --server. Stays zero with --grpc. */
struct cluster_status_listing {
    char servers[SERVERS_BYTES]; /* the members' gRPC addresses, separated by commas */
    uint64_t version;            /* the latest object version that the node knows */
};

/* Copies the members' gRPC addresses from the JSON `status` to `servers`. `address` names the node
 * in error messages. */
static int list_members(char servers[SERVERS_BYTES], const json_t *status, const char *address,
                        struct goblin_error *error)
{
    const json_t *members = json_object_get(status, "members");
    size_t len = 0;
    unsigned count = 0;
    if (json_array_size(members) == 0) {
        return gb_explain_fail(error, -EPROTO, "%s: the node knows no members; ask another",
                               address);
    }
    for (size_t i = 0; i < json_array_size(members) && count < SERVERS_MAX; i++) {
        const char *grpc = json_string_value(json_object_get(json_array_get(members, i), "grpc"));
        if (grpc != NULL && grpc[0] != '\0' && len + strlen(grpc) + 1 < SERVERS_BYTES) {
            len += (size_t)snprintf(servers + len, SERVERS_BYTES - len, "%s%s",
                                    count > 0 ? "," : "", grpc);
            count++;
        }
    }
    if (count == 0) {
        return gb_explain_fail(error, -ENOTCONN,
                               "%s: no member has a gRPC address; serve with --grpc, and record it "
                               "with goblin cluster readdress ID=PEER,GRPC",
                               address);
    }
    return GOBLIN_OK;
}

/* Fills `listing` from the HTTP status of the node at `server`. */
static int find_servers(struct cluster_status_listing *listing,
                        const struct gb_client_server *server, struct goblin_error *error)
{
    struct gb_cluster_reply reply = {};
    int result = gb_remote_cluster_request(server, "GET", "/_cluster", &reply, error);
    if (result >= 0) {
        json_t *status = json_loads(reply.text, 0, NULL);
        result = list_members(listing->servers, status, server->address, error);
        listing->version = (uint64_t)json_integer_value(json_object_get(status, "version"));
        json_decref(status);
    } else if (result == -EACCES) {
        gb_explain_set(error, "%s; --grpc in place of --server works with other roles",
                       error->text);
    }
    free(reply.text);
    return result;
}

/* Returns whether the error may be temporary, so that connecting again can succeed. */
static bool is_outage(int result)
{
    return result == -ECONNREFUSED || result == -ECONNRESET || result == -EAGAIN ||
           result == -ETIMEDOUT || result == -EHOSTUNREACH || result == -ENETUNREACH;
}

/* Reads a token file by way of the HTTP client, which knows the format. The address is a
 * placeholder: no connection is made. */
static int read_token(char token[GB_CLIENT_TOKEN], const char *path, struct goblin_error *error)
{
    char address[] = "localhost:80";
    const struct gb_client_server server = {.address = address, .token_file = path};
    struct gb_client http;
    int result = gb_client_init(&http, &server, error);
    if (result >= 0) {
        memcpy(token, http.token, GB_CLIENT_TOKEN);
        gb_client_fini(&http);
    }
    return result;
}

static int check_settings(const struct gb_connect_settings *settings, struct goblin_error *error)
{
    if (settings->server.address == NULL && settings->grpc == NULL) {
        return gb_explain_option(error, "--server is required: the HTTP address of any node");
    }
    if (settings->server.address != NULL && settings->grpc != NULL) {
        return gb_explain_option(error, "give either --server or --grpc");
    }
    if (settings->grpc != NULL && strstr(settings->grpc, "://") != NULL) {
        return gb_explain_option(error, "--grpc takes HOST:PORT, not a URL; see also --grpc-tls");
    }
    if (settings->balanced && settings->grpc == NULL) {
        return gb_explain_option(error, "--balanced needs --grpc in place of --server");
    }
    const char *address = settings->server.address;
    if (address != NULL && address[0] != '/' && strchr(address, ',') != NULL) {
        return gb_explain_option(error, "--server takes one address; --grpc takes several");
    }
    if (settings->cert_file == NULL && settings->key_file != NULL) {
        return gb_explain_option(error, "--key-file needs --cert-file");
    }
    if (settings->cert_file != NULL && settings->tls == GB_CONNECT_TLS_NO) {
        return gb_explain_option(error, "--cert-file cannot be used with --grpc-tls no");
    }
    return GOBLIN_OK;
}

static void set_tls(struct goblin_client_options *options,
                    const struct gb_connect_settings *settings)
{
    const char *address = settings->server.address;
    options->tls = settings->tls == GB_CONNECT_TLS_YES ||
                   (address != NULL && gb_has_prefix(address, "https://"));
    options->ca_file = settings->server.ca_file;
    options->cert_file = settings->cert_file;
    options->key_file = settings->key_file;
    options->flags |= settings->server.insecure ? GOBLIN_CLIENT_INSECURE : 0;
}

/* Creates a client for the addresses in `settings->grpc`. The caller sets the timeouts in
 * `options`. */
static int create_client(struct goblin_client **out, const struct gb_connect_settings *settings,
                         struct goblin_client_options options, struct goblin_error *error)
{
    char token[GB_CLIENT_TOKEN];
    options.servers = settings->grpc;
    options.flags = settings->balanced ? GOBLIN_CLIENT_BALANCED : 0;
    int result = GOBLIN_OK;
    if (settings->server.token_file != NULL) {
        result = read_token(token, settings->server.token_file, error);
        options.token = token;
    }
    if (settings->tls != GB_CONNECT_TLS_NO) {
        set_tls(&options, settings);
    }
    if (result < 0) {
        return result;
    }
    return goblin_client_open(out, &options, error);
}

/* Validates the settings and creates a client. With --server, first fetches the gRPC addresses into
 * `listing`. */
static int open_client(struct goblin_client **out, struct gb_connect_settings settings,
                       struct cluster_status_listing *listing, struct goblin_client_options options,
                       struct goblin_error *error)
{
    int result = check_settings(&settings, error);
    if (result >= 0 && settings.grpc == NULL) {
        result = find_servers(listing, &settings.server, error);
        settings.grpc = listing->servers;
    }
    if (result < 0) {
        return result;
    }
    return create_client(out, &settings, options, error);
}

enum gb_exit gb_connect_print_error(const struct goblin_client *client, const char *verb,
                                    int status)
{
    const char *remedy = "";
    if (status == -EACCES) {
        remedy = "; check --token-file and the token's role";
    } else if (status == GOBLIN_CLIENT_EUNAVAILABLE) {
        remedy =
            "; check goblin cluster status; see --grpc-tls and --ca-file; behind a forwarded port, "
            "give --grpc and --balanced; other hosts need goblin serve --grpc-tokens FILE or "
            "--open grpc";
    }
    /* A watch that cannot connect leaves no text. */
    const char *cause = goblin_client_last_error(client);
    return gb_print_error(GB_EXIT_ERROR, "%s: %s%s", verb,
                          cause[0] != '\0' ? cause : goblin_client_strerror(status), remedy);
}

/* Creates a client and makes one call to verify that it works. Retries both steps until
 * `retry_for_ms` have passed. Prints any error, and returns the exit code. */
static enum gb_exit connect_with_retries(struct goblin_client **out, const char *verb,
                                         const struct gb_connect_settings *settings,
                                         struct cluster_status_listing *listing,
                                         uint32_t attempt_ms, int64_t retry_for_ms)
{
    const struct goblin_client_options options = {.attempt_ms = attempt_ms};
    struct goblin_error error;
    int64_t start_ns = gb_now_ns();
    *out = NULL;
    int result = open_client(out, *settings, listing, options, &error);
    while (is_outage(result) && (gb_now_ns() - start_ns) / 1000000 < retry_for_ms) {
        (void)poll(NULL, 0, RETRY_MS);
        result = open_client(out, *settings, listing, options, &error);
    }
    if (result < 0) {
        return gb_print_error(result == GOBLIN_EOPTION || result == -EINVAL ? GB_EXIT_USAGE
                                                                            : GB_EXIT_ERROR,
                              "%s: %s", verb, error.text);
    }
    /* Make a test call. A watch retries forever, so it would never report a wrong address or
     * certificate. */
    do {
        result = goblin_client_members(*out);
    } while (result == GOBLIN_CLIENT_EUNAVAILABLE &&
             (gb_now_ns() - start_ns) / 1000000 < retry_for_ms);
    if (result >= 0) {
        return GB_EXIT_OK;
    }
    enum gb_exit code = gb_connect_print_error(*out, verb, result);
    goblin_client_close(*out);
    *out = NULL;
    return code;
}

/* ---- checking which cluster the recorded addresses reach ------------------------------------ */

/*
 * Problem: the client follows the member addresses that the cluster has recorded. From this host,
 * for example through a forwarded port, those addresses may lead to another cluster, even one with
 * the same id.
 *
 * Method: compare the latest object version at the recorded addresses with the one at the address
 * that the user gave. Each cluster starts its versions at a random number, so versions distinguish
 * clusters.
 *
 * Invariants: with --grpc, the client uses recorded addresses only if they are known to reach the
 * same cluster. With --server, connecting fails if they are known to reach another.
 */

/* Returns the latest object version at the gRPC addresses `servers`, using no other addresses.
 * Returns 0 if nothing has been written yet, or if there is no response. */
static uint64_t read_version(struct gb_connect_settings settings, const char *servers,
                             uint32_t timeout_ms)
{
    const struct goblin_client_options options = {.attempt_ms = PROBE_MS, .timeout_ms = timeout_ms};
    const struct goblin_client_range range = {.limit = 1, .keys_only = true, .prefix = {"\0", 1}};
    struct goblin_client *probe = NULL;
    struct goblin_client_page *page = NULL;
    struct goblin_error error;
    settings.grpc = servers;
    settings.balanced = true;
    bool responded = create_client(&probe, &settings, options, &error) >= 0 &&
                     goblin_client_read_range(probe, &range, &page) >= 0;
    uint64_t version = responded ? page->latest_version : 0;
    goblin_client_page_free(page);
    goblin_client_close(probe);
    return version;
}

static bool is_listed(const char *list, const char *address)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ", \t");
        if (len == strlen(address) && strncmp(list, address, len) == 0) {
            return true;
        }
        list += len;
        if (*list != '\0') {
            list++;
        }
    }
    return false;
}

/* Returns whether the recorded addresses are known to reach the same cluster as --grpc: either
 * --grpc lists one of them, or the versions agree. */
static bool reaches_members(const struct goblin_client *client,
                            const struct gb_connect_settings *settings)
{
    char servers[SERVERS_BYTES] = "";
    size_t len = 0;
    uint32_t count = 0;
    for (; count < SERVERS_MAX && len < SERVERS_BYTES; count++) {
        const struct goblin_client_member *member = goblin_client_member(client, count);
        if (member == NULL) {
            break;
        }
        if (is_listed(settings->grpc, member->address)) {
            return true;
        }
        len += (size_t)snprintf(servers + len, SERVERS_BYTES - len, "%s%s", count > 0 ? "," : "",
                                member->address);
    }
    /* These three reads are linearizable, so their versions cannot decrease if the same cluster
     * serves them all. */
    uint64_t before = read_version(*settings, servers, count * PROBE_MS);
    uint64_t given = 0;
    if (before != 0) {
        given = read_version(*settings, settings->grpc, OUTAGE_MS);
    }
    return before != 0 && before <= given && given <= read_version(*settings, servers, OUTAGE_MS);
}

/* Returns whether the recorded addresses are known to reach a different cluster from --server. The
 * node at --server may lag, so only a very large difference in versions counts. */
static bool reaches_other_cluster(const struct gb_connect_settings *settings,
                                  const struct cluster_status_listing *listing)
{
    uint64_t own = listing->version;
    uint64_t found = 0;
    if (own != 0) {
        found = read_version(*settings, listing->servers, OUTAGE_MS);
    }
    return found != 0 && (found < own ? own - found : found - own) > LAG_VERSIONS_MAX;
}

enum gb_exit gb_connect_open(struct goblin_client **out, const char *verb,
                             const struct gb_connect_settings *settings, uint32_t attempt_ms,
                             int64_t retry_for_ms)
{
    struct cluster_status_listing listing = {.version = 0};
    enum gb_exit code =
        connect_with_retries(out, verb, settings, &listing, attempt_ms, retry_for_ms);
    if (code == GB_EXIT_OK && reaches_other_cluster(settings, &listing)) {
        goblin_client_close(*out);
        *out = NULL;
        return gb_print_error(
            GB_EXIT_ERROR,
            "%s: from here, the members' gRPC addresses lead to another cluster than "
            "--server; behind a forwarded port, give --grpc and --balanced",
            verb);
    }
    if (code != GB_EXIT_OK || settings->grpc == NULL || settings->balanced ||
        reaches_members(*out, settings)) {
        return code;
    }
    /* --grpc may be a forwarded port. Connect again as if --balanced were given, so that the client
     * uses no other address. */
    struct gb_connect_settings forwarded = *settings;
    forwarded.balanced = true;
    goblin_client_close(*out);
    return connect_with_retries(out, verb, &forwarded, &listing, attempt_ms, retry_for_ms);
}

/* ---- outages ------------------------------------------------------------------------------- */

void gb_connect_report_outage(struct gb_connect_outage *outage,
                              const struct goblin_client_watch *watch, const char *verb)
{
    int64_t now_ms = gb_now_ns() / 1000000;
    if (goblin_client_watch_is_connected(watch)) {
        if (outage->reported) {
            (void)gb_print_error(GB_EXIT_OK, "%s: connected again", verb);
        }
        *outage = (struct gb_connect_outage){.since_ms = 0};
    } else if (outage->since_ms == 0) {
        outage->since_ms = now_ms;
    } else if (!outage->reported && now_ms - outage->since_ms >= OUTAGE_MS) {
        outage->reported = true;
        (void)gb_print_error(GB_EXIT_OK, "warning: %s: %s; still trying", verb,
                             goblin_client_watch_is_refused(watch) ? "the cluster is overloaded"
                                                                   : "no leader can be reached");
    }
}
