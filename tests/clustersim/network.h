/*
 * The network of the cluster simulator, which runs several Goblin nodes in one thread with
 * simulated time.
 *
 * A *world* is one simulated cluster, and a *machine* is the host of one node. Each message becomes
 * a packet in a queue that is sorted by time of arrival. Each ordered pair of machines has a link
 * with its own speed and delay. While the simulator injects faults (world->rough), links can also
 * be cut, and packets lost, repeated or delayed at random. Parameters named `to` are node ids.
 */
#ifndef GB_CLUSTERSIM_NETWORK_H
#define GB_CLUSTERSIM_NETWORK_H

#include "cluster/node/node.h"

struct machine;
struct world;

struct link {
    bool cut;
    int64_t bytes_per_ms; /* 0: no limit */
    int64_t delay_ms;     /* added to every packet, as by a long distance */
    int64_t sent_until;   /* when the link is idle again, as milliseconds times bytes_per_ms */
    uint64_t entry_bytes; /* the bytes of Raft log entries that were sent over it */
};

struct packet {
    struct packet *next;
    int64_t at_ms; /* when it arrives */
    struct gb_sender from;
    uint64_t to;
    size_t len;
    unsigned char bytes[];
};

bool network_is_connected(const struct machine *from, uint64_t to);
/* Returns whether the link to `to` has so little queued that the sender may add bulk data. */
bool network_has_room(const struct machine *from, uint64_t to);
/* Chooses new random cuts, speeds and delays for all links, and a new rate of packet loss. */
void network_draw(struct world *world);
/* Introduces a machine that has just started and each running node to one another. */
void network_greet(struct machine *machine);
void network_send(const struct machine *from, uint64_t to, struct goblin_slice header,
                  struct goblin_slice body);
/* Drops the queued packets for node `to`, or all packets if `to` is 0. */
void network_drop(struct world *world, uint64_t to);
/* Hands each packet that is due to its node. Packets for a paused machine stay in the queue. */
void network_deliver(struct world *world);

#endif
