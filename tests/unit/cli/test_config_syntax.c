/* Configuration files as people write them, read with the options of serve. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include <unistd.h>

#include "cli/access/verbs.h"
#include "cli/config/config_ini.h"
#include "lib/memfile.h"

struct sample {
    const char *file;
    const char *expected; /* "NAME=VALUE|" for each value, or the message behind the path */
};

enum { SEEN_BYTES = 8192 };

static int note(void *arg, const struct gb_option *row, const char *text, unsigned line,
                struct goblin_error *error)
{
    (void)line;
    (void)error;
    char *seen = arg;
    size_t used = strlen(seen);
    (void)snprintf(seen + used, SEEN_BYTES - used, "%s=%s|", row->name, text);
    return GOBLIN_OK;
}

static void check(const char *text, const char *expected)
{
    char seen[SEEN_BYTES] = "";
    const struct gb_option_group groups[] = {{"", gb_verbs_serve.options, NULL},
                                             {"", gb_session_options, NULL}};
    const struct gb_config_ini ini = {groups, 2, note, seen, NULL};
    struct gb_memfile file;
    struct goblin_error error = {};
    gb_memfile_open(&file, text, strlen(text));
    int result = gb_config_ini_read(&ini, file.path, &error);
    gb_memfile_close(&file);
    const char *got = result < 0 ? error.text + strlen(file.path) : seen;
    bool same = expected[0] == ':' ? strncmp(got, expected, strlen(expected)) == 0
                                   : strcmp(got, expected) == 0;
    if (!same) {
        fail_msg("'%s' gave '%s', not '%s'", text, got, expected);
    }
}

static void check_all(const struct sample *samples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        check(samples[i].file, samples[i].expected);
    }
}

#define CHECK_ALL(samples) check_all(samples, sizeof(samples) / sizeof((samples)[0]))

static void layout_and_spelling__do_not_matter(void **state)
{
    (void)state;
    static const char *const files[] = {
        "access-log = a.log\nhttp-read-only = yes\n",
        "[server]\n  access-log = a.log\n  http-read-only = yes\n",
        "access-log = a.log\n\t\thttp-read-only = yes",
        "access-log: a.log\n    http-read-only: yes\n",
        "access-log:a.log\n    http-read-only:yes\n",
        "access-log = a.log\n  [ HTTP ] ; reads\n    Read_Only = yes\n",
        "\ufeffACCESS_LOG=a.log\r\n--http-read-only=yes\r\n",
        "access log = a.log\rhttp.read-only = yes\r",
        "access-log = a.log # all\n  # more\nhttp-read-only = yes #always\n",
        "access-log = a.log\t;all\n; more\nhttp-read-only = yes ; always\n",
        "access-log = \"a.log\" #all\n\"http-read-only\" = 'yes'\n",
        "access-log = \u201ca.log\u201d\nhttp-read-only = \u2018yes\u2019\n",
        "access-log = \223a.log\x94\xa0\nhttp-read-only\xa0= yes\n",
        "access-log\u00a0=\u00a0a.log\u200b\n\u00a0\u00a0http-read-only = yes\u00a0\n",
    };
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        check(files[i], "access-log=a.log|http-read-only=yes|");
    }
}

static void values__keep_their_own_punctuation(void **state)
{
    (void)state;
    static const struct sample samples[] = {
        {"access-log = a#b;c, d=e:f.log", "access-log=a#b;c, d=e:f.log|"},
        {"access-log=#a", "access-log=#a|"},
        {"access-log = \" a #b ;c \" # d", "access-log= a #b ;c |"},
        {"access-log = Bob's \"voil\u00e0", "access-log=Bob's \"voil\u00e0|"},
        {"access-log = 'Bob's log'", "access-log=Bob's log|"},
        {"origin = http://h/a,b?c=d#e", "origin=http://h/a,b?c=d#e|"},
        {"http-map = /a b=c, d", "http-map=/a b=c, d|"},
        {"memcache = /run/my sockets/a,b", "memcache=/run/my sockets/a,b|"},
        {"certificate = my a.pem:my a.key", "certificate=my a.pem:my a.key|"},
        {"http-origins = ; none", "http-origins=|"},
        {"origin-ca =\nheads-dir =", "origin-ca=|heads-dir=|"},
        {"memory = 1,5G", "memory=1,5G|"},
    };
    CHECK_ALL(samples);
}

