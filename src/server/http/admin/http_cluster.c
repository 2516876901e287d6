/*
 * Serves the status, metrics and administration of a cluster over HTTP.
 *
 *     GET /_cluster                               the status as JSON
 *     PUT /_cluster/add?member=ID=PEER[,GRPC]     also readdress
 *     PUT /_cluster/promote?id=ID                 also demote, remove and transfer
 *     PUT /_cluster/backup[?id=NEXT]              the first page of a backup, or the next
 *
 * Changes use PUT, because a browser sends no PUT to another site without a CORS preflight request.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/json.h"
#include "base/macros.h"
#include "proto/kv/kv_verdict.h"
#include "server/http/admin/http_admin.h"
#include "server/http/object/http_fence.h"

#define ROUTE "/_cluster"

static const char *const role_names[] = {
    [GB_KV_FOLLOWER] = "follower", [GB_KV_CANDIDATE] = "candidate", [GB_KV_LEADER] = "leader"};

/* Returns how many of the leader's committed entries the member at index `i` has not
 * acknowledged. */
static uint64_t lag_of(const struct gb_kv_status *status, unsigned i)
{
    uint64_t match = status->match_index[i];
    bool behind = status->members.list[i].id != status->id && match < status->commit_index;
    return behind ? status->commit_index - match : 0;
}

/* Returns the health of the member at index `i`. If this node's disk is stalled, its last
 * observations are out of date, so it reports itself as not ready and the others as unknown. */
static enum gb_kv_health health_of(const struct gb_kv_status *status, unsigned i)
{
    if (status->stalled == 0) {
        return status->member_status[i].health;
    }
    return status->members.list[i].id == status->id ? GB_KV_HEALTH_NOT_READY : GB_KV_HEALTH_UNKNOWN;
}

/* ---- metrics ------------------------------------------------------------------------------- */

/* Writes the HELP and TYPE lines of a metric. */
static void write_metric_header(FILE *out, const char *name, const char *help, const char *type)
{
    (void)fprintf(out, "# HELP goblin_cluster_%s %s\n# TYPE goblin_cluster_%s %s\n", name, help,
                  name, type);
}

static void write_metric(FILE *out, const char *name, const char *help, const char *type,
                         uint64_t value)
{
    write_metric_header(out, name, help, type);
    (void)fprintf(out, "goblin_cluster_%s %" PRIu64 "\n", name, value);
}

/* Writes the lag and readiness of each peer. Only the leader reports these. */
static void write_peer_metrics(FILE *out, const struct gb_kv_status *status)
{
    const struct gb_kv_members *members = &status->members;
    write_metric_header(out, "peer_lag_entries", "committed entries that a peer lacks", "gauge");
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id != status->id) {
            (void)fprintf(out,
                          "goblin_cluster_peer_lag_entries{peer=\"%" PRIu64 "\"} %" PRIu64 "\n",
                          members->list[i].id, lag_of(status, i));
        }
    }
    write_metric_header(out, "peer_ready", "1 if a peer answered lately and is ready", "gauge");
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id != status->id) {
            (void)fprintf(out, "goblin_cluster_peer_ready{peer=\"%" PRIu64 "\"} %d\n",
                          members->list[i].id, status->member_ready[i]);
        }
    }
}

/* Writes this node's verdict on the cluster, and each member's health and lag. The status page
 * displays these metrics. */
