/* Disks that damage what they have synced, or stop answering. */
#include <stdio.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/store/bootstrap.h"
#include "clustersim/scene.h"

/* ---- the end of the journal ---------------------------------------------------------------- */

/* The machine stops, and the last entries of its journal are gone as if they were damaged. */
static void lose_entries(struct machine *machine, unsigned count)
{
    struct goblin *journal = machine->stores[GB_NODE_JOURNAL];
    for (unsigned i = 0; i < count; i++) {
        unsigned char key[9] = {'e'};
        gb_store_le64(key + 1, machine->node->journal.last - i);
        assert_int_equal(goblin_delete(journal, (struct goblin_slice){key, 9}, NULL), GOBLIN_OK);
    }
    assert_int_equal(goblin_sync(journal), GOBLIN_OK);
    assert_int_equal(goblin_sync(machine->stores[GB_NODE_DATA]), GOBLIN_OK);
    machine_crash(machine, false);
}

static void put_until_applied(struct scene *scene, struct goblin_slice value)
{
    uint64_t version = expect_ok(scene, begin_put(scene, scene->leader, value));
    while (scene->follower->node->applied.state.version < version) {
        step(scene);
    }
}

static int recover(struct machine *machine, bool force)
{
    struct gb_bootstrap_recovery recovery = {.member = {.id = machine->id, .peer = "node:1"},
                                             .cluster_id = 2,
                                             .incarnation = 2,
                                             .wall_ms = WORLD_EPOCH_MS,
                                             .force = force};
    assert_int_equal(machine_open(machine, GB_NODE_JOURNAL), GOBLIN_OK);
    assert_int_equal(machine_open(machine, GB_NODE_DATA), GOBLIN_OK);
    int rc = gb_bootstrap_recover(machine->stores[GB_NODE_JOURNAL], machine->stores[GB_NODE_DATA],
                                  &recovery);
    machine_crash(machine, false);
    return rc;
}

static void start_alone(struct scene *scene, struct machine *survivor)
{
    for (unsigned i = 0; i < WORLD_MACHINES; i++) {
        machine_crash(&scene->world->machines[i], false);
    }
    network_drop(scene->world, 0);
    world_forget_log(scene->world);
    machine_start(survivor);
}

/* A delete leaves no trace in the data. */
static void last_entry__is_missed_once_the_node_has_been_idle(void **state)
{
    struct scene *scene = *state;
    struct machine *machine = scene->follower;
    uint64_t version = expect_ok(scene, begin_put(scene, scene->leader, NEW));
    (void)expect_ok(scene, begin_delete(scene, scene->leader, version));
    pass_time(scene, WORLD_ELECTION_MS / 2);
    lose_entries(machine, 1);
    machine->disk_will_fail = true;
    machine_start(machine);
    assert_null(machine->node);
    assert_int_equal(recover(machine, false), GB_BOOTSTRAP_EFORGOTTEN);
    assert_int_equal(recover(machine, true), 0);
    start_alone(scene, machine);
    expect_read(scene, begin_get(scene, machine), NEW);
}

static void expect_no_leader_without_new(struct scene *scene)
{
    struct gb_kv_status status;
    machine_crash(scene->leader, true);
    network_drop(scene->world, 0);
    machine_start(scene->follower);
    machine_start(scene->other);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
    gb_node_status(scene->follower->node, &status);
    assert_false(status.complete);
    machine_start(scene->leader);
    expect_read(scene, begin_get(scene, scene->other), NEW);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
}

static void data_ahead_of_the_journal__elects_no_node_that_lacks_it(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    put_until_applied(scene, NEW);
    lose_entries(scene->follower, 1);
    expect_no_leader_without_new(scene);
}

static void data_ahead_of_the_journal__elects_no_node_that_has_only_some_of_it(void **state)
{
    struct scene *scene = *state;
    put_until_applied(scene, OLD);
    while (scene->other->node->journal.synced < scene->leader->node->journal.last) {
        step(scene);
    }
    machine_crash(scene->other, true);
    put_until_applied(scene, NEW);
    lose_entries(scene->follower, 2);
    expect_no_leader_without_new(scene);
}

/* A node applies what the others have committed, also before its own sync. */
static void data_ahead_of_the_journal__elects_a_node_that_has_it(void **state)
{
    struct scene *scene = *state;
    scene->stalled = scene->follower;
    put_until_applied(scene, NEW);
    scene->stalled = NULL;
    lose_entries(scene->follower, 1);
    machine_crash(scene->leader, true);
    network_drop(scene->world, 0);
    machine_start(scene->follower);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
}

