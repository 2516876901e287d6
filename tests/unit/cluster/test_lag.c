/*
 * Tests a cluster with slow or distant members, and a backup whose reader pauses.
 *
 * Each test runs a *scene* of the cluster simulator: a cluster with a `leader` and two named
 * followers, `follower` and `other`. It slows the links between them, and checks who reports itself
 * ready and who makes progress.
 *
 * A member whose data is damaged gets a *copy* of all data from the leader, which sends one copy at
 * a time. A *standby* is a member without a vote. The *archive* holds older log entries, which a
 * node keeps for members and backups that lag.
 */
#include <stdio.h>

#include "backup/backup.h"
#include "cluster/node/consensus.h"
#include "clustersim/scene.h"

/* Sets up five voters that keep archives. The leader needs only two followers to commit. */
static int with_archives(void **state)
{
    (void)of_five(state);
    struct scene *scene = *state;
    for (unsigned i = 0; i < 5; i++) {
        struct gb_node *node = scene->world->machines[i].node;
        node->options.retained_bytes = 2 * node->options.journal_bytes;
        gb_retain_init(node);
    }
    return 0;
}

static struct link *link_to(struct scene *scene, const struct machine *machine)
{
    return &scene->world->links[scene->leader->id - 1][machine->id - 1];
}

static struct gb_kv_status status_of(const struct machine *machine)
{
    struct gb_kv_status status;
    gb_node_status(machine->node, &status);
    return status;
}

static void write_keys(struct scene *scene, unsigned count, size_t len)
{
    static const unsigned char bytes[10000];
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        const struct gb_kv_op op = {.kind = GB_KV_PUT,
                                    .key = {key, (size_t)snprintf(key, sizeof(key), "n%u", i % 99)},
                                    .value = {bytes, len}};
        (void)expect_ok(
            scene, begin(scene, scene->leader, (struct gb_kv_request){.ops = &op, .op_count = 1}));
    }
}

