/* Fuzz: no message of a peer trips an assertion of a leader or a follower, or keeps it from
 * restarting. Those of Raft itself are left out: libraft trusts its peers. The input is messages,
 * each behind a byte that picks the sender and receiver, and a byte of length. */
#include "clustersim/world.h"
#include "fuzz/fuzz.h"

static void pass_time(struct world *world, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        world_step(world);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct clustersim_options options = {.seed = 1};
    struct clustersim_result result = {.why = ""};
    struct world *world = world_create(&options, &result, 2);
    struct machine *machines = world->machines;
    struct gb_inbuf in = gb_codec_reader((struct goblin_slice){data, size});
    machine_start(&machines[0]);
    machine_start(&machines[1]);
    pass_time(world, 3 * WORLD_ELECTION_MS);
    while (in.left > 0 && !in.failed) {
        uint64_t pick = gb_codec_get(&in, 1);
        const struct goblin_slice bytes = gb_codec_get_raw(&in, gb_codec_get(&in, 1));
        const struct machine *peer = &machines[1 - pick % 2];
        const struct gb_sender from = {peer->id + pick / 4, peer->incarnation + pick / 2 % 2, 2, 0};
        if (bytes.len > 0 && *(const uint8_t *)bytes.data >= GB_MESSAGE_CONFIRM) {
            (void)gb_node_receive(machines[pick % 2].node, &from, bytes);
            pass_time(world, GB_NODE_TICK_MS);
        }
    }
    for (unsigned i = 0; i < 2; i++) {
        machine_crash(&machines[i], true);
        machine_start(&machines[i]);
        GB_ASSERT(machines[i].node != NULL);
    }
    world_destroy(world);
    return 0;
}
