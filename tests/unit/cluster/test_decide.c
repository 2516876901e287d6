/* What the leader decides, on three simulated nodes in a calm world. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "clustersim/world.h"

#define KEY   GOBLIN_LITERAL("key")
#define OTHER GOBLIN_LITERAL("other")

static int setup(void **state)
{
    static struct clustersim_result result;
    const struct clustersim_options options = {.seed = 1};
    result.why[0] = '\0';
    struct world *world = world_create(&options, &result, 3);
    for (unsigned i = 0; i < 3; i++) {
        machine_start(&world->machines[i]);
    }
    *state = world;
    return 0;
}

static int teardown(void **state)
{
    struct world *world = *state;
    bool held = world->result->why[0] == '\0';
    world_destroy(world);
    return held ? 0 : -1;
}

static void pass_time(struct world *world, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        world_step(world);
    }
}

static void begin(struct world *world, unsigned client, const struct gb_kv_request *request)
{
    struct client *own = &world->clients[client];
    gb_call_fini(&own->call);
    *own = (struct client){.answered = false};
    assert_int_equal(gb_kv_check(request), GOBLIN_OK);
    assert_int_equal(gb_call_init(&own->call, request), 0);
    gb_node_call(world->machines[0].node, &own->call);
}

static struct gb_kv_response await(struct world *world, unsigned client)
{
    struct gb_kv_response answer;
    while (!world->clients[client].answered) {
        world_step(world);
    }
    assert_int_equal(gb_call_decode_response(&answer,
                                             gb_codec_slice(&world->clients[client].call.response),
                                             &world->scratch),
                     0);
    return answer;
}

static struct gb_kv_response ask(struct world *world, const struct gb_kv_op *ops, size_t count)
{
    begin(world, 0, &(struct gb_kv_request){.ops = ops, .op_count = count});
    return await(world, 0);
}

static struct gb_kv_op put(struct goblin_slice key, struct goblin_slice value)
{
    return (struct gb_kv_op){.kind = GB_KV_PUT, .key = key, .value = value};
}

static struct gb_kv_op get(struct goblin_slice key)
{
    return (struct gb_kv_op){.kind = GB_KV_GET, .key = key, .options = GB_KV_WANT_VALUE};
}

static int result_of(struct world *world, struct gb_kv_op op)
{
    const struct gb_kv_response answer = ask(world, &op, 1);
    return answer.status == GOBLIN_OK ? answer.results[0].result : answer.status;
}

static void requests__see_what_is_decided_and_not_applied(void **state)
{
    struct world *world = *state;
    const struct gb_kv_op first = put(KEY, GOBLIN_LITERAL("one"));
    const struct gb_kv_op second[] = {
        {.kind = GB_KV_AMEND, .key = KEY, .options = GB_KV_SET_FLAGS, .flags = 5},
        get(KEY),
        {.kind = GB_KV_DELETE, .key = KEY},
        get(KEY),
    };
    begin(world, 1, &(struct gb_kv_request){.ops = &first, .op_count = 1});
    const struct gb_kv_response answer = ask(world, second, 4);
    assert_true(gb_codec_equal(answer.results[1].value, GOBLIN_LITERAL("one")));
    assert_int_equal(answer.results[1].info.flags, 5);
    assert_int_equal(answer.results[2].info.version, 1);
    assert_int_equal(answer.results[3].result, GOBLIN_MISS);
    assert_int_equal(answer.latest_version, 2);
}

static void error__takes_back_the_whole_request(void **state)
{
    struct world *world = *state;
    const struct gb_kv_op ops[] = {
        put(KEY, GOBLIN_LITERAL("10")),
        {.kind = GB_KV_TRANSFER, .key = KEY, .value = OTHER, .number = 11},
    };
    assert_int_equal(ask(world, ops, 2).status, -EINVAL);
    assert_int_equal(result_of(world, (struct gb_kv_op){.kind = GB_KV_DELETE, .key = KEY}),
                     GOBLIN_MISS);
    assert_int_equal(world->latest.state.version, 0);
}

static void quota__refuses_growth_but_not_deletes(void **state)
{
    static const char big[500000];
    struct world *world = *state;
    char name = 'a';
    const struct goblin_slice key = {&name, 1};
    while (result_of(world, put(key, (struct goblin_slice){big, sizeof(big)})) == GOBLIN_OK) {
        name++;
    }
    assert_int_equal(name - 'a', 8); /* of 4 MiB */
    assert_int_equal(result_of(world, put(key, (struct goblin_slice){big, sizeof(big)})), -ENOSPC);
    name = 'a';
    assert_int_equal(result_of(world, put(key, (struct goblin_slice){big, sizeof(big)})),
                     GOBLIN_OK);
    assert_int_equal(result_of(world, (struct gb_kv_op){.kind = GB_KV_DELETE, .key = key}),
                     GOBLIN_OK);
    assert_int_equal(result_of(world, put(KEY, (struct goblin_slice){big, sizeof(big)})),
                     GOBLIN_OK);
}

