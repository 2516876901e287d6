/* Each guard around libraft: one node gets scripted messages, and behaves with the guard but not
 * without it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster/node/consensus.h"
#include "clustersim/world.h"

#define LEADER 2u

/* Node 1 of five voters, or of fewer; the others exist only in the script. */
static struct gb_node *start(struct world *world)
{
    for (unsigned i = 1; i < WORLD_MACHINES; i++) {
        world->machines[i].scripted = true;
    }
    machine_start(&world->machines[0]);
    assert_non_null(world->machines[0].node);
    return world->machines[0].node;
}

static void pass_time(struct world *world, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        world->now_ms++;
        machine_turn(&world->machines[0]);
    }
}

static void tell(struct world *world, const struct gb_message *message)
{
    struct gb_outbuf out = {.data = NULL};
    gb_message_encode_header(gb_codec_extend(&out, GB_MESSAGE_HEADER), message);
    gb_codec_put_raw(&out, message->body);
    assert_true(gb_node_receive(world->machines[0].node,
                                &(struct gb_sender){.id = LEADER, .format = GB_MESSAGE_FORMAT},
                                gb_codec_slice(&out)));
    gb_codec_free(&out);
    pass_time(world, 10);
}

/* One entry for each character: '.' is a barrier; a digit makes that many of the five members
 * voters, counted from the last. */
static void append(struct world *world, struct gb_message message, const char *entries)
{
    struct gb_outbuf body = {.data = NULL};
    for (const char *at = entries; *at != '\0'; at++) {
        struct gb_outbuf payload = {.data = NULL};
        struct gb_kv_members members = world->latest.members;
        for (unsigned i = 0; *at != '.' && i < members.count; i++) {
            members.list[i].voter = members.count - i <= (unsigned)(*at - '0');
        }
        if (*at != '.') {
            gb_effect_encode_members(&payload, &members);
        }
        const struct gb_message_entry entry = {*at == '.' ? GB_ENTRY_BARRIER : GB_ENTRY_MEMBERS,
                                               message.term, gb_codec_slice(&payload)};
        gb_message_put_entry(&body, &entry);
        gb_codec_free(&payload);
    }
    message.type = GB_MESSAGE_APPEND;
    message.body = gb_codec_slice(&body);
    tell(world, &message);
    gb_codec_free(&body);
}

static struct gb_message after(uint64_t term, uint64_t index, uint64_t log_term, uint64_t commit)
{
    return (struct gb_message){
        .term = term, .index = index, .log_term = log_term, .commit = commit};
}

static struct gb_message last_sent(const struct world *world, enum gb_message_type type)
{
    struct gb_message last = {.term = 0};
    for (const struct packet *packet = world->packets; packet != NULL; packet = packet->next) {
        if (packet->bytes[0] == type) {
            (void)gb_message_decode(&last, (struct goblin_slice){packet->bytes, packet->len});
        }
    }
    assert_int_equal(last.type, type);
    return last;
}

static unsigned count_voters(const struct gb_node *node)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        if (node->members.list[i].voter) {
            voters++;
        }
    }
    return voters;
}

/* ---- the scripts: true if the node behaved ------------------------------------------------- */

static bool answer_to_an_older_term_names_no_index(struct world *world)
{
    (void)start(world);
    append(world, after(5, 1, 1, 1), ".");
    append(world, after(3, 1, 1, 1), "");
    const struct gb_message answer = last_sent(world, GB_MESSAGE_APPENDED);
    return answer.term == 5 && answer.index == 0 && answer.hint == 0;
}

static bool change_behind_an_entry_is_not_committed_with_it(struct world *world)
{
    const struct gb_node *node = start(world);
    append(world, after(2, 1, 1, 2), ".4");
    return gb_consensus_is_changing(node);
}

static bool cutting_a_change_keeps_the_one_before(struct world *world)
{
    const struct gb_node *node = start(world);
    append(world, after(2, 1, 1, 1), "4");
    append(world, after(2, 2, 2, 1), "3");
    append(world, after(3, 2, 2, 1), ".");
    return count_voters(node) == 4;
}

static bool standby_votes_when_its_leader_is_silent(struct world *world)
{
    (void)start(world);
    append(world, after(2, 1, 1, 2), "4");
    pass_time(world, 3 * WORLD_ELECTION_MS);
    tell(world,
         &(struct gb_message){.type = GB_MESSAGE_VOTE, .term = 3, .index = 3, .log_term = 2});
    return (last_sent(world, GB_MESSAGE_VOTED).flags & GB_MESSAGE_GRANTED) != 0;
}

static bool refused_pre_vote_tells_the_higher_term(struct world *world)
{
    (void)start(world);
    append(world, after(5, 1, 1, 1), ".");
    tell(world, &(struct gb_message){.type = GB_MESSAGE_VOTE,
                                     .flags = GB_MESSAGE_PRE_VOTE,
                                     .term = 3,
                                     .index = 1,
                                     .log_term = 1});
    return last_sent(world, GB_MESSAGE_VOTED).term == 5;
}

