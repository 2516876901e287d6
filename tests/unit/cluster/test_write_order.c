/* The order and the versions of one client's writes. */
#include "clustersim/scene.h"

static struct gb_kv_op next_write(enum gb_kv_op_kind kind, struct goblin_slice value)
{
    return (struct gb_kv_op){.kind = kind, .options = GB_KV_NEXT_WRITE, .key = KEY, .value = value};
}

static struct gb_kv_response write_batch(struct scene *scene)
{
    /* The append accepts no old bytes, so the leader declines it. */
    const struct gb_kv_op ops[] = {next_write(GB_KV_PUT, OLD), next_write(GB_KV_PUT, NEW),
                                   next_write(GB_KV_APPEND, NEW), next_write(GB_KV_PUT, OLD)};
    const struct gb_kv_request request = {.ops = ops, .op_count = 4};
    return await(scene, begin(scene, scene->follower, request));
}

static void batch__has_a_version_for_each_write_and_ends_at_a_declined_edit(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_response response = write_batch(scene);
    assert_int_equal(response.result_count, 3);
    assert_true(response.results[0].info.version < response.results[1].info.version);
    assert_true(response.results[1].info.version <= response.latest_version);
    assert_int_equal(response.results[2].result, GOBLIN_EXISTS);
    expect_read(scene, begin_get(scene, scene->other), NEW);
}

static void forwarded_write__takes_no_effect_in_a_later_term(void **state)
{
    struct scene *scene = *state;
    struct client *late = begin_put(scene, scene->follower, OLD);
    (void)gb_node_tick(scene->follower->node);
    struct packet *delayed = scene->world->packets;
    while (delayed->bytes[0] != GB_MESSAGE_FORWARD) {
        delayed = delayed->next;
    }
    delayed->at_ms = INT64_MAX;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_TRANSFER, scene->other));
    assert_int_equal(await(scene, late).status, GB_KV_EUNKNOWN);
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
    (void)expect_ok(scene, begin_admin(scene, scene->other, GB_KV_ADMIN_TRANSFER, scene->leader));
    delayed->at_ms = scene->world->now_ms;
    pass_time(scene, WORLD_ELECTION_MS);
    expect_read(scene, begin_get(scene, scene->leader), NEW);
}

static void short_forwarded_write__passes_when_long_ones_fill_the_window(void **state)
{
    struct scene *scene = *state;
    struct gb_node *leader = scene->leader->node;
    leader->remote_bytes += 4 * leader->options.window_bytes;
    int status = await(scene, begin_put(scene, scene->follower, NEW)).status;
    leader->remote_bytes -= 4 * leader->options.window_bytes;
    assert_int_equal(status, GOBLIN_OK);
}

static void forwarded_write__waits_while_its_response_could_not_be_sent(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_put(scene, scene->leader, OLD));
    scene->leader->backlogged = true;
    struct client *forwarded = begin_put(scene, scene->follower, NEW);
    pass_time(scene, WORLD_ELECTION_MS / 2);
    expect_read(scene, begin_get(scene, scene->leader), OLD);
    scene->leader->backlogged = false;
    (void)expect_ok(scene, forwarded);
    expect_read(scene, begin_get(scene, scene->leader), NEW);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(batch__has_a_version_for_each_write_and_ends_at_a_declined_edit, of_three),
        TEST(forwarded_write__takes_no_effect_in_a_later_term, of_three),
        TEST(forwarded_write__waits_while_its_response_could_not_be_sent, of_three),
        TEST(short_forwarded_write__passes_when_long_ones_fill_the_window, of_three),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
