/* What the harness needs for a corpus's bytes must not pass for an engine's memory. */
#include "bench/workload/content.h"

#include <setjmp.h>
#include <stdarg.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/bits.h"
#include "bench/util/procfs.h"

static uint64_t resident_bytes(void)
{
    uint64_t rss = 0;
    uint64_t peak = 0;
    assert_int_equal(gb_procfs_rss(getpid(), &rss, &peak), 0);
    return rss;
}

static void window__on_files_is_resident_before_it_is_used(void **state)
{
    (void)state;
    char directory[] = ".";
    const struct gb_corpus corpus = {.directory = directory, .max_bytes = 64 * GB_MIB};
    struct gb_content content;
    struct gb_content_window window;
    struct goblin_error error;
    assert_int_equal(gb_content_init(&content, &corpus, &error), 0);
    uint64_t before = resident_bytes();
    assert_int_equal(gb_content_window_open(&window, &content), 0);
    assert_true(resident_bytes() > before + corpus.max_bytes / 2); /* the kernel counts lazily */
    gb_content_window_close(&window);
    gb_content_fini(&content);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(window__on_files_is_resident_before_it_is_used),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
