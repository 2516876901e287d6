/* One script for each rule of the replication that a calm cluster never needs. */
#include "clustersim/scene.h"

/* ---- leaders that are new or deposed ------------------------------------------------------- */

/* Pauses the leader as it sends a round, until another has written NEW. It wakes up to the
 * confirmations of that round and hears nothing else. Returns the version of NEW. */
static uint64_t depose(struct scene *scene)
{
    struct machine *leader = scene->leader;
    for (uint64_t next = leader->node->reads.next; leader->node->reads.next == next;) {
        step(scene);
    }
    leader->up_at_ms = INT64_MAX;
    lose(scene, leader, ALL & ~(ONLY(CONFIRM) | ONLY(CONFIRMED)));
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    uint64_t version = expect_ok(scene, begin_put(scene, scene->follower, NEW));
    leader->up_at_ms = 0;
    step(scene);
    assert_true(gb_node_leads(leader->node));
    return version;
}

static void deposed_leader__reports_no_failed_condition(void **state)
{
    struct scene *scene = *state;
    uint64_t version = depose(scene);
    const struct client *client = begin_delete(scene, scene->leader, version);
    pass_time(scene, WORLD_ELECTION_MS);
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, client);
}

/* To the old leader, OLD is no number. */
static void deposed_leader__reports_no_error_about_the_data(void **state)
{
    struct scene *scene = *state;
    const struct gb_kv_op op = {.kind = GB_KV_TRANSFER, .key = KEY, .value = NEW};
    (void)expect_ok(scene, begin_delete(scene, scene->follower, depose(scene)));
    const struct client *client =
        begin(scene, scene->leader, (struct gb_kv_request){.ops = &op, .op_count = 1});
    pass_time(scene, WORLD_ELECTION_MS);
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, client);
}

static void leader__hands_over_when_its_sync_stalls(void **state)
{
    struct scene *scene = *state;
    scene->stalled = scene->leader;
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_true(gb_node_leads(scene->follower->node) || gb_node_leads(scene->other->node));
}

static void deposed_leader__serves_no_read(void **state)
{
    struct scene *scene = *state;
    (void)depose(scene);
    const struct client *client = begin_get(scene, scene->leader);
    pass_time(scene, WORLD_ELECTION_MS);
    lose(scene, scene->leader, 0);
    expect_read(scene, client, NEW);
}

/* The leader dies as it acknowledges NEW, so nobody else knows of that commit. Returns its
 * successor, whose rounds are confirmed and whose entries are not. */
static struct machine *succeed(struct scene *scene)
{
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    machine_crash(scene->leader, true);
    lose(scene, scene->follower, ONLY(APPENDED));
    lose(scene, scene->leader, ALL);
    while (!gb_node_leads(scene->follower->node) && !gb_node_leads(scene->other->node)) {
        step(scene);
    }
    return gb_node_leads(scene->other->node) ? scene->other : scene->follower;
}

static void new_leader__reads_nothing_before_its_barrier(void **state)
{
    struct scene *scene = *state;
    const struct client *client = begin_get(scene, succeed(scene));
    pass_time(scene, WORLD_ELECTION_MS / 2);
    lose(scene, scene->follower, 0);
    expect_read(scene, client, NEW);
}

static void new_leader__decides_nothing_before_its_barrier(void **state)
{
    struct scene *scene = *state;
    uint64_t version = scene->world->latest.state.version + 1;
    const struct client *client = begin_delete(scene, succeed(scene), version);
    pass_time(scene, WORLD_ELECTION_MS / 2);
    lose(scene, scene->follower, 0);
    (void)expect_ok(scene, client);
}

/* ---- followers ----------------------------------------------------------------------------- */

