/*
 * The router thread, which forwards IP packets between the TUN devices of the network namespaces. A
 * packet within a data centre is forwarded at once, and one between data centres is delayed. All
 * delays are equal, so a single FIFO queue is sorted by due time and keeps packets in order.
 */
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/clock.h"
#include "bench/cluster/wan.h"

#define QUEUE_BYTES           (256 * GB_MIB) /* further packets are dropped, as on a real link */
#define PACKETS_PER_ITERATION 32
#define IDLE_NS               100000000

struct packet {
    struct packet *next;
    int64_t due_ns;
    int device;
    size_t len;
    unsigned char bytes[];
};

struct packet_queue {
    struct packet *first;
    struct packet *last;
    size_t bytes;
};

static void deliver(int device, const void *bytes, size_t len)
{
    ssize_t written = write(device, bytes, len);
    (void)written; /* a packet that the device rejects is lost; TCP retransmits it */
}

/* Queues a packet with the fields of `head` and a copy of `bytes`. Drops the packet if the queue is
 * full or memory runs out. */
static void enqueue_packet(struct packet_queue *queue, const struct packet *head, const void *bytes)
{
    struct packet *packet = queue->bytes < QUEUE_BYTES ? malloc(sizeof(*packet) + head->len) : NULL;
    if (packet == NULL) {
        return;
    }
    *packet = *head;
    memcpy(packet->bytes, bytes, head->len);
    if (queue->first == NULL) {
        queue->first = packet;
    } else {
        queue->last->next = packet;
    }
    queue->last = packet;
    queue->bytes += head->len;
}

/* Reads up to PACKETS_PER_ITERATION packets from endpoint `from`, and delivers or queues each. */
static void route_packets(struct gb_wan *wan, struct packet_queue *queue, unsigned from)
{
    unsigned char bytes[GB_WAN_MTU];
    for (int i = 0; i < PACKETS_PER_ITERATION; i++) {
        const ssize_t len = read(wan->devices[from], bytes, sizeof(bytes));
        if (len <= 0) {
            break;
        }
        if (len < 20 || bytes[0] >> 4 != 4) {
            continue; /* not IPv4 */
        }
        /* Convert the destination address, big-endian at offset 16, to an endpoint number. */
        uint32_t to = __builtin_bswap32(gb_load_le32(bytes + 16)) - GB_WAN_NETWORK - 1;
        if (to >= wan->endpoints) {
            continue;
        }
        if (atomic_load_explicit(&wan->sites[from], memory_order_relaxed) ==
            atomic_load_explicit(&wan->sites[to], memory_order_relaxed)) {
            deliver(wan->devices[to], bytes, (size_t)len);
        } else {
            enqueue_packet(queue,
                           &(struct packet){.due_ns = gb_now_ns() + wan->delay_ns,
                                            .device = wan->devices[to],
                                            .len = (size_t)len},
                           bytes);
        }
    }
}

static void deliver_due(struct packet_queue *queue, int64_t now_ns)
{
    while (queue->first != NULL && queue->first->due_ns <= now_ns) {
        struct packet *packet = queue->first;
        deliver(packet->device, packet->bytes, packet->len);
        queue->first = packet->next;
        queue->bytes -= packet->len;
        free(packet);
    }
}

void *gb_wan_route(void *wan)
{
    struct gb_wan *network = wan;
    struct packet_queue queue = {};
    struct pollfd devices[GB_WAN_NODES_MAX + 1] = {};
    /* Reduce the timer slack to 1 microsecond, so that delays are accurate. */
    (void)prctl(PR_SET_TIMERSLACK, 1000UL);
    for (unsigned i = 0; i < network->endpoints; i++) {
        devices[i] = (struct pollfd){.fd = network->devices[i], .events = POLLIN};
    }
    while (!atomic_load_explicit(&network->stopping, memory_order_relaxed)) {
        int64_t wait_ns = queue.first != NULL ? queue.first->due_ns - gb_now_ns() : IDLE_NS;
        const struct timespec wait = {.tv_nsec = wait_ns > 0 ? wait_ns : 0};
        int ready = ppoll(devices, network->endpoints, &wait, NULL);
        for (unsigned i = 0; ready > 0 && i < network->endpoints; i++) {
            if (devices[i].revents != 0) {
                route_packets(network, &queue, i);
            }
        }
        deliver_due(&queue, gb_now_ns());
    }
    deliver_due(&queue, INT64_MAX);
    return NULL;
}
