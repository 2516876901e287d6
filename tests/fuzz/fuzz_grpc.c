/*
 * Fuzz: the gRPC server over a mock backend. The first byte chooses a method, and the rest is:
 *
 *     bits 7-6 of that byte   0, 1: one protobuf message
 *                             2:    the stream's bytes, prefixes included
 *                             3:    HTTP/2 frames that follow the call's headers
 */
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/utf8.h"
#include "fuzz/fuzz.h"
#include "lib/kvmock.h"
#include "rpc/message.h"

static const char *const paths[] = {
    "/goblin.proto.KVStore/Connect",
    "/goblin.proto.KVStore/Put",
    "/goblin.proto.KVStore/Get",
    "/goblin.proto.KVStore/Delete",
    "/goblin.proto.KVStore/GenerateKV",
    "/goblin.proto.KVStore/ExeBatch",
    "/goblin.proto.KVStore/Transaction",
    "/goblin.proto.KVStore/Watch",
    "/goblin.proto.KVManager/Router",
    "/gringofts.app.protos.AppNetAdmin/TruncatePrefix",
    "/grpc.health.v1.Health/Check",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/goblin.v1.Coordination/Range",
    "/goblin.v1.Coordination/WatchPrefix",
    "/goblin.v1.Coordination/Renew",
};

static void *server;

static void stop(void)
{
    (void)gb_serve_teardown(&server);
}

static int open_connection(void)
{
    if (server == NULL) {
        GB_ASSERT(gb_serve_setup(&server) == 0);
        struct gb_serve *serve = server;
        gb_kvmock_use(serve);
        serve->options.listen[0].address = serve->unix_path;
        gb_serve_start(serve);
        GB_ASSERT(atexit(stop) == 0);
    }
    return gb_client_open(server);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0 || size > GB_H2_PAYLOAD_MAX) {
        return 0;
    }
    const struct goblin_slice rest = {data + 1, size - 1};
    GB_ASSERT(gb_rpc_parse_timeout_ms(rest) >= -1);
    (void)gb_utf8_is_valid(rest.data, rest.len);

    unsigned mode = data[0] >> 6;
    const unsigned char prefix[] = {0, 0, 0, (uint8_t)(rest.len >> 8), (uint8_t)rest.len};
    int fd = open_connection();
    const char *path = paths[(data[0] & 63u) % (sizeof(paths) / sizeof(*paths))];
    GB_ASSERT(gb_h2_greet(fd) && gb_h2_begin_encoded_call(fd, 1, path, "gzip"));
    if (mode < 2) {
        (void)gb_h2_send(fd, &(struct gb_h2_frame){GB_H2_DATA, 0, 1, sizeof(prefix), prefix});
    }
    if (mode < 3) {
        (void)gb_h2_send(
            fd, &(struct gb_h2_frame){GB_H2_DATA, GB_H2_END_STREAM, 1, rest.len, rest.data});
    } else {
        (void)send(fd, rest.data, rest.len, MSG_NOSIGNAL);
    }
    (void)shutdown(fd, SHUT_WR);
    struct gb_h2_frame frame;
    while (gb_h2_receive(fd, &frame)) {
    }
    (void)close(fd);
    return 0;
}