/* Writes until the member has finished a copy, and returns how long that took. */
static int64_t write_until_copied(struct scene *scene, const struct machine *machine)
{
    const int64_t began_ms = scene->world->now_ms;
    while (machine->node->counts.copies == 0) {
        assert_true(scene->world->now_ms - began_ms < INT64_C(300) * WORLD_ELECTION_MS);
        (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    }
    return scene->world->now_ms - began_ms;
}

static void damage(struct machine *machine)
{
    machine->hurt = true;
    gb_apply_mark_damaged(machine->node, "the test says so");
}

/* ---- readiness ----------------------------------------------------------------------------- */

static void lagging_member__is_not_ready_until_it_serves_reads(void **state)
{
    struct scene *scene = *state;
    link_to(scene, scene->other)->bytes_per_ms = 200;
    write_keys(scene, 200, 2000);
    const uint64_t commit = scene->leader->node->commit;
    pass_time(scene, 4 * WORLD_ELECTION_MS);
    assert_true(scene->other->node->applied.index < commit);
    for (unsigned ms = 0; scene->other->node->applied.index < commit; ms++) {
        assert_true(ms < TIMEOUT_MS);
        const struct gb_kv_status led = status_of(scene->leader);
        assert_false(status_of(scene->other).ready);
        assert_false(led.member_ready[scene->other->id - 1]);
        assert_int_equal(status_of(scene->follower).member_status[scene->other->id - 1].health,
                         GB_KV_HEALTH_NOT_READY);
        assert_true(led.ready && status_of(scene->follower).ready);
        step(scene);
    }
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_true(status_of(scene->other).ready);
}

static void distant_member__stays_ready(void **state)
{
    struct scene *scene = *state;
    link_to(scene, scene->other)->delay_ms = WORLD_ELECTION_MS / 2;
    for (unsigned i = 0; i < 300; i++) {
        write_keys(scene, 1, 1);
        assert_true(status_of(scene->other).ready);
    }
}

/* The member's acknowledgements take longer and longer, until over 2,000 entries are committed in
 * one round trip. The delay grows in steps, because a long silence would count as an absence. */
static void distant_member__keeps_up_with_thousands_of_commits_in_a_round_trip(void **state)
{
    struct scene *scene = *state;
    const struct gb_node *leader = scene->leader->node;
    write_keys(scene, 2500, 1); /* each acknowledged entry lets one more be in flight */
    for (unsigned i = 0; i < 3000; i++) {
        scene->world->links[scene->other->id - 1][scene->leader->id - 1].delay_ms += 30;
        write_keys(scene, 1, 1);
        assert_in_range(leader->journal.last - scene->other->node->journal.last, 0, 10);
    }
    assert_true(gb_consensus_match(leader, scene->other->id) + 2000 < leader->commit);
}

/* A member that cannot sync its data cannot trim its journal. Once that is full, it drops the
 * entries that it gets. The test watches 50 round trips. */
static void full_member__is_not_sent_its_whole_backlog_in_each_round_trip(void **state)
{
    struct scene *scene = *state;
    const struct gb_node *leader = scene->leader->node;
    struct link *link = link_to(scene, scene->other);
    link->delay_ms = 20;
    scene->data_stalled = scene->other;
    write_keys(scene, 3000, 1);
    const uint64_t bytes_per_entry = link_to(scene, scene->follower)->entry_bytes / 3000;
    link->entry_bytes = 0;
    pass_time(scene, 50 * 20);
    assert_true(scene->other->node->journal.last + 2000 < leader->journal.last);
    assert_in_range(link->entry_bytes / bytes_per_entry, 1, 50 * 512);
    scene->data_stalled = NULL;
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    assert_int_equal(scene->other->node->applied.index, leader->commit);
    assert_int_equal(scene->result.copies, 0);
}

/* A follower serves a read only after the leader has told it the commit index (the read index). A
 * new leader whose disk fails sends none, so its followers cannot serve. */
static void leader__hands_over_to_a_follower_that_it_has_kept_from_reading(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->leader, ONLY(READ_INDEX));
    pass_time(scene, 4 * WORLD_ELECTION_MS);
    assert_false(status_of(scene->follower).ready || status_of(scene->other).ready);
    gb_node_retire(scene->leader->node);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_false(gb_node_leads(scene->leader->node));
}

/* ---- copies -------------------------------------------------------------------------------- */

static void copy__to_a_distant_member_ends_while_writes_continue(void **state)
{
    struct scene *scene = *state;
    link_to(scene, scene->other)->delay_ms = 80;
    damage(scene->other);
    (void)write_until_copied(scene, scene->other);
    write_keys(scene, 100, 1);
    assert_int_equal(scene->leader->node->copy_out.to, 0);
}

/* Starts a copy to `other` that takes about 50 election timeouts. */
static void begin_slow_copy(struct scene *scene)
{
    write_keys(scene, 99, 5000);
    link_to(scene, scene->other)->bytes_per_ms = 100;
    damage(scene->other);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(scene->leader->node->copy_out.to, scene->other->id);
    damage(scene->follower);
}

static void copy__to_a_voter_interrupts_that_to_a_standby(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->other));
    begin_slow_copy(scene);
    pass_time(scene, WORLD_ELECTION_MS / 2);
    assert_int_equal(scene->leader->node->copy_out.to, scene->follower->id);
    (void)write_until_copied(scene, scene->follower);
    assert_int_equal(scene->other->node->counts.copies, 0);
    (void)write_until_copied(scene, scene->other);
}

static void copy__to_a_standby_waits_for_a_voter(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->follower));
    begin_slow_copy(scene);
    (void)write_until_copied(scene, scene->other);
    assert_int_equal(scene->follower->node->counts.copy_received_bytes, 0);
    (void)write_until_copied(scene, scene->follower);
}

