/*
 * TTL renewals. Repeating a renewal is harmless, so it is retried like a read, without a write
 * identity.
 */
#include <errno.h>

#include "client/client.h"
#include "generated/goblin_coordination.pb-c.h"

#define RENEWALS_MAX 4096u

/* Validates the caller's renewals, each of `renewal_size` bytes, and builds the request in the
 * arena. Errors: -EINVAL, -E2BIG, -ENOMEM. */
static int build_request(Goblin__V1__RenewRequest *out, const void *renewals, size_t count,
                         size_t renewal_size, struct gb_rpc_arena *arena)
{
    if (count == 0 || count > RENEWALS_MAX) {
        return -EINVAL;
    }
    Goblin__V1__Renewal *items = gb_rpc_alloc(arena, count, sizeof(*items));
    out->renewals = gb_rpc_alloc(arena, count, sizeof(void *));
    if (arena->exhausted) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        struct goblin_client_renewal renewal;
        if (gb_client_import(&renewal, sizeof(renewal), (const char *)renewals + i * renewal_size,
                             renewal_size) < 0) {
            return -E2BIG;
        }
        if (renewal.key.len == 0 || renewal.key.len > GOBLIN_KEY_MAX || renewal.ttl_s == 0) {
            return -EINVAL;
        }
        goblin__v1__renewal__init(&items[i]);
        items[i].key = gb_rpc_bytes(renewal.key);
        items[i].version = renewal.version;
        items[i].ttl = renewal.ttl_s;
        out->renewals[out->n_renewals++] = &items[i];
    }
    return GOBLIN_OK;
}

static int status_of(Goblin__Proto__ResponseCode code)
{
    switch (code) {
    case GOBLIN__PROTO__RESPONSE_CODE__OK:
        return GOBLIN_OK;
    case GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST:
        return GOBLIN_MISS;
    case GOBLIN__PROTO__RESPONSE_CODE__PRECOND_NOT_MATCHED:
        return GOBLIN_CHANGED;
    default:
        return -EPROTO;
    }
}

int gb_renew_decode(struct gb_client_response *response, size_t count)
{
    const Goblin__V1__RenewResponse *message = response->message;
    if (message->n_results != count) {
        return -EPROTO;
    }
    struct goblin_client_result *results = gb_rpc_alloc(&response->arena, count, sizeof(*results));
    const struct goblin_client_result **pointers =
        gb_rpc_alloc(&response->arena, count, sizeof(void *));
    if (response->arena.exhausted) {
        return -ENOMEM;
    }
    int status = GOBLIN_OK;
    for (size_t i = 0; i < count; i++) {
        results[i] = (struct goblin_client_result){.status = status_of(message->results[i]->code),
                                                   .version = message->results[i]->version};
        if (results[i].status < 0) {
            return results[i].status;
        }
        status = results[i].status == GOBLIN_OK ? status : GOBLIN_CHANGED;
        pointers[i] = &results[i];
    }
    response->answer.status = status;
    response->answer.results = pointers;
    response->answer.result_count = count;
    return status;
}

int goblin_client_renew_sized(struct goblin_client *client,
                              const struct goblin_client_renewal *renewals, size_t count,
                              struct goblin_client_answer **answer, size_t renewal_size)
{
    const struct gb_client_call call = {
        .attempt.path = "/goblin.v1.Coordination/Renew",
        .response_type = &goblin__v1__renew_response__descriptor,
    };
    Goblin__V1__RenewRequest message = GOBLIN__V1__RENEW_REQUEST__INIT;
    struct gb_client_response *response = NULL;
    struct gb_rpc_arena arena;
    if (answer != NULL) {
        *answer = NULL;
    }
    gb_rpc_arena_init(&arena, GB_RPC_REQUEST_MAX);
    int rc = build_request(&message, renewals, count, renewal_size, &arena);
    if (rc < 0) {
        rc = gb_client_fail(client, rc);
    } else {
        rc = gb_blocking_call(client, &call, &message.base, &response);
    }
    gb_rpc_arena_fini(&arena);
    if (response == NULL) {
        if (rc < 0) {
            return rc;
        }
        return gb_client_fail(client, -EPROTO);
    }
    rc = gb_renew_decode(response, count);
    if (rc >= 0 && answer != NULL) {
        *answer = &response->answer;
    } else {
        goblin_client_answer_free(&response->answer);
    }
    if (rc < 0) {
        return gb_client_fail(client, rc);
    }
    return rc;
}
