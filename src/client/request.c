/*
 * Transactions: encodes a request as protobuf, starts its call, and decodes the results. A single
 * operation without conditions is sent as Put, Get or Delete instead of Transaction.
 */
#include <errno.h>
#include <stdlib.h>

#include "client/client.h"
#include "client/meta.h"
#include "generated/goblin_kv.pb-c.h"

/* The maximum number of operations in a request, and also of conditions. */
#define ITEMS_MAX 4096u

enum method {
    GET = GOBLIN_CLIENT_GET,
    PUT = GOBLIN_CLIENT_PUT,
    DELETE = GOBLIN_CLIENT_DELETE,
    TRANSACTION
};

static const struct {
    const char *path;
    const ProtobufCMessageDescriptor *response;
} methods[] = {
    [GET] = {"/goblin.proto.KVStore/Get", &goblin__proto__get__response__descriptor},
    [PUT] = {"/goblin.proto.KVStore/Put", &goblin__proto__put__response__descriptor},
    [DELETE] = {"/goblin.proto.KVStore/Delete", &goblin__proto__delete__response__descriptor},
    [TRANSACTION] = {"/goblin.proto.KVStore/Transaction",
                     &goblin__proto__transaction__response__descriptor},
};

/* Receives the result of a blocking call. */
struct waiter {
    bool done;
    int status;
    struct gb_client_response *response;
};

/* A pending request, followed by its encoded message. Freed when the call finishes. */
struct client_pending_request {
    struct gb_client_call call;
    enum method method;
    size_t op_count;
    goblin_client_done_fn done; /* NULL for a blocking call; `arg` is then a struct waiter */
    void *arg;
    unsigned char body[];
};

/* ---- encoding ------------------------------------------------------------------------------ */

/* The protobuf message of one operation, with storage for its submessage. */
struct client_op_message {
    Goblin__Proto__ReadWrite__Entry entry;
    union {
        Goblin__Proto__Read__Entry get;
        Goblin__Proto__Write__Entry put;
        Goblin__Proto__Remove__Entry delete;
    };
};

/* The protobuf message of one condition, with storage for its submessage. */
struct condition {
    Goblin__Proto__Precondition condition;
    union {
        Goblin__Proto__Precondition__ExistCondition exists;
        Goblin__Proto__Precondition__VersionCondition version;
        Goblin__Proto__Precondition__UserMetaCondition meta;
    };
};

static int to_entry(struct client_op_message *out, const struct goblin_client_op *op,
                    struct gb_rpc_arena *arena)
{
    int rc = GOBLIN_OK;
    goblin__proto__read_write__entry__init(&out->entry);
    switch (op->kind) {
    case GOBLIN_CLIENT_GET:
    case GOBLIN_CLIENT_GET_WITH_META:
        goblin__proto__read__entry__init(&out->get);
        out->get.key = gb_rpc_bytes(op->key);
        out->entry.kind_case = GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_READ_ENTRY;
        out->entry.readentry = &out->get;
        break;
    case GOBLIN_CLIENT_PUT:
        goblin__proto__write__entry__init(&out->put);
        out->put.key = gb_rpc_bytes(op->key);
        out->put.value = gb_rpc_bytes(op->value);
        out->put.enablettl = op->ttl_s > 0;
        out->put.ttl = op->ttl_s;
        rc = gb_meta_encode(&out->put.udfmeta, &op->meta, arena);
        out->entry.kind_case = GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY;
        out->entry.writeentry = &out->put;
        break;
    case GOBLIN_CLIENT_DELETE:
        goblin__proto__remove__entry__init(&out->delete);
        out->delete.key = gb_rpc_bytes(op->key);
        out->delete.version = op->version;
        out->entry.kind_case = GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_REMOVE_ENTRY;
        out->entry.removeentry = &out->delete;
        break;
    default:
        return -EINVAL;
    }
    return op->key.len > GB_RPC_REQUEST_MAX || op->value.len > GB_RPC_REQUEST_MAX ? -EMSGSIZE : rc;
}

static int to_meta_condition(struct condition *out, const struct goblin_client_condition *condition,
                             struct gb_rpc_arena *arena)
{
    if ((unsigned)condition->compare > GOBLIN_CLIENT_NOT_EQUAL) {
        return -EINVAL;
    }
    goblin__proto__precondition__user_meta_condition__init(&out->meta);
    out->meta.key = gb_rpc_bytes(condition->key);
    out->meta.metatype = condition->kind == GOBLIN_CLIENT_IF_META_TEXT
                             ? GOBLIN__PROTO__PRECONDITION__UDF_META_TYPE__STR
                             : GOBLIN__PROTO__PRECONDITION__UDF_META_TYPE__NUM;
    out->meta.pos = condition->position;
    /* The two enums have the same order. */
    out->meta.op = (Goblin__Proto__Precondition__CompareOp)condition->compare;
    out->condition.kind_case = GOBLIN__PROTO__PRECONDITION__KIND_USER_META_COND;
    out->condition.usermetacond = &out->meta;
    return gb_meta_encode(&out->meta.udfmeta, &condition->meta, arena);
}

