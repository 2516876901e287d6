/*
 * The calls that concern the node itself: AppNetAdmin (replication progress and snapshots) and the
 * standard health service, grpc.health.v1.
 */
#include <errno.h>

#include "generated/goblin_admin.pb-c.h"
#include "generated/health.pb-c.h"
#include "server/grpc/grpc_kv.h"

#define HEALTH_POLL_MS 250

static void read_status(const struct gb_grpc_call *call, struct gb_kv_status *status)
{
    gb_grpc_backend(call)->status(call->loop->backend, status);
}

/* ---- AppNetAdmin --------------------------------------------------------------------------- */

/* Handles GetMemberOffsets. The leader reports its commit index and the match index of every other
 * member. Any other node responds with code 301 and the leader's id. */
static void get_member_offsets(struct gb_grpc_call *call, const void *arg,
                               struct gb_rpc_arena *arena)
{
    (void)arg;
    (void)arena;
    struct gb_kv_status status;
    Gringofts__App__Protos__ResponseHeader header = GRINGOFTS__APP__PROTOS__RESPONSE_HEADER__INIT;
    Gringofts__App__Protos__GetMemberOffsets__Response message =
        GRINGOFTS__APP__PROTOS__GET_MEMBER_OFFSETS__RESPONSE__INIT;
    Gringofts__App__Protos__ServerOffsetInfo servers[GB_KV_MEMBERS_MAX];
    Gringofts__App__Protos__ServerOffsetInfo *followers[GB_KV_MEMBERS_MAX];
    char texts[GB_KV_MEMBERS_MAX][GB_GRPC_MEMBER_TEXT];
    char leader[GB_GRPC_ID_TEXT];
    read_status(call, &status);
    bool is_leader = status.role == GB_KV_LEADER && status.leader == status.id;
    header.code = is_leader ? 200 : 301;
    if (!is_leader) {
        header.message = gb_rpc_text("this node is not the leader");
        header.reserved = gb_grpc_id_text(leader, status.leader);
    }
    message.header = &header;
    message.followers = followers;
    for (unsigned i = 0; is_leader && i < status.members.count; i++) {
        gringofts__app__protos__server_offset_info__init(&servers[i]);
        servers[i].server = gb_grpc_member_text(texts[i], &status.members.list[i]);
        if (status.members.list[i].id == status.id) {
            servers[i].offset = status.commit_index;
            message.leader = &servers[i];
        } else {
            servers[i].offset = status.match_index[i];
            followers[message.n_followers++] = &servers[i];
        }
    }
    gb_grpc_reply(call, &message.base);
}

static void get_applied_index(struct gb_grpc_call *call, const void *arg,
                              struct gb_rpc_arena *arena)
{
    (void)arg;
    (void)arena;
    struct gb_kv_status status;
    Gringofts__App__Protos__ResponseHeader header = GRINGOFTS__APP__PROTOS__RESPONSE_HEADER__INIT;
    Gringofts__App__Protos__GetAppliedIndex__Response message =
        GRINGOFTS__APP__PROTOS__GET_APPLIED_INDEX__RESPONSE__INIT;
    read_status(call, &status);
    header.code = status.applied_index > 0 ? 200 : 404;
    message.header = &header;
    message.is_leader = status.role == GB_KV_LEADER;
    message.applied_index = status.applied_index;
    gb_grpc_reply(call, &message.base);
}

/* Responds to CreateSnapshot, or to TruncatePrefix, whose response has the same fields and values.
 * `text` explains an error; NULL selects the standard text for `result`. */
static void reply_snapshot(struct gb_grpc_call *call, int result, const char *text)
{
    Gringofts__App__Protos__CreateSnapshot__Response message =
        GRINGOFTS__APP__PROTOS__CREATE_SNAPSHOT__RESPONSE__INIT;
    message.type = GRINGOFTS__APP__PROTOS__CREATE_SNAPSHOT__RESPONSE_TYPE__FAILED;
    if (result == GOBLIN_OK) {
        message.type = GRINGOFTS__APP__PROTOS__CREATE_SNAPSHOT__RESPONSE_TYPE__SUCCESS;
        text = "the data store is synced; applied entries leave the journal as it needs room";
    } else if (result == -EBUSY) {
        message.type = GRINGOFTS__APP__PROTOS__CREATE_SNAPSHOT__RESPONSE_TYPE__PROCESSING;
    }
    message.message = gb_rpc_text(text != NULL ? text : gb_backend_strerror(result));
    gb_grpc_reply(call, &message.base);
}

