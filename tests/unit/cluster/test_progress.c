/* A healthy majority takes writes: beside copies, slow links, long values and administration. */
#include <stdio.h>

#include "clustersim/scene.h"

static unsigned char bytes[100000];

static struct client *begin_numbered(struct scene *scene, unsigned number, size_t len)
{
    char key[16];
    const struct gb_kv_op op = {.kind = GB_KV_PUT,
                                .key = {key, (size_t)snprintf(key, sizeof(key), "n%u", number)},
                                .value = {bytes, len}};
    return begin(scene, scene->leader, (struct gb_kv_request){.ops = &op, .op_count = 1});
}

static struct link *link_to(struct scene *scene, const struct machine *to)
{
    return &scene->world->links[scene->leader->id - 1][to->id - 1];
}

/* ---- copies and slow links ----------------------------------------------------------------- */

/* Returns the entries that were logged until the follower was ready, or until there were `most`. */
static uint64_t write_beside_copy(struct scene *scene, uint64_t most)
{
    const struct gb_journal *journal = &scene->leader->node->journal;
    for (unsigned i = 0; i < 1500; i++) {
        (void)expect_ok(scene, begin_numbered(scene, i, 1000));
    }
    uint64_t first = journal->last;
    link_to(scene, scene->follower)->bytes_per_ms = 250;
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    for (unsigned i = 0; !scene->follower->node->ready && journal->last - first < most; i++) {
        int64_t sent_ms = scene->world->now_ms;
        (void)expect_ok(scene, begin_numbered(scene, i * 7 % 1500, 10));
        assert_true(scene->world->now_ms - sent_ms < WORLD_ELECTION_MS / 4);
    }
    return journal->last - first;
}

static void copy__of_many_journals_finishes_beside_writes(void **state)
{
    struct scene *scene = *state;
    assert_in_range(write_beside_copy(scene, 10000), 3 * scene->world->node.journal_entries, 9999);
    assert_int_equal(scene->result.copies, 1);
}

/* The leader's floor moves on while the receiver is still catching up from the one before. */
static void copy__is_not_repeated_while_its_receiver_catches_up(void **state)
{
    struct scene *scene = *state;
    const struct gb_node *leader = scene->leader->node;
    const struct gb_node *follower = scene->follower->node;
    lose(scene, scene->follower, ALL);
    for (unsigned i = 0; i < 300; i++) {
        (void)expect_ok(scene, begin_numbered(scene, i % 10, 1000));
    }
    lose(scene, scene->follower, 0);
    link_to(scene, scene->follower)->bytes_per_ms = 100;
    while (gb_consensus_match(leader, follower->id) < leader->journal.head.snapshot.index) {
        step(scene);
    }
    assert_true(follower->journal.last + 20 < leader->journal.last);
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_SNAPSHOT, scene->leader));
    pass_time(scene, 15 * WORLD_ELECTION_MS);
    assert_true(follower->ready);
    assert_int_equal(scene->result.copies, 1);
}

static void long_message__that_arrives_slowly_causes_no_election(void **state)
{
    struct scene *scene = *state;
    uint64_t term = scene->leader->node->leading.term;
    const struct gb_sender from = {scene->leader->id, scene->leader->incarnation, GB_MESSAGE_FORMAT,
                                   WORLD_ELECTION_MS};
    scene->lost[from.id][scene->follower->id] = scene->lost[from.id][scene->other->id] = ALL;
    for (unsigned ms = 0; ms < 10 * WORLD_ELECTION_MS; ms += 5) {
        scene->follower->heard_ms = scene->other->heard_ms = scene->world->now_ms;
        gb_node_receive_partial(scene->follower->node, &from);
        gb_node_receive_partial(scene->other->node, &from);
        pass_time(scene, 5);
    }
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
    assert_int_equal(scene->leader->node->leading.term, term);
}

