/*
 * Emulates a network link (the "wire") with two anonymous network namespaces joined by a veth pair.
 * The client runs in one and the servers in the other. A token bucket limits the rate at which the
 * servers send. The bucket holds one frame and 1,514 bytes, and segmentation offload is off, so
 * little idle time can be saved up for a burst. Every frame costs a timer interrupt, so the CPU
 * time falls as the MTU grows.
 *
 * The link is set up with ip(8) and tc(8), which need root, or CAP_NET_ADMIN and CAP_SYS_ADMIN. A
 * namespace disappears with its last process and descriptor.
 */
#ifndef GB_BENCH_NET_WIRE_H
#define GB_BENCH_NET_WIRE_H

#include <stdint.h>

#include "goblin/error.h"

#define GB_NET_WIRE_CLIENT "10.234.5.1"
#define GB_NET_WIRE_SERVER "10.234.5.2"

/* Descriptors of network namespaces; -1: not open. */
struct gb_net_wire {
    int original; /* the namespace that the thread was in before */
    int client;
    int server;
};

/*
 * Creates the link and moves this thread into the client's namespace, which threads started later
 * inherit. After an error, the thread is in its original namespace and nothing needs to be closed.
 *
 * Errors: -EPERM; -ENOENT if ip or tc is not installed; -EIO if one of them fails. All are
 * explained in `error`.
 */
int gb_net_wire_open(struct gb_net_wire *wire, uint64_t rate_bps, unsigned mtu_bytes,
                     struct goblin_error *error);

/* Moves this thread back to its original namespace and closes the descriptors. */
void gb_net_wire_close(struct gb_net_wire *wire);

#endif