/* ---- changes of the members ---------------------------------------------------------------- */

static void expect_refusal(struct scene *scene, enum gb_kv_admin_kind kind, struct machine *member)
{
    assert_int_equal(await(scene, begin_admin(scene, scene->leader, kind, member)).status, -EINVAL);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
}

static void removal__is_refused_just_after_another_voter_has_died(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    expect_refusal(scene, GB_KV_ADMIN_REMOVE, scene->follower);
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_REMOVE, scene->other));
}

static void demotion__is_refused_while_another_voter_cannot_sync(void **state)
{
    struct scene *scene = *state;
    scene->stalled = scene->other;
    expect_refusal(scene, GB_KV_ADMIN_DEMOTE, scene->follower);
}

static void promotion__is_refused_just_after_the_standby_has_died(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->follower));
    pass_time(scene, WORLD_ELECTION_MS);
    machine_crash(scene->follower, true);
    expect_refusal(scene, GB_KV_ADMIN_PROMOTE, scene->follower);
}

/* ---- a majority that cannot sync ----------------------------------------------------------- */

static bool is_ready(const struct machine *machine)
{
    struct gb_kv_status status;
    gb_node_status(machine->node, &status);
    return status.ready;
}

static void nodes__are_not_ready_while_nothing_commits(void **state)
{
    struct scene *scene = *state;
    uint64_t term = scene->leader->node->journal.head.term;
    machine_crash(&scene->world->machines[scene->other->id % 4], true);
    scene->stalled = scene->other;
    const struct client *client = begin_put(scene, scene->leader, NEW);
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_true(is_ready(scene->leader) && is_ready(scene->follower));
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_false(is_ready(scene->leader) || is_ready(scene->follower));
    scene->stalled = NULL;
    (void)expect_ok(scene, client);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_true(is_ready(scene->leader) && is_ready(scene->follower));
    assert_int_equal(scene->leader->node->leading.term, term);
}

/* ---- damaged values ------------------------------------------------------------------------ */

/* The machine is then down. */
static void store_a_damaged_value(struct scene *scene, struct machine *machine)
{
    static unsigned char value[40000];
    memset(value, 'v', sizeof(value));
    put_until_applied(scene, (struct goblin_slice){value, sizeof(value)});
    (void)expect_ok(scene, begin_admin(scene, machine, GB_KV_ADMIN_SNAPSHOT, machine));
    machine_crash(machine, false);
    assert_int_equal(machine_open(machine, GB_NODE_DATA), GOBLIN_OK);
    assert_int_equal(goblin_close(machine->stores[GB_NODE_DATA]), GOBLIN_OK);
    machine->stores[GB_NODE_DATA] = NULL;
    for (unsigned slot = 0; slot < 16; slot++) { /* only the value reaches so far in a segment */
        char path[32];
        (void)snprintf(path, sizeof(path), "/data/%08u.seg", slot);
        (void)simdisk_flip(machine->disk, path, sizeof(value) - 4096, 1);
    }
}

static void recover__reads_the_values(void **state)
{
    struct scene *scene = *state;
    struct machine *machine = scene->follower;
    store_a_damaged_value(scene, machine);
    assert_int_equal(recover(machine, false), GB_BOOTSTRAP_EINCOMPLETE);
    assert_int_equal(recover(machine, true), 0);
    start_alone(scene, machine);
    assert_int_equal(await(scene, begin_get(scene, machine)).status, GB_KV_EUNAVAILABLE);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(await(scene, begin_get(scene, machine)).status, GOBLIN_ECORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(last_entry__is_missed_once_the_node_has_been_idle, of_three),
        TEST(data_ahead_of_the_journal__elects_no_node_that_lacks_it, of_three),
        TEST(data_ahead_of_the_journal__elects_no_node_that_lacks_it, of_three_upgraded),
        TEST(data_ahead_of_the_journal__elects_no_node_that_has_only_some_of_it, of_three),
        TEST(data_ahead_of_the_journal__elects_a_node_that_has_it, of_three),
        TEST(removal__is_refused_just_after_another_voter_has_died, of_three),
        TEST(demotion__is_refused_while_another_voter_cannot_sync, of_three),
        TEST(promotion__is_refused_just_after_the_standby_has_died, of_two),
        TEST(nodes__are_not_ready_while_nothing_commits, of_four),
        TEST(recover__reads_the_values, of_three),
    };
    return cmocka_run_group_tests_name("disks", tests, NULL, NULL);
}