static void on_snapshot_done(struct gb_admin *admin, int result, const char *why)
{
    struct gb_grpc_call *call = admin->arg;
    reply_snapshot(call, result, why);
    gb_grpc_release(call);
}

static void create_snapshot(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arg;
    (void)arena;
    call->admin = (struct gb_admin){
        .request.kind = GB_KV_ADMIN_SNAPSHOT, .done = on_snapshot_done, .arg = call};
    int rc = gb_grpc_backend(call)->admin(call->loop, &call->admin);
    if (rc == GB_PENDING) {
        gb_grpc_hold(call);
    } else {
        reply_snapshot(call, rc, NULL);
    }
}

/* Handles TruncatePrefix as a snapshot, after which the journal may drop all applied entries. Fails
 * if the request would drop entries that this node has not applied. */
static void truncate_prefix(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Gringofts__App__Protos__TruncatePrefix__Request *message = arg;
    struct gb_kv_status status;
    read_status(call, &status);
    if (message->firstindexkept > status.applied_index + 1) {
        reply_snapshot(call, -EINVAL, "firstIndexKept is beyond what this node has applied");
    } else {
        create_snapshot(call, NULL, arena);
    }
}

/* ---- health -------------------------------------------------------------------------------- */

/* Returns whether the request names a service of this server. An empty name means the whole
 * server. */
static bool is_known_service(const Grpc__Health__V1__HealthCheckRequest *message)
{
    return message->service.len == 0 || gb_grpc_is_service(gb_rpc_slice(message->service));
}

/* Sends the serving status, unless it equals the last one sent, which call->tag holds. */
static void send_health(struct gb_grpc_call *call, bool known)
{
    struct gb_kv_status status;
    Grpc__Health__V1__HealthCheckResponse message = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__INIT;
    read_status(call, &status);
    message.status = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVING;
    if (!known) {
        message.status = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__SERVICE_UNKNOWN;
    } else if (!status.ready || call->loop->draining) {
        message.status = GRPC__HEALTH__V1__HEALTH_CHECK_RESPONSE__SERVING_STATUS__NOT_SERVING;
    }
    if (call->tag != (uint64_t)message.status) {
        call->tag = (uint64_t)message.status;
        gb_grpc_send(call, &message.base);
    }
}

static void check_health(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    if (is_known_service(arg)) {
        send_health(call, true);
        gb_grpc_finish(call, GB_RPC_OK, NULL);
    } else {
        gb_grpc_finish(call, GB_RPC_NOT_FOUND, "unknown service");
    }
}

static void poll_health(struct gb_grpc_call *call)
{
    send_health(call, true);
    gb_grpc_tick_in(call, HEALTH_POLL_MS);
}

/* Handles Health.Watch: polls the node's status and sends each change. For an unknown service it
 * sends one response and leaves the stream open. */
static void watch_health(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    if (!gb_grpc_admit_watch(call, 0)) {
        return;
    }
    /* Set even if no tick follows, so that gb_grpc_call_is_endless is true. */
    call->on_tick = poll_health;
    if (is_known_service(arg)) {
        poll_health(call);
    } else {
        send_health(call, false);
    }
}

const struct gb_grpc_method gb_grpc_admin_methods[] = {
    {"/gringofts.app.protos.AppNetAdmin/GetMemberOffsets", GB_ROLE_READ, GB_METRICS_OP_other,
     &gringofts__app__protos__get_member_offsets__request__descriptor, get_member_offsets, false},
    {"/gringofts.app.protos.AppNetAdmin/GetAppliedIndex", GB_ROLE_READ, GB_METRICS_OP_other,
     &gringofts__app__protos__get_applied_index__request__descriptor, get_applied_index, false},
    {"/gringofts.app.protos.AppNetAdmin/CreateSnapshot", GB_ROLE_ADMIN, GB_METRICS_OP_other,
     &gringofts__app__protos__create_snapshot__request__descriptor, create_snapshot, false},
    {"/gringofts.app.protos.AppNetAdmin/TruncatePrefix", GB_ROLE_ADMIN, GB_METRICS_OP_other,
     &gringofts__app__protos__truncate_prefix__request__descriptor, truncate_prefix, false},
    {"/grpc.health.v1.Health/Check", GB_ROLE_NONE, GB_METRICS_OP_other,
     &grpc__health__v1__health_check_request__descriptor, check_health, false},
    {"/grpc.health.v1.Health/Watch", GB_ROLE_NONE, GB_METRICS_OP_other,
     &grpc__health__v1__health_check_request__descriptor, watch_health, false},
    {},
};
