/* The unary calls of KVStore. Each becomes one transaction of the replicated backend. */
#include "server/grpc/grpc_kv.h"

#include "generated/goblin_kv.pb-c.h"

/* What a call does with a successful answer. */
struct response {
    struct gb_grpc_call *call;
    const struct gb_kv_response *answer;
    Goblin__Proto__ResponseHeader header;
    struct gb_rpc_arena arena;
};

enum kind { CONNECT, PUT, GET, DELETE, TRANSFER, BATCH, TRANSACTION };

static void reply(struct response *response, const ProtobufCMessage *message)
{
    if (response->arena.exhausted) {
        gb_grpc_finish_no_memory(response->call);
    } else {
        gb_grpc_reply(response->call, message);
    }
}

/* ---- responses ----------------------------------------------------------------------------- */

static void respond_connect(struct response *response)
{
    Goblin__Proto__Connect__Response message = GOBLIN__PROTO__CONNECT__RESPONSE__INIT;
    message.header = &response->header;
    reply(response, &message.base);
}

static void respond_put(struct response *response)
{
    Goblin__Proto__Put__Response message = GOBLIN__PROTO__PUT__RESPONSE__INIT;
    Goblin__Proto__Write__Result result;
    gb_grpc_from_put(&result, response->answer->results);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_get(struct response *response)
{
    Goblin__Proto__Get__Response message = GOBLIN__PROTO__GET__RESPONSE__INIT;
    Goblin__Proto__Read__Result result;
    gb_grpc_from_get(&result, response->answer->results, &response->arena);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_delete(struct response *response)
{
    Goblin__Proto__Delete__Response message = GOBLIN__PROTO__DELETE__RESPONSE__INIT;
    Goblin__Proto__Remove__Result result;
    gb_grpc_from_delete(&result, response->answer->results);
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

static void respond_transfer(struct response *response)
{
    Goblin__Proto__GenerateKV__Response message = GOBLIN__PROTO__GENERATE_KV__RESPONSE__INIT;
    Goblin__Proto__Generate__Result result = GOBLIN__PROTO__GENERATE__RESULT__INIT;
    result.code = GOBLIN__PROTO__RESPONSE_CODE__OK;
    result.outputinfo = gb_rpc_text("transferDemoOutputInfo"); /* the interface fixes this text */
    message.header = &response->header;
    message.result = &result;
    reply(response, &message.base);
}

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

static void add_ignored(Goblin__Proto__Transaction__Response *message, ProtobufCBinaryData key)
{
    for (size_t i = 0; i < message->n_ignoredputkeys; i++) {
        if (gb_rpc_equal(message->ignoredputkeys[i], key)) {
            return;
        }
    }
    message->ignoredputkeys[message->n_ignoredputkeys++] = key;
}

/* ExeBatch.Response is Transaction.Response without the last field. */
static void respond_entries(struct response *response, Goblin__Proto__ReadWrite__Entry **entries)
{
    size_t count = response->answer->result_count;
    struct gb_rpc_arena *arena = &response->arena;
    Goblin__Proto__Transaction__Response message = GOBLIN__PROTO__TRANSACTION__RESPONSE__INIT;
    struct entry_result *results = gb_rpc_alloc(arena, count, sizeof(*results));
    message.header = &response->header;
    message.results = gb_rpc_alloc(arena, count, sizeof(void *));
    message.ignoredputkeys = gb_rpc_alloc(arena, count, sizeof(*message.ignoredputkeys));
    for (size_t i = 0; i < count && !arena->exhausted; i++) {
        const struct gb_kv_result *result = &response->answer->results[i];
        from_entry(&results[i], entries[i], result, arena);
        message.results[message.n_results++] = &results[i].result;
        if (result->skipped &&
            entries[i]->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY) {
            add_ignored(&message, entries[i]->writeentry->key);
        }
    }
    reply(response, &message.base);
}

/* The request is decoded again: its bytes are smaller than its decoded form. */
static void respond_many(struct response *response)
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

static void done(struct gb_transaction *transaction, const struct gb_kv_response *answer)
{
    static void (*const respond[])(struct response *) = {
        [CONNECT] = respond_connect,  [PUT] = respond_put,           [GET] = respond_get,
        [DELETE] = respond_delete,    [TRANSFER] = respond_transfer, [BATCH] = respond_many,
        [TRANSACTION] = respond_many,
    };
    struct gb_grpc_call *call = transaction->arg;
    struct response response;
    char leader[GB_GRPC_ID_TEXT];
    response.call = call;
    response.answer = answer;
    gb_grpc_flush_events(call);
    if (call->tag == TRANSFER && answer->status == GOBLIN_CHANGED) {
        gb_grpc_refuse(call, "a key in srcKeys does not exist");
    } else if (answer->status == GOBLIN_OK &&
               answer->result_count != transaction->request.op_count) {
        gb_grpc_refuse(call, "this serial number was used for another request");
    } else if (gb_grpc_accept_answer(call, answer, &response.header, leader)) {
        gb_rpc_arena_init(&response.arena, GB_RPC_REQUEST_MAX);
        respond[call->tag](&response);
        gb_rpc_arena_fini(&response.arena);
    }
    gb_grpc_buffer_destroy(call->loop, call->state);
    gb_grpc_release(call);
}

/* ---- requests ------------------------------------------------------------------------------ */

/* Submits the request, unless `wrong` says what is wrong with it. */
static void submit(struct gb_grpc_call *call, enum kind kind,
                   const Goblin__Proto__RequestHeader *header, const struct gb_kv_request *request,
                   const char *wrong)
{
    if (wrong != NULL) {
        gb_grpc_refuse(call, wrong);
        return;
    }
    call->tag = kind;
    call->transaction = (struct gb_transaction){.request = *request, .done = done};
    if (gb_grpc_submit(call, header) && (kind == BATCH || kind == TRANSACTION)) {
        call->state = gb_grpc_keep_request(call);
    }
}

static void handle_connect(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Connect__Request *message = arg;
    submit(call, CONNECT, message->header, &(struct gb_kv_request){0}, NULL);
}

static void handle_put(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__Proto__Put__Request *message = arg;
    struct gb_kv_op op;
    const char *wrong = gb_grpc_to_put(&op, message->entry, arena);
    submit(call, PUT, message->header, &(struct gb_kv_request){.ops = &op, .op_count = 1}, wrong);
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
    submit(call, GET, message->header, &request, NULL);
}

static void handle_delete(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    (void)arena;
    const Goblin__Proto__Delete__Request *message = arg;
    struct gb_kv_op op;
    const char *wrong =
        gb_grpc_to_delete(&op, message->entry, message->returnvalue ? GB_KV_WANT_VALUE : 0);
    submit(call, DELETE, message->header, &(struct gb_kv_request){.ops = &op, .op_count = 1},
           wrong);
}

static void submit_many(struct gb_grpc_call *call, enum kind kind,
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
    const char *wrong = arena->exhausted ? "the request has too many fields" : NULL;
    for (size_t i = 0; wrong == NULL && i < message->n_preconds; i++) {
        wrong = gb_grpc_to_condition(&conditions[i], message->preconds[i], arena);
    }
    for (size_t i = 0; wrong == NULL && i < message->n_entries; i++) {
        wrong = gb_grpc_to_op(&ops[i], message->entries[i], read_options, delete_options, arena);
    }
    const struct gb_kv_request request = {
        .conditions = conditions,
        .condition_count = message->n_preconds,
        .ops = ops,
        .op_count = message->n_entries,
        .allow_stale = message->allowstale,
    };
    submit(call, kind, message->header, &request, wrong);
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

static void handle_generate(struct gb_grpc_call *call, const void *arg, struct gb_rpc_arena *arena)
{
    const Goblin__Proto__GenerateKV__Request *message = arg;
    struct gb_kv_op op;
    const char *wrong = to_transfer(&op, message->entry, arena);
    size_t count = wrong == NULL ? message->entry->n_srckeys : 0;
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
    submit(call, TRANSFER, message->header, &request, wrong);
}

/* Whether a batch or a transaction needs the write role depends on its entries. */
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
    {0},
};
