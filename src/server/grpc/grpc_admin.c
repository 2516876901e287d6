/* Calls about the node itself: AppNetAdmin and grpc.health.v1. */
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

static void member_offsets(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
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
    bool leads = status.role == GB_KV_LEADER && status.leader == status.id;
    header.code = leads ? 200 : 301;
    if (!leads) {
        header.message = gb_rpc_text("this node is not the leader");
        header.reserved = gb_grpc_id_text(leader, status.leader);
    }
    message.header = &header;
    message.followers = followers;
    for (unsigned i = 0; leads && i < status.members.count; i++) {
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

static void applied_index(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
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

/* TruncatePrefix.Response has the same fields and values. */
static void reply_floor(struct gb_grpc_call *call, int result, const char *text)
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

static void floor_raised(struct gb_admin *admin, int result, const char *why)
{
    struct gb_grpc_call *call = admin->arg;
    reply_floor(call, result, why);
    gb_grpc_release(call);
}

static void create_snapshot(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arg;
    (void)arena;
    call->admin =
        (struct gb_admin){.request.kind = GB_KV_ADMIN_FLOOR, .done = floor_raised, .arg = call};
    int rc = gb_grpc_backend(call)->admin(call->loop, &call->admin);
    if (rc == GB_PENDING) {
        gb_grpc_hold(call);
    } else {
        reply_floor(call, rc, NULL);
    }
}

static void truncate_prefix(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Gringofts__App__Protos__TruncatePrefix__Request *message = arg;
    struct gb_kv_status status;
    read_status(call, &status);
    if (message->firstindexkept > status.applied_index + 1) {
        reply_floor(call, -EINVAL, "firstIndexKept is beyond what this node has applied");
    } else {
        create_snapshot(call, NULL, arena);
    }
}

/* ---- health -------------------------------------------------------------------------------- */

static bool is_known(const Grpc__Health__V1__HealthCheckRequest *message)
{
    return message->service.len == 0 || gb_grpc_is_service(gb_rpc_slice(message->service));
}

/* Sends the status if it differs from the last one sent, which is call->tag. */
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
    if (is_known(arg)) {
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

static void watch_health(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    call->on_tick = poll_health;
    if (is_known(arg)) {
        poll_health(call);
    } else {
        send_health(call, false);
    }
}

const struct gb_grpc_method gb_grpc_admin_methods[] = {
    {"/gringofts.app.protos.AppNetAdmin/GetMemberOffsets", GB_ROLE_READ, GB_METRICS_OP_other,
     &gringofts__app__protos__get_member_offsets__request__descriptor, member_offsets, false},
    {"/gringofts.app.protos.AppNetAdmin/GetAppliedIndex", GB_ROLE_READ, GB_METRICS_OP_other,
     &gringofts__app__protos__get_applied_index__request__descriptor, applied_index, false},
    {"/gringofts.app.protos.AppNetAdmin/CreateSnapshot", GB_ROLE_ADMIN, GB_METRICS_OP_other,
     &gringofts__app__protos__create_snapshot__request__descriptor, create_snapshot, false},
    {"/gringofts.app.protos.AppNetAdmin/TruncatePrefix", GB_ROLE_ADMIN, GB_METRICS_OP_other,
     &gringofts__app__protos__truncate_prefix__request__descriptor, truncate_prefix, false},
    {"/grpc.health.v1.Health/Check", GB_ROLE_NONE, GB_METRICS_OP_other,
     &grpc__health__v1__health_check_request__descriptor, check_health, false},
    {"/grpc.health.v1.Health/Watch", GB_ROLE_NONE, GB_METRICS_OP_other,
     &grpc__health__v1__health_check_request__descriptor, watch_health, false},
    {0},
};
