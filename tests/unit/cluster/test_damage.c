/* Values and stores that are damaged on one, several or all nodes. */
#include <stdio.h>
#include <string.h>

#include "cluster/store/backup_file.h"
#include "clustersim/scene.h"

#define OTHER GOBLIN_LITERAL("other")

static unsigned char long_value[40000]; /* of many pieces */
#define LONG ((struct goblin_slice){long_value, sizeof(long_value)})

static void put_everywhere(struct scene *scene, struct goblin_slice key, struct goblin_slice value)
{
    const struct gb_kv_op op = {.kind = GB_KV_PUT, .key = key, .value = value};
    (void)expect_ok(scene,
                    begin(scene, scene->leader, (struct gb_kv_request){.ops = &op, .op_count = 1}));
    pass_time(scene, WORLD_ELECTION_MS / 2);
}

static void damage_everywhere(struct scene *scene)
{
    assert_true(damage_value(scene->leader, KEY) && damage_value(scene->follower, KEY) &&
                damage_value(scene->other, KEY));
}

/* The first read finds the damage. */
static int status_after_repair(struct scene *scene, struct machine *at, unsigned elections)
{
    assert_int_equal(await(scene, begin_get(scene, at)).status, GB_KV_EUNAVAILABLE);
    pass_time(scene, elections * WORLD_ELECTION_MS);
    return await(scene, begin_get(scene, at)).status;
}

/* After a floor, so that no replay of the journal brings the values back. */
static void take_a_copy(struct scene *scene, struct machine *machine)
{
    (void)expect_ok(scene, begin_admin(scene, machine, GB_KV_ADMIN_SNAPSHOT, machine));
    machine->hurt = true;
    gb_apply_mark_damaged(machine->node, "the script says so");
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    assert_true(machine->node->ready);
    assert_int_equal(machine->node->counts.copies, 1);
}

static uint64_t damaged_values(const struct machine *machine)
{
    struct gb_kv_status status;
    gb_node_status(machine->node, &status);
    assert_true(status.ready);
    assert_int_equal(status.complete, status.damaged_values == 0);
    return status.damaged_values;
}

/* ---- repairs ------------------------------------------------------------------------------- */

static void value__is_repaired_from_the_last_replica_for_good(void **state)
{
    struct scene *scene = *state;
    put_everywhere(scene, KEY, LONG);
    assert_true(damage_value(scene->leader, KEY) && damage_value(scene->follower, KEY));
    uint64_t epoch = scene->leader->view.epoch;
    assert_int_equal(status_after_repair(scene, scene->leader, 2), GOBLIN_OK);
    assert_int_equal(scene->leader->view.epoch, epoch); /* it has been ready all the time */
    assert_int_equal(damaged_values(scene->leader), 0);
    machine_crash(scene->other, true);
    machine_crash(scene->leader, true);
    machine_start(scene->leader);
    expect_read(scene, begin_get(scene, scene->leader), LONG);
}

static void repair__takes_no_other_version(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ONLY(APPEND));
    put_everywhere(scene, KEY, NEW);
    assert_true(damage_value(scene->follower, KEY));
    const struct gb_kv_request stale = {.ops = &get, .op_count = 1, .allow_stale = true};
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(await(scene, begin(scene, scene->follower, stale)).status,
                         GB_KV_EUNAVAILABLE);
        pass_time(scene, WORLD_ELECTION_MS / 4);
    }
    assert_true(scene->sent[scene->leader->id][GB_MESSAGE_FETCHED] > 0);
    lose(scene, scene->follower, 0);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
    assert_int_equal(scene->follower->node->counts.repairs, 0);
    assert_int_equal(damaged_values(scene->follower), 0);
}

static void repair__goes_on_when_the_last_replica_returns(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, false);
    assert_true(damage_value(scene->leader, KEY) && damage_value(scene->follower, KEY));
    assert_int_equal(status_after_repair(scene, scene->leader, 5), GOBLIN_ECORRUPT);
    machine_start(scene->other);
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    expect_read(scene, begin_get(scene, scene->leader), OLD);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
}

static void queue__is_bounded_and_prefers_new_damage(void **state)
{
    (void)state;
    static struct gb_repair_queue queue;
    static struct gb_repair_item item;
    for (uint32_t i = 0; i < 100; i++) {
        memcpy(item.key, &i, sizeof(i));
        gb_repair_queue_add_damaged(&queue, item.key, GOBLIN_KEY_MAX);
    }
    unsigned held = queue.damaged;
    assert_in_range(held, 1, 99);
    while (gb_repair_queue_peek(&queue, 1u << GB_REPAIR_NEW, &item)) {
        item.state = GB_REPAIR_LOST;
        gb_repair_queue_requeue(&queue, &item);
    }
    const struct goblin_slice key = {item.key, item.key_len};
    assert_int_equal(gb_repair_queue_report(&queue, key, GOBLIN_ECORRUPT), GOBLIN_ECORRUPT);
    item.key[8] = 1;
    assert_int_equal(gb_repair_queue_report(&queue, key, GOBLIN_ECORRUPT), GB_KV_EUNAVAILABLE);
    assert_true(gb_repair_queue_peek(&queue, 1u << GB_REPAIR_NEW, &item) && item.key[8] == 1);
    assert_int_equal(queue.damaged, held);
}

