/*
 * The unary calls of KVStore. Each becomes one transaction of the replicated backend: a handle_
 * function translates the request and submits it, and on_transaction_done passes the results to a
 * respond_ function.
 */
#include "server/grpc/grpc_kv.h"

#include "generated/goblin_kv.pb-c.h"

/* The arguments of the respond_ functions, which build the response to a successful transaction. */
struct grpc_kv_response {
    struct gb_grpc_call *call;
    const struct gb_kv_response *kv_response;
    Goblin__Proto__ResponseHeader header;
    struct gb_rpc_arena arena;
};

/* The method of a call, kept in call->tag to select the respond_ function. */
enum grpc_kv_method { CONNECT, PUT, GET, DELETE, TRANSFER, BATCH, TRANSACTION };

/* Sends the message, unless it is incomplete because the arena is exhausted. */
static void reply(struct grpc_kv_response *response, const ProtobufCMessage *message)
{
    if (response->arena.exhausted) {
        gb_grpc_finish_no_memory(response->call);
    } else {
        gb_grpc_reply(response->call, message);
    }
}

/* ---- responses ----------------------------------------------------------------------------- */

static void respond_connect(struct grpc_kv_response *response)
{
    Goblin__Proto__Connect__Response message = GOBLIN__PROTO__CONNECT__RESPONSE__INIT;
    message.header = &response->header;
    reply(response, &message.base);
}

