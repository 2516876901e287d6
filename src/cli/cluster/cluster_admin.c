/*
 * The subcommands of `goblin cluster` that send HTTP requests to a running node: status and the
 * membership changes.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

#include "base/explain.h"
#include "base/units.h"
#include "cli/cluster/cluster.h"
#include "proto/http/http_path.h"

#define MEMBER_TEXT_MAX (2 * GB_KV_ADDRESS_MAX + 16)

struct admin_settings {
    struct gb_client_server server;
    bool json;
};

#define SERVER_OPTIONS                                                                             \
    GB_OPTION_ROW(TEXT, "server", admin_settings, server.address, "ADDRESS",                       \
                  GB_CLUSTER_SERVER_HELP),                                                         \
        GB_CLIENT_OPTIONS(offsetof(struct admin_settings, server))

static const struct gb_option change_options[] = {SERVER_OPTIONS, {}};
static const struct gb_option status_options[] = {
    SERVER_OPTIONS,
    GB_OPTION_ROW(FLAG, "json", admin_settings, json, NULL, "print it as JSON"),
    {},
};

/* ---- status -------------------------------------------------------------------------------- */

/* Returns a string member of a JSON object, or "-" if it is missing or empty. */
static const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL && text[0] != '\0' ? text : "-";
}

/* Returns an integer member of a JSON object, or 0 if it is missing. */
static uint64_t number_of(const json_t *object, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(object, name));
}

static void print_member(const json_t *member, uint64_t leader)
{
    uint64_t id = number_of(member, "id");
    const char *role = "standby";
    if (id == leader) {
        role = "leader";
    } else if (json_is_true(json_object_get(member, "voter"))) {
        role = "voter";
    }
    char lag[24] = "-";
    char capacity[GB_UNITS_TEXT] = "-";
    if (json_object_get(member, "lag") != NULL) {
        (void)snprintf(lag, sizeof(lag), "%" PRIu64, number_of(member, "lag"));
    }
    if (number_of(member, "capacity_bytes") != 0) {
        (void)gb_units_format_size(capacity, sizeof(capacity), number_of(member, "capacity_bytes"));
    }
    (void)printf("%-4" PRIu64 " %-8s %-12s %-8s %-10s %-22s %s\n", id, role,
                 text_of(member, "health"), lag, capacity, text_of(member, "peer"),
                 text_of(member, "grpc"));
}

/* Prints the node's overall assessment of the cluster's health. */
static void print_verdict(const json_t *status)
{
    const char *reason = json_string_value(json_object_get(status, "reason"));
    bool has_reason = reason != NULL && reason[0] != '\0';
    (void)printf("%s%s%s\n\n", text_of(status, "verdict"), has_reason ? ": " : "",
                 has_reason ? reason : "");
}

/* Prints the state of the node's data and log. An operator compares these lines to choose the
 * survivor for `cluster recover`. */
static void print_data_state(const json_t *status)
{
    bool complete = number_of(status, "complete") != 0;
    (void)printf("data: %s, last_term %" PRIu64 ", last_index %" PRIu64 "%s\n",
                 complete ? "complete" : "incomplete", number_of(status, "last_term"),
                 number_of(status, "last_index"),
                 number_of(status, "stalled") != 0 ? "; the disk does not answer" : "");
}

static void print_usage(const json_t *status, const char *used_name, const char *quota_name)
{
    char used[GB_UNITS_TEXT];
    char quota[GB_UNITS_TEXT];
    (void)printf("%s of %s", gb_units_format_size(used, sizeof(used), number_of(status, used_name)),
                 gb_units_format_size(quota, sizeof(quota), number_of(status, quota_name)));
}

static void print_quota(const json_t *status)
{
    (void)printf("\nquota: %" PRIu64 " of %" PRIu64 " keys, ", number_of(status, "keys"),
                 number_of(status, "quota_keys"));
    print_usage(status, "bytes", "quota_bytes");
    (void)fputs("; the keys take ", stdout);
    print_usage(status, "key_bytes", "quota_key_bytes");
    (void)putchar('\n');
}

