/* The stores of a process share half of its file descriptors. */
#include <dirent.h>
#include <stdio.h>
#include <sys/resource.h>

#include "base/assert.h"
#include "lib/fixture.h"

#define STORES      4u
#define FILES_LIMIT 128u
#define OWN_FILES   8u /* at most, of each store: its lock, its list of changes and so on */

static unsigned count_open_files(void)
{
    unsigned count = 0;
    DIR *dir = opendir("/proc/self/fd");
    GB_ASSERT(dir != NULL);
    while (readdir(dir) != NULL) {
        count++;
    }
    assert_int_equal(closedir(dir), 0);
    return count;
}

/* Uses more segment files than the store may keep open. */
static struct goblin *open_and_fill(const struct gb_fixture *fixture, unsigned number)
{
    static const char bytes[100000];
    char dir[sizeof(fixture->root) + 16];
    (void)snprintf(dir, sizeof(dir), "%s/store%u", fixture->root, number);
    const char *dirs[] = {dir};
    struct goblin_options options = fixture->options;
    options.dirs = dirs;
    options.size_bytes = 64 * GB_MIB;
    options.segment_bytes = GB_MIB;
    options.caching = GOBLIN_CACHING_BUFFERED;
    struct goblin *store = NULL;
    assert_int_equal(goblin_open(&store, &options, NULL), GOBLIN_OK);
    for (unsigned i = 0; i < 450; i++) {
        const struct goblin_slice key = {&i, sizeof(i)};
        const struct goblin_slice value = {bytes, sizeof(bytes)};
        assert_int_equal(goblin_put(store, key, value, NULL, NULL), GOBLIN_OK);
    }
    return store;
}

static void stores__leave_half_of_the_descriptors_to_the_program(void **state)
{
    struct rlimit original;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &original), 0);
    const struct rlimit low = {FILES_LIMIT, original.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &low), 0);
    unsigned before = count_open_files();
    struct goblin *stores[STORES];
    for (unsigned i = 0; i < STORES; i++) {
        stores[i] = open_and_fill(*state, i);
        assert_in_range(count_open_files() - before, 1, FILES_LIMIT / 2 + OWN_FILES);
    }
    for (unsigned i = 0; i < STORES; i++) {
        assert_int_equal(goblin_close(stores[i]), GOBLIN_OK);
    }
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &original), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(stores__leave_half_of_the_descriptors_to_the_program,
                                        gb_fixture_setup_sync, gb_fixture_teardown),
    };
    return gb_fixture_run("many_stores", tests);
}