static void copy__takes_no_chunk_of_another_walk(void **state)
{
    struct scene *scene = *state;
    const struct gb_copy_in *copying = &scene->follower->node->copy_in;
    lose(scene, scene->follower, ONLY(ASK_COPY));
    scene->follower->hurt = true;
    gb_apply_mark_damaged(scene->follower->node, "the script says so");
    pass_time(scene, WORLD_ELECTION_MS / 2);
    struct gb_message chunk = {.type = GB_MESSAGE_COPY, .term = 7, .id = copying->id, .hint = 9};
    tell(scene, scene->follower, scene->leader, chunk);
    chunk.step = 1;
    chunk.term = 8;
    tell(scene, scene->follower, scene->leader, chunk);
    assert_int_equal(copying->chunks, 1);
    chunk.term = 7;
    tell(scene, scene->follower, scene->leader, chunk);
    assert_int_equal(copying->chunks, 2);
}

static void backlog__crosses_a_slow_link_once(void **state)
{
    struct scene *scene = *state;
    machine_crash(scene->follower, false);
    lose(scene, scene->follower, ALL);
    for (unsigned i = 0; i < 100; i++) {
        (void)expect_ok(scene, begin_numbered(scene, i, 4000));
    }
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    *link_to(scene, scene->follower) = (struct link){.bytes_per_ms = 100};
    lose(scene, scene->follower, 0);
    machine_start(scene->follower);
    for (unsigned ms = 0; !scene->follower->node->ready; ms++) {
        assert_true(ms < 6000);
        step(scene);
    }
    assert_in_range(link_to(scene, scene->follower)->entry_bytes, 400000, 440000);
}

/* ---- long values and stored answers -------------------------------------------------------- */

static void send_part(struct scene *scene, struct client *client, const struct gb_kv_part *part,
                      size_t len)
{
    const struct gb_kv_op op = {.kind = GB_KV_PUT, .key = KEY, .value = {bytes, len}};
    gb_call_fini(&client->call);
    *client = (struct client){.answered = false};
    assert_int_equal(
        gb_call_init_part(&client->call, part, &(struct gb_kv_request){.ops = &op, .op_count = 1}),
        0);
    (void)hand_in(scene->follower, client);
}

/* The other writers alone would fill the journal several times meanwhile. */
static void long_value__is_stored_among_other_writers(void **state)
{
    struct scene *scene = *state;
    struct client *uploader = &scene->world->backup.client;
    const struct client *writers = scene->world->clients;
    struct gb_kv_part part = {.upload = 1, .size = 600000};
    unsigned written = 0;
    for (unsigned i = 0; i < WORLD_CLIENTS; i++) {
        (void)begin_numbered(scene, i, 8000);
    }
    for (size_t len = 0; part.offset < part.size; part.offset += len, len = 10000) {
        for (send_part(scene, uploader, &part, len); !uploader->answered; step(scene)) {
            while (writers[scene->calls % WORLD_CLIENTS].answered) {
                assert_int_equal(gb_call_status(&writers[scene->calls % WORLD_CLIENTS].call),
                                 GOBLIN_OK);
                (void)begin_numbered(scene, written++ % 8, 8000);
            }
        }
        assert_int_equal(gb_call_status(&uploader->call), GOBLIN_OK);
    }
    assert_true(written > 10);
    pass_time(scene, WORLD_ELECTION_MS);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).results[0].info.size, part.size);
}

/* The first value ends just before the wait of the second, and fills the window. */
static void long_value__whose_turn_comes_late_is_asked_for_again(void **state)
{
    struct scene *scene = *state;
    struct client *first = &scene->world->backup.client;
    struct client *second = scene->world->clients;
    const struct gb_kv_part part = {.upload = 1, .size = scene->leader->node->options.window_bytes};
    assert_true(part.size <= sizeof(bytes));
    send_part(scene, first, &part, 0);
    (void)expect_ok(scene, first);
    send_part(scene, second, &(struct gb_kv_part){.upload = 2, .size = 1000}, 0);
    pass_time(scene, 2 * WORLD_ELECTION_MS - 2 * GB_NODE_TICK_MS);
    lose(scene, scene->leader, ONLY(APPENDED));
    send_part(scene, first, &part, part.size);
    assert_int_equal(await(scene, second).status, -EAGAIN);
}

