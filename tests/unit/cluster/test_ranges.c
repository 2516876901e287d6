/* Range reads on a node that has given up its ordered keys. */
#include "clustersim/scene.h"
#include "engine/core/catalog/ordered.h"

static struct gb_kv_response read_all(struct scene *scene, struct machine *at)
{
    const struct gb_kv_range range = {.keys = {.limit = 10}, .max_bytes = GB_KV_RANGE_BYTES_MAX};
    return await(scene, begin(scene, at, (struct gb_kv_request){.range = &range}));
}

static void expect_range(struct scene *scene, struct machine *at, struct goblin_slice value)
{
    const struct gb_kv_response answer = read_all(scene, at);
    assert_int_equal(answer.status, GOBLIN_OK);
    assert_int_equal(answer.result_count, 1);
    assert_true(gb_codec_equal(gb_kv_range_key(answer.results), KEY));
    assert_true(gb_codec_equal(answer.results[0].value, value));
}

static void range__fails_whole_without_ordered_keys_while_writes_go_on(void **state)
{
    struct scene *scene = *state;
    expect_range(scene, scene->leader, OLD);
    scene->leader->unordered = true;
    assert_true(gb_ordered_drop(scene->leader->stores[GB_NODE_DATA]));
    const struct gb_kv_response answer = read_all(scene, scene->leader);
    assert_int_equal(answer.status, GOBLIN_EUNORDERED);
    assert_int_equal(answer.result_count, 0);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    expect_read(scene, begin_get(scene, scene->leader), NEW);
    expect_range(scene, scene->follower, NEW);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(range__fails_whole_without_ordered_keys_while_writes_go_on, of_three),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