static void write_member_metrics(FILE *out, const struct gb_kv_status *status)
{
    const struct gb_kv_members *members = &status->members;
    struct gb_kv_verdict verdict;
    gb_kv_verdict_from_status(&verdict, status);
    write_metric_header(out, "verdict", "1, with this node's verdict on the cluster", "gauge");
    (void)fprintf(out, "goblin_cluster_verdict{verdict=\"%s\",reason=\"%s\"} 1\n", verdict.word,
                  verdict.reason);
    write_metric_header(out, "member_health", "1, with a member's role and health", "gauge");
    for (unsigned i = 0; i < members->count; i++) {
        const struct gb_kv_member *member = &members->list[i];
        const char *role = member->voter ? "voter" : "standby";
        if (member->id == status->leader) {
            role = "leader";
        }
        (void)fprintf(out,
                      "goblin_cluster_member_health{member=\"%" PRIu64
                      "\",role=\"%s\",health=\"%s\"} 1\n",
                      member->id, role, gb_kv_verdict_health_name(health_of(status, i)));
    }
    write_metric_header(out, "member_lag_entries", "committed entries that a member lacks",
                        "gauge");
    for (unsigned i = 0; i < members->count; i++) {
        if (status->member_status[i].has_lag) {
            (void)fprintf(out,
                          "goblin_cluster_member_lag_entries{member=\"%" PRIu64 "\"} %" PRIu64 "\n",
                          members->list[i].id, status->member_status[i].lag);
        }
    }
}

static void read_status(const struct gb_loop *loop, struct gb_kv_status *status)
{
    loop->backend->ops->replicated->status(loop->backend, status);
    status->refusing = gb_loop_is_refusing(loop);
}

void gb_http_cluster_write_metrics(FILE *out, const struct gb_loop *loop)
{
    struct gb_kv_status status;
    read_status(loop, &status);
    write_metric_header(out, "role", "1 for the role that this node has", "gauge");
    for (unsigned i = 0; i < GB_ARRAY_LEN(role_names); i++) {
        (void)fprintf(out, "goblin_cluster_role{role=\"%s\"} %d\n", role_names[i],
                      (unsigned)status.role == i);
    }
    write_metric(out, "node_id", "the id of this node", "gauge", status.id);
    write_metric(out, "leader_id", "the id of the leader; 0: none is known", "gauge",
                 status.leader);
    write_metric(out, "ready", "1 while this node serves data", "gauge", status.ready);
    write_metric(out, "members", "voters and standbys", "gauge", status.members.count);
#define GB_X(name, help) write_metric(out, #name, help, "gauge", status.name);
    GB_KV_GAUGES(GB_X)
#undef GB_X
#define GB_X(name, help) write_metric(out, #name "_total", help, "counter", status.name);
    GB_KV_COUNTERS(GB_X)
#undef GB_X
    write_member_metrics(out, &status);
    if (status.role == GB_KV_LEADER) {
        write_peer_metrics(out, &status);
    }
}

/* ---- status -------------------------------------------------------------------------------- */

static void write_members(struct gb_json *json, const struct gb_kv_status *status)
{
    gb_json_array(json, "members");
    for (unsigned i = 0; i < status->members.count; i++) {
        const struct gb_kv_member *member = &status->members.list[i];
        gb_json_object(json, NULL);
        gb_json_unsigned(json, "id", member->id);
        gb_json_bool(json, "voter", member->voter);
        gb_json_string(json, "peer", member->peer);
        gb_json_string(json, "grpc", member->grpc);
        if (status->role == GB_KV_LEADER) {
            gb_json_bool(json, "ready",
                         member->id == status->id ? status->ready : status->member_ready[i]);
        }
        const struct gb_kv_member_status *member_status = &status->member_status[i];
        gb_json_string(json, "health", gb_kv_verdict_health_name(health_of(status, i)));
        if (status->role == GB_KV_LEADER) {
            gb_json_unsigned(json, "lag", lag_of(status, i));
        } else if (member_status->has_lag) {
            gb_json_unsigned(json, "lag", member_status->lag);
        }
        gb_json_unsigned(json, "capacity_keys", member_status->capacity_keys);
        gb_json_unsigned(json, "capacity_bytes", member_status->capacity_bytes);
        gb_json_array(json, "unreached");
        for (unsigned j = 0; j < member_status->reach.unreached_count; j++) {
            gb_json_unsigned(json, NULL, member_status->reach.unreached[j]);
        }
        gb_json_end(json);
        gb_json_end(json);
    }
    gb_json_end(json);
}

