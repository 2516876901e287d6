/* Nodes that were wiped or rolled back, and the honest ones that must not be taken for them. */
#include <stdio.h>

#include "cluster/store/bootstrap.h"
#include "clustersim/scene.h"

static void wipe(struct scene *scene, struct machine *machine, const struct gb_snapshot *floor)
{
    scene->world->mistakes++;
    machine_create(machine, floor);
    machine_start(machine);
}

static void add(struct scene *scene, const struct machine *machine)
{
    struct gb_kv_admin admin = {GB_KV_ADMIN_ADD, {.id = machine->id}};
    struct client *client = &scene->world->backup.client;
    (void)snprintf(admin.member.peer, sizeof(admin.member.peer), "node:%u", (unsigned)machine->id);
    gb_call_fini(&client->call);
    *client = (struct client){.answered = false};
    assert_int_equal(gb_call_init_admin(&client->call, &admin), 0);
    (void)expect_ok(scene, hand_in(scene->leader, client));
}

/* Only the leader and the wiped node had NEW. */
static void wiped_founder__helps_to_elect_nobody(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    machine_crash(scene->leader, true);
    wipe(scene, scene->follower, &scene->world->birth);
    machine_start(scene->other);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
    assert_int_equal(scene->follower->node->health.state, GB_HEALTH_EXCLUDED);
    machine_start(scene->leader);
    expect_read(scene, begin_get(scene, scene->other), NEW);
}

static void wiped_founder__is_ignored_before_it_has_been_told(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    machine_crash(scene->leader, true);
    wipe(scene, scene->follower, &scene->world->birth);
    lose(scene, scene->follower, ONLY(ROSTER));
    machine_start(scene->other);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
}

static void wiped_founder__is_known_to_a_node_that_never_met_it(void **state)
{
    struct scene *scene = *state;
    struct machine *joiner = &scene->world->machines[3];
    machine_crash(scene->follower, true);
    machine_start(joiner);
    add(scene, joiner);
    expect_read(scene, begin_get(scene, joiner), OLD);
    machine_crash(scene->leader, true);
    machine_crash(scene->other, true);
    wipe(scene, scene->follower, &scene->world->birth);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(scene->follower->node->health.state, GB_HEALTH_EXCLUDED);
}

/* The third node misses the removal, and knows the id's first incarnation when it returns. */
static void removed_id__may_be_added_again(void **state)
{
    struct scene *scene = *state;
    struct machine *joiner = &scene->world->machines[3];
    machine_start(joiner);
    add(scene, joiner);
    expect_read(scene, begin_get(scene, joiner), OLD);
    machine_crash(scene->other, true);
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_REMOVE, joiner));
    pass_time(scene, WORLD_ELECTION_MS);
    machine_create(joiner, NULL);
    machine_start(joiner);
    add(scene, joiner);
    expect_read(scene, begin_get(scene, joiner), OLD);
    machine_start(scene->other);
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_PROMOTE, joiner));
    assert_false(gb_contacts_is_excluded(scene->other->node, joiner->id));
}

/* After a power cut it would not know that it is a member, and would refuse every vote. */
static void new_member__is_not_promoted_before_it_has_synced_its_addition(void **state)
{
    struct scene *scene = *state;
    struct machine *joiner = &scene->world->machines[3];
    machine_start(joiner);
    scene->stalled = joiner;
    add(scene, joiner);
    expect_read(scene, begin_get(scene, joiner), OLD);
    const struct client *early = begin_admin(scene, scene->leader, GB_KV_ADMIN_PROMOTE, joiner);
    assert_int_equal(await(scene, early).status, -EINVAL);
    scene->stalled = NULL;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_PROMOTE, joiner));
}

static void rolled_back_node__stays_out_and_shows_as_lagging(void **state)
{
    struct scene *scene = *state;
    struct gb_kv_status status;
    scene->world->mistakes++;
    assert_int_equal(gb_journal_truncate(&scene->follower->node->journal, 3), 0);
    restart(scene->follower);
    pass_time(scene, WORLD_ELECTION_MS);
    gb_node_status(scene->leader->node, &status);
    assert_int_equal(status.match_index[scene->follower->id - 1], 0);
    machine_crash(scene->leader, true);
    restart(scene->follower);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
    assert_int_equal(scene->follower->node->health.state, GB_HEALTH_EXCLUDED);
}

