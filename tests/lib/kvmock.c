/* A replicated backend without a cluster: see kvmock.h. */
#include "lib/kvmock.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/bits.h"
#include "server/backend/replicated.h"
#include "server/grpc/grpc.h"

/* Followed by the bytes of the keys. */
struct pending {
    struct gb_post post;
    struct gb_transaction *transaction;
    size_t count;
    struct gb_kv_result results[];
};

static void answer(struct gb_post *post)
{
    struct pending *pending = (struct pending *)post;
    const struct gb_kv_response ok = {.status = GOBLIN_OK,
                                      .latest_version = 7,
                                      .leader = 1,
                                      .results = pending->results,
                                      .result_count = pending->count};
    pending->transaction->done(pending->transaction, &ok);
    free(pending);
}

static const struct goblin_slice *_Atomic next_value;
static _Atomic uint64_t lent_bytes;
static _Atomic unsigned watch_count;

unsigned gb_kvmock_watch_count(void)
{
    return watch_count;
}

void gb_kvmock_return_once(const struct goblin_slice *value)
{
    next_value = value;
}

uint64_t gb_kvmock_lent_bytes(void)
{
    return lent_bytes;
}

static bool lend(struct gb_backend *backend, uint64_t bytes)
{
    (void)backend;
    return atomic_compare_exchange_strong(&lent_bytes, &(uint64_t){}, bytes);
}

static void take_back(struct gb_backend *backend, uint64_t bytes)
{
    (void)backend;
    lent_bytes -= bytes;
}

static int transact(struct gb_loop *loop, struct gb_transaction *transaction)
{
    const struct gb_kv_request *request = &transaction->request;
    int rc = gb_kv_check(request);
    if (rc < 0) {
        return rc;
    }
    size_t size = sizeof(struct pending) + request->op_count * sizeof(struct gb_kv_result);
    for (size_t i = 0; i < request->op_count; i++) {
        size += request->ops[i].key.len;
    }
    struct pending *pending = malloc(size);
    if (pending == NULL) {
        return -ENOMEM;
    }
    *pending = (struct pending){{.run = answer}, transaction, request->op_count};
    char *keys = (char *)&pending->results[pending->count];
    for (size_t i = 0; i < pending->count; i++) {
        struct goblin_slice key = request->ops[i].key;
        pending->results[i] =
            (struct gb_kv_result){.result = GOBLIN_OK,
                                  .info.version = 7,
                                  .value = {memcpy(keys, key.data, key.len), key.len}};
        keys += key.len;
    }
    const struct goblin_slice *value = atomic_exchange(&next_value, NULL);
    if (value != NULL) {
        pending->results[0].value = *value;
    }
    if (transaction->watch != NULL) {
        watch_count++;
    }
    gb_loop_post(loop, &pending->post);
    return GB_PENDING;
}

static void unwatch(struct gb_loop *loop, struct gb_watch *watch)
{
    (void)loop;
    (void)watch;
    watch_count--;
}

static int admin(struct gb_loop *loop, struct gb_admin *request)
{
    (void)loop;
    (void)request;
    return -EBUSY;
}

static uint64_t route_version(struct gb_backend *backend)
{
    (void)backend;
    return 2;
}

static void status(struct gb_backend *backend, struct gb_kv_status *out)
{
    *out = (struct gb_kv_status){
        .id = 1,
        .leader = 1,
        .role = GB_KV_LEADER,
        .ready = true,
        .route_version = route_version(backend),
        .members = {1, {{.id = 1, .voter = true, .grpc = "127.0.0.1:1"}}},
    };
}

static _Atomic uint64_t space_bytes;

void gb_kvmock_set_space(uint64_t bytes)
{
    space_bytes = bytes;
}

static bool has_space(struct gb_backend *backend, uint64_t bytes)
{
    (void)backend;
    return bytes <= space_bytes;
}

static void nothing(struct gb_backend *backend)
{
    (void)backend;
}

static void count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting)
{
    (void)backend;
    *active = 0;
    *waiting = 0;
}

