/* Client work on a slow disk: each turn stays short, and answers still show one moment. */
#include <stdio.h>
#include <string.h>

#include "cluster/node/slice.h"
#include "clustersim/scene.h"

#define KEYS        200u
#define READ_US     500
#define TURN_US_MAX (GB_SLICE_US + READ_US) /* for the first attempt at a write */

static char names[KEYS][8];

static struct client *begin_for_all(struct scene *scene, struct machine *at, struct gb_kv_op op)
{
    struct gb_kv_op ops[KEYS];
    for (unsigned i = 0; i < KEYS; i++) {
        (void)snprintf(names[i], sizeof(names[i]), "r/%03u", i);
        ops[i] = op;
        ops[i].key = (struct goblin_slice){names[i], strlen(names[i])};
    }
    return begin(scene, at, (struct gb_kv_request){.ops = ops, .op_count = KEYS});
}

static struct client *begin_put_all(struct scene *scene, struct goblin_slice value)
{
    return begin_for_all(scene, scene->leader,
                         (struct gb_kv_op){.kind = GB_KV_PUT, .value = value});
}

/* Ranges with different numbers have different requests, and the same keys. */
static struct client *begin_numbered_range(struct scene *scene, struct machine *at, unsigned number)
{
    const struct gb_kv_range range = {
        .keys = {.prefix = GOBLIN_LITERAL("r/"), .limit = KEYS + number},
        .max_bytes = GB_KV_RANGE_BYTES_MAX};
    return begin(scene, at, (struct gb_kv_request){.range = &range});
}

static struct client *begin_range(struct scene *scene, struct machine *at)
{
    return begin_numbered_range(scene, at, 0);
}

static void flush_values(struct scene *scene)
{
    pass_time(scene, 20);
    assert_int_equal(goblin_sync(scene->leader->stores[GB_NODE_DATA]), GOBLIN_OK);
    assert_int_equal(goblin_sync(scene->follower->stores[GB_NODE_DATA]), GOBLIN_OK);
}

static int on_slow_disks(void **state)
{
    (void)of_three_cold(state);
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_put_all(scene, OLD));
    flush_values(scene);
    scene->world->read_us = READ_US;
    return 0;
}

static void expect_all(struct scene *scene, const struct client *client, struct goblin_slice value)
{
    const struct gb_kv_response answer = await(scene, client);
    assert_int_equal(answer.status, GOBLIN_OK);
    assert_int_equal(answer.result_count, KEYS);
    for (unsigned i = 0; i < KEYS; i++) {
        assert_true(gb_codec_equal(answer.results[i].value, value));
    }
}

static void expect_short_turns(const struct machine *machine)
{
    assert_in_range(machine->longest_turn_us, READ_US, TURN_US_MAX);
}

/* The node's thread has read nothing from the disk, and the fetched values are freed. */
static void expect_no_reads(struct scene *scene, const struct machine *machine)
{
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    assert_int_equal(machine->longest_turn_us, 0);
    assert_int_equal(machine->node->fetches.values.bytes, 0);
}

static uint64_t count_reads(const struct machine *machine)
{
    struct simdisk_counts counts;
    simdisk_counts(machine->disk, &counts);
    return counts.operations[SIMDISK_READ];
}

static void ranges__take_turns_and_let_short_calls_pass(void **state)
{
    struct scene *scene = *state;
    const struct client *ranges[4];
    scene->world->read_us = GB_SLICE_US;
    for (unsigned i = 0; i < 4; i++) {
        ranges[i] = begin_range(scene, scene->leader);
    }
    expect_read(scene, begin_get(scene, scene->leader), OLD);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    assert_false(ranges[3]->answered);
    for (unsigned i = 0; i < 4; i++) {
        expect_all(scene, ranges[i], OLD);
    }
    expect_no_reads(scene, scene->leader);
}