static int write_status(FILE *out, const struct gb_loop *loop)
{
    struct gb_kv_status status;
    struct gb_json json;
    struct gb_kv_verdict verdict;
    char cluster_id[17];
    read_status(loop, &status);
    (void)snprintf(cluster_id, sizeof(cluster_id), "%016" PRIx64, status.cluster_id);
    gb_json_init(&json, out);
    gb_json_object(&json, NULL);
    gb_json_unsigned(&json, "leader", status.leader);
    gb_json_string(&json, "cluster", cluster_id);
    gb_json_unsigned(&json, "id", status.id);
    gb_json_string(&json, "role", role_names[status.role]);
    gb_json_bool(&json, "ready", status.ready);
    gb_kv_verdict_from_status(&verdict, &status);
    gb_json_string(&json, "verdict", verdict.word);
    gb_json_string(&json, "reason", verdict.reason);
#define GB_X(name, help) gb_json_unsigned(&json, #name, status.name);
    GB_KV_GAUGES(GB_X)
    write_members(&json, &status);
    gb_json_object(&json, "counters");
    GB_KV_COUNTERS(GB_X)
#undef GB_X
    gb_json_end(&json);
    gb_json_end(&json);
    return gb_json_finish(&json);
}

/* Responds with 200 and `bytes` as the body. Takes ownership of `bytes`, which are freed with the
 * request. */
static enum gb_http_outcome respond_owned(struct gb_http_conn *conn, char *bytes, size_t len,
                                          const char *type)
{
    conn->request.cluster->text = bytes;
    struct gb_http_response *response =
        gb_http_response_borrowed(conn, (struct gb_http_text){bytes, len});
    gb_http_add_field(response, "Content-Type", type);
    gb_http_add_field(response, "Cache-Control", "no-store");
    return gb_http_respond(conn, 200, response);
}

static enum gb_http_outcome respond_status(struct gb_http_conn *conn)
{
    char *text = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&text, &len);
    if (out == NULL) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    int written = write_status(out, conn->http->loop);
    if (fclose(out) != 0 || written < 0) {
        free(text);
        return gb_http_respond_error(conn, -ENOMEM);
    }
    return respond_owned(conn, text, len, "application/json");
}

/* ---- administration ------------------------------------------------------------------------ */

/* Sets *kind to the operation that `path` names. Returns false if there is none. */
static bool find_action(struct gb_http_text path, enum gb_kv_admin_kind *kind)
{
    static const char *const paths[] = {
        [GB_KV_ADMIN_ADD] = ROUTE "/add",
        [GB_KV_ADMIN_PROMOTE] = ROUTE "/promote",
        [GB_KV_ADMIN_DEMOTE] = ROUTE "/demote",
        [GB_KV_ADMIN_REMOVE] = ROUTE "/remove",
        [GB_KV_ADMIN_TRANSFER] = ROUTE "/transfer",
        [GB_KV_ADMIN_BACKUP] = ROUTE "/backup",
        [GB_KV_ADMIN_READDRESS] = ROUTE "/readdress",
    };
    for (unsigned i = 0; i < GB_ARRAY_LEN(paths); i++) {
        if (paths[i] != NULL && gb_http_text_equal(path, gb_http_text_of(paths[i]))) {
            *kind = (enum gb_kv_admin_kind)i;
            return true;
        }
    }
    return false;
}

/* Parses an action's single parameter into request->member: `member` for an action with addresses,
 * otherwise `id`. Only transfer and backup may omit it. Returns false if the query is invalid. */
static bool parse_member(struct gb_http_text query, struct gb_kv_admin *request)
{
    struct gb_http_text name;
    struct gb_http_text value;
    struct gb_http_text unused;
    if (!gb_http_path_next_parameter(&query, &name, &value)) {
        return request->kind == GB_KV_ADMIN_TRANSFER || request->kind == GB_KV_ADMIN_BACKUP;
    }
    if (gb_http_path_next_parameter(&query, &unused, &unused)) {
        return false;
    }
    if (!gb_kv_admin_has_addresses(request->kind)) {
        return gb_http_text_equal(name, GB_HTTP_TEXT("id")) &&
               gb_http_text_number(value, &request->member.id) == 0 && request->member.id > 0 &&
               request->member.id <= INT32_MAX;
    }
    char text[2 * GB_KV_ADDRESS_MAX + 16] = "";
    int64_t len = gb_http_path_decode_query(value, text, sizeof(text) - 1);
    /* The length check rejects a decoding error and an embedded NUL. */
    bool valid = gb_http_text_equal(name, GB_HTTP_TEXT("member")) && len == (int64_t)strlen(text) &&
                 gb_kv_member_parse(&request->member, text) == GOBLIN_OK;
    request->member.voter = false;
    return valid;
}