static int create(struct gb_backend **out, void *arg, struct goblin *store, struct gb_log *log,
                  struct goblin_error *error)
{
    static const struct gb_replicated_ops replicated = {
        .transact = transact,
        .unwatch = unwatch,
        .admin = admin,
        .route_version = route_version,
        .has_space = has_space,
        .lend = lend,
        .take_back = take_back,
        .status = status,
        .drain = nothing,
        .stop = nothing,
        .reload = nothing,
    };
    static const struct gb_backend_ops ops = {
        .count_streams = count_streams, .destroy = nothing, .replicated = &replicated};
    static struct gb_backend backend = {.ops = &ops};
    (void)arg;
    (void)store;
    (void)log;
    (void)error;
    *out = &backend;
    return GOBLIN_OK;
}

void gb_kvmock_use(struct gb_serve *serve)
{
    static const struct gb_grpc_options options = {};
    space_bytes = UINT64_MAX;
    watch_count = 0;
    serve->options.threads = 1;
    serve->options.create_backend = create;
    serve->options.listen[0].protocol = &gb_grpc_protocol;
    serve->options.listen[0].options = &options;
}

/* ---- frames (RFC 9113, 4.1) ---------------------------------------------------------------- */

static bool send_all(int fd, const void *data, size_t len)
{
    return len == 0 || send(fd, data, len, MSG_NOSIGNAL) == (ssize_t)len;
}

bool gb_h2_send(int fd, const struct gb_h2_frame *frame)
{
    unsigned char head[9];
    gb_store_le32(head, __builtin_bswap32((uint32_t)frame->len << 8 | frame->type));
    head[4] = frame->flags;
    gb_store_le32(head + 5, __builtin_bswap32(frame->stream));
    return send_all(fd, head, sizeof(head)) && send_all(fd, frame->payload, frame->len);
}

bool gb_h2_greet(int fd)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    return send_all(fd, preface, sizeof(preface) - 1) &&
           gb_h2_send(fd, &(struct gb_h2_frame){.type = GB_H2_SETTINGS});
}

bool gb_h2_begin_call(int fd, uint32_t stream, const char *path)
{
    return gb_h2_begin_encoded_call(fd, stream, path, NULL);
}

bool gb_h2_begin_encoded_call(int fd, uint32_t stream, const char *path, const char *encoding)
{
    const char *const texts[] = {
        ":method",       "POST",  ":scheme", "http",         ":authority",
        "test",          ":path", path,      "content-type", "application/grpc",
        "grpc-encoding", encoding};
    size_t count = sizeof(texts) / sizeof(*texts) - (encoding == NULL ? 2 : 0);
    unsigned char block[512];
    size_t len = 0;
    for (size_t i = 0; i < count; i++) { /* RFC 7541, 6.2.2 */
        size_t text_len = strlen(texts[i]);
        if (i % 2 == 0) {
            block[len++] = 0;
        }
        block[len++] = (unsigned char)text_len;
        memcpy(block + len, texts[i], text_len);
        len += text_len;
    }
    return gb_h2_send(fd,
                      &(struct gb_h2_frame){GB_H2_HEADERS, GB_H2_END_HEADERS, stream, len, block});
}

static bool receive_all(int fd, unsigned char *to, size_t len)
{
    for (size_t got = 0; got < len;) {
        ssize_t n = recv(fd, to + got, len - got, 0);
        if (n == 0 || (n < 0 && errno != EINTR)) {
            return false;
        }
        got += n > 0 ? (size_t)n : 0;
    }
    return true;
}

bool gb_h2_receive(int fd, struct gb_h2_frame *frame)
{
    static unsigned char payload[GB_H2_PAYLOAD_MAX];
    unsigned char head[9];
    if (!receive_all(fd, head, sizeof(head))) {
        return false;
    }
    *frame = (struct gb_h2_frame){head[3], head[4], __builtin_bswap32(gb_load_le32(head + 5)),
                                  __builtin_bswap32(gb_load_le32(head)) >> 8, payload};
    return frame->len <= sizeof(payload) && receive_all(fd, payload, frame->len);
}