static void long_value__has_two_parts_in_flight_at_most(void **state)
{
    struct scene *scene = *state;
    struct client *uploader = &scene->world->backup.client;
    struct gb_kv_part part = {.upload = 1, .size = 10000};
    lose(scene, scene->leader, ONLY(APPENDED));
    for (unsigned i = 0; i <= 3; i++) {
        send_part(scene, uploader, &part, i == 0 ? 0 : 1000);
        pass_time(scene, GB_NODE_TICK_MS);
        assert_int_equal(uploader->answered, i < 3);
        part.offset += i == 0 ? 0 : 1000;
    }
    lose(scene, scene->leader, 0);
    (void)expect_ok(scene, uploader);
}

static void long_value__whose_part_is_late_holds_no_write_for_long(void **state)
{
    struct scene *scene = *state;
    struct client *uploader = &scene->world->backup.client;
    const struct gb_kv_part part = {.upload = 1, .size = 600000};
    for (size_t len = 0; len <= 1000; len += 1000) {
        send_part(scene, uploader, &part, len);
        (void)expect_ok(scene, uploader);
    }
    for (unsigned i = 0; i < 20; i++) {
        int64_t sent_ms = scene->world->now_ms;
        (void)expect_ok(scene, begin_numbered(scene, i, 8000));
        assert_true(scene->world->now_ms - sent_ms < WORLD_ELECTION_MS * 3 / 4);
    }
}

static void removed_node__is_told_despite_a_longer_stale_log(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->leader, ALL);
    for (unsigned i = 0; i < 5; i++) {
        (void)begin_numbered(scene, i, 10);
        step(scene);
    }
    (void)begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->other);
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    (void)expect_ok(scene, begin_admin(scene, scene->follower, GB_KV_ADMIN_REMOVE, scene->leader));
    lose(scene, scene->leader, 0);
    pass_time(scene, 2 * WORLD_ELECTION_MS);
    assert_int_equal(scene->leader->node->health.state, GB_HEALTH_REMOVED);
}

/* A worker of that name takes the job in KEY. */
static struct gb_kv_response take_job(struct scene *scene, uint32_t worker)
{
    const struct gb_kv_op op = {.kind = GB_KV_DELETE, .options = GB_KV_WANT_VALUE, .key = KEY};
    const struct gb_kv_request request = {
        .ops = &op, .op_count = 1, .client = {&worker, sizeof(worker)}, .serial = 1};
    return await(scene, begin(scene, scene->leader, request));
}

static void long_answers__leave_the_quota_to_keys(void **state)
{
    struct scene *scene = *state;
    const struct goblin_slice job = {bytes, sizeof(bytes)};
    for (uint32_t worker = 0; worker < 100; worker++) {
        (void)expect_ok(scene, begin_put(scene, scene->leader, job));
        assert_int_equal(take_job(scene, worker).results[0].value.len, job.len);
    }
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    assert_int_equal(take_job(scene, 0).results[0].value.len, job.len);
    assert_int_equal(take_job(scene, 99).status, GB_KV_EUNKNOWN);
    expect_read(scene, begin_get(scene, scene->leader), NEW);
    struct gb_kv_status status;
    gb_node_status(scene->leader->node, &status);
    assert_int_equal(status.keys, 1);
}

static void many_answers__give_way_once_they_are_old(void **state)
{
    struct scene *scene = *state;
    uint32_t worker = 0;
    while (take_job(scene, worker).status == GOBLIN_OK) {
        worker++;
    }
    assert_int_equal(take_job(scene, worker).status, -EBUSY);
    assert_in_range(worker, 2000, 2500);
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    scene->world->idled_ms += 30000;
    pass_time(scene, 10 * WORLD_ELECTION_MS);
    assert_int_equal(take_job(scene, worker).status, GOBLIN_OK);
}

/* ---- members ------------------------------------------------------------------------------- */

static void administration__gets_through_a_full_journal(void **state)
{
    struct scene *scene = *state;
    scene->leader->node->options.journal_entries = 1;
    scene->leader->node->data_sync = GB_DATA_SYNC_PLAIN;
    const struct client *write = begin_put(scene, scene->leader, NEW);
    scene->leader->node->data_sync_ms = scene->leader->node->now_ms;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->other));
    assert_false(write->answered);
}

