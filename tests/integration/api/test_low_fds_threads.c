/* A process that has closed descriptors 0 to 2: the library never takes them, so what the process
 * prints does not reach a store. */
#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/fixture.h"

#define LOW_COUNT 3
#define ROUNDS    10

struct printer {
    _Atomic bool stop;
    _Atomic unsigned delivered; /* writes that did not fail as on a closed descriptor */
};

static void *print(void *arg)
{
    struct printer *printer = arg;
    while (!atomic_load(&printer->stop)) {
        for (int fd = 0; fd < LOW_COUNT; fd++) {
            /* Past the sanitizers, which take the use of a closed descriptor for a race. */
            long written = syscall(SYS_write, fd, "a message", 9);
            atomic_fetch_add(&printer->delivered, written >= 0 || errno != EBADF);
        }
    }
    return NULL;
}

/* Opens, writes and closes. Without assertions, which could not be printed. */
static bool use_store(struct gb_fixture *fixture, uint64_t round)
{
    if (gb_fixture_try_open(fixture, NULL) != GOBLIN_OK) {
        return false;
    }
    const struct goblin_reader_options options = {.threads = 1};
    struct goblin_reader *reader = NULL;
    bool good = goblin_reader_create(&reader, fixture->store, &options) == GOBLIN_OK &&
                goblin_reader_eventfd(reader) >= LOW_COUNT &&
                gb_fixture_put(fixture, round, 3 * GB_MIB, round) == GOBLIN_OK &&
                goblin_checkpoint(fixture->store) == GOBLIN_OK;
    goblin_reader_destroy(reader);
    if (goblin_close(fixture->store) != GOBLIN_OK) {
        good = false;
    }
    fixture->store = NULL;
    return good;
}

static void store__stays_off_closed_standard_descriptors(void **state)
{
    struct gb_fixture *fixture = *state;
    fixture->options.mode = GOBLIN_MODE_STORE;
    fixture->options.size_bytes = 64 * GB_MIB;
    int saved[LOW_COUNT];
    for (int fd = 0; fd < LOW_COUNT; fd++) {
        saved[fd] = fcntl(fd, F_DUPFD_CLOEXEC, LOW_COUNT);
        (void)close(fd);
    }
    struct printer printer = {.stop = false};
    pthread_t thread;
    bool started = pthread_create(&thread, NULL, print, &printer) == 0;
    bool good = started;
    for (uint64_t round = 0; good && round < ROUNDS; round++) {
        good = use_store(fixture, round);
    }
    atomic_store(&printer.stop, true);
    if (!started || pthread_join(thread, NULL) != 0) {
        good = false;
    }
    unsigned left_open = 0;
    for (int fd = 0; fd < LOW_COUNT; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) {
            left_open++;
        }
        if (saved[fd] >= 0) {
            (void)dup2(saved[fd], fd);
            (void)close(saved[fd]);
        }
    }
    assert_true(good);
    assert_int_equal(atomic_load(&printer.delivered), 0);
    assert_int_equal(left_open, 0);
    gb_fixture_open(fixture);
    for (uint64_t round = 0; round < ROUNDS; round++) {
        gb_fixture_expect(fixture, round, 3 * GB_MIB, round);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_BOTH_PATHS(store__stays_off_closed_standard_descriptors),
    };
    return gb_fixture_run("low descriptors", tests);
}
