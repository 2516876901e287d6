/* The rules by path: which spellings they match, and what they leave alone. */
#include <string.h>

#include "lib/fixture.h"

#include "base/macros.h"
#include "proto/cache/path_rules.h"

static const char *const bypassed[] = {"/admin/", "/wp-login.", "/.", "/assets/own", "/B%C3%BCro/"};
static const char *const cookieless[] = {"/assets/", "/b\xc3\xbc"
                                                     "cher/"};
static const char *const ttls[] = {"/assets/news/=5m", "/assets/=1h", "/assets/=1d", "/a=b=0"};
static const char *const parameters[] = {"utm_*", "id"};

static const struct gb_path_rules rules = {{
    [GB_PATH_RULE_BYPASS] = {bypassed, GB_ARRAY_LEN(bypassed)},
    [GB_PATH_RULE_DROP_COOKIES] = {cookieless, GB_ARRAY_LEN(cookieless)},
    [GB_PATH_RULE_TTL] = {ttls, GB_ARRAY_LEN(ttls)},
    [GB_PATH_RULE_DROP_QUERY] = {parameters, GB_ARRAY_LEN(parameters)},
}};

/* Checks a predicate for each of the keys, which are separated by blanks. */
static void expect_all(bool (*holds)(const struct gb_path_rules *, struct gb_http_text),
                       bool expected, const char *keys)
{
    while (*keys != '\0') {
        const struct gb_http_text key = {keys, strcspn(keys, " ")};
        if (holds(&rules, key) != expected) {
            fail_msg("%.*s", (int)key.len, key.at);
        }
        keys += key.len;
        if (*keys == ' ') {
            keys++;
        }
    }
}

static void bypass__matches_every_spelling(void **state)
{
    (void)state;
    expect_all(gb_path_rules_bypass, true,
               "/admin/ /admin /admin?a /aDMin/x /%41dmin/ /%2541dmin/ /admin%2Fx /admin\\x "
               "/admin%5c ///admin/ /./admin/ /%2e/admin/ /admin./x /admin%20/x /admin;a/x "
               "/;a/admin/ /;a%2fb/admin/ /%3ba%2fadmin/ /admin%00x/ /x/../admin/ /a%2fb/../admin/ "
               "/x/%252e%252e/y /x/..;/y /x/.. https://site/admin/ /wp-login. /WP-login.php /.git "
               "/b\xc3\xbcro/a");
}

static void bypass__leaves_other_paths(void **state)
{
    (void)state;
    expect_all(
        gb_path_rules_bypass, false,
        "/ /admi /administrator /x/admin/ /x?/admin/ /x?a=/../ /a..b /@scope%2fname /x;admin "
        "/% /%4 /%zz http://admin/x /wp-logins *");
}

static void bypass__takes_a_path_that_is_too_long_to_normalise(void **state)
{
    (void)state;
    char path[4097];
    memset(path, 'a', sizeof(path));
    path[0] = '/';
    assert_false(gb_path_rules_bypass(&rules, (struct gb_http_text){path, sizeof(path) - 1}));
    assert_true(gb_path_rules_bypass(&rules, (struct gb_http_text){path, sizeof(path)}));
}

static void drop_cookies__matches_only_plain_paths(void **state)
{
    (void)state;
    expect_all(
        gb_path_rules_drop_cookies, true,
        "/assets/ /assets/a%20b.css /assets/a?b=../;%2f http://site/assets/a /b%C3%bccher/a");
    expect_all(
        gb_path_rules_drop_cookies, false,
        "/assets /Assets/a /%61ssets/a //assets/a /assets/../a /assets/.%2E/a /assets/.%20./a "
        "/assets/a;b /assets/a%3Bb /assets/a\\b /assets/a%5Cb /assets/a%2fb /assets/%252f "
        "/assets/a%00 /assets/own/a /assets/OWN");
}

static void ttl__is_that_of_the_longest_and_last_prefix(void **state)
{
    (void)state;
    assert_int_equal(gb_path_rules_ttl_s(&rules, GB_HTTP_TEXT("/assets/a")), 86400);
    assert_int_equal(gb_path_rules_ttl_s(&rules, GB_HTTP_TEXT("/assets/news/a")), 300);
    assert_int_equal(gb_path_rules_ttl_s(&rules, GB_HTTP_TEXT("/a=b")), 0);
    assert_int_equal(gb_path_rules_ttl_s(&rules, GB_HTTP_TEXT("/assets/own")), -1);
    assert_int_equal(gb_path_rules_ttl_s(&rules, GB_HTTP_TEXT("/assets/../a")), -1);
}

