/* Members whose election timeouts differ: leases, promises across restarts, and heartbeats. */
#include "clustersim/scene.h"

#define LONG_MS (20 * WORLD_ELECTION_MS)

static void restart_with(struct machine *machine, uint32_t election_ms)
{
    machine->election_ms = election_ms;
    restart(machine);
}

static bool has_lease(const struct machine *machine)
{
    return machine->node->now_ms < machine->view.lease_until_ms;
}

/* Gives every node the long timeout, and assigns the scene's roles again. */
static void lengthen_all(struct scene *scene)
{
    struct machine *machines = scene->world->machines;
    for (unsigned i = 0; i < 3; i++) {
        restart_with(&machines[i], LONG_MS);
    }
    pass_time(scene, 5 * LONG_MS);
    scene->leader = world_leader(scene->world);
    assert_non_null(scene->leader);
    scene->follower = &machines[scene->leader->id % 3];
    scene->other = &machines[scene->follower->id % 3];
    assert_true(has_lease(scene->leader));
}

static void lease__is_not_used_while_timeouts_differ(void **state)
{
    struct scene *scene = *state;
    assert_true(has_lease(scene->leader));
    restart_with(scene->follower, LONG_MS);
    for (unsigned ms = 0; ms < 3 * WORLD_ELECTION_MS; ms++) {
        assert_false(has_lease(scene->leader));
        step(scene);
    }
    expect_read(scene, begin_get(scene, scene->leader), OLD);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
    restart_with(scene->follower, WORLD_ELECTION_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_true(has_lease(scene->leader));
}

static void lease__does_not_rely_on_a_round_with_a_shorter_promise(void **state)
{
    struct scene *scene = *state;
    lengthen_all(scene);
    restart_with(scene->follower, WORLD_ELECTION_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    lose(scene, scene->leader, ALL);
    restart_with(scene->follower, LONG_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_false(has_lease(scene->leader));
}

/* The leader is paused, so it learns nothing of the restarts. */
static void promise__outlives_restarts_with_a_shorter_timeout(void **state)
{
    struct scene *scene = *state;
    lengthen_all(scene);
    lose(scene, scene->leader, ALL);
    scene->leader->up_at_ms = scene->world->now_ms + 2 * (int64_t)LONG_MS;
    for (unsigned i = 0; i < 2; i++) {
        restart_with(scene->follower, WORLD_ELECTION_MS);
        restart_with(scene->other, WORLD_ELECTION_MS);
        pass_time(scene, LONG_MS / 4);
        assert_ptr_equal(world_leader(scene->world), scene->leader);
    }
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
    /* The long promise has ended, so the next process does not inherit it. */
    restart(scene->follower);
    const struct gb_node *node = scene->follower->node;
    assert_int_equal(node->reads.promised_until_ms - node->now_ms, WORLD_ELECTION_MS);
}

static void promise__without_a_record_is_as_long_as_that_of_the_peers(void **state)
{
    struct scene *scene = *state;
    struct machine *follower = scene->follower;
    lengthen_all(scene);
    assert_int_equal(
        goblin_delete(follower->stores[GB_NODE_JOURNAL], GOBLIN_LITERAL("promise"), NULL),
        GOBLIN_OK);
    assert_int_equal(goblin_sync(follower->stores[GB_NODE_JOURNAL]), GOBLIN_OK);
    restart_with(follower, WORLD_ELECTION_MS);
    assert_int_equal(follower->node->reads.promised_until_ms - follower->node->now_ms, LONG_MS);
}

static void follower__with_a_short_timeout_keeps_its_leader(void **state)
{
    struct scene *scene = *state;
    lengthen_all(scene);
    restart_with(scene->follower, WORLD_ELECTION_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    for (unsigned ms = 0; ms < 2 * LONG_MS; ms++) {
        assert_true(gb_route_reaches_leader(scene->follower->node));
        for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
            assert_int_equal(scene->follower->node->contacts.list[i].state, GB_CONTACT_GOOD);
        }
        step(scene);
    }
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lease__is_not_used_while_timeouts_differ, with_leases),
        TEST(lease__does_not_rely_on_a_round_with_a_shorter_promise, with_leases),
        TEST(promise__outlives_restarts_with_a_shorter_timeout, with_leases),
        TEST(promise__without_a_record_is_as_long_as_that_of_the_peers, with_leases),
        TEST(follower__with_a_short_timeout_keeps_its_leader, with_leases),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
