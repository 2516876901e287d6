/* The traces of goblin-bench hit-ratio: parsing, scaling and the synthetic workloads. */
#include "bench/hit/hit_trace.h"

#include "base/bits.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

/* Expects the error, or the requests as "object:size ", with "+" before an upload. */
static void expect_bytes(const char *text, size_t len, const char *wanted)
{
    char found[256] = "";
    struct goblin_error error = {};
    struct gb_hit_trace trace = {};
    FILE *file = fmemopen((void *)text, len, "r");
    assert_non_null(file);
    int rc = gb_hit_trace_read(&trace, file, "f", &error);
    fclose(file);
    for (uint64_t i = 0; i < trace.count; i++) {
        const struct gb_hit_request *request = &trace.requests[i];
        const size_t used = strlen(found);
        snprintf(found + used, sizeof(found) - used, "%s%" PRIu32 ":%" PRIu64 " ",
                 request->is_upload ? "+" : "", request->object,
                 trace.objects.corpus.sizes[request->object]);
    }
    gb_hit_trace_fini(&trace);
    assert_string_equal(rc < 0 ? error.text : found, wanted);
}

static void expect(const char *text, const char *wanted)
{
    expect_bytes(text, strlen(text), wanted);
}

static void hit_trace_read__keeps_the_first_size_of_a_key(void **state)
{
    (void)state;
    expect("a 10\nb\nc 7 put\na 99\nc\nd 0\nd 5\n", "0:10 1:4096 +2:7 0:10 2:7 3:1 3:1 ");
}

static void hit_trace_read__accepts_any_token_as_a_key(void **state)
{
    (void)state;
    expect("1 1\n01 2\n/a;b|\"c#d 3\n/a;b|\"c#e 4\nput 5\n", "0:1 1:2 2:3 3:4 4:5 ");
}

static void hit_trace_read__accepts_common_separators_and_line_ends(void **state)
{
    (void)state;
    expect("\xef\xbb\xbfx,1\r\n\r\n,,\r\n  y\t2\tPUT\rx, 1,", "0:1 +1:2 0:1 ");
    expect("\xef\xbb\xbf# key size\n # a b c d e\nx 1 put # a b\nx #2\r", "+0:1 0:1 ");
}

static void hit_trace_read__accepts_quoted_fields(void **state)
{
    (void)state;
    expect("\"a\",\"10\",\"\"\na\n\"b, c\",7,\"put\"\n\"b, c\"\n\"\",\"\"\n",
           "0:10 0:10 +1:7 1:7 ");
    expect("\"a\"\"b\" 1\na\"b\n\"#c\" 2\n\"d;3\"", "0:1 0:1 1:2 2:4096 ");
    expect("a\n\"b,1", "f:2: a quoted field must end with its closing quote");
    expect("\"b\"c,1", "f:1: a quoted field must end with its closing quote");
    expect("\"\",1", "f:1: a key must have 1 to 4096 bytes");
}

static void hit_trace_read__follows_a_declared_separator(void **state)
{
    (void)state;
    expect("sep=,\r\na,1\r\n", "0:1 ");
    expect("\xef\xbb\xbfsep=;;\na,b;1\n\"c;d\";2;put\na,b;;\n", "0:1 +1:2 0:1 ");
    expect("\"SEP=|\"\na|1\n", "0:1 ");
    expect("sep=;\n;1", "f:2: a key must have 1 to 4096 bytes");
    expect("sep=;\nphoto 1 ; 5\nphoto 2\nphoto 1\n", "0:5 1:4096 0:5 ");
    expect("sep=:\na:10\n", "0:10 ");
    expect("sep=a 1\nsep=; 2\n", "0:1 1:2 ");
}

static void hit_trace_read__names_the_bad_line(void **state)
{
    (void)state;
    expect("a\r\n\r\n#\nb -1", "f:4: \"-1\" is not a size: give 0 to 1073741824 bytes");
    expect("a 4K", "f:1: \"4K\" is not a size: give 0 to 1073741824 bytes");
    expect("a,1,024", "f:1: unexpected \"024\": a line is KEY [SIZE [put]]");
    expect("a 1 put \033 y", "f:1: unexpected \"?\": a line is KEY [SIZE [put]]");
    expect("a;100",
           "f:1: a semicolon does not separate fields: use spaces or commas, or add a size");
    expect(",100", "f:1: a key must have 1 to 4096 bytes");
    expect_bytes("a\nb\0", 4, "f:2: the line has a NUL byte: give text in UTF-8");
    expect("# only an upload\na 1 put\n", "f: the trace has no gets");
}

