/* TTLs through stalls, elections, restarts and wrong clocks. */
#include "clustersim/scene.h"

#define TTL_MS  3000
#define HOUR_MS INT64_C(3600000)
#define YEAR_MS (HOUR_MS * 24 * 365)
#define LATE_MS (INT64_C(3) * WORLD_ELECTION_MS)

static struct client *begin_lock(struct scene *scene, struct machine *at, int64_t ttl_ms)
{
    const struct gb_kv_op op = {
        .kind = GB_KV_PUT, .options = GB_KV_SET_TTL, .key = KEY, .value = NEW, .ttl_ms = ttl_ms};
    return begin(scene, at, (struct gb_kv_request){.ops = &op, .op_count = 1});
}

static int result_of_get(struct scene *scene, struct machine *at)
{
    const struct gb_kv_response answer = await(scene, begin_get(scene, at));
    assert_int_equal(answer.status, GOBLIN_OK);
    return answer.results[0].result;
}

/* KEY is there until `until_ms` of real time, and gone soon after. */
static void expect_life(struct scene *scene, struct machine *at, int64_t until_ms, int64_t late_ms)
{
    while (result_of_get(scene, at) == GOBLIN_OK) {
        assert_true(world_real_ms(scene->world) < until_ms + late_ms);
    }
    assert_true(world_real_ms(scene->world) >= until_ms);
}

static int64_t lock(struct scene *scene, struct machine *at, int64_t ttl_ms)
{
    int64_t until_ms = world_real_ms(scene->world) + ttl_ms;
    (void)expect_ok(scene, begin_lock(scene, at, ttl_ms));
    return until_ms;
}

static void stop_all(struct scene *scene, int64_t down_ms)
{
    for (unsigned i = 0; i < 3; i++) {
        machine_crash(&scene->world->machines[i], true);
    }
    network_drop(scene->world, 0);
    scene->world->idled_ms += down_ms;
}

static void ttl__starts_with_its_request_not_with_its_entry(void **state)
{
    struct scene *scene = *state;
    scene->follower->up_at_ms = scene->other->up_at_ms = scene->world->now_ms + 80;
    for (unsigned i = 0; i < WORLD_CLIENTS - 1; i++) {
        (void)begin_put(scene, scene->leader, OLD);
        step(scene);
    }
    pass_time(scene, 60);
    assert_true(scene->leader->node->leading.open_entry.len > 0);
    expect_life(scene, scene->leader, lock(scene, scene->leader, 200), LATE_MS);
}

static void ttl__is_whole_as_a_new_leaders_first_write_after_idle_hours(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->leader, true);
    scene->world->idled_ms += HOUR_MS;
    while (world_leader(scene->world) == NULL) {
        step(scene);
    }
    struct machine *leader = world_leader(scene->world);
    struct machine *voter = leader == scene->other ? scene->follower : scene->other;
    int64_t until_ms = world_real_ms(scene->world) + TTL_MS;
    const struct client *client = begin_lock(scene, leader, TTL_MS);
    step(scene);
    leader->up_at_ms =
        scene->world->now_ms + 60; /* the voter's answers are old when it reads them */
    (void)expect_ok(scene, client);
    expect_life(scene, voter, until_ms, LATE_MS);
}

static void ttl__ignores_wall_clocks_that_step(void **state)
{
    struct scene *scene = *state;
    int64_t until_ms = lock(scene, scene->follower, TTL_MS);
    for (unsigned i = 0; i < 6; i++) {
        scene->world->machines[i % 3].wall_ahead_ms = i < 3 ? HOUR_MS : -HOUR_MS;
        pass_time(scene, WORLD_ELECTION_MS);
    }
    machine_crash(scene->leader, true);
    expect_life(scene, scene->follower, until_ms, LATE_MS);
}