/* The answer repeats the term that the node had only proposed. */
static bool late_answer_to_a_pre_vote_raises_no_term(struct world *world)
{
    const struct gb_node *node = start(world);
    pass_time(world, WORLD_ELECTION_MS);
    assert_int_equal(gb_consensus_role(node), GB_KV_FOLLOWER);
    uint64_t term = node->journal.head.term;
    tell(world, &(struct gb_message){
                    .type = GB_MESSAGE_VOTED, .flags = GB_MESSAGE_PRE_VOTE, .term = term + 1});
    return node->journal.head.term == term;
}

static bool commit_index_does_not_fall(struct world *world)
{
    const struct gb_node *node = start(world);
    append(world, after(2, 1, 1, 4), "...");
    append(world, after(2, 2, 2, 5), "");
    return node->commit == 4;
}

static bool append_behind_a_trimmed_entry_is_accepted(struct world *world)
{
    world->node.journal_entries = 8;
    const struct gb_node *node = start(world);
    append(world, after(2, 1, 1, 11), "..........");
    pass_time(world, 20);
    assert_true(node->journal.first > 4);
    append(world, after(2, 2, 2, 11), ".");
    const struct gb_message answer = last_sent(world, GB_MESSAGE_APPENDED);
    return answer.index == 0 && answer.hint == 11;
}

static bool sole_voter_leads_each_life_in_a_new_term(struct world *world)
{
    uint64_t first = start(world)->leading.term;
    machine_crash(&world->machines[0], true);
    return start(world)->leading.term > first;
}

static void step_all(struct world *world, unsigned ms)
{
    for (unsigned i = 0; i < ms; i++) {
        world_step(world);
    }
}

static bool node_joins_before_the_first_floor_is_raised(struct world *world)
{
    struct gb_node *leader = start(world);
    struct gb_kv_members members = world->latest.members;
    struct gb_outbuf payload = {.data = NULL};
    machine_start(&world->machines[1]);
    world->machines[1].node->damaged = false; /* as after a restart right behind its copy */
    world->machines[1].node->journal.head.data_is_empty = false;
    step_all(world, WORLD_ELECTION_MS);
    members.list[members.count++] = (struct gb_kv_member){.id = 2, .peer = "node:2"};
    gb_effect_encode_members(&payload, &members);
    gb_consensus_submit(leader, GB_ENTRY_MEMBERS, gb_codec_slice(&payload));
    gb_codec_free(&payload);
    step_all(world, 5 * WORLD_ELECTION_MS);
    assert_int_equal(leader->journal.head.snapshot.index, 1);
    return world->machines[1].node->ready;
}

static void guards__are_needed_and_enough(void **state)
{
    (void)state;
    static const struct {
        enum gb_node_guard guard;
        bool (*script)(struct world *world);
    } cases[] = {
        {GB_GUARD_STALE_RESPONSE, answer_to_an_older_term_names_no_index},
        {GB_GUARD_SPLIT_APPEND, change_behind_an_entry_is_not_committed_with_it},
        {GB_GUARD_CONFIRM_EARLIER, cutting_a_change_keeps_the_one_before},
        {GB_GUARD_STANDBY_VOTES, standby_votes_when_its_leader_is_silent},
        {GB_GUARD_PRE_VOTE_TERM, refused_pre_vote_tells_the_higher_term},
        {GB_GUARD_LATE_VOTE, late_answer_to_a_pre_vote_raises_no_term},
        {GB_GUARD_HIGHEST_COMMIT, commit_index_does_not_fall},
        {GB_GUARD_TRIMMED_PREFIX, append_behind_a_trimmed_entry_is_accepted},
        {GB_GUARD_SOLE_VOTER_TERM, sole_voter_leads_each_life_in_a_new_term},
        {GB_GUARD_FIRST_SNAPSHOT, node_joins_before_the_first_floor_is_raised},
    };
    for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) {
        const struct clustersim_options options = {.seed = 1};
        struct clustersim_result result = {.why = ""};
        enum gb_node_guard guard = cases[i / 2].guard;
        bool guarded = i % 2 == 0;
        struct world *world =
            world_create(&options, &result, guard >= GB_GUARD_SOLE_VOTER_TERM ? 1 : 5);
        world->node.without_guards = guarded ? 0 : guard;
        if (cases[i / 2].script(world) != guarded) {
            fail_msg("case %zu %s its guard", i / 2, guarded ? "fails with" : "passes without");
        }
        assert_string_equal(result.why, "");
        world_destroy(world);
    }
}

/* libraft would write it over whatever log there is. */
static void append__at_index_1_is_never_written(void **state)
{
    (void)state;
    const struct clustersim_options options = {.seed = 1};
    struct clustersim_result result = {.why = ""};
    struct world *world = world_create(&options, &result, 3);
    const struct gb_node *node = start(world);
    append(world, after(2, 1, 1, 1), "..");
    append(world, after(3, 0, 0, 1), ".");
    assert_int_equal(node->journal.last, 3);
    assert_int_equal(gb_journal_term(&node->journal, 1), 1);
    assert_string_equal(result.why, "");
    world_destroy(world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(guards__are_needed_and_enough),
        cmocka_unit_test(append__at_index_1_is_never_written),
    };
    return cmocka_run_group_tests_name("guards", tests, NULL, NULL);
}