static void promotion__needs_no_news_of_the_last_heartbeat(void **state)
{
    struct scene *scene = *state;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, scene->other));
    restart(scene->other);
    while (!scene->other->node->ready) {
        step(scene);
    }
    gb_node_peer(scene->leader->node, scene->other->id)->ready = false;
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_PROMOTE, scene->other));
}

static void removed_node__deposes_no_leader_and_is_told(void **state)
{
    struct scene *scene = *state;
    const struct gb_journal *journal = &scene->other->node->journal;
    uint64_t term = scene->leader->node->leading.term;
    lose(scene, scene->other, ALL);
    pass_time(scene, WORLD_ELECTION_MS / 4);
    (void)expect_ok(scene, begin_admin(scene, scene->leader, GB_KV_ADMIN_REMOVE, scene->other));
    lose(scene, scene->other, 0);
    tell(scene, scene->other, scene->leader,
         (struct gb_message){
             .type = GB_MESSAGE_TAKE_OVER, .term = term, .index = journal->last, .log_term = term});
    assert_true(journal->head.term > term);
    tell(scene, scene->leader, scene->other,
         (struct gb_message){.type = GB_MESSAGE_APPENDED, .term = journal->head.term, .index = 1});
    pass_time(scene, 5 * WORLD_ELECTION_MS);
    assert_int_equal(scene->leader->node->leading.term, term);
    assert_int_equal(scene->other->node->health.state, GB_HEALTH_REMOVED);
    assert_int_equal(await(scene, begin_get(scene, scene->other)).status, GB_KV_EUNAVAILABLE);
}

static void demotion__that_loses_its_leader_leaves_a_majority_that_elects(void **state)
{
    struct scene *scene = *state;
    struct machine *demoted = &scene->world->machines[scene->other->id % 4];
    lose(scene, scene->follower, ONLY(APPEND));
    lose(scene, scene->other, ONLY(APPEND));
    (void)begin_admin(scene, scene->leader, GB_KV_ADMIN_DEMOTE, demoted);
    pass_time(scene, WORLD_ELECTION_MS / 4);
    machine_crash(scene->leader, true);
    step(scene);
    lose(scene, scene->follower, 0);
    lose(scene, scene->other, 0);
    (void)expect_ok(scene, begin_put(scene, scene->follower, NEW));
}

static void follower__holds_requests_once_its_leaders_connection_has_closed(void **state)
{
    struct scene *scene = *state;
    struct gb_kv_status status;
    machine_crash(scene->leader, false);
    const struct client *write = begin_put(scene, scene->follower, NEW);
    const struct client *read =
        begin(scene, scene->other,
              (struct gb_kv_request){.ops = &get, .op_count = 1, .leader_only = true});
    gb_node_status(scene->follower->node, &status);
    assert_int_equal(status.leader, 0);
    assert_int_not_equal(await(scene, read).leader, scene->leader->id);
    (void)expect_ok(scene, write);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(copy__of_many_journals_finishes_beside_writes, of_three),
        TEST(copy__is_not_repeated_while_its_receiver_catches_up, of_three),
        TEST(long_message__that_arrives_slowly_causes_no_election, of_three),
        TEST(copy__takes_no_chunk_of_another_walk, of_three),
        TEST(backlog__crosses_a_slow_link_once, of_three),
        TEST(long_value__is_stored_among_other_writers, of_three),
        TEST(long_value__whose_turn_comes_late_is_asked_for_again, of_three),
        TEST(long_value__has_two_parts_in_flight_at_most, of_three),
        TEST(long_value__whose_part_is_late_holds_no_write_for_long, of_three),
        TEST(removed_node__is_told_despite_a_longer_stale_log, of_three),
        TEST(long_answers__leave_the_quota_to_keys, of_three),
        TEST(many_answers__give_way_once_they_are_old, of_three),
        TEST(administration__gets_through_a_full_journal, of_three),
        TEST(promotion__needs_no_news_of_the_last_heartbeat, of_three),
        TEST(removed_node__deposes_no_leader_and_is_told, of_three),
        TEST(demotion__that_loses_its_leader_leaves_a_majority_that_elects, of_four),
        TEST(follower__holds_requests_once_its_leaders_connection_has_closed, of_three),
    };
    return cmocka_run_group_tests_name("progress", tests, NULL, NULL);
}