/* Cluster time may jump while no key has an expiry, and so while the first one is on its way. */
static void ttl__with_a_start_outlives_a_jump_of_cluster_time(void **state)
{
    struct scene *scene = *state;
    const int64_t until_ms = world_real_ms(scene->world) + TTL_MS;
    const int64_t start_ms = scene->leader->node->now_ms;
    for (unsigned i = 0; i < 3; i++) {
        scene->world->machines[i].wall_ahead_ms = HOUR_MS;
    }
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    const struct gb_kv_op op = {
        .kind = GB_KV_PUT, .options = GB_KV_SET_TTL, .key = KEY, .value = NEW, .ttl_ms = TTL_MS};
    const struct gb_kv_request request = {
        .ops = &op, .op_count = 1, .leader_only = true, .ttl_start_ms = start_ms};
    (void)expect_ok(scene, begin(scene, scene->leader, request));
    expect_life(scene, scene->leader, until_ms, WORLD_ELECTION_MS);
}

/* An absolute expiry is converted with this offset, and would be late by what it ignores. */
static void offset__follows_a_small_step_of_the_wall_clock(void **state)
{
    struct scene *scene = *state;
    (void)lock(scene, scene->leader, HOUR_MS);
    scene->leader->wall_ahead_ms += 300;
    pass_time(scene, WORLD_ELECTION_MS);
    assert_in_range(scene->leader->view.clock_offset_ms, 290, 350);
    scene->leader->wall_ahead_ms -= 300;
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(scene->leader->view.clock_offset_ms, 0);
}

