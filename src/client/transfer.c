/*
 * The TRANSFER command, which moves an amount between two keys. It is a GenerateKV call of its own
 * and cannot be part of a transaction.
 */
#include <errno.h>

#include "client/client.h"
#include "generated/goblin_kv.pb-c.h"

struct client_transfer {
    struct gb_client_call call; /* first member, so that on_done can cast it */
    bool done;
    int status;
};

static void on_done(struct gb_client_call *call, int status, struct gb_client_response *response)
{
    struct client_transfer *transfer = (struct client_transfer *)call;
    transfer->done = true;
    transfer->status = status;
    goblin_client_answer_free(response != NULL ? &response->answer : NULL);
}

/* Encodes the GenerateKV request into the arena. Both accounts are listed among the keys to read,
 * because an account that is not read would lose its balance. Errors: -ENOMEM. */
static int encode_request(struct goblin_slice *out, const Goblin__Proto__TransferCommand *command,
                          struct gb_rpc_arena *arena)
{
    ProtobufCBinaryData accounts[] = {command->fromaccount, command->toaccount};
    Goblin__Proto__Generate__Entry entry = GOBLIN__PROTO__GENERATE__ENTRY__INIT;
    Goblin__Proto__GenerateKV__Request message = GOBLIN__PROTO__GENERATE_KV__REQUEST__INIT;
    message.entry = &entry;
    entry.cmdtype = GOBLIN__PROTO__USER_DEFINE__COMMAND_TYPE__TRANSFER;
    entry.srckeys = entry.tgtkeys = accounts;
    entry.n_srckeys = entry.n_tgtkeys = 2;
    entry.inputinfo.len = protobuf_c_message_get_packed_size(&command->base);
    entry.inputinfo.data = gb_rpc_alloc(arena, 1, entry.inputinfo.len);
    if (entry.inputinfo.data == NULL) {
        return -ENOMEM;
    }
    (void)protobuf_c_message_pack(&command->base, entry.inputinfo.data);
    size_t size = gb_rpc_encoded_bytes(&message.base);
    unsigned char *body = gb_rpc_alloc(arena, 1, size);
    if (body == NULL) {
        return -ENOMEM;
    }
    gb_rpc_encode(&message.base, body);
    *out = (struct goblin_slice){body, size};
    return GOBLIN_OK;
}

int goblin_client_transfer(struct goblin_client *client, struct goblin_slice from,
                           struct goblin_slice to, uint64_t amount)
{
    if (client->polling) {
        return gb_client_fail(client, -EDEADLK);
    }
    if (from.len > GOBLIN_KEY_MAX || to.len > GOBLIN_KEY_MAX) {
        return gb_client_fail(client, -EINVAL);
    }
    Goblin__Proto__TransferCommand command = GOBLIN__PROTO__TRANSFER_COMMAND__INIT;
    command.fromaccount = gb_rpc_bytes(from);
    command.toaccount = gb_rpc_bytes(to);
    command.balance = amount;
    struct client_transfer transfer = {
        .call.attempt.path = "/goblin.proto.KVStore/GenerateKV",
        .call.response_type = &goblin__proto__generate_kv__response__descriptor,
        .call.writes = true,
        .call.done = on_done,
    };
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, GB_RPC_REQUEST_MAX);
    int rc = encode_request(&transfer.call.attempt.request, &command, &arena);
    if (rc < 0) {
        rc = gb_client_fail(client, rc);
    } else {
        rc = gb_retry_start(client, &transfer.call);
    }
    while (rc >= 0 && !transfer.done) {
        (void)goblin_client_poll(client, -1);
    }
    gb_rpc_arena_fini(&arena);
    return rc < 0 ? rc : transfer.status;
}