static size_t count_voters(const json_t *members)
{
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(members); i++) {
        count += json_is_true(json_object_get(json_array_get(members, i), "voter"));
    }
    return count;
}

static void print_status(const json_t *status)
{
    uint64_t leader = number_of(status, "leader");
    const json_t *members = json_object_get(status, "members");
    print_verdict(status);
    (void)printf("%-4s %-8s %-12s %-8s %-10s %-22s %s\n", "ID", "ROLE", "HEALTH", "LAG", "CAPACITY",
                 "PEER", "GRPC");
    for (size_t i = 0; i < json_array_size(members); i++) {
        print_member(json_array_get(members, i), leader);
    }
    print_quota(status);
    (void)printf("cluster %s, term %" PRIu64 "%s\n", text_of(status, "cluster"),
                 number_of(status, "term"), leader == 0 ? ", no leader" : "");
    (void)printf("node %" PRIu64 ": %s, %s, applied %" PRIu64 " of %" PRIu64 " entries\n",
                 number_of(status, "id"), text_of(status, "role"),
                 json_is_true(json_object_get(status, "ready")) ? "ready" : "not ready",
                 number_of(status, "applied_index"), number_of(status, "commit_index"));
    print_data_state(status);
    if (number_of(status, "withdrawn") != 0) {
        (void)puts("\nThis node takes no part: it was removed, created again or rolled back.\n"
                   "Its log has the remedy.");
    } else if (json_array_size(members) == 0) {
        (void)puts("\nThis node has not been added to the cluster yet.");
    } else if (leader == 0) {
        (void)puts("\nAn election may be under way; ask again in a few seconds.\n"
                   "If a majority is lost for good, recover from a survivor with complete data:\n"
                   "the one with the highest last_term, then last_index.");
    } else if (json_array_size(members) > 1 && count_voters(members) < 3) {
        (void)puts("\nThe loss of any voter stops this cluster. Add and promote nodes until it has "
                   "three.");
    }
}

static enum gb_exit run_status(const struct gb_verb_call *call)
{
    const struct admin_settings *settings = call->settings;
    struct goblin_error error = {};
    struct gb_cluster_reply body = {};
    int result = gb_remote_cluster_request(&settings->server, "GET", "/_cluster", &body, &error);
    json_t *status = NULL;
    if (result >= 0) {
        status = json_loads(body.text, 0, NULL);
    }
    if (status != NULL && settings->json) {
        (void)fputs(body.text, stdout);
    } else if (status != NULL) {
        print_status(status);
    }
    free(body.text);
    if (result < 0) {
        return gb_cluster_print_error("status", result, &error);
    }
    if (status == NULL) {
        return gb_print_error(GB_EXIT_ERROR, "cluster status: %s: the answer is not JSON",
                              settings->server.address);
    }
    json_decref(status);
    return GB_EXIT_OK;
}

const struct gb_verb gb_cluster_admin_status = {
    .name = "cluster status",
    .operands = "",
    .summary = "Shows the cluster's health, members and quota",
    .details = "Any node answers, with what it can see. The exit code is 0 whatever the verdict.",
    .options = status_options,
    .settings_bytes = sizeof(struct admin_settings),
    .run = run_status,
};

/* ---- changes ------------------------------------------------------------------------------- */

/* Sends a membership change as PUT /_cluster/ACTION with `query`. Prints any error, and returns the
 * exit code. */
