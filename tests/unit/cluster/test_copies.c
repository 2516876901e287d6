/* An interrupted copy continues where it was, and ends with the right bytes. */
#include <stdio.h>
#include <string.h>

#include "clustersim/scene.h"

#define KEYS        800u
#define VALUE_BYTES 500u
#define DATA_BYTES  ((uint64_t)KEYS * (VALUE_BYTES + 34))

/* Every byte of a key's value; 0: the key is absent. */
static unsigned char model[KEYS];

static struct goblin_slice key_of(char key[16], unsigned number)
{
    return (struct goblin_slice){key, (size_t)snprintf(key, 16, "n%u", number)};
}

static void set_key(struct scene *scene, unsigned number, unsigned char fill)
{
    char key[16];
    unsigned char value[VALUE_BYTES];
    const struct gb_kv_op op = {
        .kind = fill != 0 ? GB_KV_PUT : GB_KV_DELETE,
        .key = key_of(key, number),
        .value = {memset(value, fill, sizeof(value)), fill ? VALUE_BYTES : 0}};
    model[number] = fill;
    (void)expect_ok(scene,
                    begin(scene, scene->other, (struct gb_kv_request){.ops = &op, .op_count = 1}));
}

static void change_keys(struct scene *scene, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        set_key(scene, (unsigned)world_below(scene->world, KEYS), (unsigned char)(i % 4));
    }
}

static void begin_copy(struct scene *scene)
{
    (void)expect_ok(scene,
                    begin_admin(scene, scene->follower, GB_KV_ADMIN_SNAPSHOT, scene->follower));
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
}

static int three_quarters_copied(void **state)
{
    (void)of_three_cold(state);
    struct scene *scene = *state;
    for (unsigned i = 0; i < KEYS; i++) {
        set_key(scene, i, 9);
    }
    begin_copy(scene);
    while (scene->follower->node->copy_in.saved.sections < GB_MESSAGE_SECTIONS / 4 * 3) {
        assert_false(scene->follower->node->ready);
        change_keys(scene, 2);
    }
    scene->follower->node->counts.copy_received_bytes = 0;
    return 0;
}

/* Expects the follower to get the model's data for this share of a whole copy. */
static void expect_rest(struct scene *scene, uint64_t min_percent, uint64_t max_percent)
{
    struct gb_node *node = scene->follower->node;
    expect_read(scene, begin_get(scene, scene->follower), OLD);
    assert_int_equal(node->counts.copies, 1);
    assert_in_range(node->counts.copy_received_bytes * 100 / DATA_BYTES, min_percent, max_percent);
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        struct gb_effect object;
        int rc = gb_data_read(&node->data, key_of(key, i), true, &object);
        assert_int_equal(rc == GOBLIN_OK ? *(const unsigned char *)object.value.data : 0, model[i]);
    }
}

static void copy__continues_after_a_power_failure_of_its_receiver(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->follower, true);
    change_keys(scene, 40);
    machine_start(scene->follower);
    expect_rest(scene, 10, 45);
}

static void copy__continues_from_a_new_leader(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_TRANSFER, scene->other));
    change_keys(scene, 40);
    expect_rest(scene, 10, 45);
    assert_true(scene->other->node->counts.copy_sent_bytes > 0);
}

static void copy__continues_after_all_nodes_have_restarted(void **state)
{
    struct scene *scene = *state;
    restart(scene->leader);
    restart(scene->other);
    restart(scene->follower);
    expect_rest(scene, 10, 45);
}

/* The leader's next snapshot is beyond the copy. */
static void copy__continues_if_its_receiver_stops_before_the_snapshot(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ALL);
    change_keys(scene, 400);
    lose(scene, scene->follower, 0);
    while (!scene->follower->node->copy_in.complete) {
        step(scene);
    }
    lose(scene, scene->follower, ALL);
    change_keys(scene, 80);
    assert_int_equal(scene->follower->node->counts.copies, 1);
    restart(scene->follower);
    lose(scene, scene->follower, 0);
    expect_rest(scene, 1, 25);
}

static void copy__starts_again_if_the_log_no_longer_reaches_it(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->follower, true);
    change_keys(scene, 400);
    machine_start(scene->follower);
    expect_rest(scene, 75, 100);
}

static void copy__starts_again_if_the_data_was_deleted(void **state)
{
    struct scene *scene = *state;
    assert_int_equal(goblin_clear(scene->follower->stores[GB_NODE_DATA]), GOBLIN_OK);
    restart(scene->follower);
    expect_rest(scene, 75, 100);
}

static void copy__passes_a_long_value_that_is_put_again_and_again(void **state)
{
    struct scene *scene = *state;
    static unsigned char value[100000];
    (void)expect_ok(scene,
                    begin_put(scene, scene->leader, (struct goblin_slice){value, sizeof(value)}));
    begin_copy(scene);
    while (scene->follower->node->counts.copies == 0) {
        assert_true(value[0] < 20);
        memset(value, value[0] + 1, sizeof(value));
        (void)expect_ok(
            scene, begin_put(scene, scene->leader, (struct goblin_slice){value, sizeof(value)}));
    }
    expect_read(scene, begin_get(scene, scene->follower),
                (struct goblin_slice){value, sizeof(value)});
}

/* The walk passes empty sections before its first read fails. */
static void copy__has_the_keys_that_are_put_before_its_first_chunk(void **state)
{
    struct scene *scene = *state;
    struct gb_node *leader = scene->leader->node;
    memset(model, 0, sizeof(model));
    assert_int_equal(goblin_sync(scene->leader->stores[GB_NODE_DATA]), GOBLIN_OK);
    begin_copy(scene);
    outages_set(scene->leader, 1u << SIMDISK_READ, -EIO);
    while (leader->copy_out.paused_until_ms == 0) {
        step(scene);
    }
    assert_int_equal(leader->copy_out.sent, 0);
    assert_int_equal(leader->copy_export.walk.section, 0);
    outages_set(scene->leader, 0, 0);
    change_keys(scene, 40);
    expect_rest(scene, 0, 10);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(copy__continues_after_a_power_failure_of_its_receiver, three_quarters_copied),
        TEST(copy__continues_from_a_new_leader, three_quarters_copied),
        TEST(copy__continues_after_all_nodes_have_restarted, three_quarters_copied),
        TEST(copy__continues_if_its_receiver_stops_before_the_snapshot, three_quarters_copied),
        TEST(copy__starts_again_if_the_log_no_longer_reaches_it, three_quarters_copied),
        TEST(copy__starts_again_if_the_data_was_deleted, three_quarters_copied),
        TEST(copy__passes_a_long_value_that_is_put_again_and_again, of_three),
        TEST(copy__has_the_keys_that_are_put_before_its_first_chunk, of_three_cold),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