/* ---- values that no node has --------------------------------------------------------------- */

static void lost_value__fails_alone_until_it_is_put_again(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op put = {.kind = GB_KV_PUT,
                                 .key = KEY,
                                 .value = NEW,
                                 .meta = OLD,
                                 .options = GB_KV_SET_TTL | GB_KV_RESTART_TTL,
                                 .ttl_ms = 60000};
    const struct gb_kv_request request = {.ops = &put, .op_count = 1};
    (void)expect_ok(scene, begin(scene, scene->leader, request));
    put_everywhere(scene, OTHER, NEW);
    damage_everywhere(scene);
    assert_int_equal(status_after_repair(scene, scene->leader, 1), GOBLIN_ECORRUPT);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GOBLIN_ECORRUPT);
    assert_int_equal(damaged_values(scene->other), 1);

    const struct gb_kv_range all = {.keys = {.limit = 9}, .max_bytes = GB_KV_RANGE_BYTES_MAX};
    const struct gb_kv_response page =
        await(scene, begin(scene, scene->other, (struct gb_kv_request){.range = &all}));
    assert_int_equal(page.result_count, 2);
    assert_true(page.results[0].skipped && gb_codec_equal(page.results[1].value, NEW));

    (void)expect_ok(scene, begin(scene, scene->follower, request));
    expect_read(scene, begin_get(scene, scene->other), NEW);
    assert_int_equal(damaged_values(scene->other), 0);
}

static void lost_value__stays_damaged_in_a_copy(void **state)
{
    struct scene *scene = *state;
    put_everywhere(scene, OTHER, NEW);
    put_everywhere(scene, KEY, LONG);
    damage_everywhere(scene);
    take_a_copy(scene, scene->follower);
    assert_int_equal(await(scene, begin_get(scene, scene->follower)).status, GOBLIN_ECORRUPT);
    restart(scene->follower);
    assert_int_equal(status_after_repair(scene, scene->follower, 1), GOBLIN_ECORRUPT);
    assert_int_equal(scene->follower->node->counts.copies, 0);
    uint64_t version = scene->leader->node->applied.state.version;
    (void)expect_ok(scene, begin_delete(scene, scene->follower, version));
    assert_int_equal(await(scene, begin_get(scene, scene->follower)).results[0].result,
                     GOBLIN_MISS);
}

static void copy__gets_from_a_third_node_what_the_leader_cannot_read(void **state)
{
    struct scene *scene = *state;
    assert_true(damage_value(scene->leader, KEY));
    take_a_copy(scene, scene->follower);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
    expect_read(scene, begin_get(scene, scene->leader), OLD);
}

/* Leaves the leader and a standby as the only members whose logs are current. The leader then
 * loses a key. Returns the standby. */
static struct machine *damage_the_only_current_voter(struct scene *scene)
{
    struct machine *standby = &scene->world->machines[scene->other->id % 4];
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, standby));
    lose(scene, scene->other, ALL);
    while (scene->leader->node->journal.first <= scene->other->node->journal.last + 1) {
        (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    }
    put_everywhere(scene, OTHER, OLD);
    scene->leader->hurt = scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    assert_int_equal(goblin_delete(scene->leader->stores[GB_NODE_DATA], KEY, NULL), GOBLIN_OK);
    gb_apply_mark_damaged(scene->leader->node, "the script says so");
    lose(scene, scene->other, 0);
    return standby;
}

static void expect_all_to_serve(struct scene *scene)
{
    pass_time(scene, 20 * WORLD_ELECTION_MS);
    for (unsigned i = 0; i < 4; i++) {
        expect_read(scene, begin_get(scene, &scene->world->machines[i]), NEW);
    }
    (void)expect_ok(scene, begin_put(scene, scene->other, OLD));
}

static void damaged_leader__takes_a_copy_from_a_standby(void **state)
{
    struct scene *scene = *state;
    const struct machine *standby = damage_the_only_current_voter(scene);
    expect_all_to_serve(scene);
    assert_true(standby->node->counts.copy_sent_bytes > 0);
    assert_int_equal(standby->node->counts.copies, 0);
}