static enum gb_exit send_change(const struct gb_verb_call *call, const char *action,
                                const char *query)
{
    const struct admin_settings *settings = call->settings;
    struct goblin_error error = {};
    struct gb_cluster_reply body = {};
    char target[3 * MEMBER_TEXT_MAX + 64];
    (void)snprintf(target, sizeof(target), "/_cluster/%s%s", action, query);
    /* First check that the server is a cluster node. A standalone server would treat the PUT as a
     * write of a key. */
    int result = gb_remote_cluster_request(&settings->server, "GET", "/_cluster", &body, &error);
    if (result >= 0) {
        result = gb_remote_cluster_request(&settings->server, "PUT", target, &body, &error);
    }
    free(body.text);
    if (result < 0) {
        return gb_cluster_print_error(action, result, &error);
    }
    return GB_EXIT_OK;
}

/* Runs a change whose operand is a member with its addresses. */
static enum gb_exit change_addresses(const struct gb_verb_call *call, const char *action)
{
    struct goblin_error error = {};
    struct gb_kv_member member;
    int result = gb_cluster_parse_member(&member, call->operands[0], &error);
    if (result < 0) {
        return gb_cluster_print_error(action, result, &error);
    }
    char query[3 * MEMBER_TEXT_MAX + 16] = "?member=";
    size_t len = strlen(query);
    (void)gb_http_path_encode(gb_http_text_of(call->operands[0]), query + len,
                              sizeof(query) - len - 1);
    return send_change(call, action, query);
}

static enum gb_exit run_add(const struct gb_verb_call *call)
{
    return change_addresses(call, "add");
}

static enum gb_exit run_readdress(const struct gb_verb_call *call)
{
    return change_addresses(call, "readdress");
}

/* Runs a change whose operand is a node id. Only `transfer` may omit the id. */
static enum gb_exit change_member(const struct gb_verb_call *call, const char *action)
{
    char query[32] = "";
    uint64_t id = 0;
    if (call->operand_count > 0) {
        if (gb_http_text_number(gb_http_text_of(call->operands[0]), &id) != 0 || id == 0 ||
            id > INT32_MAX) {
            return gb_print_error(GB_EXIT_USAGE, "cluster %s: %s: expected a node id from 1 to %d",
                                  action, call->operands[0], INT32_MAX);
        }
        (void)snprintf(query, sizeof(query), "?id=%" PRIu64, id);
    }
    return send_change(call, action, query);
}

static enum gb_exit run_promote(const struct gb_verb_call *call)
{
    return change_member(call, "promote");
}

static enum gb_exit run_demote(const struct gb_verb_call *call)
{
    return change_member(call, "demote");
}

static enum gb_exit run_remove(const struct gb_verb_call *call)
{
    return change_member(call, "remove");
}

static enum gb_exit run_transfer(const struct gb_verb_call *call)
{
    return change_member(call, "transfer");
}

#define CHANGE_VERB(action_, operands_, operands_min_, summary_)                                   \
    {                                                                                              \
        .name = "cluster " #action_, .operands = (operands_), .summary = (summary_),               \
        .options = change_options, .settings_bytes = sizeof(struct admin_settings),                \
        .operands_min = (operands_min_), .operands_max = 1, .run = run_##action_                   \
    }

const struct gb_verb gb_cluster_admin_add =
    CHANGE_VERB(add, GB_CLUSTER_MEMBER_SYNTAX, 1, "Adds a node as a standby, which does not vote");
const struct gb_verb gb_cluster_admin_readdress =
    CHANGE_VERB(readdress, GB_CLUSTER_MEMBER_SYNTAX, 1, "Changes the addresses of a member");
const struct gb_verb gb_cluster_admin_promote =
    CHANGE_VERB(promote, "ID", 1, "Makes a ready standby a voter");
const struct gb_verb gb_cluster_admin_demote =
    CHANGE_VERB(demote, "ID", 1, "Makes a voter a standby");
const struct gb_verb gb_cluster_admin_remove = CHANGE_VERB(remove, "ID", 1, "Removes a member");
const struct gb_verb gb_cluster_admin_transfer =
    CHANGE_VERB(transfer, "[ID]", 0, "Hands leadership to that voter, or to any ready one");
