/*
 * Two unary calls of the Coordination service. Range reads one page of keys in order. Renew gives
 * keys a new TTL without changing their values or versions.
 */
#include "base/bits.h"
#include "generated/goblin_coordination.pb-c.h"
#include "proto/kv/kv_range.h"
#include "server/grpc/grpc_kv.h"

#define DEFAULT_LIMIT 1000u

/* Builds and sends the response to a successful transaction. Sends nothing if the arena is
 * exhausted. */
typedef void (*respond_fn)(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                           Goblin__Proto__ResponseHeader *header, struct gb_rpc_arena *arena);

/* Completes a call whose transaction is done: sends the error, or has `respond` send the results,
 * and releases the call. */
static void complete_call(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                          respond_fn respond)
{
    Goblin__Proto__ResponseHeader header;
    char leader[GB_GRPC_ID_TEXT];
    gb_grpc_flush_events(call);
    if (gb_grpc_accept_response(call, kv_response, &header, leader)) {
        struct gb_rpc_arena arena;
        gb_rpc_arena_init(&arena, GB_RPC_REQUEST_MAX);
        respond(call, kv_response, &header, &arena);
        if (arena.exhausted) {
            gb_grpc_finish_no_memory(call);
        }
        gb_rpc_arena_fini(&arena);
    }
    gb_grpc_release(call);
}

/* ---- Range --------------------------------------------------------------------------------- */

void gb_grpc_from_range(Goblin__V1__Entry *out, const struct gb_kv_result *result)
{
    goblin__v1__entry__init(out);
    out->key = gb_rpc_bytes(gb_kv_range_key(result));
    out->value = gb_rpc_bytes(result->value);
    out->version = result->info.version;
    out->size = result->info.size;
    out->value_omitted = result->skipped;
}

static void respond_range(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                          Goblin__Proto__ResponseHeader *header, struct gb_rpc_arena *arena)
{
    Goblin__V1__RangeResponse message = GOBLIN__V1__RANGE_RESPONSE__INIT;
    Goblin__V1__Entry *entries = gb_rpc_alloc(arena, kv_response->result_count, sizeof(*entries));
    message.entries = gb_rpc_alloc(arena, kv_response->result_count, sizeof(void *));
    if (arena->exhausted) {
        return;
    }
    for (size_t i = 0; i < kv_response->result_count; i++) {
        gb_grpc_from_range(&entries[i], &kv_response->results[i]);
        message.entries[message.n_entries++] = &entries[i];
    }
    message.header = header;
    message.continuation = gb_rpc_bytes(gb_kv_range_continuation(kv_response));
    gb_grpc_reply(call, &message.base);
}

static void range_done(struct gb_transaction *transaction, const struct gb_kv_response *kv_response)
{
    complete_call(transaction->arg, kv_response, respond_range);
}

static void handle_range(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__V1__RangeRequest *message = arg;
    const struct gb_kv_range range = {
        .keys = {.from = gb_rpc_slice(message->start),
                 .to = gb_rpc_slice(message->end),
                 .prefix = gb_rpc_slice(message->prefix),
                 .after = gb_rpc_slice(message->after),
                 .limit =
                     message->limit == 0 ? DEFAULT_LIMIT : gb_min(message->limit, GB_KV_ITEMS_MAX),
                 .reverse = message->reverse},
        /* Limit the page to a quarter of the network budget. A response that the budget can never
         * hold would fail at every attempt. */
        .max_bytes = (uint32_t)gb_min(GB_KV_RANGE_BYTES_MAX,
                                      gb_limits_share(call->loop->limits, GB_SHARE_VALUE)),
        .keys_only = message->keys_only,
    };
    call->transaction = (struct gb_transaction){
        .request = {.range = &range, .allow_stale = message->allow_stale}, .done = range_done};
    call->effect = GB_GRPC_ONLY_READS;
    if (gb_grpc_reserve_response(call, &call->transaction.request, 0)) {
        (void)gb_grpc_submit(call, message->header);
    }
}

