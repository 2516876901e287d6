/*
 * Fuzz: what the C client makes of a server's bytes. The first byte chooses a call; the rest is its
 * response message (bits 7-6 of that byte: 0, 1), the stream's bytes (2), or HTTP/2 frames (3).
 */
#include <netinet/in.h>
#include <stdio.h>
#include <sys/socket.h>

#include "base/utf8.h"
#include "client/client.h"
#include "client/connection.h"
#include "fuzz/fuzz.h"
#include "generated/goblin_coordination.pb-c.h"

/* A port of ours on which nothing listens: the bytes are fed in directly. */
static const char *address(void)
{
    static char text[32];
    if (text[0] == '\0') {
        struct sockaddr_in bound = {.sin_family = AF_INET,
                                    .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
        socklen_t len = sizeof(bound);
        int fd = socket(AF_INET, SOCK_STREAM, 0);
        GB_ASSERT(bind(fd, (struct sockaddr *)&bound, len) == 0 &&
                  getsockname(fd, (struct sockaddr *)&bound, &len) == 0);
        (void)snprintf(text, sizeof(text), "127.0.0.1:%u", ntohs(bound.sin_port));
    }
    return text;
}

static void on_answer(void *arg, const struct goblin_client_answer *answer)
{
    (void)arg;
    for (size_t i = 0; i < answer->result_count; i++) {
        (void)gb_utf8_is_valid(answer->results[i]->value.data, answer->results[i]->value.len);
    }
}

static void on_event(void *arg, const struct goblin_client_event *event)
{
    (void)arg;
    (void)gb_utf8_is_valid(event->value.data, event->value.len);
}

static void on_blocking(struct gb_client_call *call, int status,
                        struct gb_client_response *response)
{
    struct goblin_client_page *page = NULL;
    if (status != GOBLIN_OK) {
        return;
    }
    if (call->response_type == &goblin__v1__renew_response__descriptor) {
        (void)gb_renew_decode(response, 1);
    } else if (gb_range_decode(&page, response) == GOBLIN_OK) {
        for (size_t i = 0; i < page->entry_count; i++) {
            (void)gb_utf8_is_valid(page->entries[i]->value.data, page->entries[i]->value.len);
        }
    }
    goblin_client_answer_free(&response->answer);
}

/* The call of a range read or a renewal, without the wait. */
static void start_blocking(struct goblin_client *client, bool range)
{
    static const unsigned char empty[GB_RPC_PREFIX_BYTES];
    static struct gb_client_call call;
    call = (struct gb_client_call){
        .attempt = {.path = "/", .request = {empty, sizeof(empty)}},
        .response_type = range ? &goblin__v1__range_response__descriptor
                               : &goblin__v1__renew_response__descriptor,
        .done = on_blocking,
    };
    GB_ASSERT(gb_retry_start(client, &call) == GOBLIN_OK);
}

static void start_call(struct goblin_client *client, unsigned kind)
{
    const struct goblin_client_op ops[] = {
        {.kind = GOBLIN_CLIENT_GET, .key = {"k", 1}},
        {.kind = GOBLIN_CLIENT_PUT, .key = {"k", 1}},
        {.kind = GOBLIN_CLIENT_DELETE, .key = {"k", 1}},
    };
    const struct goblin_client_request request = {.ops = &ops[kind % 3],
                                                  .op_count = kind == 3 ? 3 : 1};
    struct goblin_client_watch *watch = NULL;
    if (kind == 5) {
        (void)gb_nodes_choose(client, false); /* asks for the route */
        return;
    }
    client->next_route_ms = INT64_MAX;
    if (kind == 6) {
        const struct goblin_client_prefix all = {};
        GB_ASSERT(goblin_client_watch_prefix(&watch, client, &all, on_event, NULL) == GOBLIN_OK);
        return;
    }
    if (kind > 6) {
        start_blocking(client, kind == 7);
        return;
    }
    if (kind == 4) {
        GB_ASSERT(goblin_client_watch(&watch, client, &ops[0].key, 1, on_event, NULL) == GOBLIN_OK);
    } else {
        GB_ASSERT(goblin_client_submit(client, &request, on_answer, NULL) == GOBLIN_OK);
    }
}

static void feed_frame(struct gb_connection *connection, uint8_t type, uint8_t flags,
                       const void *payload, size_t len)
{
    const unsigned char head[] = {0, (uint8_t)(len >> 8),     (uint8_t)len, type, flags, 0, 0,
                                  0, type != NGHTTP2_SETTINGS};
    if (gb_connection_feed(connection, head, sizeof(head))) {
        (void)gb_connection_feed(connection, payload, len);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct goblin_client *client = NULL;
    if (size == 0 || size > 16384) {
        return 0;
    }
    GB_ASSERT(goblin_client_open(&client, &(struct goblin_client_options){.servers = address()},
                                 NULL) == GOBLIN_OK);
    start_call(client, (data[0] & 63u) % 9);
    struct gb_connection *connection = client->channels[0].connections;
    const unsigned char prefix[] = {0, 0, 0, (uint8_t)((size - 1) >> 8), (uint8_t)(size - 1)};
    const uint8_t *unsent = NULL;
    GB_ASSERT(connection != NULL);
    while (nghttp2_session_mem_send(connection->h2, &unsent) > 0) {
    }
    feed_frame(connection, NGHTTP2_SETTINGS, 0, "", 0);
    feed_frame(connection, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, "\x88", 1); /* :status 200 */
    if (data[0] >> 6 < 2) {
        feed_frame(connection, NGHTTP2_DATA, 0, prefix, sizeof(prefix));
    }
    if (data[0] >> 6 < 3) {
        feed_frame(connection, NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, data + 1, size - 1);
    } else {
        (void)gb_connection_feed(connection, data + 1, size - 1);
    }
    goblin_client_close(client);
    return 0;
}
