/* Disks that fail reads, of the data or of the journal. */
#include <string.h>

#include "base/bits.h"
#include "clustersim/scene.h"

#define READS (1u << SIMDISK_READ)

static void fail_reads(struct machine *machine, int error)
{
    assert_int_equal(goblin_sync(machine->stores[GB_NODE_DATA]), GOBLIN_OK);
    outages_set(machine, READS, error);
}

static bool is_ready(const struct machine *machine)
{
    struct gb_kv_status status;
    gb_node_status(machine->node, &status);
    return status.ready;
}

/* ---- the data ------------------------------------------------------------------------------ */

static void outage__on_all_nodes_fails_requests_and_changes_nothing(void **state)
{
    struct scene *scene = *state;
    struct machine *machines = scene->world->machines;
    const struct gb_kv_op append = {.kind = GB_KV_APPEND, .key = KEY, .value = NEW, .flags = 100};
    const struct gb_kv_range all = {.keys = {.limit = 9}, .max_bytes = GB_KV_RANGE_BYTES_MAX};
    const struct gb_kv_request requests[] = {
        {.ops = &get, .op_count = 1}, {.ops = &append, .op_count = 1}, {.range = &all}};
    static const int errors[3] = {-EIO, -ENOSPC, -ENOENT};
    for (unsigned i = 0; i < 3; i++) {
        fail_reads(&machines[i], errors[i]);
    }
    for (unsigned i = 0; i < 9; i++) {
        assert_int_equal(await(scene, begin(scene, &machines[i / 3], requests[i % 3])).status,
                         GB_KV_EREAD);
    }
    assert_int_equal(await(scene, begin_admin(scene, scene->other, GB_KV_ADMIN_BACKUP,
                                              &(struct machine){.id = 0}))
                         .status,
                     GB_KV_EREAD);
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    for (unsigned i = 0; i < 3; i++) {
        assert_false(is_ready(&machines[i]));
        outages_set(&machines[i], 0, 0);
        expect_read(scene, begin_get(scene, &machines[i]), OLD);
        assert_int_equal(machines[i].node->counts.repairs + machines[i].node->counts.copies, 0);
    }
}

static void leader__that_cannot_read_old_values_hands_over(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op append = {.kind = GB_KV_APPEND, .key = KEY, .value = NEW, .flags = 100};
    const struct gb_kv_request request = {.ops = &append, .op_count = 1};
    fail_reads(scene->leader, -EIO);
    unsigned tries = 1;
    for (; tries < 20 && await(scene, begin(scene, scene->other, request)).status < 0; tries++) {
        pass_time(scene, WORLD_ELECTION_MS / 4);
    }
    assert_in_range(tries, 4, 19);
    expect_read(scene, begin_get(scene, scene->other), GOBLIN_LITERAL("oldnew"));
}

static void copy__waits_out_an_outage_of_all_sources(void **state)
{
    struct scene *scene = *state;
    fail_reads(scene->leader, -EMFILE);
    fail_reads(scene->other, -EMFILE);
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_false(scene->follower->node->journal.head.data_is_empty);
    outages_set(scene->leader, 0, 0);
    outages_set(scene->other, 0, 0);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
    assert_int_equal(scene->follower->node->counts.copies, 1);
}

static void leader__that_cannot_read_for_a_copy_hands_over(void **state)
{
    struct scene *scene = *state;
    fail_reads(scene->leader, -EIO);
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    pass_time(scene, 10 * WORLD_ELECTION_MS);
    assert_true(is_ready(scene->follower));
    assert_true(gb_node_leads(scene->other->node));
}

static void make_unreadable(struct machine *machine, enum gb_node_store store,
                            struct goblin_slice key)
{
    struct damage_place place;
    assert_true(damage_locate(machine, store, key, &place));
    assert_int_equal(simdisk_unreadable(machine->disk, place.path, place.offset, 1), 0);
}

static void bad_sectors__are_waited_for_together(void **state)
{
    struct scene *scene = *state;
    static const char names[] = "abcd";
    struct gb_kv_op ops[4];
    for (unsigned i = 0; i < 4; i++) {
        ops[i] = (struct gb_kv_op){.kind = GB_KV_PUT, .key = {names + i, 1}, .value = NEW};
        const struct gb_kv_request put = {.ops = &ops[i], .op_count = 1};
        (void)expect_ok(scene, begin(scene, scene->follower, put));
    }
    pass_time(scene, WORLD_ELECTION_MS / 2);
    for (unsigned i = 0; i < 4; i++) {
        make_unreadable(scene->follower, GB_NODE_DATA, ops[i].key);
        ops[i] = (struct gb_kv_op){.kind = get.kind, .key = ops[i].key, .options = get.options};
    }
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < 4; i++) {
            const struct gb_kv_request read = {.ops = &ops[i], .op_count = 1};
            assert_int_equal(await(scene, begin(scene, scene->follower, read)).status,
                             round == 0 ? GB_KV_EREAD : GOBLIN_OK);
        }
        pass_time(scene, 40 * WORLD_ELECTION_MS);
    }
}

