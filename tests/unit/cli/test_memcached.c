/* What memcached's command line is read as. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/bits.h"
#include "cli/memcached/memcached.h"

static struct gb_memcached_settings got;
static char warnings[1024];

static void note(const char *text)
{
    size_t len = strlen(warnings);
    (void)snprintf(warnings + len, sizeof(warnings) - len, "%s\n", text);
}

/* Words are separated by '|'. Returns the exit code of a refusal, or 0. */
static int parse(const char *line)
{
    char text[512];
    char *words[32] = {};
    int count = 0;
    (void)snprintf(text, sizeof(text), "memcached|%s", line);
    for (char *rest = text; rest != NULL;) {
        words[count++] = strsep(&rest, "|");
    }
    struct goblin_error error = {};
    warnings[0] = '\0';
    gb_memcached_free(&got);
    return gb_memcached_parse(&got, count, words, note, &error) < 0 ? got.exit_code : 0;
}

static void memcached__ignores_blanks_around_values(void **state)
{
    (void)state;
    assert_int_equal(
        parse("-m 128m|-I 2m|-c 500 |-u memcache|-o idle_timeout=5, durability=written"), 0);
    assert_int_equal(got.memory_bytes, 128 * GB_MIB);
    assert_int_equal(got.item_bytes, 2 * GB_MIB);
    assert_int_equal(got.connections, 500);
    assert_string_equal(got.user, "memcache");
    assert_int_equal(got.idle_ms, 5000);
    assert_int_equal(got.durability, GOBLIN_DURABILITY_WRITTEN);
    assert_string_equal(warnings, "");
}

static void memcached__warns_about_what_follows_a_number(void **state)
{
    (void)state;
    assert_int_equal(parse("-m|32g|-c|100 -t 2"), 0);
    assert_int_equal(got.memory_bytes, 32 * GB_MIB);
    assert_int_equal(got.connections, 100);
    assert_string_equal(warnings, "-m: \"32g\" is read as 32 megabytes\n"
                                  "-c: \"100 -t 2\" is read as 100\n");
}

static void memcached__reads_paths_with_sizes_and_buckets(void **state)
{
    (void)state;
    assert_int_equal(parse("-o|ext_path=/a:b:1G:default,ext_path=/c:2g:lowttl,ext_path=/d:0g"), 0);
    assert_int_equal(got.store_count, 3);
    assert_string_equal(got.stores[0], "/a:b");
    assert_string_equal(got.stores[1], "/c");
    assert_int_equal(got.store_bytes, 3 * GB_GIB + 16 * GB_MIB);
}

static void memcached__reads_the_downtime_strictly(void **state)
{
    (void)state;
    assert_int_equal(parse("-v"), 0);
    assert_int_equal(got.max_downtime_ms, 0);
    assert_int_equal(parse("-o|max_downtime=0"), 0);
    assert_true(got.max_downtime_ms < 0);
    assert_int_equal(parse("-o|max_downtime=30"), 0);
    assert_int_equal(got.max_downtime_ms, 30000);
    assert_int_equal(parse("-o|max_downtime=5m"), 0);
    assert_int_equal(got.max_downtime_ms, 300000);
    assert_int_equal(parse("-o|max_downtime=5x"), 1);
    assert_int_equal(parse("-o|max_downtime=-1"), 1);
    assert_int_equal(parse("-o|max_downtime"), 1);
    assert_int_equal(parse("-M|-o|max_downtime=0"), 64);
}

static void memcached__selects_an_index_only_if_asked(void **state)
{
    (void)state;
    assert_int_equal(parse("-M"), 0);
    assert_int_equal(got.index, GOBLIN_INDEX_DEFAULT);
    assert_int_equal(parse("-o|index=packed"), 0);
    assert_int_equal(got.index, GOBLIN_INDEX_PACKED);
    assert_int_equal(parse("-o|index=hashed"), 0);
    assert_int_equal(got.index, GOBLIN_INDEX_HASHED);
    assert_int_equal(parse("-o|index=tree"), 1);
    assert_int_equal(parse("-o|index"), 1);
}

static void memcached__completes_addresses_and_drops_repeats(void **state)
{
    (void)state;
    static const char *const wanted[] = {"a:7", "b:8", "[::1]:7", "[::2]:9", ":7", ":5", "c:0"};
    assert_int_equal(parse("-l|a,b:8;::1|-l|[::2]:9,[::1],a:7,*,INADDR_ANY:5,tag[x]:c:-1|-p7"), 0);
    assert_int_equal(got.listen_count, 7);
    for (unsigned i = 0; i < 7; i++) {
        assert_string_equal(got.listen[i].address, wanted[i]);
    }
}

static void memcached__never_checks_clients_less_than_an_address_asks(void **state)
{
    (void)state;
    assert_int_equal(parse("-Z|-ossl_chain_cert=c,ssl_ca_cert=a|-l|btls:a,mtls:b,notls:c"), 0);
    assert_int_equal(got.tls_options.clients, GB_TLS_CLIENTS_REQUIRED);
    assert_non_null(strstr(warnings, "-l a: "));
    assert_int_equal(parse("-Z|-ossl_chain_cert=c,ssl_verify_mode=2|-l|btls:a"), 0);
    assert_int_equal(got.tls_options.clients, GB_TLS_CLIENTS_ANY);
    assert_int_equal(parse("-Z|-ossl_chain_cert=c|-l|mtls:a"), 64);
    assert_int_equal(parse("-l|mtls:a"), 64);
}

static void memcached__settles_one_choice_of_protocols(void **state)
{
    (void)state;
    assert_int_equal(parse("-B|ascii|-l|proto[binary]:a"), 0);
    assert_int_equal(got.binding, GB_MEMCACHE_BINARY);
    assert_int_equal(parse("-B|ascii|-l|proto[binary]:a,b,proto[binary]:c"), 0);
    assert_int_equal(got.binding, GB_MEMCACHE_AUTO);
    assert_int_equal(parse("-S|-Yfile|-l|proto[ascii]:a"), 0);
    assert_int_equal(got.binding, GB_MEMCACHE_BINARY);
    assert_int_equal(parse("-l|proto[proxy]:a"), 71);
}

static void memcached__needs_passwords_for_sasl(void **state)
{
    (void)state;
    assert_int_equal(unsetenv("MEMCACHED_SASL_PWDB"), 0);
    assert_int_equal(parse("-S"), 1);
    assert_int_equal(setenv("MEMCACHED_SASL_PWDB", "theirs", 1), 0);
    assert_int_equal(parse("-S"), 0);
    assert_string_equal(got.auth_file, "theirs");
    assert_int_equal(parse("-S|-Y|ours"), 0);
    assert_string_equal(got.auth_file, "ours");
    assert_int_equal(parse("-v"), 0);
    assert_null(got.auth_file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memcached__ignores_blanks_around_values),
        cmocka_unit_test(memcached__warns_about_what_follows_a_number),
        cmocka_unit_test(memcached__reads_paths_with_sizes_and_buckets),
        cmocka_unit_test(memcached__reads_the_downtime_strictly),
        cmocka_unit_test(memcached__selects_an_index_only_if_asked),
        cmocka_unit_test(memcached__completes_addresses_and_drops_repeats),
        cmocka_unit_test(memcached__never_checks_clients_less_than_an_address_asks),
        cmocka_unit_test(memcached__settles_one_choice_of_protocols),
        cmocka_unit_test(memcached__needs_passwords_for_sasl),
    };
    int failures = cmocka_run_group_tests(tests, NULL, NULL);
    gb_memcached_free(&got);
    return failures;
}