static int to_condition(struct condition *out, const struct goblin_client_condition *condition,
                        struct gb_rpc_arena *arena)
{
    goblin__proto__precondition__init(&out->condition);
    if ((unsigned)condition->kind > GOBLIN_CLIENT_IF_META_TEXT ||
        condition->key.len > GOBLIN_KEY_MAX) {
        return -EINVAL;
    }
    if (condition->kind >= GOBLIN_CLIENT_IF_META_NUMBER) {
        return to_meta_condition(out, condition, arena);
    }
    if (condition->kind < GOBLIN_CLIENT_IF_VERSION) {
        goblin__proto__precondition__exist_condition__init(&out->exists);
        out->exists.key = gb_rpc_bytes(condition->key);
        out->exists.shouldexist = condition->kind == GOBLIN_CLIENT_IF_PRESENT;
        out->condition.kind_case = GOBLIN__PROTO__PRECONDITION__KIND_EXIST_COND;
        out->condition.existcond = &out->exists;
        return GOBLIN_OK;
    }
    goblin__proto__precondition__version_condition__init(&out->version);
    out->version.key = gb_rpc_bytes(condition->key);
    out->version.version = condition->version;
    /* The version conditions are declared in the same order as protobuf's CompareOp. */
    out->version.op =
        (Goblin__Proto__Precondition__CompareOp)(condition->kind - GOBLIN_CLIENT_IF_VERSION);
    out->condition.kind_case = GOBLIN__PROTO__PRECONDITION__KIND_VERSION_COND;
    out->condition.versioncond = &out->version;
    return GOBLIN_OK;
}

/* Converts the caller's operations and conditions to a Transaction message in the arena. `sizes`
 * gives the sizes of the caller's structs. Errors: -EINVAL, -EMSGSIZE, -E2BIG, -ENOMEM. */
static int to_transaction(Goblin__Proto__Transaction__Request *out,
                          const struct goblin_client_request *request,
                          struct goblin_client_sizes sizes, struct gb_rpc_arena *arena)
{
    if (request->op_count > ITEMS_MAX || request->condition_count > ITEMS_MAX) {
        return -EINVAL;
    }
    struct client_op_message *entries = gb_rpc_alloc(arena, request->op_count, sizeof(*entries));
    struct condition *conditions =
        gb_rpc_alloc(arena, request->condition_count, sizeof(*conditions));
    out->entries = gb_rpc_alloc(arena, request->op_count, sizeof(void *));
    out->preconds = gb_rpc_alloc(arena, request->condition_count, sizeof(void *));
    int rc = arena->exhausted ? -ENOMEM : GOBLIN_OK;
    for (size_t i = 0; rc >= 0 && i < request->op_count; i++) {
        struct goblin_client_op op;
        rc = gb_client_import(&op, sizeof(op), (const char *)request->ops + i * sizes.op, sizes.op);
        if (rc >= 0) {
            rc = to_entry(&entries[i], &op, arena);
        }
        if (op.kind == GOBLIN_CLIENT_GET_WITH_META) {
            out->ismetareturned = true;
        }
        out->entries[out->n_entries++] = &entries[i].entry;
    }
    for (size_t i = 0; rc >= 0 && i < request->condition_count; i++) {
        struct goblin_client_condition condition;
        rc = gb_client_import(&condition, sizeof(condition),
                              (const char *)request->conditions + i * sizes.condition,
                              sizes.condition);
        if (rc >= 0) {
            rc = to_condition(&conditions[i], &condition, arena);
        }
        out->preconds[out->n_preconds++] = &conditions[i].condition;
    }
    return rc;
}

/* Allocates a request that holds the encoded `message`. Errors: -EMSGSIZE, -ENOMEM. */
static int create_request(struct client_pending_request **out, enum method method,
                          const ProtobufCMessage *message)
{
    size_t size = gb_rpc_encoded_bytes(message);
    if (size > GB_RPC_PREFIX_BYTES + GB_RPC_REQUEST_MAX) {
        return -EMSGSIZE;
    }
    struct client_pending_request *request = *out = malloc(sizeof(*request) + size);
    if (request == NULL) {
        return -ENOMEM;
    }
    *request = (struct client_pending_request){
        .call.attempt = {.path = methods[method].path, .request = {request->body, size}},
        .call.response_type = methods[method].response,
        .method = method,
    };
    gb_rpc_encode(message, request->body);
    return GOBLIN_OK;
}