static void read_index__for_an_earlier_process_is_ignored(void **state)
{
    struct scene *scene = *state;
    struct machine *follower = scene->follower;
    for (unsigned i = 0; i < 20; i++) {
        expect_read(scene, begin_get(scene, follower), OLD);
    }
    const struct gb_reads before = follower->node->reads;
    struct gb_message late = {.type = GB_MESSAGE_READ_INDEX, .commit = follower->node->commit};
    restart(follower);
    expect_read(scene, begin_get(scene, follower), OLD);
    lose(scene, follower, ALL);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    const struct client *client = begin_get(scene, follower);
    for (late.id = before.first; late.id < before.next; late.id++) {
        tell(scene, follower, scene->leader, late);
    }
    lose(scene, follower, 0);
    expect_read(scene, client, NEW);
}

/* Whether the follower, which is cut off, gives its vote for so many terms ahead. */
static bool votes(struct scene *scene, uint64_t terms_ahead, unsigned flags)
{
    const struct gb_journal *journal = &scene->follower->node->journal;
    uint64_t term = journal->head.term + terms_ahead;
    tell(scene, scene->follower, scene->other,
         (struct gb_message){.type = GB_MESSAGE_VOTE,
                             .flags = flags,
                             .term = term,
                             .index = journal->last,
                             .log_term = journal->head.term});
    return journal->head.term == term && journal->head.vote == scene->other->id;
}

static void vote__is_synced_before_it_is_sent(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ALL);
    restart(scene->follower);
    assert_true(votes(scene, 1, 0));
    restart(scene->follower);
    assert_int_equal(scene->follower->node->journal.head.vote, scene->other->id);
    assert_int_equal(scene->follower->node->journal.head.term,
                     scene->leader->node->leading.term + 1);
}

static void stale_read__waits_for_the_known_version(void **state)
{
    struct scene *scene = *state;
    struct gb_kv_request request = {.ops = &get, .op_count = 1, .allow_stale = true};
    lose(scene, scene->follower, ALL);
    uint64_t version = expect_ok(scene, begin_put(scene, scene->leader, NEW));
    expect_read(scene, begin(scene, scene->follower, request), OLD);
    request.known_version = version;
    const struct client *client = begin(scene, scene->follower, request);
    pass_time(scene, WORLD_ELECTION_MS / 2);
    lose(scene, scene->follower, 0);
    expect_read(scene, client, NEW);
}

static void forwarded_write__is_not_sent_again_to_the_next_leader(void **state)
{
    struct scene *scene = *state;
    uint64_t version = scene->world->latest.state.version;
    lose(scene, scene->leader, ONLY(FORWARDED));
    const struct client *client = begin_put(scene, scene->follower, NEW);
    pass_time(scene, WORLD_ELECTION_MS);
    machine_crash(scene->leader, true);
    assert_int_equal(await(scene, client).status, GB_KV_EUNKNOWN);
    assert_int_equal(expect_ok(scene, begin_get(scene, scene->follower)), version + 1);
}

/* ---- leases -------------------------------------------------------------------------------- */

/* The follower, which is cut off, gets the leader's rounds for a while and none of its appends. */
static void confirm_rounds(struct scene *scene, unsigned ms)
{
    const struct gb_message round = {
        .type = GB_MESSAGE_CONFIRM, .term = scene->leader->node->leading.term, .id = 1};
    for (unsigned i = 0; i < ms; i++) {
        tell(scene, scene->follower, scene->leader, round);
    }
}

static void lease__binds_a_node_that_has_just_started(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ALL);
    restart(scene->follower);
    pass_time(scene, WORLD_ELECTION_MS - GB_NODE_TICK_MS);
    assert_false(votes(scene, 1, 0));
    pass_time(scene, 2 * GB_NODE_TICK_MS);
    assert_true(votes(scene, 1, 0));
}

static void lease__keeps_a_confirming_node_from_voting_and_campaigning(void **state)
{
    struct scene *scene = *state;
    const unsigned *campaigns = &scene->sent[scene->follower->id][GB_MESSAGE_VOTE];
    unsigned before = *campaigns;
    lose(scene, scene->follower, ALL);
    confirm_rounds(scene, 3 * WORLD_ELECTION_MS);
    assert_int_equal(*campaigns, before);
    assert_false(votes(scene, 1, 0));
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_true(*campaigns > before);
}

