/* The simulated network: links that lose, repeat and delay in the rough time, and have a speed. */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "clustersim/world.h"

#define ROOM_BYTES 8192 /* on their way, up to which a link takes bulk */

static unsigned place_of(const struct machine *machine)
{
    return (unsigned)(machine - machine->world->machines);
}

static struct link *link_of(const struct machine *from, const struct machine *to)
{
    return &from->world->links[place_of(from)][place_of(to)];
}

static struct gb_sender sender_of(const struct machine *machine)
{
    uint32_t election_ms =
        machine->node != NULL ? machine->node->options.election_ms : machine->election_ms;
    return (struct gb_sender){machine->id, machine->incarnation, GB_MESSAGE_FORMAT, election_ms};
}

bool network_is_connected(const struct machine *from, uint64_t to)
{
    const struct machine *target = world_machine(from->world, to);
    return target == NULL ? !from->world->rough : target->node != NULL || target->scripted;
}

bool network_has_room(const struct machine *from, uint64_t to)
{
    const struct machine *target = world_machine(from->world, to);
    if (target == NULL) {
        return true;
    }
    const struct link *link = link_of(from, target);
    return link->bytes_per_ms == 0 ||
           link->sent_until - from->world->now_ms * link->bytes_per_ms < ROOM_BYTES;
}

void network_draw(struct world *world)
{
    uint64_t percent = world_one_in(world, 2) ? 0 : world_below(world, 50);
    uint64_t alone = world_one_in(world, 3) ? world_below(world, WORLD_MACHINES) : WORLD_MACHINES;
    bool slow = world_one_in(world, 4);
    world->loss_permille = world_one_in(world, 2) ? 0 : (unsigned)world_below(world, 100);
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        for (unsigned j = 0; j < WORLD_MACHINES; j++) {
            struct link *link = &world->links[i][j];
            link->cut = world_below(world, 100) < percent || i == alone || j == alone;
            link->bytes_per_ms = slow && world_one_in(world, 3) ? 100 << world_below(world, 5) : 0;
            link->delay_ms = slow && world_one_in(world, 3) ? 10 << world_below(world, 4) : 0;
            link->sent_until = 0;
        }
    }
    world_trace(world, "network: %llu %% cut, machine %llu alone, loss %u permille, slow %d",
                (unsigned long long)percent, (unsigned long long)alone, world->loss_permille, slow);
}

void network_greet(struct machine *machine)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        struct machine *other = &machine->world->machines[i];
        if (other != machine && other->node != NULL && other->up_at_ms <= other->world->now_ms) {
            const struct gb_sender theirs = sender_of(other);
            const struct gb_sender ours = sender_of(machine);
            (void)gb_node_on_greeting(machine->node, &theirs);
            (void)gb_node_on_greeting(other->node, &ours);
        }
    }
}

/* ---- packets ------------------------------------------------------------------------------- */

static int64_t draw_delay_ms(struct world *world, struct link *link, size_t bytes)
{
    int64_t queued_ms = link->delay_ms;
    if (link->bytes_per_ms != 0) {
        int64_t now = world->now_ms * link->bytes_per_ms;
        link->sent_until = (link->sent_until > now ? link->sent_until : now) + (int64_t)bytes;
        queued_ms += (link->sent_until - now) / link->bytes_per_ms;
    }
    if (!world->rough) {
        return 1 + queued_ms;
    }
    uint64_t most_ms = world_one_in(world, 60) ? 3 * WORLD_ELECTION_MS : 4;
    return 1 + queued_ms + (int64_t)world_below(world, most_ms);
}

static void enqueue(struct world *world, struct packet *packet)
{
    struct packet **link = &world->packets;
    while (*link != NULL && (*link)->at_ms <= packet->at_ms) {
        link = &(*link)->next;
    }
    packet->next = *link;
    *link = packet;
}

void network_send(const struct machine *from, uint64_t to, struct goblin_slice header,
                  struct goblin_slice body)
{
    struct world *world = from->world;
    const struct machine *target = world_machine(world, to);
    unsigned type = *(const unsigned char *)header.data;
    if (target == NULL) {
        return;
    }
    struct link *link = link_of(from, target);
    unsigned copies = 1;
    if (world->rough) {
        bool lost = link->cut || world_below(world, 1000) < world->loss_permille;
        if (lost) {
            copies = 0;
        } else if (type != GB_MESSAGE_FORWARD && world_one_in(world, 30)) {
            copies = 2;
        }
    }
    link->entry_bytes += type == GB_MESSAGE_APPEND ? body.len : 0;
    if (type == GB_MESSAGE_APPEND && body.len > 0 &&
        gb_load_le64((const char *)header.data + 10) + 1 < from->node->journal.first) {
        world->result->archived_appends++;
    }
    for (; copies > 0; copies--) {
        size_t len = header.len + body.len;
        struct packet *packet = malloc(sizeof(*packet) + len);
        GB_ASSERT(packet != NULL);
        *packet = (struct packet){.at_ms = world->now_ms + draw_delay_ms(world, link, len),
                                  .from = sender_of(from),
                                  .to = to,
                                  .len = len};
        memcpy(packet->bytes, header.data, header.len);
        if (body.len > 0) {
            memcpy(packet->bytes + header.len, body.data, body.len);
        }
        enqueue(world, packet);
    }
}

void network_drop(struct world *world, uint64_t to)
{
    for (struct packet **link = &world->packets; *link != NULL;) {
        struct packet *packet = *link;
        if (to == 0 || packet->to == to) {
            *link = packet->next;
            free(packet);
        } else {
            link = &packet->next;
        }
    }
}

/* What is sent to a paused machine waits for it. */
void network_deliver(struct world *world)
{
    struct packet **link = &world->packets;
    while (*link != NULL && (*link)->at_ms <= world->now_ms) {
        struct packet *packet = *link;
        struct machine *machine = world_machine(world, packet->to);
        bool up = machine != NULL && machine->node != NULL;
        if (up && machine->up_at_ms > world->now_ms) {
            link = &packet->next;
            continue;
        }
        *link = packet->next;
        if (up) {
            machine_set_time(machine);
            machine->has_events = true;
            machine->heard_ms = world->now_ms;
            if (!gb_node_receive(machine->node, &packet->from,
                                 (struct goblin_slice){packet->bytes, packet->len})) {
                world_fail(world, "a message of type %u is malformed", packet->bytes[0]);
            }
        }
        free(packet);
    }
}
