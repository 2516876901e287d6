/* A member that was away catches up from the log, as far as the journal's space reaches. */
#include <stdio.h>

#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "clustersim/scene.h"

#define WRITES 1500u /* six times the journal's limit of entries */

static int with_archives(void **state)
{
    (void)of_three_cold(state);
    struct scene *scene = *state;
    scene->world->node.retained_bytes = 2 * scene->world->node.journal_bytes;
    scene->world->node.batch_bytes = 4096;
    for (unsigned i = 0; i < 3; i++) {
        restart(&scene->world->machines[i]);
    }
    pass_time(scene, 6 * WORLD_ELECTION_MS);
    scene->leader = world_leader(scene->world);
    scene->follower = &scene->world->machines[scene->leader->id % 3];
    scene->other = &scene->world->machines[scene->follower->id % 3];
    return 0;
}

/* Every 300th value is longer than a bundle. */
static void write_many(struct scene *scene, struct machine *at, unsigned count, size_t len)
{
    static const unsigned char bytes[10000];
    for (unsigned i = 1; i <= count; i++) {
        char key[16];
        const struct gb_kv_op op = {.kind = GB_KV_PUT,
                                    .key = {key, (size_t)snprintf(key, sizeof(key), "n%u", i % 99)},
                                    .value = {bytes, i % 300 == 0 ? sizeof(bytes) : len}};
        (void)expect_ok(scene, begin(scene, at, (struct gb_kv_request){.ops = &op, .op_count = 1}));
        const struct gb_journal *journal = &at->node->journal;
        assert_true(journal->bytes + journal->archive.bytes <= journal->space_bytes + 8192);
    }
}

static void expect_return(struct scene *scene, struct machine *machine, uint64_t copies)
{
    machine_start(machine);
    expect_read(scene, begin_get(scene, machine), OLD);
    assert_int_equal(machine->node->counts.copies, copies);
}

static void rolling_restart__needs_no_copy(void **state)
{
    struct scene *scene = *state;
    struct machine *order[] = {scene->follower, scene->leader, scene->other, scene->follower};
    for (unsigned i = 0; i < 3; i++) {
        machine_crash(order[i], true);
        pass_time(scene, 4 * WORLD_ELECTION_MS);
        write_many(scene, order[i + 1], WRITES, 1);
        expect_return(scene, order[i], 0);
    }
}

static void absence__outlasts_restarts_and_terms_of_the_others(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    for (unsigned i = 0; i < 4; i++) {
        write_many(scene, scene->leader, WRITES / 3, 1);
        restart(scene->leader);
        restart(scene->follower);
    }
    expect_return(scene, scene->other, 0);
}

/* They no longer know that the member has the entries before its absence. */
static void absence__keeps_its_space_if_the_others_restart(void **state)
{
    struct scene *scene = *state;
    write_many(scene, scene->leader, 200, 10000);
    machine_crash(scene->other, true);
    restart(scene->leader);
    restart(scene->follower);
    write_many(scene, scene->leader, 210, 10000);
    expect_return(scene, scene->other, 0);
    assert_true(world_leader(scene->world)->node->journal.archive.count > 0);
}

/* The journal is filled many times within an election timeout. */
static void absence__is_noticed_before_any_timeout(void **state)
{
    struct scene *scene = *state;
    for (unsigned i = 0; i < 3; i++) {
        scene->world->machines[i].node->options.election_ms = 1000 * WORLD_ELECTION_MS;
    }
    write_many(scene, scene->leader, WRITES / 3, 1);
    assert_int_equal(gb_archive_last(&scene->leader->node->journal.archive), 0);
    scene->other->scripted = true; /* its connections stay open */
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES / 3, 1);
    (void)expect_ok(scene,
                    begin_admin(scene, scene->leader, GB_KV_ADMIN_TRANSFER, scene->follower));
    expect_return(scene, scene->other, 0);
}

