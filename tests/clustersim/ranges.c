/* Some reads of the simulated clients are made as ranges. Their answers go to the same checks. */
#include <string.h>

#include "base/assert.h"
#include "clustersim/world.h"

void ranges_draft(const struct client *client, struct gb_kv_request *request,
                  struct ranges_draft *draft)
{
    if (client->serial % 2 == 0 || !gb_kv_is_read_only(request)) {
        return;
    }
    const struct goblin_slice key = request->ops[0].key;
    draft->range = (struct gb_kv_range){
        .keys = {.limit = GB_KV_ITEMS_MAX, .reverse = client->serial % 4 == 1},
        .max_bytes = GB_KV_RANGE_BYTES_MAX,
    };
    if (client->job == JOB_AUDIT) { /* the accounts */
        draft->range.keys.prefix = (struct goblin_slice){key.data, 1};
    } else { /* from the key to the next possible one */
        GB_ASSERT(key.len < sizeof(draft->end));
        memcpy(draft->end, key.data, key.len);
        draft->end[key.len] = '\0';
        draft->range.keys.from = key;
        draft->range.keys.to = (struct goblin_slice){draft->end, key.len + 1};
    }
    request->range = &draft->range;
    request->op_count = 0;
}

void ranges_take_answer(struct world *world, const struct client *client,
                        struct gb_kv_response *answer)
{
    static const struct gb_kv_result miss = {.result = GOBLIN_MISS, .value = {"", 0}};
    if (gb_kv_range_continuation(answer).len > 0 ||
        (client->job != JOB_AUDIT && answer->result_count > 1)) {
        world_fail(world, "a range has keys outside its bounds");
    }
    for (size_t i = 0; i < answer->result_count; i++) {
        if (answer->results[i].skipped &&
            (client->job != JOB_KEY || !damage_has_hit(world, client->key))) {
            world_fail(world, "a range leaves out a value that is not damaged");
        }
    }
    if (answer->result_count == 0) {
        answer->results = &miss;
        answer->result_count = 1;
    }
    world->result->ranges++;
}
