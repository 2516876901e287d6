/*
 * Delays a request's reads of a replicated store until a fence has passed, after which the local
 * store has every write that was acknowledged before the fence began. Administrative calls wait for
 * the backend through the same state. See http_fence.h.
 */
#include <errno.h>
#include <stdlib.h>

#include "server/http/object/http_fence.h"
#include "server/http/object/http_object.h"

void gb_http_fence_call_begun(struct gb_http_conn *conn, int result)
{
    struct gb_http_cluster_call *call = conn->request.cluster;
    call->begun = true;
    call->result = result;
    call->busy = result == GB_PENDING;
    if (call->busy) {
        gb_http_ref(conn);
    }
}

void gb_http_fence_call_ended(struct gb_http_conn *conn, int result)
{
    conn->request.cluster->busy = false;
    conn->request.cluster->result = result;
    gb_http_end_operation(conn);
}

static void on_fence_done(struct gb_fence *fence, int result)
{
    gb_http_fence_call_ended(fence->arg, result);
}

/* The step that starts the fence and waits for it. It then restores and calls the request's
 * original step. */
static enum gb_http_outcome await_fence(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_cluster_call *call = conn->request.cluster;
    struct gb_loop *loop = conn->http->loop;
    if (!call->begun) {
        call->fence = (struct gb_fence){.done = on_fence_done, .arg = conn};
        gb_http_fence_call_begun(conn, loop->backend->ops->replicated->fence(loop, &call->fence));
    }
    if (call->busy) {
        gb_http_suspend(conn);
        return GB_HTTP_PENDING;
    }
    if (call->result < 0) {
        return gb_http_respond_error(conn, call->result);
    }
    conn->request.step = call->next_step;
    return call->next_step(conn, input);
}

enum gb_http_outcome gb_http_fence_prepare(struct gb_http_conn *conn, bool reads)
{
    struct gb_http_request *request = &conn->request;
    request->cluster = calloc(1, sizeof(*request->cluster));
    if (request->cluster == NULL) {
        return gb_http_respond_error(conn, -ENOMEM);
    }
    if (reads) {
        request->cluster->next_step = request->step;
        request->step = await_fence;
    }
    /* The request still needs a response, which its step will give. */
    return GB_HTTP_PENDING;
}

/* If the call is still pending, gb_http_end_operation cleans the abandoned request again when the
 * call ends. */
void gb_http_fence_clean(struct gb_http_conn *conn)
{
    struct gb_http_cluster_call *call = conn->request.cluster;
    if (call != NULL && !call->busy) {
        free(call->text);
        free(call);
        conn->request.cluster = NULL;
    }
}
