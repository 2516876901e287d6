/* Fuzz: the framing of a connection between nodes, as it arrives in two pieces. */
#include <sys/socket.h>
#include <unistd.h>

#include "cluster/peer/link.h"
#include "fuzz/fuzz.h"

#define FRAME_MAX 1000u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int fds[2];
    struct gb_link link;
    struct gb_link_group group = {.body = NULL};
    struct goblin_slice frame;
    size = gb_min(size, 16384);
    GB_ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds) == 0);
    gb_link_open(&link, &group, fds[0], NULL, NULL);
    for (size_t at = 0, len = size / 2; len > 0; at += len, len = size - at) {
        GB_ASSERT(write(fds[1], data + at, len) == (ssize_t)len);
        gb_link_read(&link);
        while (gb_link_next_frame(&link, FRAME_MAX, &frame)) {
            GB_ASSERT(frame.len <= FRAME_MAX && link.in_at <= link.in.len);
        }
    }
    gb_link_close(&link);
    (void)close(fds[1]);
    return 0;
}