/* Without the follower, nothing is committed until the third voter has a copy. */
static void damaged_leader__takes_a_copy_from_a_standby_that_is_not_ready(void **state)
{
    struct scene *scene = *state;
    struct machine *standby = damage_the_only_current_voter(scene);
    lose(scene, scene->follower, ALL);
    (void)expect_ok(scene, begin_admin(scene, standby, GB_KV_ADMIN_SNAPSHOT, standby));
    restart(standby);
    pass_time(scene, 20 * WORLD_ELECTION_MS);
    expect_read(scene, begin_get(scene, scene->other), NEW);
    lose(scene, scene->follower, 0);
    expect_all_to_serve(scene);
}

/* On a slow link, the first chunk can take several election timeouts. */
static void damaged_leader__waits_for_a_source_as_long_as_a_follower_does(void **state)
{
    struct scene *scene = *state;
    const struct machine *standby = damage_the_only_current_voter(scene);
    lose(scene, standby, ONLY(COPY));
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    const struct gb_copy_in *copy = &world_leader(scene->world)->node->copy_in;
    for (unsigned i = 0; i < 200 && copy->source != standby->id; i++) {
        pass_time(scene, WORLD_ELECTION_MS / 10);
    }
    assert_int_equal(copy->source, standby->id);
    uint64_t id = copy->id;
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    assert_int_equal(copy->id, id);
    lose(scene, standby, 0);
    expect_all_to_serve(scene);
}

static void damaged_leader__hands_over_if_it_can(void **state)
{
    struct scene *scene = *state;
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    scene->leader->hurt = true;
    gb_apply_mark_damaged(scene->leader->node, "the script says so");
    pass_time(scene, WORLD_ELECTION_MS);
    assert_false(gb_node_leads(scene->leader->node));
    expect_read(scene, begin_get(scene, scene->leader), OLD);
}

/* ---- backups ------------------------------------------------------------------------------- */

/* Restores it on a spare machine, which checks the totals. Returns its last page. */
static struct gb_backup_page back_up(struct scene *scene, struct machine *from)
{
    struct world *world = scene->world;
    struct machine *spare = &world->machines[WORLD_MACHINES - 1];
    struct gb_backup_page last;
    struct gb_data data;
    while (!world->backup.whole) {
        ending_back_up(world, from);
        from->has_events = true;
        step(scene);
    }
    FILE *file = fmemopen(world->backup.bytes.data, world->backup.bytes.len, "r");
    assert_non_null(file);
    assert_int_equal(machine_open(spare, GB_NODE_DATA), GOBLIN_OK);
    assert_int_equal(gb_data_init(&data, spare->stores[GB_NODE_DATA]), 0);
    assert_int_equal(gb_backup_file_read(file, "backup", &data, &last, NULL), 0);
    (void)fclose(file);
    gb_data_fini(&data);
    return last;
}

static void backup__waits_for_a_repair(void **state)
{
    struct scene *scene = *state;
    put_everywhere(scene, KEY, LONG);
    assert_true(damage_value(scene->follower, KEY));
    const struct gb_backup_page last = back_up(scene, scene->follower);
    assert_int_equal(last.state.totals.keys, 1);
    assert_int_equal(last.unreadable, 0);
}

static void backup__counts_a_lost_value_and_has_the_others(void **state)
{
    struct scene *scene = *state;
    put_everywhere(scene, OTHER, LONG);
    damage_everywhere(scene);
    const struct gb_backup_page last = back_up(scene, scene->follower);
    assert_int_equal(last.state.totals.keys, 1);
    assert_int_equal(last.unreadable, 1);
}

int main(void)
{
    for (size_t i = 0; i < sizeof(long_value); i++) {
        long_value[i] = (unsigned char)(i % 251);
    }
    const struct CMUnitTest tests[] = {
        TEST(value__is_repaired_from_the_last_replica_for_good, of_three_cold),
        TEST(repair__takes_no_other_version, of_three_cold),
        TEST(repair__goes_on_when_the_last_replica_returns, of_three_cold),
        cmocka_unit_test(queue__is_bounded_and_prefers_new_damage),
        TEST(lost_value__fails_alone_until_it_is_put_again, of_three_cold),
        TEST(lost_value__stays_damaged_in_a_copy, of_three_cold),
        TEST(copy__gets_from_a_third_node_what_the_leader_cannot_read, of_three_cold),
        TEST(damaged_leader__takes_a_copy_from_a_standby, of_four),
        TEST(damaged_leader__takes_a_copy_from_a_standby_that_is_not_ready, of_four),
        TEST(damaged_leader__waits_for_a_source_as_long_as_a_follower_does, of_four),
        TEST(damaged_leader__hands_over_if_it_can, of_three),
        TEST(backup__waits_for_a_repair, of_three_cold),
        TEST(backup__counts_a_lost_value_and_has_the_others, of_three_cold),
    };
    return cmocka_run_group_tests_name("damage", tests, NULL, NULL);
}