static void retry__gets_the_first_answer_and_an_older_serial_none(void **state)
{
    struct world *world = *state;
    struct gb_kv_op op = put(KEY, OTHER);
    op.condition = GOBLIN_IF_ABSENT;
    struct gb_kv_request request = {.ops = &op, .op_count = 1, .client = OTHER, .serial = 5};
    for (unsigned i = 0; i < 2; i++) {
        begin(world, 0, &request);
        assert_int_equal(await(world, 0).results[0].result, GOBLIN_OK);
    }
    request.serial = 6;
    begin(world, 0, &request);
    assert_int_equal(await(world, 0).results[0].result, GOBLIN_EXISTS);
    request.serial = 5;
    begin(world, 0, &request);
    assert_int_equal(await(world, 0).status, GB_KV_ESERIAL);
}

static void ttl__ends_by_cluster_time_and_is_swept(void **state)
{
    struct world *world = *state;
    struct gb_kv_op op = put(KEY, OTHER);
    op.options = GB_KV_STAMP | GB_KV_SET_TTL;
    op.ttl_ms = 1000;
    assert_int_equal(result_of(world, op), GOBLIN_OK);
    pass_time(world, 800);
    op.options = GB_KV_STAMP | GB_KV_RESTART_TTL;
    assert_int_equal(result_of(world, op), GOBLIN_OK);
    pass_time(world, 800);
    assert_int_equal(result_of(world, get(KEY)), GOBLIN_OK);
    pass_time(world, 300);
    assert_int_equal(result_of(world, get(KEY)), GOBLIN_MISS);
    assert_int_equal(world->latest.state.totals.keys, 0);
}

static void ttl__that_ends_while_all_are_down_is_not_served(void **state)
{
    struct world *world = *state;
    struct gb_kv_op op = put(KEY, OTHER);
    op.options = GB_KV_SET_TTL;
    op.ttl_ms = 60000;
    assert_int_equal(result_of(world, op), GOBLIN_OK);
    network_drop(world, 0); /* no message outlasts both ends of its connection */
    world->now_ms += 61000;
    for (unsigned i = 0; i < 3; i++) {
        machine_crash(&world->machines[i], true);
        machine_start(&world->machines[i]);
    }
    assert_int_equal(result_of(world, get(KEY)), GOBLIN_MISS);
}

static void longest_ttl__is_one_that_every_store_accepts(void **state)
{
    struct world *world = *state;
    struct gb_kv_op op = put(KEY, OTHER);
    op.options = GB_KV_SET_TTL;
    op.ttl_ms = (int64_t)GB_KV_TTL_MS_MAX;
    for (unsigned i = 0; i < 3; i++) {
        world->machines[i].wall_ahead_ms = INT64_MAX / 2;
    }
    assert_int_equal(result_of(world, op), GOBLIN_OK);
    assert_int_equal(result_of(world, get(KEY)), GOBLIN_OK);
}

#define IN_A_CLUSTER(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

static void put__may_keep_the_expiry_and_marks_of_a_later_update(void **state)
{
    struct world *world = *state;
    const struct gb_kv_op amend = {
        .kind = GB_KV_AMEND, .options = GB_KV_SET_TTL, .key = KEY, .ttl_ms = 100000, .marks = 2};
    struct gb_kv_op op = put(KEY, OTHER);
    assert_int_equal(result_of(world, op), GOBLIN_OK);
    assert_int_equal(result_of(world, amend), GOBLIN_OK);
    op.options = GB_KV_SET_TTL | GB_KV_KEEP_TTL | GB_KV_KEEP_MARKS;
    op.marks = 1;
    const struct gb_kv_response response = ask(world, &op, 1);
    assert_int_equal(response.results[0].info.marks, 3);
    assert_int_not_equal(response.results[0].info.expires_ms, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_A_CLUSTER(requests__see_what_is_decided_and_not_applied),
        IN_A_CLUSTER(put__may_keep_the_expiry_and_marks_of_a_later_update),
        IN_A_CLUSTER(error__takes_back_the_whole_request),
        IN_A_CLUSTER(quota__refuses_growth_but_not_deletes),
        IN_A_CLUSTER(retry__gets_the_first_answer_and_an_older_serial_none),
        IN_A_CLUSTER(ttl__ends_by_cluster_time_and_is_swept),
        IN_A_CLUSTER(ttl__that_ends_while_all_are_down_is_not_served),
        IN_A_CLUSTER(longest_ttl__is_one_that_every_store_accepts),
    };
    return cmocka_run_group_tests_name("decide", tests, NULL, NULL);
}