static void catch_up__reads_many_entries_at_once(void **state)
{
    struct scene *scene = *state;
    struct simdisk_counts before;
    struct simdisk_counts after;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES, 1);
    simdisk_counts(scene->leader->disk, &before);
    expect_return(scene, scene->other, 0);
    simdisk_counts(scene->leader->disk, &after);
    assert_in_range(after.operations[SIMDISK_READ] - before.operations[SIMDISK_READ], 1,
                    WRITES / 10);
}

static void archive__ends_when_no_member_needs_it(void **state)
{
    struct scene *scene = *state;
    const struct gb_archive *archive = &scene->leader->node->journal.archive;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES / 3, 1);
    assert_true(archive->count > 0);
    expect_return(scene, scene->other, 0);
    write_many(scene, scene->leader, WRITES / 3, 1);
    assert_int_equal(gb_archive_last(archive), 0);
}

static void absence__beyond_the_space_costs_a_copy_and_ends_the_archive(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES, 3000);
    assert_int_equal(gb_archive_last(&scene->leader->node->journal.archive), 0);
    expect_return(scene, scene->other, 1);
}

static void short_copy__reports_the_entries_that_it_needs(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES, 3000);
    machine_start(scene->other);
    scene->other->node->options.election_ms *= 100; /* no periodic report is due */
    while (scene->other->node->counts.copies == 0) {
        step(scene);
    }
    lose(scene, scene->other, ALL & ~ONLY(REPORT));
    pass_time(scene, WORLD_ELECTION_MS / 4);
    const struct gb_node *leader = scene->leader->node;
    assert_true(gb_reports_latest(leader, scene->other->id)->resume_index >=
                gb_journal_oldest(&leader->journal));
}

static void outdated_offer__starts_no_copy(void **state)
{
    struct scene *scene = *state;
    scene->other->node->reads.promised_until_ms = INT64_MAX; /* it stays a follower */
    lose(scene, scene->other, ONLY(APPEND) | ONLY(CONFIRM));
    write_many(scene, scene->leader, WRITES / 3, 1);
    gb_consensus_offer_snapshot(scene->leader->node, scene->other->id);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_true(scene->sent[scene->other->id][GB_MESSAGE_ASK_COPY] > 0);
    lose(scene, scene->other, 0);
    expect_read(scene, begin_get(scene, scene->other), OLD);
    assert_int_equal(scene->other->node->counts.copies, 0);
}

static void node__without_data_takes_a_copy_before_it_replays(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES, 1);
    scene->other->hurt = true;
    scene->world->node.data_origin = GB_DATA_RECREATED;
    expect_return(scene, scene->other, 1);
    assert_true(scene->other->node->counts.applied_entries < WRITES / 4);
}

static void missing_bundle__costs_only_a_copy(void **state)
{
    struct scene *scene = *state;
    const struct gb_journal *journal = &scene->leader->node->journal;
    machine_crash(scene->other, true);
    write_many(scene, scene->leader, WRITES, 1);
    unsigned char key[10] = {'a', 'r'};
    gb_store_le64(key + 2, journal->archive.bundles[3].last);
    assert_int_equal(goblin_delete(journal->store, (struct goblin_slice){key, sizeof(key)}, NULL),
                     GOBLIN_OK);
    expect_return(scene, scene->other, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(rolling_restart__needs_no_copy, with_archives),
        TEST(absence__outlasts_restarts_and_terms_of_the_others, with_archives),
        TEST(absence__is_noticed_before_any_timeout, with_archives),
        TEST(absence__keeps_its_space_if_the_others_restart, with_archives),
        TEST(catch_up__reads_many_entries_at_once, with_archives),
        TEST(archive__ends_when_no_member_needs_it, with_archives),
        TEST(absence__beyond_the_space_costs_a_copy_and_ends_the_archive, with_archives),
        TEST(outdated_offer__starts_no_copy, with_archives),
        TEST(short_copy__reports_the_entries_that_it_needs, with_archives),
        TEST(node__without_data_takes_a_copy_before_it_replays, with_archives),
        TEST(missing_bundle__costs_only_a_copy, with_archives),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