static void respond_put(struct grpc_kv_response *response)
{
    Goblin__Proto__Put__Response message = GOBLIN__PROTO__PUT__RESPONSE__INIT;
    Goblin__Proto__Write__Result result;
    gb_grpc_from_put(&result, response->kv_response->results);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_get(struct grpc_kv_response *response)
{
    Goblin__Proto__Get__Response message = GOBLIN__PROTO__GET__RESPONSE__INIT;
    Goblin__Proto__Read__Result result;
    const struct gb_kv_result *found = response->kv_response->results;
    enum gb_metrics_tier hit_tier = found->from_disk ? GB_METRICS_TIER_disk : GB_METRICS_TIER_ram;
    response->call->tier = found->result == GOBLIN_OK ? hit_tier : GB_METRICS_TIER_miss;
    gb_grpc_from_get(&result, found, &response->arena);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_delete(struct grpc_kv_response *response)
{
    Goblin__Proto__Delete__Response message = GOBLIN__PROTO__DELETE__RESPONSE__INIT;
    Goblin__Proto__Remove__Result result;
    gb_grpc_from_delete(&result, response->kv_response->results);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_transfer(struct grpc_kv_response *response)
{
    Goblin__Proto__GenerateKV__Response message = GOBLIN__PROTO__GENERATE_KV__RESPONSE__INIT;
    Goblin__Proto__Generate__Result result = GOBLIN__PROTO__GENERATE__RESULT__INIT;
    result.code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    /* The service's interface prescribes this text. */
    result.outputinfo = gb_rpc_text("transferDemoOutputInfo");
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

/* The result of one entry of a batch or transaction, with storage for the message that it points
 * to. */
struct entry_result {
    Goblin__Proto__ReadWrite__Result result;
    union {
        Goblin__Proto__Write__Result put;
        Goblin__Proto__Read__Result get;
        Goblin__Proto__Remove__Result delete;
    };
};

static void from_entry(struct entry_result *out, const Goblin__Proto__ReadWrite__Entry *entry,
                       const struct gb_kv_result *result, struct gb_rpc_arena *arena)
{
    goblin__proto__read_write__result__init(&out->result);
    if (entry->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY) {
        out->result.kind_case = GOBLIN__PROTO__READ_WRITE__RESULT__KIND_WRITE_RESULT;
        out->result.writeresult = &out->put;
        gb_grpc_from_put(&out->put, result);
    } else if (entry->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_READ_ENTRY) {
        out->result.kind_case = GOBLIN__PROTO__READ_WRITE__RESULT__KIND_READ_RESULT;
        out->result.readresult = &out->get;
        gb_grpc_from_get(&out->get, result, arena);
    } else {
        out->result.kind_case = GOBLIN__PROTO__READ_WRITE__RESULT__KIND_REMOVE_RESULT;
        out->result.removeresult = &out->delete;
        gb_grpc_from_delete(&out->delete, result);
    }
}

/* Adds a key to ignoredPutKeys, unless it is already listed. */
static void add_ignored(Goblin__Proto__Transaction__Response *message, ProtobufCBinaryData key)
{
    for (size_t i = 0; i < message->n_ignoredputkeys; i++) {
        if (gb_rpc_equal(message->ignoredputkeys[i], key)) {
            return;
        }
    }
    message->ignoredputkeys[message->n_ignoredputkeys++] = key;
}

/* Responds to a batch or transaction with a result for each of its entries, and lists the keys
 * whose puts a metadata condition has skipped. One message type serves both, because
 * ExeBatch.Response is Transaction.Response without the last field. */
static void respond_entries(struct grpc_kv_response *response,
                            Goblin__Proto__ReadWrite__Entry **entries)
{
    size_t count = response->kv_response->result_count;
    struct gb_rpc_arena *arena = &response->arena;
    Goblin__Proto__Transaction__Response message = GOBLIN__PROTO__TRANSACTION__RESPONSE__INIT;
    struct entry_result *results = gb_rpc_alloc(arena, count, sizeof(*results));
    message.header = &response->header;
    message.results = gb_rpc_alloc(arena, count, sizeof(void *));
    message.ignoredputkeys = gb_rpc_alloc(arena, count, sizeof(*message.ignoredputkeys));
    for (size_t i = 0; i < count && !arena->exhausted; i++) {
        const struct gb_kv_result *result = &response->kv_response->results[i];
        from_entry(&results[i], entries[i], result, arena);
        message.results[message.n_results++] = &results[i].result;
        if (result->skipped &&
            entries[i]->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY) {
            add_ignored(&message, entries[i]->writeentry->key);
        }
    }
    reply(response, &message.base);
}

/* Responds to a batch or transaction, which requires the entries of the request. The call has kept
 * the encoded request, because it is smaller than the decoded form, so decode it again. */
static void respond_many(struct grpc_kv_response *response)
{
    const struct gb_grpc_call *call = response->call;
    const struct gb_grpc_buffer *kept = call->state;
    const void *request = gb_rpc_decode(&response->arena, call->method->request,
                                        (struct goblin_slice){kept->bytes, kept->len});
    if (request == NULL) {
        gb_grpc_finish_no_memory(response->call);
    } else if (call->tag == BATCH) {
        respond_entries(response, ((const Goblin__Proto__ExeBatch__Request *)request)->entries);
    } else {
        respond_entries(response, ((const Goblin__Proto__Transaction__Request *)request)->entries);
    }
}

/* Sends the response or the error of a transaction, and releases the call. */
static void on_transaction_done(struct gb_transaction *transaction,
                                const struct gb_kv_response *kv_response)
{
    static void (*const respond[])(struct grpc_kv_response *) = {
        [CONNECT] = respond_connect,  [PUT] = respond_put,           [GET] = respond_get,
        [DELETE] = respond_delete,    [TRANSFER] = respond_transfer, [BATCH] = respond_many,
        [TRANSACTION] = respond_many,
    };
    struct gb_grpc_call *call = transaction->arg;
    struct grpc_kv_response response;
    char leader[GB_GRPC_ID_TEXT];
    response.call = call;
    response.kv_response = kv_response;
    gb_grpc_flush_events(call);
    /* The only conditions of a transfer are that its srcKeys exist. */
    if (call->tag == TRANSFER && kv_response->status == GOBLIN_CHANGED) {
        gb_grpc_refuse(call, "a key in srcKeys does not exist");
    } else if (kv_response->status == GOBLIN_OK &&
               kv_response->result_count != transaction->request.op_count) {
        /* The backend took the request for a retry, and returned the stored response of a different
         * one. */
        gb_grpc_refuse(call, "this serial number was used for another request");
    } else if (gb_grpc_accept_response(call, kv_response, &response.header, leader)) {
        const struct gb_grpc_buffer *kept = call->state;
        size_t len = kept != NULL ? kept->len : 0;
        gb_grpc_begin_decoding(call->loop, len);
        gb_rpc_arena_init(&response.arena, GB_RPC_REQUEST_MAX);
        call->reservation.request = call->state;
        respond[call->tag](&response);
        call->reservation.request = NULL;
        gb_rpc_arena_fini(&response.arena);
        gb_grpc_end_decoding(call->loop, len);
    }
    gb_grpc_buffer_destroy(call->loop, call->state);
    gb_grpc_release(call);
}

/* ---- requests ------------------------------------------------------------------------------ */

/* Submits the request, or responds BAD_REQUEST if `error_text` is not NULL. A batch or transaction
 * keeps its encoded request in call->state, for respond_many. */
static void submit_request(struct gb_grpc_call *call, enum grpc_kv_method kind,
                           const Goblin__Proto__RequestHeader *header,
                           const struct gb_kv_request *request, const char *error_text)
{
    if (error_text != NULL) {
        gb_grpc_refuse(call, error_text);
        return;
    }
    bool keeps_request = kind == BATCH || kind == TRANSACTION;
    call->effect = gb_kv_is_read_only(request) ? GB_GRPC_ONLY_READS : GB_GRPC_WRITES;
    if (!gb_grpc_reserve_response(call, request, keeps_request ? call->input->len : 0)) {
        return;
    }
    if (!keeps_request) { /* free it before the backend makes its copy */
        gb_grpc_buffer_destroy(call->loop, gb_grpc_keep_request(call));
    }
    call->tag = kind;
    call->transaction = (struct gb_transaction){.request = *request, .done = on_transaction_done};
    const bool is_submitted = gb_grpc_submit(call, header);
    if (is_submitted && keeps_request) {
        call->state = gb_grpc_keep_request(call);
    }
}

static void handle_connect(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Connect__Request *message = arg;
    submit_request(call, CONNECT, message->header, &(struct gb_kv_request){}, NULL);
}

static void handle_put(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__Proto__Put__Request *message = arg;
    struct gb_kv_op op;
    const char *error_text = gb_grpc_to_put(&op, message->entry, arena);
    submit_request(call, PUT, message->header, &(struct gb_kv_request){.ops = &op, .op_count = 1},
                   error_text);
}

static void handle_get(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Get__Request *message = arg;
    if (message->entry == NULL) {
        gb_grpc_refuse(call, "the request has no entry");
        return;
    }
    const struct gb_kv_op op = {
        .kind = GB_KV_GET,
        .options = GB_KV_WANT_VALUE | (message->ismetareturned ? GB_KV_WANT_META : 0),
        .key = gb_rpc_slice(message->entry->key),
    };
    const struct gb_kv_request request = {
        .ops = &op, .op_count = 1, .allow_stale = message->allowstale};
    submit_request(call, GET, message->header, &request, NULL);
}

static void handle_delete(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Delete__Request *message = arg;
    struct gb_kv_op op;
    const char *error_text =
        gb_grpc_to_delete(&op, message->entry, message->returnvalue ? GB_KV_WANT_VALUE : 0);
    submit_request(call, DELETE, message->header,
                   &(struct gb_kv_request){.ops = &op, .op_count = 1}, error_text);
}

/* Translates and submits the preconditions and entries of a transaction, or of a batch in the same
 * form. Only the deletes of a transaction return the old value. */
static void submit_many(struct gb_grpc_call *call, enum grpc_kv_method kind,
                        const Goblin__Proto__Transaction__Request *message,
                        struct gb_rpc_arena *arena)
{
    if (message->n_entries > GB_KV_ITEMS_MAX || message->n_preconds > GB_KV_ITEMS_MAX) {
        gb_grpc_refuse(call, "a request has at most 4,096 entries and 4,096 preconditions");
        return;
    }
    struct gb_kv_op *ops = gb_rpc_alloc(arena, message->n_entries, sizeof(*ops));
    struct gb_kv_condition *conditions =
        gb_rpc_alloc(arena, message->n_preconds, sizeof(*conditions));
    unsigned read_options = GB_KV_WANT_VALUE | (message->ismetareturned ? GB_KV_WANT_META : 0);
    unsigned delete_options = kind == TRANSACTION ? GB_KV_WANT_VALUE : 0;
    const char *error_text = arena->exhausted ? "the request has too many fields" : NULL;
    for (size_t i = 0; error_text == NULL && i < message->n_preconds; i++) {
        error_text = gb_grpc_to_condition(&conditions[i], message->preconds[i], arena);
    }
    for (size_t i = 0; error_text == NULL && i < message->n_entries; i++) {
        error_text =
            gb_grpc_to_op(&ops[i], message->entries[i], read_options, delete_options, arena);
    }
    const struct gb_kv_request request = {
        .conditions = conditions,
        .condition_count = message->n_preconds,
        .ops = ops,
        .op_count = message->n_entries,
        .allow_stale = message->allowstale,
    };
    submit_request(call, kind, message->header, &request, error_text);
}

static void handle_transaction(struct gb_grpc_call *call, const void *arg,
                               struct gb_rpc_arena *arena)
{
    submit_many(call, TRANSACTION, arg, arena);
}

static void handle_batch(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__Proto__ExeBatch__Request *batch = arg;
    Goblin__Proto__Transaction__Request message = GOBLIN__PROTO__TRANSACTION__REQUEST__INIT;
    message.header = batch->header;
    message.n_entries = batch->n_entries;
    message.entries = batch->entries;
    submit_many(call, BATCH, &message, arena);
}

static bool contains(const ProtobufCBinaryData *keys, size_t count, ProtobufCBinaryData key)
{
    for (size_t i = 0; i < count; i++) {
        if (gb_rpc_equal(keys[i], key)) {
            return true;
        }
    }
    return false;
}

/* Translates the TRANSFER command of GenerateKV, which moves an amount between two accounts (keys).
 * An account that is not in srcKeys counts as 0. Returns NULL, or an error text. */
static const char *to_transfer(struct gb_kv_op *op, const Goblin__Proto__Generate__Entry *entry,
                               struct gb_rpc_arena *arena)
{
    if (entry == NULL || entry->cmdtype != GOBLIN__PROTO__USER_DEFINE__COMMAND_TYPE__TRANSFER) {
        return "the only command is TRANSFER";
    }
    const Goblin__Proto__TransferCommand *command = gb_rpc_decode(
        arena, &goblin__proto__transfer_command__descriptor, gb_rpc_slice(entry->inputinfo));
    if (command == NULL) {
        return "inputInfo is not a TransferCommand";
    }
    if (entry->n_tgtkeys != 2 || gb_rpc_equal(command->fromaccount, command->toaccount) ||
        !contains(entry->tgtkeys, 2, command->fromaccount) ||
        !contains(entry->tgtkeys, 2, command->toaccount)) {
        return "tgtKeys must be the two different accounts";
    }
    bool reads_from = contains(entry->srckeys, entry->n_srckeys, command->fromaccount);
    bool reads_to = contains(entry->srckeys, entry->n_srckeys, command->toaccount);
    *op = (struct gb_kv_op){
        .kind = GB_KV_TRANSFER,
        .options = (reads_from ? 0 : GB_KV_FROM_ZERO) | (reads_to ? 0 : GB_KV_TO_ZERO),
        .key = gb_rpc_slice(command->fromaccount),
        .value = gb_rpc_slice(command->toaccount),
        .number = command->balance,
    };
    return entry->n_srckeys > GB_KV_ITEMS_MAX ? "srcKeys has more than 4,096 keys" : NULL;
}

/* Handles GenerateKV: submits the transfer, on condition that every key in srcKeys exists. */
static void handle_generate(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__Proto__GenerateKV__Request *message = arg;
    struct gb_kv_op op;
    const char *error_text = to_transfer(&op, message->entry, arena);
    size_t count = error_text == NULL ? message->entry->n_srckeys : 0;
    struct gb_kv_condition *conditions = gb_rpc_alloc(arena, count, sizeof(*conditions));
    if (conditions == NULL) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        conditions[i] = (struct gb_kv_condition){.kind = GB_KV_IF_PRESENT,
                                                 .key = gb_rpc_slice(message->entry->srckeys[i])};
    }
    const struct gb_kv_request request = {
        .conditions = conditions, .condition_count = count, .ops = &op, .op_count = 1};
    submit_request(call, TRANSFER, message->header, &request, error_text);
}

/* Transaction and ExeBatch are listed with the read role. gb_grpc_submit requires the write role if
 * one of their entries writes. */
const struct gb_grpc_method gb_grpc_kv_methods[] = {
    {"/goblin.proto.KVStore/Get", GB_ROLE_READ, GB_METRICS_OP_get,
     &goblin__proto__get__request__descriptor, handle_get, false},
    {"/goblin.proto.KVStore/Put", GB_ROLE_WRITE, GB_METRICS_OP_put,
     &goblin__proto__put__request__descriptor, handle_put, false},
    {"/goblin.proto.KVStore/Delete", GB_ROLE_WRITE, GB_METRICS_OP_delete,
     &goblin__proto__delete__request__descriptor, handle_delete, false},
    {"/goblin.proto.KVStore/Transaction", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__proto__transaction__request__descriptor, handle_transaction, false},
    {"/goblin.proto.KVStore/ExeBatch", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__proto__exe_batch__request__descriptor, handle_batch, false},
    {"/goblin.proto.KVStore/GenerateKV", GB_ROLE_WRITE, GB_METRICS_OP_edit,
     &goblin__proto__generate_kv__request__descriptor, handle_generate, false},
    {"/goblin.proto.KVStore/Connect", GB_ROLE_READ, GB_METRICS_OP_other,
     &goblin__proto__connect__request__descriptor, handle_connect, false},
    {},
};
