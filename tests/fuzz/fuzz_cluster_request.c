/* Fuzz: no request, however odd, ends a node or keeps it from restarting. The input is requests,
 * each behind two bytes of length. */
#include "clustersim/world.h"
#include "fuzz/fuzz.h"

static void ask(struct world *world, const struct gb_kv_request *request)
{
    struct client *client = &world->clients[0];
    gb_call_fini(&client->call);
    *client = (struct client){.answered = false};
    GB_ASSERT(gb_call_init(&client->call, request) == 0);
    gb_node_call(world->machines[0].node, &client->call);
    while (!client->answered) {
        world_step(world);
    }
    GB_ASSERT(world->result->why[0] == '\0' && gb_call_status(&client->call) != GB_KV_EUNAVAILABLE);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct clustersim_options options = {.seed = 1};
    struct clustersim_result result = {.why = ""};
    struct world *world = world_create(&options, &result, 1);
    struct gb_inbuf in = gb_codec_reader((struct goblin_slice){data, size});
    machine_start(&world->machines[0]);
    while (in.left > 0 && !in.failed) {
        struct gb_kv_request request;
        struct gb_kv_range range;
        const struct goblin_slice bytes = gb_codec_get_raw(&in, gb_codec_get(&in, 2));
        if (gb_call_decode(&request, bytes, &world->scratch) == 0) {
            ask(world, &request);
        } else if (gb_call_decode_range(&range, bytes) == 0) {
            ask(world, &(struct gb_kv_request){.range = &range});
        }
    }
    machine_crash(&world->machines[0], true);
    machine_start(&world->machines[0]);
    ask(world, &(struct gb_kv_request){.op_count = 0});
    world_destroy(world);
    return 0;
}