/* Creates the request for a transaction, as Put, Delete or Get if it has one operation and no
 * condition. */
static int encode_request(struct client_pending_request **out,
                          const Goblin__Proto__Transaction__Request *message)
{
    if (message->n_entries != 1 || message->n_preconds != 0) {
        return create_request(out, TRANSACTION, &message->base);
    }
    const Goblin__Proto__ReadWrite__Entry *entry = message->entries[0];
    if (entry->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_WRITE_ENTRY) {
        Goblin__Proto__Put__Request put = GOBLIN__PROTO__PUT__REQUEST__INIT;
        put.entry = entry->writeentry;
        return create_request(out, PUT, &put.base);
    }
    if (entry->kind_case == GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_REMOVE_ENTRY) {
        Goblin__Proto__Delete__Request delete = GOBLIN__PROTO__DELETE__REQUEST__INIT;
        delete.entry = entry->removeentry;
        return create_request(out, DELETE, &delete.base);
    }
    Goblin__Proto__Get__Request get = GOBLIN__PROTO__GET__REQUEST__INIT;
    get.header = message->header;
    get.entry = entry->readentry;
    get.allowstale = message->allowstale;
    get.ismetareturned = message->ismetareturned;
    return create_request(out, GET, &get.base);
}

/* ---- decoding ------------------------------------------------------------------------------ */

/* Converts the result of one operation, given in one of `get`, `put` and `delete`. Returns false if
 * all are NULL, the response code is unexpected, or memory ran out. */
static bool from_result(struct goblin_client_result *out, const Goblin__Proto__Read__Result *get,
                        const Goblin__Proto__Write__Result *put,
                        const Goblin__Proto__Remove__Result *delete, struct gb_rpc_arena *arena)
{
    Goblin__Proto__ResponseCode code = GOBLIN__PROTO__RESPONSE_CODE__UNKNOWN;
    *out = (struct goblin_client_result){};
    if (get != NULL) {
        code = get->code;
        out->version = get->version;
        out->value = gb_rpc_slice(get->value);
        out->updated_s = get->updatetime;
        if (gb_meta_decode(&out->meta, get->udfmeta, arena) < 0) {
            return false;
        }
    } else if (put != NULL) {
        code = put->code;
        out->version = put->version;
    } else if (delete != NULL) {
        code = delete->code;
        out->version = delete->version;
    }
    out->status = code == GOBLIN__PROTO__RESPONSE_CODE__OK ? GOBLIN_OK : GOBLIN_MISS;
    /* A put without a version was skipped because of a condition on metadata. */
    if (put != NULL && put->version == 0) {
        out->status = GOBLIN_CHANGED;
    }
    return code == GOBLIN__PROTO__RESPONSE_CODE__OK ||
           code == GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST;
}

/* Converts the result of operation number `index`. Returns false if the response is malformed or
 * memory ran out. */
static bool from_message(struct goblin_client_result *out, enum method method,
                         struct gb_client_response *response, size_t index)
{
    const void *message = response->message;
    struct gb_rpc_arena *arena = &response->arena;
    const Goblin__Proto__Transaction__Response *transaction = message;
    if (method == GET) {
        return from_result(out, ((const Goblin__Proto__Get__Response *)message)->result, NULL, NULL,
                           arena);
    }
    if (method == PUT) {
        return from_result(out, NULL, ((const Goblin__Proto__Put__Response *)message)->result, NULL,
                           arena);
    }
    if (method == DELETE) {
        return from_result(out, NULL, NULL,
                           ((const Goblin__Proto__Delete__Response *)message)->result, arena);
    }
    if (index >= transaction->n_results) {
        return false;
    }
    const Goblin__Proto__ReadWrite__Result *result = transaction->results[index];
    switch (result->kind_case) {
    case GOBLIN__PROTO__READ_WRITE__RESULT__KIND_READ_RESULT:
        return from_result(out, result->readresult, NULL, NULL, arena);
    case GOBLIN__PROTO__READ_WRITE__RESULT__KIND_WRITE_RESULT:
        return from_result(out, NULL, result->writeresult, NULL, arena);
    case GOBLIN__PROTO__READ_WRITE__RESULT__KIND_REMOVE_RESULT:
        return from_result(out, NULL, NULL, result->removeresult, arena);
    default:
        return false;
    }
}

/* Converts all results into `response->answer`. If that fails for a write, returns
 * GOBLIN_CLIENT_EUNKNOWN, because any other error would promise that nothing was written. */
