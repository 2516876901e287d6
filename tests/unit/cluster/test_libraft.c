/* What libraft asserts about its events. Debian builds it without assertions. */
#include <dlfcn.h>

#include <raft.h>

#include "clustersim/scene.h"

static unsigned appends;
static unsigned submits;

/* Takes the place of the library's function. */
int raft_step(struct raft *r, struct raft_event *event, struct raft_update *update)
{
    int (*library)(struct raft *, struct raft_event *, struct raft_update *) = NULL;
    *(void **)&library = dlsym(RTLD_NEXT, "raft_step");
    assert_non_null(library);
    if (event->type == RAFT_SUBMIT) {
        assert_non_null(event->submit.entries[0].batch);
        submits++;
    } else if (event->type == RAFT_PERSISTED_ENTRIES) {
        assert_true(r->last_stored >= r->trail.offset);
    } else if (event->type == RAFT_SNAPSHOT) {
        assert_int_not_equal(event->snapshot.metadata.index, r->trail.snapshot.index);
    } else if (event->type == RAFT_RECEIVE && event->receive.message->type == RAFT_APPEND_ENTRIES &&
               event->receive.message->append_entries.n_entries > 0) {
        assert_non_null(event->receive.message->append_entries.entries[0].batch);
        appends++;
    } else if (event->type == RAFT_RECEIVE && raft_state(r) == RAFT_LEADER &&
               event->receive.message->type == RAFT_APPEND_ENTRIES_RESULT) {
        const struct raft_message *message = event->receive.message;
        const struct raft_append_entries_result *result = &message->append_entries_result;
        raft_index match = 0;
        (void)raft_match_index(r, message->server_id, &match); /* it may be no member */
        assert_true(result->rejected == 0 ||
                    (result->rejected > match && result->last_log_index >= match));
    }
    return library(r, event, update);
}

/* Lost answers make the leader repeat entries, whose batch the library frees itself. */
static void entries__belong_to_a_batch(void **state)
{
    struct scene *scene = *state;
    lose(scene, scene->follower, ONLY(APPENDED));
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    pass_time(scene, 3 * WORLD_ELECTION_MS);
    lose(scene, scene->follower, 0);
    expect_read(scene, begin_get(scene, scene->follower), NEW);
    assert_true(appends > 0 && submits > 0);
}

static void late_rejection__does_not_point_below_the_match(void **state)
{
    struct scene *scene = *state;
    const struct gb_node *leader = scene->leader->node;
    for (uint64_t beyond = 0; beyond < 2; beyond++) {
        tell(scene, scene->leader, scene->follower,
             (struct gb_message){.type = GB_MESSAGE_APPENDED,
                                 .term = leader->leading.term,
                                 .index = leader->journal.last + beyond,
                                 .hint = 1});
    }
    (void)expect_ok(scene, begin_put(scene, scene->leader, NEW));
    expect_read(scene, begin_get(scene, scene->follower), NEW);
}

static void simulated_runs__keep_the_contract(void **state)
{
    (void)state;
    struct clustersim_result result = {.why = ""};
    for (uint64_t seed = 7001; seed <= 7006; seed++) {
        assert_true(clustersim_run(&(struct clustersim_options){.seed = seed}, &result));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(entries__belong_to_a_batch, of_three),
        TEST(late_rejection__does_not_point_below_the_match, of_three),
        cmocka_unit_test(simulated_runs__keep_the_contract),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