static void lease__ends_a_campaign_that_began_before_it(void **state)
{
    struct scene *scene = *state;
    const struct gb_journal_head *head = &scene->follower->node->journal.head;
    uint64_t term = head->term;
    const struct gb_message granted = {.type = GB_MESSAGE_VOTED,
                                       .flags = GB_MESSAGE_PRE_VOTE | GB_MESSAGE_GRANTED,
                                       .term = term + 1};
    lose(scene, scene->follower, ALL);
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    confirm_rounds(scene, 1);
    tell(scene, scene->follower, scene->other, granted);
    assert_int_equal(head->term, term);
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    tell(scene, scene->follower, scene->other, granted);
    assert_int_equal(head->term, term + 1);
}

static void lease__yields_to_a_successor_only_in_the_next_term(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ALL);
    assert_false(votes(scene, 2, GB_MESSAGE_DISRUPT));
    assert_true(votes(scene, 1, GB_MESSAGE_DISRUPT));
}

/* The order to take over may still arrive, and its election is exempt from the promises. */
static void lease__is_not_used_again_after_a_failed_transfer(void **state)
{
    struct scene *scene = *state;
    struct machine *leader = scene->leader;
    const struct client *client = begin_get(scene, leader);
    step(scene);
    assert_true(client->answered); /* sooner than a round trip */
    lose(scene, leader, ONLY(TAKE_OVER));
    client = begin_admin(scene, leader, GB_KV_ADMIN_TRANSFER, scene->follower);
    assert_int_equal(await(scene, client).status, GB_KV_EUNAVAILABLE);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_true(gb_node_leads(leader->node));
    lose(scene, leader, ALL);
    assert_int_equal(await(scene, begin_get(scene, leader)).status, GB_KV_EUNAVAILABLE);
}

/* ---- data ---------------------------------------------------------------------------------- */

/* The machine applies all that is committed, and will not replay it. */
static void raise_floor(struct scene *scene, struct machine *machine)
{
    (void)expect_ok(scene, begin_get(scene, machine));
    (void)expect_ok(scene, begin_admin(scene, machine, GB_KV_ADMIN_SNAPSHOT, machine));
    pass_time(scene, WORLD_ELECTION_MS);
}

static void floor__is_recorded_only_over_synced_data(void **state)
{
    struct scene *scene = *state;
    raise_floor(scene, scene->follower);
    restart(scene->follower);
    assert_int_equal(scene->follower->node->applied.index, scene->world->latest.index);
    expect_read(scene, begin_get(scene, scene->follower), OLD);
    assert_int_equal(scene->result.copies, 0);
}

/* The count of keys and of bytes is right; only the sum can tell. */
static void totals__catch_a_store_that_fell_back_to_an_older_value(void **state)
{
    struct scene *scene = *state;
    struct machine *follower = scene->follower;
    const struct goblin_put_options old = {.version = scene->world->latest.state.version};
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    raise_floor(scene, follower);
    assert_int_equal(goblin_put(follower->stores[GB_NODE_DATA], KEY, OLD, &old, NULL), GOBLIN_OK);
    assert_int_equal(goblin_sync(follower->stores[GB_NODE_DATA]), GOBLIN_OK);
    follower->hurt = true;
    restart(follower);
    expect_read(scene, begin_get(scene, follower), NEW);
}

static void damaged_node__with_the_only_complete_log_passes_it_on(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->other, ALL);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    step(scene);
    machine_crash(scene->leader, true);
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    lose(scene, scene->other, 0);
    lose(scene, scene->leader, ALL);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
}

/* ---- members ------------------------------------------------------------------------------- */

static int change(struct scene *scene, enum gb_kv_admin_kind kind, const struct machine *member)
{
    return await(scene, begin_admin(scene, scene->leader, kind, member)).status;
}

