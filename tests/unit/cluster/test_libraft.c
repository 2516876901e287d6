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
    } else if (event->type == RAFT_RECEIVE && event->receive.message->type == RAFT_APPEND_ENTRIES &&
               event->receive.message->append_entries.n_entries > 0) {
        assert_non_null(event->receive.message->append_entries.entries[0].batch);
        appends++;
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

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(entries__belong_to_a_batch, of_three)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