static void bad_sector__on_every_replica_holds_up_no_copy(void **state)
{
    struct scene *scene = *state;
    make_unreadable(scene->leader, GB_NODE_DATA, KEY);
    make_unreadable(scene->other, GB_NODE_DATA, KEY);
    make_unreadable(scene->follower, GB_NODE_DATA, KEY);
    (void)expect_ok(scene,
                    begin_admin(scene, scene->follower, GB_KV_ADMIN_SNAPSHOT, scene->follower));
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    pass_time(scene, 50 * WORLD_ELECTION_MS);
    assert_true(is_ready(scene->follower));
    assert_int_equal(await(scene, begin_get(scene, scene->leader)).status, GOBLIN_ECORRUPT);
}

static void bad_sector__is_repaired_once_it_has_outlasted_an_outage(void **state)
{
    struct scene *scene = *state;
    make_unreadable(scene->follower, GB_NODE_DATA, KEY);
    assert_int_equal(await(scene, begin_get(scene, scene->follower)).status, GB_KV_EREAD);
    pass_time(scene, 25 * WORLD_ELECTION_MS);
    assert_int_equal(scene->follower->node->counts.repairs, 0);
    pass_time(scene, 15 * WORLD_ELECTION_MS);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
}

/* ---- the journal --------------------------------------------------------------------------- */

/* Returns an entry that `other`, which is then down, lacks, and that the leader does not cache. */
static uint64_t leave_other_behind(struct scene *scene)
{
    static const unsigned char value[4000];
    machine_crash(scene->other, false);
    (void)expect_ok(scene, begin_put(scene, scene->leader, OLD));
    uint64_t index = scene->leader->node->journal.last;
    while (gb_journal_is_cached(&scene->leader->node->journal, index)) {
        (void)expect_ok(
            scene, begin_put(scene, scene->leader, (struct goblin_slice){value, sizeof(value)}));
    }
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    return index;
}

static void damage_entry(struct machine *machine, uint64_t index)
{
    unsigned char key[9] = {'e'};
    struct damage_place place;
    gb_store_le64(key + 1, index);
    assert_true(damage_locate(machine, GB_NODE_JOURNAL, (struct goblin_slice){key, 9}, &place));
    assert_int_equal(simdisk_flip(machine->disk, place.path, place.offset, 1), 0);
}

static void leader__that_cannot_read_its_journal_hands_over(void **state)
{
    struct scene *scene = *state;
    (void)leave_other_behind(scene);
    fail_reads(scene->leader, -EIO);
    machine_start(scene->other);
    expect_read(scene, begin_get(scene, scene->other), NEW);
    assert_true(gb_node_leads(scene->follower->node));
    assert_int_equal(scene->other->node->counts.copies, 0);
}

static void unreadable_entry__is_dropped_if_it_has_been_applied(void **state)
{
    struct scene *scene = *state;
    unsigned char key[9] = {'e'};
    gb_store_le64(key + 1, leave_other_behind(scene));
    make_unreadable(scene->leader, GB_NODE_JOURNAL, (struct goblin_slice){key, 9});
    make_unreadable(scene->follower, GB_NODE_JOURNAL, (struct goblin_slice){key, 9});
    uint64_t term = scene->leader->node->journal.head.term;
    machine_start(scene->other);
    expect_read(scene, begin_get(scene, scene->other), NEW);
    assert_in_range(scene->other->node->journal.head.term, term, term + 8);
}

static void replay__waits_out_an_outage(void **state)
{
    struct scene *scene = *state;
    restart(scene->follower);
    fail_reads(scene->follower, -ENOENT);
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    assert_false(is_ready(scene->follower));
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    outages_set(scene->follower, 0, 0);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
    pass_time(scene, 10 * WORLD_ELECTION_MS); /* until the next probe */
    assert_true(is_ready(scene->follower));
    assert_int_equal(scene->follower->node->counts.copies, 0);
}

static void damaged_entry__is_dropped_if_it_has_been_applied(void **state)
{
    struct scene *scene = *state;
    uint64_t index = leave_other_behind(scene);
    damage_entry(scene->leader, index);
    machine_start(scene->other);
    expect_read(scene, begin_get(scene, scene->other), NEW);
    assert_true(scene->leader->node->journal.first > index);
}

static void damaged_entry__ends_a_node_that_must_replay_it(void **state)
{
    struct scene *scene = *state;
    damage_entry(scene->follower, leave_other_behind(scene));
    restart(scene->follower);
    assert_non_null(scene->follower->node);
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    assert_true(scene->follower->ended);
    assert_non_null(strstr(scene->result.why, "the journal is damaged"));
    scene->result.why[0] = '\0';
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(outage__on_all_nodes_fails_requests_and_changes_nothing, of_three_cold),
        TEST(leader__that_cannot_read_old_values_hands_over, of_three_cold),
        TEST(copy__waits_out_an_outage_of_all_sources, of_three_cold),
        TEST(bad_sector__is_repaired_once_it_has_outlasted_an_outage, of_three_cold),
        TEST(leader__that_cannot_read_its_journal_hands_over, of_three_cold),
        TEST(leader__that_cannot_read_for_a_copy_hands_over, of_three_cold),
        TEST(bad_sectors__are_waited_for_together, of_three_cold),
        TEST(bad_sector__on_every_replica_holds_up_no_copy, of_three_cold),
        TEST(unreadable_entry__is_dropped_if_it_has_been_applied, of_three_cold),
        TEST(replay__waits_out_an_outage, of_three_cold),
        TEST(damaged_entry__is_dropped_if_it_has_been_applied, of_three_cold),
        TEST(damaged_entry__ends_a_node_that_must_replay_it, of_three_cold),
    };
    return cmocka_run_group_tests_name("outages", tests, NULL, NULL);
}
