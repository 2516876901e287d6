/*
 * Tests that threads which save changes at the same time divide the work among them.
 *
 * goblin_list_changes *saves* the buffered changes of every lane (one of the store's parallel
 * logs), by copying them to a file that survives a kill. A thread that finds a lane locked must
 * save the other lanes first, and then wait for the locked one. The test holds one lane's lock
 * itself, in the role of a second thread.
 */
#include <pthread.h>

#include "engine/core/store.h"
#include "engine/log/shadows.h"
#include "lib/serve.h"

#define LANES 4u

struct saver {
    struct goblin *store;
    pthread_t thread;
    int result;
    _Atomic bool has_returned;
};

static void *save(void *arg)
{
    struct saver *saver = arg;
    saver->result = goblin_list_changes(saver->store, false);
    saver->has_returned = true;
    return NULL;
}

static unsigned count_unsaved(const struct goblin *store)
{
    unsigned count = 0;
    for (unsigned i = 0; i < LANES; i++) {
        if (gb_shadows_has_unsaved(&store->lanes[i])) {
            count++;
        }
    }
    return count;
}

static void change_every_lane(struct goblin *store)
{
    const struct goblin_put_options nowait = {.nowait = true};
    for (uint64_t number = 0; count_unsaved(store) < LANES; number++) {
        const struct goblin_slice key = {&number, sizeof(number)};
        const int rc = goblin_put(store, key, key, &nowait, NULL);
        if (rc == -EAGAIN) {
            assert_int_equal(goblin_put(store, key, key, NULL, NULL), GOBLIN_OK);
        } else {
            assert_int_equal(rc, GOBLIN_OK);
        }
    }
}

static void save__takes_a_busy_lane_last_and_waits_for_it(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.size_bytes = 256 * GB_MIB;
    fixture->options.lanes = LANES;
    fixture->options.defer_listing = true;
    fixture->options.flush_ms = 3600 * 1000; /* a block that is written needs no saving */
    gb_fixture_open(fixture);
    struct saver saver = {.store = fixture->store};
    struct gb_lane *busy = &saver.store->lanes[0];
    change_every_lane(saver.store);
    assert_int_equal(pthread_mutex_lock(&busy->shadows.lock), 0);
    assert_int_equal(pthread_create(&saver.thread, NULL, save, &saver), 0);
    gb_await(count_unsaved(saver.store) == 1);
    assert_false(saver.has_returned);
    assert_int_equal(pthread_mutex_unlock(&busy->shadows.lock), 0);
    assert_int_equal(pthread_join(saver.thread, NULL), 0);
    assert_int_equal(saver.result, GOBLIN_OK);
    assert_int_equal(count_unsaved(saver.store), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(save__takes_a_busy_lane_last_and_waits_for_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
