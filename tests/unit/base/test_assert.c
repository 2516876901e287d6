#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/assert.h"

static void is_locked__follows_the_mutex_and_leaves_it_as_it_was(void **state)
{
    (void)state;
    pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    assert_false(gb_assert_is_locked(&mutex));
    assert_int_equal(pthread_mutex_trylock(&mutex), 0);
    assert_true(gb_assert_is_locked(&mutex));
    assert_int_equal(pthread_mutex_unlock(&mutex), 0);
}

static void assert_locked__aborts_only_in_development_builds(void **state)
{
    (void)state;
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        (void)signal(SIGABRT, SIG_DFL);
        GB_ASSERT_LOCKED(&mutex);
        _exit(0);
    }
    int status = 0;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT, GB_DEV_ASSERTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(is_locked__follows_the_mutex_and_leaves_it_as_it_was),
        cmocka_unit_test(assert_locked__aborts_only_in_development_builds),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