static void drop_query__changes_nothing_else(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"/a?id=1", "/a"},
        {"/a?utm_", "/a"},
        {"/a?x&id&y=&utm_a=b=c&z", "/a?x&y=&z"},
        {"/a?id=1&&x", "/a?&x"},
        {"/a?ids=1&ID=1&%69d=1&x=id&", "/a?ids=1&ID=1&%69d=1&x=id&"},
        {"/id&id?", "/id&id?"},
        {"/a?id=1&X-Amz-Signature=0", "/a?id=1&X-Amz-Signature=0"},
        {"/admin/?id=1", "/admin/?id=1"},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(cases); i++) {
        char key[64];
        const size_t len = strlen(cases[i][0]);
        memcpy(key, cases[i][0], len + 1);
        key[gb_path_rules_drop_query(&rules, key, len)] = '\0';
        assert_string_equal(key, cases[i][1]);
    }
}

static void diagnose__accepts_the_rules_of_these_tests(void **state)
{
    (void)state;
    for (enum gb_path_rule kind = 0; kind < GB_PATH_RULE_KINDS; kind++) {
        for (unsigned i = 0; i < rules.of[kind].count; i++) {
            assert_null(gb_path_rules_diagnose(kind, rules.of[kind].items[i]));
        }
        assert_non_null(gb_path_rules_diagnose(kind, ""));
    }
}

static void diagnose__refuses_regular_expressions(void **state)
{
    (void)state;
    assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/(admin|cart)/"));
    assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/login$"));
    assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, "gclid|fbclid"));
    assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, "utm_.*"));
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, "WT.*"));
}

/* A YAML list such as [a, b] arrives as the items "[a" and "b]". */
static void names__in_the_syntax_of_other_programs_are_refused(void **state)
{
    (void)state;
    static const char *const foreign[] = {"[a",
                                          "b]",
                                          "[a]",
                                          "{a",
                                          "a|b",
                                          "^a",
                                          "a$",
                                          "(a)",
                                          "a\\.b",
                                          "SESS[a-z]",
                                          "a.+",
                                          "a?",
                                          "'a'",
                                          "~*sid",
                                          "$cookie_a",
                                          "<a>",
                                          "a*b",
                                          "/a/",
                                          "\u201ca\u201d",
                                          "a[b",
                                          "wp_[a-f0-9]*",
                                          "a[xy]+",
                                          "session[Ii]d",
                                          "Cookie:a",
                                          "a\uff0cb",
                                          "a%"};
    static const char *const plain[] = {
        "sessionid", ".AspNetCore.*", "user[id]",     "a[]",    "filter[created-at]",
        "c++",       "__Host-a",      "express:sess", "a%20b*", "*"};
    for (size_t i = 0; i < GB_ARRAY_LEN(foreign); i++) {
        assert_non_null(gb_path_rules_diagnose_cookie(foreign[i]));
        assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, foreign[i]));
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(plain); i++) {
        assert_null(gb_path_rules_diagnose_cookie(plain[i]));
        assert_null(gb_path_rules_diagnose(GB_PATH_RULE_DROP_QUERY, plain[i]));
    }
    static const char *const routes[] = {"/cart/]",    "/u/[0-9]/", "/u/{id}/", "/u/:id/",
                                         "/u/<id>/",   "/a/.+",     "/a/\"",    "/a/:/b/",
                                         "/[Aa]dmin/", "/(admin)/", "/a/%",     "/a/\uff0c/b/"};
    for (size_t i = 0; i < GB_ARRAY_LEN(routes); i++) {
        assert_non_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, routes[i]));
    }
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/wiki/Special:Login_(new)"));
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/:f:/"));
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/(S("));
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/(S(id))/"));
    assert_null(gb_path_rules_diagnose(GB_PATH_RULE_BYPASS, "/app/[slug]/"));
    assert_null(gb_path_rules_diagnose_cookie("shop/session"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bypass__matches_every_spelling),
        cmocka_unit_test(bypass__leaves_other_paths),
        cmocka_unit_test(bypass__takes_a_path_that_is_too_long_to_normalise),
        cmocka_unit_test(drop_cookies__matches_only_plain_paths),
        cmocka_unit_test(ttl__is_that_of_the_longest_and_last_prefix),
        cmocka_unit_test(drop_query__changes_nothing_else),
        cmocka_unit_test(diagnose__accepts_the_rules_of_these_tests),
        cmocka_unit_test(diagnose__refuses_regular_expressions),
        cmocka_unit_test(names__in_the_syntax_of_other_programs_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