static int decode_results(const struct client_pending_request *request,
                          struct gb_client_response *response)
{
    size_t count = request->op_count;
    struct goblin_client_result *results = gb_rpc_alloc(&response->arena, count, sizeof(*results));
    const struct goblin_client_result **pointers =
        gb_rpc_alloc(&response->arena, count, sizeof(void *));
    bool decoded = !response->arena.exhausted;
    for (size_t i = 0; decoded && i < count; i++) {
        pointers[i] = &results[i];
        decoded = from_message(&results[i], request->method, response, i);
    }
    if (!decoded) {
        int rc = response->arena.exhausted ? -ENOMEM : -EPROTO;
        return gb_client_fail(request->call.client,
                              request->call.writes ? GOBLIN_CLIENT_EUNKNOWN : rc);
    }
    response->answer.status = GOBLIN_OK;
    response->answer.results = pointers;
    response->answer.result_count = count;
    return GOBLIN_OK;
}

void goblin_client_answer_free(struct goblin_client_answer *answer)
{
    if (answer != NULL) {
        gb_rpc_arena_fini(&((struct gb_client_response *)answer)->arena);
        free(answer);
    }
}

/* Delivers the result to the waiter or to the application's callback, and frees the request. A
 * waiter takes over the response. */
static void on_done(struct gb_client_call *call, int status, struct gb_client_response *response)
{
    struct client_pending_request *request = (struct client_pending_request *)call;
    if (response != NULL) {
        status = decode_results(request, response);
        if (status < 0) {
            goblin_client_answer_free(&response->answer);
            response = NULL;
        }
    }
    if (request->done == NULL) {
        *(struct waiter *)request->arg = (struct waiter){true, status, response};
    } else if (response == NULL) {
        request->done(request->arg,
                      &(struct goblin_client_answer){
                          .status = status, .latest_version = call->client->known_version});
    } else {
        request->done(request->arg, &response->answer);
        goblin_client_answer_free(&response->answer);
    }
    free(request);
}

/* ---- calls --------------------------------------------------------------------------------- */

/* Encodes the caller's request and starts its call. If `done` is NULL, `arg` is a struct waiter. */
static int submit_request(struct goblin_client *client, const struct goblin_client_request *given,
                          goblin_client_done_fn done, void *arg, struct goblin_client_sizes sizes)
{
    Goblin__Proto__Transaction__Request message = GOBLIN__PROTO__TRANSACTION__REQUEST__INIT;
    Goblin__Proto__RequestHeader header = GOBLIN__PROTO__REQUEST_HEADER__INIT;
    struct goblin_client_request ours;
    struct client_pending_request *request = NULL;
    struct gb_rpc_arena arena;
    bool writes = false;
    gb_rpc_arena_init(&arena, GB_RPC_REQUEST_MAX);
    int rc = gb_client_import(&ours, sizeof(ours), given, sizes.request);
    if (rc >= 0) {
        rc = to_transaction(&message, &ours, sizes, &arena);
    }
    for (size_t i = 0; rc >= 0 && i < message.n_entries; i++) {
        if (message.entries[i]->kind_case != GOBLIN__PROTO__READ_WRITE__ENTRY__KIND_READ_ENTRY) {
            writes = true;
        }
    }
    /* Only a request without writes may be stale, and not older than anything that this client has
     * seen. */
    header.knownversion = client->known_version;
    message.allowstale = ours.allow_stale && !writes;
    message.header = message.allowstale ? &header : NULL;
    if (rc >= 0) {
        rc = encode_request(&request, &message);
    }
    gb_rpc_arena_fini(&arena);
    if (rc < 0) {
        return gb_client_fail(client, rc);
    }
    request->call.writes = writes;
    request->call.any_node = message.allowstale;
    request->call.done = on_done;
    request->op_count = ours.op_count;
    request->done = done;
    request->arg = arg;
    rc = gb_retry_start(client, &request->call);
    if (rc < 0) {
        free(request);
    }
    return rc;
}

int goblin_client_submit_sized(struct goblin_client *client,
                               const struct goblin_client_request *request,
                               goblin_client_done_fn done, void *arg,
                               struct goblin_client_sizes sizes)
{
    if (done != NULL) {
        return submit_request(client, request, done, arg, sizes);
    }
    return gb_client_fail(client, -EINVAL);
}

int goblin_client_execute_sized(struct goblin_client *client,
                                const struct goblin_client_request *request,
                                struct goblin_client_answer **answer,
                                struct goblin_client_sizes sizes)
{
    struct waiter waiter = {};
    int rc;
    if (client->polling) {
        rc = gb_client_fail(client, -EDEADLK);
    } else {
        rc = submit_request(client, request, NULL, &waiter, sizes);
    }
    while (rc >= 0 && !waiter.done) {
        (void)goblin_client_poll(client, -1);
    }
    struct goblin_client_answer *result = waiter.response != NULL ? &waiter.response->answer : NULL;
    if (answer != NULL) {
        *answer = result;
    } else {
        goblin_client_answer_free(result);
    }
    return rc < 0 ? rc : waiter.status;
}