static void range__shows_one_moment_if_its_keys_change_between_attempts(void **state)
{
    struct scene *scene = *state;
    const struct client *range = begin_range(scene, scene->follower);
    while (scene->follower->node->fetches.values.bytes == 0) {
        assert_false(range->answered);
        step(scene);
    }
    scene->world->read_us = GB_SLICE_US;
    (void)expect_ok(scene, begin_put_all(scene, NEW));
    expect_all(scene, range, NEW);
}

static void transactions__read_in_turns_and_write_once(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op append = {.kind = GB_KV_APPEND, .value = NEW, .flags = 100};
    expect_all(scene, begin_for_all(scene, scene->leader, get), OLD);
    expect_no_reads(scene, scene->leader);
    (void)expect_ok(scene, begin_for_all(scene, scene->follower, append));
    expect_all(scene, begin_range(scene, scene->leader), GOBLIN_LITERAL("oldnew"));
    expect_short_turns(scene->leader);
}

static void long_write__follows_a_new_leader(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op append = {.kind = GB_KV_APPEND, .value = NEW, .flags = 100};
    scene->world->read_us = GB_SLICE_US;
    const struct client *write = begin_for_all(scene, scene->leader, append);
    step(scene);
    (void)expect_ok(scene,
                    begin_admin(scene, scene->leader, GB_KV_ADMIN_TRANSFER, scene->follower));
    (void)expect_ok(scene, write);
    expect_all(scene, begin_range(scene, scene->other), GOBLIN_LITERAL("oldnew"));
}

static void long_call__ends_at_its_deadline(void **state)
{
    struct scene *scene = *state;
    scene->world->read_us = GB_SLICE_US;
    struct client *range = begin_range(scene, scene->leader);
    range->call.deadline_ms = scene->leader->node->now_ms + 20;
    assert_int_equal(await(scene, range).status, -EBUSY);
    expect_no_reads(scene, scene->leader);
}

static void long_calls__give_way_when_half_their_time_is_gone(void **state)
{
    struct scene *scene = *state;
    struct client *ranges[3];
    for (unsigned i = 0; i < 3; i++) {
        ranges[i] = begin_numbered_range(scene, scene->leader, i);
        ranges[i]->call.deadline_ms -= i > 0 ? TIMEOUT_MS / 2 : 0;
    }
    expect_all(scene, ranges[0], OLD);
    assert_int_equal(await(scene, ranges[1]).status, -EBUSY);
    expect_all(scene, ranges[2], OLD);
}

static void range__waits_for_the_sweep_behind_too_many_expired_keys(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op put = {.kind = GB_KV_PUT, .options = GB_KV_SET_TTL, .ttl_ms = 50};
    struct gb_node *leader = scene->leader->node;
    leader->options.range_expired_max = KEYS - 1;
    (void)expect_ok(scene, begin_for_all(scene, scene->leader, put));
    leader->leading.sweep_at_ms = INT64_MAX;
    pass_time(scene, WORLD_ELECTION_MS);
    const struct client *range = begin_range(scene, scene->leader);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_false(range->answered);
    leader->leading.sweep_at_ms = 0;
    const struct gb_kv_response answer = await(scene, range);
    assert_int_equal(answer.status, GOBLIN_OK);
    assert_int_equal(answer.result_count, 0);
}

static void equal_ranges__share_their_reads(void **state)
{
    struct scene *scene = *state;
    const struct client *ranges[6];
    uint64_t reads = count_reads(scene->leader);
    for (unsigned i = 0; i < 6; i++) {
        ranges[i] = begin_range(scene, scene->leader);
    }
    for (unsigned i = 0; i < 6; i++) {
        expect_all(scene, ranges[i], OLD);
    }
    assert_int_equal(count_reads(scene->leader) - reads, KEYS);
}

static void range__finishes_while_all_its_keys_keep_changing(void **state)
{
    struct scene *scene = *state;
    scene->world->read_us = GB_SLICE_US;
    const struct client *range = begin_range(scene, scene->leader);
    for (unsigned i = 0; !range->answered; i++) {
        assert_true(i < WORLD_CLIENTS - 2);
        (void)expect_ok(scene, begin_put_all(scene, GOBLIN_LITERAL("longer")));
        flush_values(scene);
    }
    expect_all(scene, range, GOBLIN_LITERAL("longer"));
}