static void lists__have_commas_spaces_or_several_lines(void **state)
{
    (void)state;
    static const char *const addresses[] = {
        "http = a:1\nhttp = [::1]:2",   "http = a:1,[::1]:2",
        "http = a:1 , [::1]:2, # two",  "http = a:1 [::1]:2 #two",
        "http = a:1\n  [::1]:2",        "http =\n  a:1,\n\n  [::1]:2 ; b",
        "http = \"a:1\", '[::1]:2' #c", "http = a:1, \"[::1]:2\"",
        "  http = a:1\n  [::1]:2",
    };
    for (size_t i = 0; i < sizeof(addresses) / sizeof(addresses[0]); i++) {
        check(addresses[i], "http=a:1|http=[::1]:2|");
    }
    static const struct sample samples[] = {
        {"http = /a.sock, /b.sock a:1", "http=/a.sock|http=/b.sock|http=a:1|"},
        {"http = a:1\n  memcache:2\n  memcache: b:3", "http=a:1|http=memcache:2|memcache=b:3|"},
        {"http-map = /a = b, h/c=d\n  /e=", "http-map=/a=b|http-map=h/c=d|http-map=/e=|"},
        {"http-map = /a=my key, /b= /c = d", "http-map=/a=my key|http-map=/b=|http-map=/c=d|"},
        {"certificate = a.pem : a.key, b.pem,c.crt",
         "certificate=a.pem:a.key|certificate=b.pem|certificate=c.crt|"},
        {"certificate = a : b, c:d\n  e:f", "certificate=a:b|certificate=c:d|certificate=e:f|"},
        {"store = /no/a , /no/b", "store=/no/a,/no/b|"},
        {"store = \"/no/a, /no/b\", '/no/c'", "store=/no/a,/no/b,/no/c|"},
        {"store =\n  store", "store=store|"},
        {"http-origins = \"http://a\",\t\"http://b\"", "http-origins=http://a http://b|"},
        {"http-origins = http://a\n  https://b\n  http://c",
         "http-origins=http://a https://b http://c|"},
    };
    CHECK_ALL(samples);
}

static void tilde__is_the_home_directory_in_paths(void **state)
{
    (void)state;
    assert_int_equal(setenv("HOME", "/anna", 1), 0);
    static const struct sample samples[] = {
        {"store = ~/a, \"~/b\",~", "store=/anna/a,/anna/b,/anna|"},
        {"certificate = ~/a:~/b", "certificate=/anna/a:/anna/b|"},
        {"http = ~/a unix:~/b", "http=/anna/a|http=unix:/anna/b|"},
        {"pid-file = a/~/b\nlog-file = ~backup.log", "pid-file=a/~/b|log-file=~backup.log|"},
        {"http-map = /~=~/", "http-map=/~=~/|"},
        {"pid-file = ~no-such-user/a",
         ":1: pid-file: no home directory is known for ~no-such-user"},
    };
    CHECK_ALL(samples);
}

static void a_path_that_exists__is_taken_as_written(void **state)
{
    (void)state;
    char dir[] = "/tmp/goblin disk #XXXXXX";
    char text[64];
    char expected[64];
    assert_non_null(mkdtemp(dir));
    (void)snprintf(text, sizeof(text), "store = %s  ; the second\n", dir);
    (void)snprintf(expected, sizeof(expected), "store=%s|", dir);
    check(text, expected);
    assert_int_equal(rmdir(dir), 0);
    check(text, ":1: store: '#");
}

static void a_long_line__is_read_whole(void **state)
{
    (void)state;
    static char text[2 * SEEN_BYTES];
    char expected[SEEN_BYTES];
    (void)snprintf(text, sizeof(text), "# %09000d\norigin = http://h/%05000d\n", 1, 2);
    (void)snprintf(expected, sizeof(expected), "origin=http://h/%05000d|", 2);
    check(text, expected);
}

static void what_is_ambiguous__is_an_error_with_line_and_cause(void **state)
{
    (void)state;
    static const struct sample samples[] = {
        {"http = a:1\n  htp-read-only = yes",
         ":2: htp-read-only: no such option; did you mean http-read-only?"},
        {"[origin]\ntimout = 1", ":2: timout: no such option; did you mean origin-timeout?"},
        {"access-log = a\n  http-read-only", ":2: write http-read-only = yes"},
        {"access-log = a\n  memory 1G",
         ":2: expected NAME = VALUE, not 'memory 1G': access-log on line 1"},
        {"store = /no/a\n  /no/b", ":2: expected NAME = VALUE"},
        {"http-origins = http://a\nhttp://b", ":2: expected [section] or NAME = VALUE"},
        {"access-log = a #b", ":1: access-log: '#b' may be a comment or part of the path"},
        {"\naccess-log = \"a", ":2: access-log: the closing quote is missing"},
        {"access-log = \"a\" b", ":1: access-log: text follows the closing quote"},
        {"http-origins = [\"http://a\"]", ":1: http-origins: write the list without brackets"},
        {"http-tokens =\n\nquiet = yes", ":1: http-tokens has no value"},
        {"http = # none", ":1: http has no value"},
        {"[http\n", ":1: expected [section] on a line of its own"},
        {"[http] read-only = yes", ":1: expected [section] on a line of its own"},
        {"= 1", ":1: the option's name is missing"},
    };
    CHECK_ALL(samples);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(layout_and_spelling__do_not_matter),
        cmocka_unit_test(values__keep_their_own_punctuation),
        cmocka_unit_test(lists__have_commas_spaces_or_several_lines),
        cmocka_unit_test(tilde__is_the_home_directory_in_paths),
        cmocka_unit_test(a_path_that_exists__is_taken_as_written),
        cmocka_unit_test(a_long_line__is_read_whole),
        cmocka_unit_test(what_is_ambiguous__is_an_error_with_line_and_cause),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