static void hit_trace_read__enforces_the_limits(void **state)
{
    (void)state;
    expect("a 1073741824", "0:1073741824 ");
    expect("a 1073741825", "f:1: \"1073741825\" is not a size: give 0 to 1073741824 bytes");
    expect("a 18446744073709551617",
           "f:1: \"18446744073709551617\" is not a size: give 0 to 1073741824 bytes");
    char line[GB_HIT_LINE_MAX_BYTES + 1];
    memset(line, ' ', sizeof(line));
    memset(line, 'k', GB_CORPUS_KEY_MAX);
    expect_bytes(line, GB_HIT_LINE_MAX_BYTES, "0:4096 ");
    expect_bytes(line, sizeof(line), "f:1: the line is longer than 8192 bytes");
    line[GB_CORPUS_KEY_MAX] = 'k';
    expect_bytes(line, GB_HIT_LINE_MAX_BYTES, "f:1: a key must have 1 to 4096 bytes");
}

static void hit_trace_scale__multiplies_and_limits_the_sizes(void **state)
{
    (void)state;
    struct gb_hit_trace trace = {};
    const struct gb_corpus *corpus = &trace.objects.corpus;
    assert_int_equal(gb_hit_trace_add(&trace, "a", 1, false), 0);
    assert_int_equal(gb_hit_trace_add(&trace, "b", 999, false), 0);
    assert_int_equal(gb_hit_trace_add(&trace, "c", GB_MIB - 1000, false), 0);
    gb_hit_trace_scale(&trace, GB_MIB, 50);
    assert_int_equal(corpus->sizes[0], 16);
    assert_int_equal(corpus->sizes[1], 1998);
    assert_int_equal(corpus->max_bytes, 60 * GB_KIB);
    assert_int_equal(corpus->total_bytes, 16 + 1998 + 60 * GB_KIB);
    gb_hit_trace_fini(&trace);
}

/* Checks the length of a workload at an eighth of its size, and returns a hash of its requests. */
static uint64_t hash_workload(enum gb_hit_workload workload, uint64_t seed)
{
    static const uint64_t gets[GB_HIT_WORKLOADS] = {12500, 1850, 16250, 246250};
    struct gb_hit_trace trace = {};
    uint64_t hash = 0;
    assert_int_equal(gb_hit_workload_generate(&trace, workload, 0.125, seed), 0);
    assert_int_equal(trace.gets, gets[workload]);
    assert_int_equal(trace.count - trace.gets, workload == GB_HIT_STABLE ? 350 : 0);
    for (uint64_t i = 0; i < trace.count; i++) {
        hash = 31 * hash + trace.objects.corpus.sizes[trace.requests[i].object];
    }
    gb_hit_trace_fini(&trace);
    return hash;
}

static void hit_workload_generate__depends_only_on_the_seed(void **state)
{
    (void)state;
    for (enum gb_hit_workload workload = 0; workload < GB_HIT_WORKLOADS; workload++) {
        const uint64_t hash = hash_workload(workload, 1);
        assert_int_equal(hash_workload(workload, 1), hash);
        assert_int_not_equal(hash_workload(workload, 2), hash);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hit_trace_read__keeps_the_first_size_of_a_key),
        cmocka_unit_test(hit_trace_read__accepts_any_token_as_a_key),
        cmocka_unit_test(hit_trace_read__accepts_common_separators_and_line_ends),
        cmocka_unit_test(hit_trace_read__accepts_quoted_fields),
        cmocka_unit_test(hit_trace_read__follows_a_declared_separator),
        cmocka_unit_test(hit_trace_read__names_the_bad_line),
        cmocka_unit_test(hit_trace_read__enforces_the_limits),
        cmocka_unit_test(hit_trace_scale__multiplies_and_limits_the_sizes),
        cmocka_unit_test(hit_workload_generate__depends_only_on_the_seed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
