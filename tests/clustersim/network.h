/* The simulated network between the machines of a world. */
#ifndef GB_CLUSTERSIM_NETWORK_H
#define GB_CLUSTERSIM_NETWORK_H

#include "cluster/node/node.h"

struct machine;
struct world;

struct link {
    bool cut;
    int64_t bytes_per_ms; /* 0: no limit */
    int64_t delay_ms;     /* that its length adds to each packet */
    int64_t sent_until;   /* when it is free again, in bytes since the start of time */
    uint64_t entry_bytes; /* that it has carried */
};

struct packet {
    struct packet *next;
    int64_t at_ms;
    struct gb_sender from;
    uint64_t to;
    size_t len;
    unsigned char bytes[];
};

bool network_is_connected(const struct machine *from, uint64_t to);
bool network_has_room(const struct machine *from, uint64_t to);
void network_draw(struct world *world);
/* The machine has started. */
void network_greet(struct machine *machine);
void network_send(const struct machine *from, uint64_t to, struct goblin_slice header,
                  struct goblin_slice body);
/* What is on its way to a machine is lost; 0: to any. */
void network_drop(struct world *world, uint64_t to);
void network_deliver(struct world *world);

#endif
