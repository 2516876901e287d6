/* The socket buffer limits of libcurl's connections. See origin_buffers.h. */
#include "server/origin/origin_buffers.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/buffer_limit.h"

/* libcurl gets this much even if the socket is full, so that it tries to send and then waits. */
#define SEND_MIN_BYTES 1024u
#define ALERT_BYTES    256u /* enough for the message that closes a TLS session */

struct gb_origin_buffers_entry {
    LIST_ENTRY(gb_origin_buffers_entry) link;
    struct gb_origin_buffers *buffers;
    struct gb_offloading_buffer_limit buffer_limit;
    uint64_t sent_bytes;
    uint64_t received_bytes;
};

static struct gb_origin_buffers_entry *find(const struct gb_origin_buffers *buffers, int fd)
{
    struct gb_origin_buffers_entry *entry =
        LIST_FIRST(&buffers->buckets[(unsigned)fd % GB_ORIGIN_BUFFERS_BUCKETS]);
    while (entry != NULL && entry->buffer_limit.socket.fd != fd) {
        entry = LIST_NEXT(entry, link);
    }
    return entry;
}

static void offload(struct gb_offloading_buffer_limit *buffer_limit, uint64_t len)
{
    struct gb_origin_buffers *buffers =
        GB_CONTAINER_OF(buffer_limit, struct gb_origin_buffers_entry, buffer_limit)->buffers;
    buffers->offload(buffers, buffer_limit->socket.fd, len);
}

/* Returns NULL if `fd` is negative or malloc fails. */
static struct gb_origin_buffers_entry *find_or_add(struct gb_origin_buffers *buffers, int fd)
{
    struct gb_origin_buffers_entry *entry = find(buffers, fd);
    if (entry != NULL || fd < 0) {
        return entry;
    }
    entry = calloc(1, sizeof(*entry));
    if (entry != NULL) {
        entry->buffers = buffers;
        entry->buffer_limit.socket =
            (struct gb_buffer_limit){.loop = buffers->loop,
                                     .fd = fd,
                                     .min_bytes = buffers->loop->limits->set.origin_socket_bytes,
                                     .out.total_bytes = &entry->sent_bytes,
                                     .in.total_bytes = &entry->received_bytes,
                                     .in.can_offload = true};
        entry->buffer_limit.offload = offload;
        gb_buffer_limit_begin_input(&entry->buffer_limit.socket);
        LIST_INSERT_HEAD(&buffers->buckets[(unsigned)fd % GB_ORIGIN_BUFFERS_BUCKETS], entry, link);
    }
    return entry;
}

/* A sender does not use a window below one packet until its next probe. After a long pause, that
 * comes later than the origin's timeout. The largest slot holds any packet. */
void gb_origin_buffers_limit_packets(const struct gb_origin_buffers *buffers, int fd)
{
    const uint32_t min_bytes = buffers->loop->limits->set.origin_socket_bytes;
    if (min_bytes < GB_LIMITS_SOCKET_BYTES) {
        /* The kernel refuses more than INT16_MAX. */
        const int bytes = (int)gb_min(min_bytes / GB_BUFFER_LIMIT_PACKETS, INT16_MAX);
        (void)setsockopt(fd, IPPROTO_TCP, TCP_MAXSEG, &bytes, sizeof(bytes));
    }
}

bool gb_origin_buffers_received(struct gb_origin_buffers *buffers, int fd, size_t len,
                                bool is_relayed)
{
    struct gb_origin_buffers_entry *entry = find_or_add(buffers, fd);
    if (entry == NULL) {
        return true;
    }
    entry->received_bytes += len;
    gb_buffer_limit_set_relayed(&entry->buffer_limit.socket, is_relayed);
    gb_buffer_limit_received(&entry->buffer_limit.socket);
    const uint64_t moving = entry->buffer_limit.socket.in.allocation.moving_bytes;
    return is_relayed || gb_socket_budget_may_relay(&buffers->loop->limits->sockets, moving);
}

void gb_origin_buffers_offloaded(struct gb_origin_buffers *buffers, int fd)
{
    struct gb_origin_buffers_entry *entry = find(buffers, fd);
    if (entry != NULL) {
        gb_buffer_limit_offloaded(&entry->buffer_limit.socket);
    }
}

void gb_origin_buffers_end_response(struct gb_origin_buffers *buffers, int fd)
{
    struct gb_origin_buffers_entry *entry = find(buffers, fd);
    if (entry != NULL) {
        gb_buffer_limit_set_relayed(&entry->buffer_limit.socket, false);
    }
}

size_t gb_origin_buffers_send(struct gb_origin_buffers *buffers, int fd, size_t len)
{
    struct gb_origin_buffers_entry *entry = find_or_add(buffers, fd);
    if (entry == NULL) {
        return (size_t)gb_min(len, buffers->loop->limits->set.origin_socket_bytes / 2);
    }
    const size_t min_len = (size_t)gb_min(len, SEND_MIN_BYTES);
    len = gb_buffer_limit_space(&entry->buffer_limit.socket, len);
    if (len < min_len) {
        gb_buffer_limit_wait(&entry->buffer_limit.socket);
        len = min_len;
    }
    entry->sent_bytes += len;
    return len;
}

void gb_origin_buffers_close(struct gb_origin_buffers *buffers, int fd)
{
    struct gb_origin_buffers_entry *entry = find(buffers, fd);
    if (entry != NULL) {
        gb_buffer_limit_discard(&entry->buffer_limit.socket, ALERT_BYTES);
        gb_buffer_limit_end_output(&entry->buffer_limit.socket);
        gb_buffer_limit_end_input(&entry->buffer_limit.socket);
        LIST_REMOVE(entry, link);
        free(entry);
    }
}
