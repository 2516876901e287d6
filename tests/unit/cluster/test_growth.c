/* The quota of a simulated cluster rises when, and only when, every member can hold more. */
#include "clustersim/scene.h"

#define SETTLE_MS (10 * WORLD_ELECTION_MS)

static const struct gb_quota first = {4096, 4u << 20};
static const struct gb_quota larger = {8192, 6u << 20};

static void resize(struct scene *scene, struct machine *machine, struct gb_quota capacity)
{
    machine->resized = capacity;
    restart(machine);
    pass_time(scene, SETTLE_MS);
}

static void expect_quota(struct scene *scene, struct gb_quota quota)
{
    struct machine *machines[] = {scene->leader, scene->follower, scene->other};
    for (unsigned i = 0; i < 3; i++) {
        expect_read(scene, begin_get(scene, machines[i]), OLD);
        assert_int_equal(machines[i]->node->applied.quota.keys, quota.keys);
        assert_int_equal(machines[i]->node->applied.quota.bytes, quota.bytes);
    }
}

static void quota__rises_to_the_smallest_member_and_survives_power_cuts(void **state)
{
    struct scene *scene = *state;
    resize(scene, scene->leader, (struct gb_quota){larger.keys, 2 * larger.bytes});
    resize(scene, scene->follower, (struct gb_quota){2 * larger.keys, larger.bytes});
    expect_quota(scene, first);
    resize(scene, scene->other, (struct gb_quota){2 * larger.keys, 2 * larger.bytes});
    expect_quota(scene, larger);
    restart(scene->leader);
    restart(scene->follower);
    restart(scene->other);
    pass_time(scene, SETTLE_MS);
    expect_quota(scene, larger);
}

static void quota__does_not_count_on_what_a_member_offered_before_it_shrank(void **state)
{
    struct scene *scene = *state;
    resize(scene, scene->other, larger);
    resize(scene, scene->leader, larger);
    machine_crash(scene->other, false);
    scene->other->up_at_ms = INT64_MAX;
    resize(scene, scene->follower, larger);
    scene->other->resized = first;
    scene->other->up_at_ms = 0;
    machine_start(scene->other);
    pass_time(scene, SETTLE_MS);
    expect_quota(scene, first);
}

static void quota__waits_for_a_member_whose_reports_are_lost(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->other, ONLY(REPORT));
    resize(scene, scene->leader, larger);
    resize(scene, scene->follower, larger);
    resize(scene, scene->other, larger);
    expect_quota(scene, first);
    lose(scene, scene->other, 0);
    pass_time(scene, SETTLE_MS);
    expect_quota(scene, larger);
}

/* The last resize ends, and one machine loses power at each moment of the rise in turn. */
static void quota__rises_whenever_the_power_fails(void **state)
{
    struct scene *scene = *state;
    struct machine *machines[] = {scene->leader, scene->follower, scene->other};
    struct gb_quota quota = first;
    for (unsigned round = 0; round < 12; round++) {
        quota.bytes += 4096;
        for (unsigned i = 0; i < 3; i++) {
            machines[i]->resized = quota;
            restart(machines[i]);
        }
        for (unsigned ms = 0;
             machines[0]->node->leading.quota_index + machines[1]->node->leading.quota_index +
                 machines[2]->node->leading.quota_index ==
             0;
             ms++) {
            assert_true(ms < TIMEOUT_MS);
            step(scene);
        }
        pass_time(scene, round / 3 * 2);
        restart(machines[round % 3]);
        pass_time(scene, SETTLE_MS);
        expect_quota(scene, quota);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(quota__rises_to_the_smallest_member_and_survives_power_cuts, of_three),
        TEST(quota__does_not_count_on_what_a_member_offered_before_it_shrank, of_three),
        TEST(quota__waits_for_a_member_whose_reports_are_lost, of_three),
        TEST(quota__rises_whenever_the_power_fails, of_three),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