/* Completes an administrative call. The request keeps the error text or the backup page. */
static void on_admin_done(struct gb_admin *admin, int result, const char *why)
{
    struct gb_http_conn *conn = admin->arg;
    if (result != GOBLIN_OK && why != NULL && why[0] != '\0') {
        conn->request.cluster->text = strndup(why, 240);
    } else {
        conn->request.cluster->text = admin->page;
    }
    gb_http_fence_call_ended(conn, result);
}

/* Responds with the result of an administrative call: 200 with a backup page, 204, 503 for an error
 * that may go away, or 409 for any other. */
static enum gb_http_outcome respond_to_action(struct gb_http_conn *conn)
{
    struct gb_http_cluster_call *call = conn->request.cluster;
    if (call->result == GOBLIN_OK && call->text != NULL) {
        return respond_owned(conn, call->text, call->admin.page_len, "application/octet-stream");
    }
    if (call->result == GOBLIN_OK) {
        return gb_http_respond(conn, 204, gb_http_response_empty(conn));
    }
    bool transient = gb_backend_is_unavailable(call->result) || call->result == -ENOMEM;
    const char *why = call->text != NULL
                          ? call->text
                          : gb_backend_explain(conn->http->loop->backend, call->result);
    return gb_http_respond_text(conn, transient ? 503 : 409, why);
}

/* Starts the administrative call on the first invocation, and responds once it has completed. */
static enum gb_http_outcome run_action(struct gb_http_conn *conn, enum gb_kv_admin_kind kind)
{
    struct gb_http_cluster_call *call = conn->request.cluster;
    struct gb_loop *loop = conn->http->loop;
    if (!call->begun) {
        call->admin = (struct gb_admin){.request.kind = kind, .done = on_admin_done, .arg = conn};
        if (!parse_member(conn->request.parts.query, &call->admin.request)) {
            return gb_http_respond_text(conn, 400,
                                        gb_kv_admin_has_addresses(kind)
                                            ? "expected ?member=ID=PEER_HOST:PORT[,GRPC_HOST:PORT]"
                                            : "expected ?id=ID, from 1 to 2147483647");
        }
        gb_http_fence_call_begun(conn, loop->backend->ops->replicated->admin(loop, &call->admin));
    }
    if (call->busy) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    return respond_to_action(conn);
}

/* ---- routes -------------------------------------------------------------------------------- */

bool gb_http_cluster_is_route(const struct gb_http_conn *conn)
{
    const struct gb_http_text path = conn->request.parts.path;
    const size_t len = sizeof(ROUTE) - 1;
    return gb_backend_is_replicated(conn->http->loop->backend) && path.len >= len &&
           memcmp(path.at, ROUTE, len) == 0 && (path.len == len || path.at[len] == '/');
}

enum gb_http_outcome gb_http_cluster_route(struct gb_http_conn *conn, struct gb_http_input *input)
{
    const struct gb_http_request *request = &conn->request;
    enum gb_kv_admin_kind kind = GB_KV_ADMIN_ADD;
    (void)input;
    if (gb_http_text_equal(request->parts.path, GB_HTTP_TEXT(ROUTE))) {
        bool reading = request->method == GB_HTTP_GET || request->method == GB_HTTP_HEAD;
        if (reading) {
            return respond_status(conn);
        }
        return gb_http_respond_text(conn, 405, "use GET");
    }
    if (!find_action(request->parts.path, &kind)) {
        return gb_http_respond_text(conn, 404, "no such cluster operation");
    }
    if (request->method == GB_HTTP_PUT) {
        return run_action(conn, kind);
    }
    return gb_http_respond_text(conn, 405, "use PUT");
}
