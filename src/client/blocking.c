/* Blocking calls: sends one request and polls the client until the call has finished. */
#include <errno.h>
#include <stdlib.h>

#include "client/client.h"

/* A call and its result, on the stack of the waiting caller. */
struct blocking {
    struct gb_client_call call; /* first member, so that on_done can cast it */
    bool done;
    int status;
    struct gb_client_response *response;
};

static void on_done(struct gb_client_call *call, int status, struct gb_client_response *response)
{
    struct blocking *blocking = (struct blocking *)call;
    blocking->done = true;
    blocking->status = status;
    blocking->response = response;
}

int gb_blocking_call(struct goblin_client *client, const struct gb_client_call *model,
                     const ProtobufCMessage *message, struct gb_client_response **response)
{
    *response = NULL;
    size_t size = gb_rpc_encoded_bytes(message);
    if (client->polling || size > GB_RPC_PREFIX_BYTES + GB_RPC_REQUEST_MAX) {
        return gb_client_fail(client, client->polling ? -EDEADLK : -EMSGSIZE);
    }
    unsigned char *body = malloc(size);
    if (body == NULL) {
        return gb_client_fail(client, -ENOMEM);
    }
    gb_rpc_encode(message, body);
    struct blocking blocking = {.call = *model};
    blocking.call.attempt.request = (struct goblin_slice){body, size};
    blocking.call.done = on_done;
    int rc = gb_retry_start(client, &blocking.call);
    while (rc >= 0 && !blocking.done) {
        (void)goblin_client_poll(client, -1);
    }
    free(body);
    *response = blocking.response;
    return rc < 0 ? rc : blocking.status;
}