static void ttl__runs_on_while_all_nodes_are_down(void **state)
{
    struct scene *scene = *state;
    scene->other->wall_ahead_ms = -YEAR_MS; /* wrong, and steady */
    int64_t until_ms = lock(scene, scene->leader, HOUR_MS + TTL_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    stop_all(scene, HOUR_MS);
    machine_start(scene->follower);
    machine_start(scene->other);
    expect_life(scene, scene->follower, until_ms, LATE_MS);
}

static void ttl__outlives_a_clock_that_jumps_ahead_while_all_are_down(void **state)
{
    struct scene *scene = *state;
    int64_t until_ms = lock(scene, scene->leader, TTL_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    stop_all(scene, 0);
    scene->other->wall_ahead_ms = YEAR_MS;
    machine_start(scene->follower);
    machine_start(scene->other);
    expect_life(scene, scene->other, until_ms, LATE_MS);
}

static void ttl__outlives_steps_without_a_quorum_and_the_restarts_after_them(void **state)
{
    struct scene *scene = *state;
    int64_t until_ms = lock(scene, scene->leader, TTL_MS);
    lose(scene, scene->leader, ALL);
    lose(scene, scene->follower, ALL);
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    for (unsigned i = 0; i < 3; i++) {
        scene->world->machines[i].wall_ahead_ms = HOUR_MS;
        pass_time(scene, 2 * GB_NODE_TICK_MS);
        restart(&scene->world->machines[i]);
    }
    lose(scene, scene->leader, 0);
    lose(scene, scene->follower, 0);
    expect_life(scene, scene->leader, until_ms, LATE_MS);
}

/* The downtime is lost with that clock. It must not be made up when the others come to lead. */
static void ttl__is_whole_after_a_clock_fell_back_while_all_were_down(void **state)
{
    struct scene *scene = *state;
    (void)lock(scene, scene->leader, 2 * HOUR_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    stop_all(scene, HOUR_MS);
    scene->other->wall_ahead_ms = -YEAR_MS;
    machine_start(scene->follower);
    machine_start(scene->other);
    int64_t until_ms = world_real_ms(scene->world) + TTL_MS;
    (void)lock(scene, scene->follower, TTL_MS);
    machine_crash(scene->follower, true);
    machine_crash(scene->other, true);
    scene->other->wall_ahead_ms = 0;
    machine_start(scene->other);
    machine_start(scene->leader);
    expect_life(scene, scene->leader, until_ms, 4 * LATE_MS);
}

static void expiry__is_reported_by_the_corrected_clock(void **state)
{
    struct scene *scene = *state;
    struct world *world = scene->world;
    for (int64_t ahead_ms = YEAR_MS; ahead_ms >= 0; ahead_ms -= YEAR_MS) {
        stop_all(scene, 0);
        for (unsigned i = 0; i < 3; i++) {
            world->machines[i].wall_ahead_ms = ahead_ms;
            machine_start(&world->machines[i]);
        }
        (void)expect_ok(scene, begin_put(scene, scene->leader, OLD));
    }
    int64_t until_ms = WORLD_EPOCH_MS + lock(scene, scene->leader, TTL_MS);
    pass_time(scene, WORLD_ELECTION_MS);
    for (struct machine *at = world->machines; at < world->machines + 3; at++) {
        int64_t expires_ms = await(scene, begin_get(scene, at)).results[0].info.expires_ms;
        assert_in_range(expires_ms + at->view.clock_offset_ms, until_ms - 500, until_ms + 500);
        assert_in_range(expires_ms + at->node->clock.majority_offset_ms, until_ms - 500,
                        until_ms + 500);
    }
}

static void expiry__reaches_a_watcher_before_the_sweep_does(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op op = {.kind = GB_KV_PUT,
                                .options = GB_KV_SET_TTL,
                                .key = timed_lock_key(0),
                                .value = NEW,
                                .ttl_ms = 200};
    (void)expect_ok(scene,
                    begin(scene, scene->leader, (struct gb_kv_request){.ops = &op, .op_count = 1}));
    scene->leader->node->leading.sweep_at_ms = INT64_MAX;
    pass_time(scene, 150);
    assert_int_not_equal(scene->follower->watches[0].version, 0);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(scene->follower->watches[0].version, 0);
    assert_int_equal(scene->follower->node->data.totals.expiring, 1);
    uint64_t events = scene->result.events;
    scene->leader->node->leading.sweep_at_ms = 0;
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(scene->follower->node->data.totals.expiring, 0);
    assert_int_equal(scene->result.events, events);
}

static void expiry__reaches_every_watcher_before_the_next_put_does(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op op = {.kind = GB_KV_PUT,
                                .condition = GOBLIN_IF_ABSENT,
                                .options = GB_KV_SET_TTL,
                                .key = timed_lock_key(0),
                                .value = NEW,
                                .ttl_ms = INT64_C(2) * WORLD_ELECTION_MS};
    const struct gb_kv_request request = {.ops = &op, .op_count = 1};
    uint64_t events = scene->result.events;
    scene->leader->node->leading.sweep_at_ms = INT64_MAX;
    for (unsigned taken = 0; taken < 2;) {
        if (await(scene, begin(scene, scene->leader, request)).results[0].result == GOBLIN_OK) {
            taken++;
        }
    }
    pass_time(scene, WORLD_ELECTION_MS / 2);
    assert_int_equal(scene->result.events - events, 3 * 3); /* put, delete and put, on each node */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(ttl__starts_with_its_request_not_with_its_entry, of_three),
        TEST(ttl__is_whole_as_a_new_leaders_first_write_after_idle_hours, of_three),
        TEST(ttl__ignores_wall_clocks_that_step, of_three),
        TEST(ttl__with_a_start_outlives_a_jump_of_cluster_time, of_three),
        TEST(offset__follows_a_small_step_of_the_wall_clock, of_three),
        TEST(ttl__runs_on_while_all_nodes_are_down, of_three),
        TEST(ttl__outlives_a_clock_that_jumps_ahead_while_all_are_down, of_three),
        TEST(ttl__outlives_steps_without_a_quorum_and_the_restarts_after_them, of_three),
        TEST(ttl__is_whole_after_a_clock_fell_back_while_all_were_down, of_three),
        TEST(expiry__is_reported_by_the_corrected_clock, of_three),
        TEST(expiry__reaches_a_watcher_before_the_sweep_does, of_three),
        TEST(expiry__reaches_every_watcher_before_the_next_put_does, of_three),
    };
    return cmocka_run_group_tests_name("time", tests, NULL, NULL);
}