static void long_write__does_not_wait_for_all_ranges(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op append = {.kind = GB_KV_APPEND, .value = NEW, .flags = 100};
    const struct client *range = NULL;
    for (unsigned i = 0; i < 6; i++) {
        range = begin_numbered_range(scene, scene->leader, i);
    }
    while (scene->leader->node->fetches.long_calls.first == NULL) {
        step(scene);
    }
    const struct client *write = begin_for_all(scene, scene->leader, append);
    while (scene->leader->node->proposed.first == NULL) {
        step(scene);
    }
    assert_false(range->answered);
    (void)expect_ok(scene, write);
}

static void first_range__waits_for_the_sort_until_its_deadline(void **state)
{
    struct scene *scene = *state;
    struct machine *at = scene->follower;
    at->unordered = true; /* keeps the simulator's own watches from scanning */
    restart(at);
    const struct client *range = begin_range(scene, at);
    while (at->jobs[GB_JOB_SORT].run_at_ms == 0) {
        assert_false(range->answered);
        step(scene);
    }
    at->jobs[GB_JOB_SORT].run_at_ms += (int64_t)TIMEOUT_MS;
    at->jobs[GB_JOB_SORT].end_at_ms += (int64_t)TIMEOUT_MS + WORLD_ELECTION_MS;
    expect_read(scene, begin_get(scene, at), OLD);
    assert_int_equal(await(scene, range).status, -EBUSY);
    expect_all(scene, begin_range(scene, at), OLD);
}

static void write__that_finds_no_space_in_time_reports_overload(void **state)
{
    struct scene *scene = *state;
    scene->leader->node->options.window_bytes = 0;
    assert_int_equal(await(scene, begin_put(scene, scene->leader, NEW)).status, -EBUSY);
    assert_int_equal(await(scene, begin_put(scene, scene->follower, NEW)).status, -EBUSY);
    lose(scene, scene->leader, ALL);
    assert_int_equal(await(scene, begin_put(scene, scene->leader, NEW)).status, GB_KV_EUNAVAILABLE);
}

static void backup__reads_nothing_on_the_nodes_thread(void **state)
{
    struct scene *scene = *state;
    uint64_t reads = count_reads(scene->leader);
    for (unsigned ms = 0; !scene->world->backup.whole; ms++) {
        assert_true(ms < TIMEOUT_MS);
        ending_back_up(scene->world, scene->leader);
        step(scene);
    }
    assert_int_equal(count_reads(scene->leader) - reads, KEYS + 1);
    expect_no_reads(scene, scene->leader);
}

static void copy__reads_nothing_on_the_nodes_thread(void **state)
{
    struct scene *scene = *state;
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    expect_all(scene, begin_range(scene, scene->follower), OLD);
    expect_no_reads(scene, scene->leader);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(ranges__take_turns_and_let_short_calls_pass, on_slow_disks),
        TEST(range__shows_one_moment_if_its_keys_change_between_attempts, on_slow_disks),
        TEST(transactions__read_in_turns_and_write_once, on_slow_disks),
        TEST(long_write__follows_a_new_leader, on_slow_disks),
        TEST(long_call__ends_at_its_deadline, on_slow_disks),
        TEST(long_calls__give_way_when_half_their_time_is_gone, on_slow_disks),
        TEST(range__waits_for_the_sweep_behind_too_many_expired_keys, on_slow_disks),
        TEST(equal_ranges__share_their_reads, on_slow_disks),
        TEST(range__finishes_while_all_its_keys_keep_changing, on_slow_disks),
        TEST(long_write__does_not_wait_for_all_ranges, on_slow_disks),
        TEST(first_range__waits_for_the_sort_until_its_deadline, on_slow_disks),
        TEST(write__that_finds_no_space_in_time_reports_overload, on_slow_disks),
        TEST(backup__reads_nothing_on_the_nodes_thread, on_slow_disks),
        TEST(copy__reads_nothing_on_the_nodes_thread, on_slow_disks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