static void copies__to_voters_take_turns(void **state)
{
    struct scene *scene = *state;
    begin_slow_copy(scene);
    assert_true(write_until_copied(scene, scene->follower) < INT64_C(20) * WORLD_ELECTION_MS);
    assert_int_equal(scene->other->node->counts.copies, 0);
    (void)write_until_copied(scene, scene->other);
}

/* Without an archive, each interrupted copy starts again from nothing. */
static void copies__end_although_each_turn_loses_its_progress(void **state)
{
    struct scene *scene = *state;
    link_to(scene, scene->follower)->bytes_per_ms = 400;
    begin_slow_copy(scene);
    link_to(scene, scene->other)->bytes_per_ms = 400;
    (void)write_until_copied(scene, scene->follower);
    (void)write_until_copied(scene, scene->other);
}

/* ---- backups ------------------------------------------------------------------------------- */

static uint64_t take_page(struct scene *scene, struct gb_backup_page *page)
{
    const struct machine token = {.id = page->next};
    const struct gb_kv_response response =
        await(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_BACKUP, &token));
    assert_int_equal(response.status, GOBLIN_OK);
    assert_true(gb_backup_decode_next(page, response.results[0].value) >= 0);
    return page->next;
}

static void expect_backup_despite_pause(struct scene *scene, unsigned writes, size_t len)
{
    struct gb_backup_page page = {.next = 0};
    write_keys(scene, 99, 1000);
    assert_int_not_equal(take_page(scene, &page), 0);
    assert_int_equal(scene->leader->node->journal.archive.count, 0);
    write_keys(scene, writes, len);
    assert_true(scene->leader->node->backup_export.index + 1 < scene->leader->node->journal.first);
    while (take_page(scene, &page) != 0) {
    }
}

static void backup__outlasts_a_pause_of_many_small_writes(void **state)
{
    expect_backup_despite_pause(*state, 1000, 1);
}

static void backup__outlasts_a_pause_of_large_writes(void **state)
{
    expect_backup_despite_pause(*state, 200, 10000);
}

/* ---- long messages ------------------------------------------------------------------------- */

/* The responses of both followers wait behind the long writes that they forward. */
static void leader__stays_while_long_messages_of_its_followers_arrive(void **state)
{
    struct scene *scene = *state;
    const uint64_t term = scene->leader->node->leading.term;
    const struct machine *followers[] = {scene->follower, scene->other};
    for (unsigned ms = 0; ms < 5 * WORLD_ELECTION_MS; ms++) {
        for (unsigned i = 0; i < 2; i++) {
            const struct machine *from = followers[i];
            scene->lost[from->id][scene->leader->id] = ALL;
            gb_node_receive_partial(scene->leader->node,
                                    &(struct gb_sender){from->id, from->incarnation,
                                                        GB_MESSAGE_FORMAT, from->election_ms});
        }
        step(scene);
        assert_int_equal(scene->leader->node->leading.term, term);
    }
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    assert_false(gb_node_leads(scene->leader->node));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(lagging_member__is_not_ready_until_it_serves_reads, with_archives),
        TEST(distant_member__stays_ready, of_three),
        TEST(distant_member__keeps_up_with_thousands_of_commits_in_a_round_trip,
             of_three_with_long_journals),
        TEST(full_member__is_not_sent_its_whole_backlog_in_each_round_trip,
             of_three_with_long_journals),
        TEST(leader__hands_over_to_a_follower_that_it_has_kept_from_reading, of_three),
        TEST(copy__to_a_distant_member_ends_while_writes_continue, with_archives),
        TEST(copy__to_a_voter_interrupts_that_to_a_standby, with_archives),
        TEST(copy__to_a_standby_waits_for_a_voter, with_archives),
        TEST(copies__to_voters_take_turns, with_archives),
        TEST(copies__end_although_each_turn_loses_its_progress, of_five),
        TEST(backup__outlasts_a_pause_of_many_small_writes, with_archives),
        TEST(backup__outlasts_a_pause_of_large_writes, with_archives),
        TEST(leader__stays_while_long_messages_of_its_followers_arrive, of_three),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
