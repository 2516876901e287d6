/* Fuzz: an HTTP connection gives the same statuses for the same bytes, whole and in pieces. The
 * server is read-only, so that no input changes the next; PROPFIND still takes bodies. */
#include <linux/sockios.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/rng.h"
#include "fuzz/fuzz.h"
#include "lib/serve.h"
#include "server/http/http.h"

enum { INPUT_MAX = 4096, PIECES = 8 };

/* A hash of the three digits after each "HTTP/1.1 ". */
struct statuses {
    size_t matched;
    uint64_t hash;
};

static void *server;

static void stop(void)
{
    (void)gb_serve_teardown(&server);
}

static int open_connection(void)
{
    static const struct gb_http_options options = {.read_only = true, .origins = "*"};
    if (server == NULL) {
        GB_ASSERT(gb_serve_setup(&server) == 0);
        struct gb_serve *serve = server;
        serve->options.threads = 1;
        serve->options.listen[0].protocol = &gb_http_protocol;
        serve->options.listen[0].options = &options;
        serve->options.listen[0].address = serve->unix_path;
        gb_serve_start(serve);
        GB_ASSERT(atexit(stop) == 0);
    }
    return gb_client_open(server);
}

static bool receive(int fd, struct statuses *seen, int flags)
{
    static const char prefix[] = "HTTP/1.1 ";
    const size_t prefix_len = sizeof(prefix) - 1;
    char bytes[INPUT_MAX];
    /* The teardown of a ring interrupts the thread that opened the store. */
    ssize_t len = TEMP_FAILURE_RETRY(recv(fd, bytes, sizeof(bytes), flags));
    for (ssize_t i = 0; i < len; i++) {
        if (seen->matched >= prefix_len) {
            seen->hash = gb_rng_mix(seen->hash + (unsigned char)bytes[i]);
            seen->matched = (seen->matched + 1) % (prefix_len + 3);
        } else {
            seen->matched = bytes[i] == prefix[seen->matched] ? seen->matched + 1 : bytes[i] == 'H';
        }
    }
    return len > 0;
}

/* With `rng`, sends each piece only once the server has read the one before. */
static uint64_t play(const uint8_t *data, size_t size, struct gb_rng *rng)
{
    struct statuses seen = {};
    int fd = open_connection();
    for (size_t at = 0, len = size; at < size; at += len) {
        if (rng != NULL) {
            len = gb_min(size - at, 1 + gb_rng_below(rng, 1 + 2 * size / PIECES));
        }
        (void)TEMP_FAILURE_RETRY(send(fd, data + at, len, MSG_NOSIGNAL));
        for (int unread = 0; rng != NULL && ioctl(fd, SIOCOUTQ, &unread) == 0 && unread > 0;) {
            (void)receive(fd, &seen, MSG_DONTWAIT);
            (void)sched_yield();
        }
    }
    (void)shutdown(fd, SHUT_WR);
    while (receive(fd, &seen, 0)) {
    }
    (void)close(fd);
    return seen.hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 1 && size <= INPUT_MAX) {
        struct gb_rng rng;
        gb_rng_init(&rng, data[0]);
        GB_ASSERT(play(data + 1, size - 1, NULL) == play(data + 1, size - 1, &rng));
    }
    return 0;
}
