/*
 * Admits HTTP requests; see http_reservation.h.
 *
 * A reservation has two parts. The *state* is what the handlers allocate without asking: keys,
 * ranges, copies of metadata and the proxy's structs. It is spent at once. The *buffers* stay in
 * the account until the connection or an upload needs them. Both fall once the response has begun,
 * so a slow download costs little more than an idle connection.
 */
#include "server/http/session/http_reservation.h"

#include "base/bits.h"
#include "base/macros.h"
#include "server/http/message/http_respond.h"
#include "server/http/proxy/http_origin.h"

/* Longer heads are refused first, so that they cannot crowd out short requests. */
#define SHORT_HEAD_BYTES 4096u

#define ALLOCATION_BYTES 128u  /* the allocator's overhead, and a key's prefix and suffix */
#define S3_BYTES         1024u /* the state of a signed request, without its texts */
/* Encoding can triple a target. S3 keeps it as a key, as a target and in canonical form. */
#define PROXY_TARGETS    3u
#define S3_TARGETS       12u
#define RANGE_BYTES      4u /* for each byte of the Range header */

bool gb_http_reservation_take_head(struct gb_http_conn *conn, uint64_t bytes, uint64_t total_bytes)
{
    enum gb_limits_level level = GB_LIMITS_LEVEL_CONNECTION;
    if (total_bytes <= SHORT_HEAD_BYTES) {
        level = gb_limits_request_level(conn->http->loop->limits, conn->listener->number);
        level = level > GB_LIMITS_LEVEL_INPUT ? level : GB_LIMITS_LEVEL_INPUT;
    }
    return gb_account_spend_more(gb_conn_account(conn->socket), bytes, level);
}

static bool may_use_origin(const struct gb_http_conn *conn)
{
    return conn->http->origin != NULL && !conn->listener->admin;
}

/* Returns the state that a request may allocate, apart from its head and from metadata. */
static uint64_t state_bytes(const struct gb_http_conn *conn)
{
    const struct gb_http_request *request = &conn->request;
    const struct gb_http_head *head = request->head;
    uint64_t bytes = ALLOCATION_BYTES + head->target.len + RANGE_BYTES * request->fields.range.len +
                     (request->fields.joined != NULL ? head->lines.len : 0);
    if (may_use_origin(conn)) {
        bytes += sizeof(struct gb_http_origin) + PROXY_TARGETS * head->target.len;
    }
    if (gb_http_is_s3(conn)) {
        bytes += S3_BYTES + S3_TARGETS * head->target.len + head->lines.len;
    }
    return bytes;
}

/* Returns the buffers of a request: for the head of its response, which may repeat the metadata,
 * and for its body. */
static uint64_t buffer_bytes(const struct gb_http_conn *conn)
{
    return gb_max(GOBLIN_META_MAX, gb_http_reserved_body_bytes(conn));
}

static bool take_reservation(struct gb_http_conn *conn)
{
    uint64_t state = state_bytes(conn) + GOBLIN_META_MAX;
    uint64_t buffers = buffer_bytes(conn);
    if (!gb_conn_admit(conn->socket, state + buffers) ||
        !gb_account_spend(gb_conn_account(conn->socket), state)) {
        return false;
    }
    conn->request.spent_bytes += state;
    gb_conn_lower_reservation(conn->socket, buffers);
    return true;
}

static bool has_reservation(const struct gb_http_request *request)
{
    return request->head != NULL && request->spent_bytes > request->head->allocated_bytes;
}

static void on_memory_available(struct gb_waiter *waiter)
{
    struct gb_http_conn *conn = GB_CONTAINER_OF(waiter, struct gb_http_conn, session.admission);
    if (take_reservation(conn)) {
        gb_http_resume(conn);
    } else {
        gb_loop_wait(&conn->http->loop->memory_queue, waiter);
    }
}

bool gb_http_reservation_admit(struct gb_http_conn *conn)
{
    struct gb_loop *loop = conn->http->loop;
    struct gb_waiter *waiter = &conn->session.admission;
    bool has_waited = waiter->next != NULL;
    gb_loop_leave(&loop->memory_queue, waiter);
    gb_wheel_drop(&loop->wheel, &conn->session.pause);
    if (has_reservation(&conn->request) || take_reservation(conn)) {
        return true;
    }
    if (has_waited) {
        conn->request.output.closes = true; /* which frees the connection's memory too */
        (void)gb_http_respond_busy(conn, GB_LIMITS_MEMORY);
        return false;
    }
    gb_metrics_add(loop->metrics, GB_METRICS_waits_bytes, 1);
    waiter->wake = on_memory_available;
    gb_loop_wait(&loop->memory_queue, waiter);
    gb_http_suspend(conn);
    gb_http_resume_after(conn, GB_HTTP_MEMORY_WAIT_MS);
    return false;
}

void gb_http_reservation_lower(struct gb_http_conn *conn)
{
    struct gb_http_request *request = &conn->request;
    if (!has_reservation(request) || gb_http_has_body(conn)) {
        return;
    }
    /* The head of the response has been queued, and the metadata is known. With an origin there are
     * up to two copies of it, and the state of a response in pages. */
    const struct gb_http_object *object = &request->lookup.object;
    bool is_stored = request->origin == NULL || (!request->fetched && object->kept.record.id == 0);
    uint64_t meta_bytes = (uint64_t)object->info.meta_len * (request->origin != NULL ? 2 : 1);
    if (is_stored && meta_bytes < GOBLIN_META_MAX) {
        gb_account_refund(gb_conn_account(conn->socket), GOBLIN_META_MAX - meta_bytes);
        request->spent_bytes -= GOBLIN_META_MAX - meta_bytes;
    }
    gb_conn_lower_reservation(conn->socket, 0);
}

void gb_http_reservation_release(struct gb_http_conn *conn)
{
    gb_account_refund(gb_conn_account(conn->socket), conn->request.spent_bytes);
    gb_conn_lower_reservation(conn->socket, 0);
}