/* ---- Renew --------------------------------------------------------------------------------- */

/* Returns the response code for the result of one renewal. */
static Goblin__Proto__ResponseCode renewal_code(int result)
{
    if (result == GOBLIN_OK) {
        return GOBLIN__PROTO__RESPONSE_CODE__OK;
    }
    if (result == GOBLIN_MISS) {
        return GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST;
    }
    return GOBLIN__PROTO__RESPONSE_CODE__PRECOND_NOT_MATCHED;
}

static void respond_renew(struct gb_grpc_call *call, const struct gb_kv_response *kv_response,
                          Goblin__Proto__ResponseHeader *header, struct gb_rpc_arena *arena)
{
    /* A different count means that the backend took the request for a retry, and returned the
     * stored response of another one. */
    if (kv_response->result_count != call->transaction.request.op_count) {
        gb_grpc_refuse(call, "this serial number was used for another request");
        return;
    }
    Goblin__V1__RenewResponse message = GOBLIN__V1__RENEW_RESPONSE__INIT;
    Goblin__V1__RenewResult *results =
        gb_rpc_alloc(arena, kv_response->result_count, sizeof(*results));
    message.results = gb_rpc_alloc(arena, kv_response->result_count, sizeof(void *));
    if (arena->exhausted) {
        return;
    }
    for (size_t i = 0; i < kv_response->result_count; i++) {
        int result = kv_response->results[i].result;
        goblin__v1__renew_result__init(&results[i]);
        results[i].code = renewal_code(result);
        results[i].version = kv_response->results[i].info.version;
        message.results[message.n_results++] = &results[i];
    }
    message.header = header;
    gb_grpc_reply(call, &message.base);
}

static void renew_done(struct gb_transaction *transaction, const struct gb_kv_response *kv_response)
{
    complete_call(transaction->arg, kv_response, respond_renew);
}

/* Handles Renew as one metadata update for each key. Every release of Goblin can evaluate and apply
 * these operations, so the call works under any leader (docs/adr/0040). */
static void handle_renew(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__V1__RenewRequest *message = arg;
    if (message->n_renewals == 0 || message->n_renewals > GB_KV_ITEMS_MAX) {
        gb_grpc_refuse(call, "a request has 1 to 4,096 renewals");
        return;
    }
    struct gb_kv_op *ops = gb_rpc_alloc(arena, message->n_renewals, sizeof(*ops));
    if (ops == NULL) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    for (size_t i = 0; i < message->n_renewals; i++) {
        const Goblin__V1__Renewal *renewal = message->renewals[i];
        if (renewal->ttl == 0) {
            gb_grpc_refuse(call, "a renewal needs a ttl of at least 1 second");
            return;
        }
        ops[i] = (struct gb_kv_op){
            .kind = GB_KV_AMEND,
            .options = GB_KV_SET_TTL,
            .key = gb_rpc_slice(renewal->key),
            .condition = renewal->version != 0 ? GOBLIN_IF_VERSION : GOBLIN_ALWAYS,
            .number = renewal->version,
            .ttl_ms = (int64_t)renewal->ttl * 1000,
        };
    }
    call->transaction = (struct gb_transaction){
        .request = {.ops = ops, .op_count = message->n_renewals}, .done = renew_done};
    call->effect = GB_GRPC_RENEWS;
    if (gb_grpc_reserve_response(call, &call->transaction.request, 0)) {
        (void)gb_grpc_submit(call, message->header);
    }
}

const struct gb_grpc_method gb_grpc_range_methods[] = {
    {"/goblin.v1.Coordination/Range", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__v1__range_request__descriptor, handle_range, false},
    {"/goblin.v1.Coordination/Renew", GB_ROLE_WRITE, GB_METRICS_OP_other,
     &goblin__v1__renew_request__descriptor, handle_renew, false},
    {},
};