static void change__that_counts_on_a_dead_node_is_refused(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->other, true);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(change(scene, GB_KV_ADMIN_REMOVE, scene->follower), -EINVAL);
    assert_int_equal(change(scene, GB_KV_ADMIN_DEMOTE, scene->follower), -EINVAL);
    assert_int_equal(change(scene, GB_KV_ADMIN_TRANSFER, scene->other), -EINVAL);
    assert_int_equal(change(scene, GB_KV_ADMIN_DEMOTE, scene->other), GOBLIN_OK);
    assert_int_equal(change(scene, GB_KV_ADMIN_PROMOTE, scene->other), -EINVAL);
}

/* Until the voters have synced the probe, and the leader has logged the change. */
static void await_change(struct scene *scene)
{
    for (unsigned ms = 0; !gb_consensus_is_changing(scene->leader->node); ms++) {
        assert_true(ms < TIMEOUT_MS);
        step(scene);
    }
}

static void change__waits_for_the_one_before(void **state)
{
    struct scene *scene = *state;
    const struct client *first =
        begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->other);
    await_change(scene);
    lose(scene, scene->leader, ONLY(APPENDED));
    assert_int_equal(change(scene, GB_KV_ADMIN_DEMOTE, scene->follower), -EBUSY);
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, first);
}

/* Otherwise the follower has the longer log and cannot stand, and the leader needs its vote. */
static void shrinking_to_one__is_synced_by_the_leader_before_it_is_sent(void **state)
{
    struct scene *scene = *state;
    (void)begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->follower);
    await_change(scene);
    scene->stalled = scene->leader;
    pass_time(scene, WORLD_ELECTION_MS / 2);
    scene->stalled = NULL;
    restart(scene->leader);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
}

/* Otherwise the leader has the longer log and cannot stand, and the follower needs its vote. */
static void shrinking_to_one__is_left_to_the_voter_that_stays(void **state)
{
    struct scene *scene = *state;
    uint64_t probe = scene->leader->node->journal.last + 1;
    (void)begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->leader);
    while (scene->follower->node->journal.last < probe) {
        step(scene);
    }
    scene->lost[scene->leader->id][scene->follower->id] = ONLY(APPEND);
    pass_time(scene, WORLD_ELECTION_MS / 2);
    restart(scene->leader);
    step(scene);
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(deposed_leader__reports_no_failed_condition, of_three),
        TEST(deposed_leader__reports_no_error_about_the_data, of_three),
        TEST(leader__hands_over_when_its_sync_stalls, of_three),
        TEST(deposed_leader__serves_no_read, of_three),
        TEST(deposed_leader__serves_no_read, with_leases),
        TEST(new_leader__reads_nothing_before_its_barrier, of_three),
        TEST(new_leader__reads_nothing_before_its_barrier, with_leases),
        TEST(new_leader__decides_nothing_before_its_barrier, of_three),
        TEST(read_index__for_an_earlier_process_is_ignored, of_three),
        TEST(vote__is_synced_before_it_is_sent, of_three),
        TEST(stale_read__waits_for_the_known_version, of_three),
        TEST(forwarded_write__is_not_sent_again_to_the_next_leader, of_three),
        TEST(lease__binds_a_node_that_has_just_started, with_leases),
        TEST(lease__keeps_a_confirming_node_from_voting_and_campaigning, with_leases),
        TEST(lease__ends_a_campaign_that_began_before_it, with_leases),
        TEST(lease__yields_to_a_successor_only_in_the_next_term, with_leases),
        TEST(lease__is_not_used_again_after_a_failed_transfer, with_leases),
        TEST(floor__is_recorded_only_over_synced_data, of_three),
        TEST(totals__catch_a_store_that_fell_back_to_an_older_value, of_three),
        TEST(damaged_node__with_the_only_complete_log_passes_it_on, of_three),
        TEST(change__that_counts_on_a_dead_node_is_refused, of_three),
        TEST(change__waits_for_the_one_before, of_three),
        TEST(shrinking_to_one__is_synced_by_the_leader_before_it_is_sent, of_two),
        TEST(shrinking_to_one__is_left_to_the_voter_that_stays, of_two),
    };
    return cmocka_run_group_tests_name("hazards", tests, NULL, NULL);
}
