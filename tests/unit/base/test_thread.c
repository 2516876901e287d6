/* Threads are deaf to signals, and begin with a small stack. */
#include "base/thread.h"

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/mman.h>

#include <cmocka.h>

static void *look(void *arg)
{
    bool *deaf = arg;
    sigset_t mask;
    (void)pthread_sigmask(SIG_SETMASK, NULL, &mask);
    *deaf = sigismember(&mask, SIGTERM) == 1 && sigismember(&mask, SIGHUP) == 1;
    return NULL;
}

static void thread__leaves_signals_to_others(void **state)
{
    (void)state;
    bool deaf = false;
    pthread_t thread;
    assert_int_equal(gb_thread_start(&thread, "goblin-test", look, &deaf), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_true(deaf);
    sigset_t mask;
    (void)pthread_sigmask(SIG_SETMASK, NULL, &mask);
    assert_int_equal(sigismember(&mask, SIGTERM), 0);
}

static void *find_stack(void *arg)
{
    pthread_attr_t attributes;
    size_t bytes = 0;
    unsigned char **lowest = arg;
    void *stack = NULL;
    (void)pthread_getattr_np(pthread_self(), &attributes);
    (void)pthread_attr_getstack(&attributes, &stack, &bytes);
    (void)pthread_attr_destroy(&attributes);
    *lowest = stack;
    return **lowest == 0 ? NULL : stack;
}

/* The C library reuses a stack, so a page can be resident before its thread starts, as it is in a
 * huge page. */
static void thread__discards_the_unused_part_of_its_stack(void **state)
{
    (void)state;
    unsigned char *lowest = NULL;
    for (unsigned i = 0; i < 2; i++) {
        pthread_t thread;
        void *kept = NULL;
        assert_int_equal(gb_thread_start(&thread, "goblin-test", find_stack, (void *)&lowest), 0);
        assert_int_equal(pthread_join(thread, &kept), 0);
        assert_null(kept);
        unsigned char is_resident = 0;
        if (mincore(lowest, 1, &is_resident) == 0) { /* a very large stack is not kept */
            *lowest = 1;
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(thread__leaves_signals_to_others),
        cmocka_unit_test(thread__discards_the_unused_part_of_its_stack),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