/* ---- upgrades ------------------------------------------------------------------------------ */

/* A node of release 0.2 has kept no roster. */
static void upgrade(struct machine *machine)
{
    struct goblin *journal = machine->stores[GB_NODE_JOURNAL];
    assert_int_equal(goblin_delete(journal, GOBLIN_LITERAL("roster0"), NULL), GOBLIN_OK);
    assert_int_equal(goblin_delete(journal, GOBLIN_LITERAL("roster1"), NULL), GOBLIN_OK);
    assert_int_equal(goblin_sync(journal), GOBLIN_OK);
    machine_crash(machine, false);
}

static void upgraded_node__knows_a_wiped_member_at_once(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->leader, true);
    upgrade(scene->other);
    upgrade(scene->follower);
    wipe(scene, scene->follower, &scene->world->birth);
    machine_start(scene->other);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
    assert_int_equal(scene->follower->node->health.state, GB_HEALTH_EXCLUDED);
}

static void upgraded_node__accepts_a_member_that_joined_before(void **state)
{
    struct scene *scene = *state;
    struct machine *joiner = &scene->world->machines[3];
    machine_start(joiner);
    add(scene, joiner);
    expect_read(scene, begin_get(scene, joiner), OLD);
    /* The joiner has the roster of a release that ran beside members of 0.2. */
    struct gb_roster *roster = &joiner->node->roster;
    roster->list[0] = (struct gb_roster_entry){
        .id = joiner->id, .known = true, .incarnation = joiner->incarnation};
    for (roster->count = 1; roster->count <= 3; roster->count++) {
        roster->list[roster->count] =
            (struct gb_roster_entry){.id = roster->count, .known = true, .met_old = true};
    }
    for (unsigned i = 0; i < 3; i++) {
        upgrade(&scene->world->machines[i]);
        machine_start(&scene->world->machines[i]);
        pass_time(scene, 5 * WORLD_ELECTION_MS);
    }
    (void)expect_ok(scene, begin_put(scene, joiner, NEW));
}

static void versions__of_a_later_restore_are_higher(void **state)
{
    (void)state;
    const struct gb_state backup = {.time_ms = WORLD_EPOCH_MS, .version = UINT64_C(1) << 51};
    struct gb_state first = {.time_ms = WORLD_EPOCH_MS + 1000};
    first.version = gb_bootstrap_version(&backup, first.time_ms) + 100000;
    uint64_t recovered = gb_bootstrap_version(&first, WORLD_EPOCH_MS + 2000);
    assert_true(first.version > backup.version + (UINT64_C(1) << 40) && recovered > first.version);
    assert_true(gb_bootstrap_version(&backup, WORLD_EPOCH_MS + 3000) > recovered + 100000);
    first.version = recovered;
    assert_true(gb_bootstrap_version(&first, WORLD_EPOCH_MS + 2001) <
                gb_bootstrap_version(&backup, WORLD_EPOCH_MS + 3000));
    assert_true(recovered < UINT64_C(1) << 53);
    assert_true(gb_bootstrap_version(&first, 0) >= first.version + (UINT64_C(1) << 40));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(wiped_founder__helps_to_elect_nobody, of_three),
        TEST(wiped_founder__is_ignored_before_it_has_been_told, of_three),
        TEST(wiped_founder__is_known_to_a_node_that_never_met_it, of_three),
        TEST(removed_id__may_be_added_again, of_three),
        TEST(new_member__is_not_promoted_before_it_has_synced_its_addition, of_three),
        TEST(rolled_back_node__stays_out_and_shows_as_lagging, of_three),
        TEST(upgraded_node__knows_a_wiped_member_at_once, of_three_upgraded),
        TEST(upgraded_node__accepts_a_member_that_joined_before, of_three_upgraded),
        cmocka_unit_test(versions__of_a_later_restore_are_higher),
    };
    return cmocka_run_group_tests_name("mistakes", tests, NULL, NULL);
}
