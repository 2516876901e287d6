/* What is made of an origin's answer: kept, shared, passed on; what is kept of it; what a 304
 * changes. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "lib/fixture.h"

#include "base/bits.h"
#include "proto/cache/origin_kept.h"
#include "proto/cache/origin_url.h"

enum { NOW_S = 1700000000 };
#define DATE "Date: Tue, 14 Nov 2023 22:13:20 GMT\n" /* NOW_S */

static struct gb_http_text text(const char *from)
{
    return gb_http_text_of(from);
}

static struct gb_origin_head read_head(int status, const char *lines)
{
    struct gb_origin_head head;
    gb_origin_head_read(&head, status, text(lines), NOW_S, NOW_S);
    return head;
}

static struct gb_cache_control asked(const char *directives)
{
    struct gb_cache_control control;
    gb_cache_control_init(&control);
    gb_cache_control_add(&control, text(directives));
    return control;
}

static bool keeps(int status, const char *lines)
{
    const struct gb_origin_head head = read_head(status, lines);
    const struct gb_cache_control none = asked("");
    return gb_origin_head_may_keep(&head, &none);
}

static bool shares(int status, const char *lines)
{
    const struct gb_origin_head head = read_head(status, lines);
    const struct gb_cache_control none = asked("");
    return gb_origin_head_may_share(&head, &none);
}

/* ---- reading ------------------------------------------------------------------------------- */

static void a_block__is_read_line_by_line(void **state)
{
    (void)state;
    struct gb_http_text lines = text("A: 1\r\nno colon\n folded: x\nB:2\nC:  \r\nlast: y");
    struct gb_http_text name;
    struct gb_http_text value;
    const char *const expected[][2] = {{"A", "1"}, {"B", "2"}, {"C", ""}, {"last", "y"}};
    for (size_t i = 0; i < 4; i++) {
        assert_true(gb_origin_head_next(&lines, &name, &value));
        assert_true(gb_http_text_equal(name, text(expected[i][0])));
        assert_true(gb_http_text_equal(value, text(expected[i][1])));
    }
    assert_false(gb_origin_head_next(&lines, &name, &value));
}

static void a_line__has_blanks_for_what_no_line_may_have(void **state)
{
    (void)state;
    static const char *const lines[][2] = {
        {"A: b\r\n", "A: b\r\n"},
        {"A:\tb\n", "A:\tb\n"},
        {"A: \001b\177\r\n", "A:  b \r\n"},
        {"A: b\rc\nd\n", "A: b c d\n"},
        {"A: b\r", "A: b "},
        {"", ""},
        {"A \t: b\n", "A:   b\n"},
        {" A : b\n", " A : b\n"},
        {"Content-Length : 1", "Content-Length : 1"},
    };
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        char out[32];
        size_t len = strlen(lines[i][0]);
        gb_origin_head_add(out, lines[i][0], len);
        assert_memory_equal(out, lines[i][1], len);
    }
}

static void lengths__that_differ_are_an_error(void **state)
{
    (void)state;
    assert_int_equal(read_head(200, "Content-Length: 5\n").length, 5);
    assert_false(read_head(200, "Content-Length: 5\nContent-Length: 5\n").bad);
    assert_true(read_head(200, "Content-Length: 5\nContent-Length: 6\n").bad);
    assert_true(read_head(200, "Content-Length: x\n").bad);
    assert_true(read_head(200, "Content-Length: 5\nTransfer-Encoding: chunked\n").length ==
                GB_ORIGIN_HEAD_LENGTH_UNKNOWN);
}

static void an_entity_tag__that_is_none_is_left_out(void **state)
{
    (void)state;
    assert_non_null(read_head(200, "ETag: \"a\"\n").etag.at);
    assert_non_null(read_head(200, "ETag: W/\"a\"\n").etag.at);
    assert_null(read_head(200, "ETag: a\n").etag.at);
}

/* ---- judging ------------------------------------------------------------------------------- */

static void answers__are_kept_only_if_a_shared_cache_may(void **state)
{
    (void)state;
    assert_true(keeps(200, "Cache-Control: max-age=9\n"));
    assert_true(keeps(200, "Cache-Control: max-age=0\nETag: \"a\"\n")); /* to be validated */
    assert_true(keeps(200, "Cache-Control: no-cache\nETag: \"a\"\n"));
    assert_true(keeps(200, "Cache-Control: max-age=0, stale-if-error=9\n"));
    assert_false(keeps(200, "Cache-Control: max-age=0\n")); /* of no use ever */
    assert_true(keeps(200, "Cache-Control: max-age=9\nAge: 8\n"));
    assert_false(keeps(200, "Cache-Control: max-age=9\nAge: 9\n")); /* nor this */
    assert_false(keeps(200, ""));
    assert_false(keeps(200, "Cache-Control: no-store, max-age=9\n"));
    assert_false(keeps(200, "Cache-Control: private, max-age=9\n"));
    assert_false(keeps(200, "Cache-Control: max-age=9\nSet-Cookie: a=b\n"));
    assert_false(keeps(200, "Cache-Control: max-age=9\nVary: *\n"));
    assert_false(keeps(200, "Cache-Control: max-age=9\nVary: a, *\n"));
    assert_false(keeps(200, "Cache-Control: max-age=9\nVary: a\nVary: *\n"));
    assert_true(keeps(200, "Cache-Control: max-age=9\nVary: a\nVary: b\n"));
    assert_true(keeps(404, "Cache-Control: max-age=9\n"));
    assert_true(keeps(599, "Cache-Control: max-age=9\n"));
    assert_true(keeps(301, "Last-Modified: Tue, 14 Nov 2023 21:56:40 GMT\n"));
    assert_false(keeps(302, "Last-Modified: Tue, 14 Nov 2023 21:56:40 GMT\n"));
    assert_false(keeps(412, "Cache-Control: max-age=9\n"));
    assert_false(keeps(416, "Cache-Control: max-age=9\n"));
    assert_false(keeps(206, "Cache-Control: max-age=9\n"));
}

static void answers__to_who_is_known_are_kept_only_if_the_origin_says_so(void **state)
{
    (void)state;
    const struct gb_cache_control none = asked("");
    const char *const may[] = {"Cache-Control: public, max-age=9\n", "Cache-Control: s-maxage=9\n",
                               "Cache-Control: max-age=9, must-revalidate\n"};
    for (size_t i = 0; i < 3; i++) {
        struct gb_origin_head head = read_head(200, may[i]);
        head.cache.authorized = true;
        assert_true(gb_origin_head_may_keep(&head, &none));
    }
    struct gb_origin_head head = read_head(200, "Cache-Control: max-age=9\n");
    head.cache.authorized = true;
    assert_false(gb_origin_head_may_keep(&head, &none));
    assert_false(gb_origin_head_may_share(&head, &none));
}

static void answers__are_shared_if_they_are_for_nobody_alone(void **state)
{
    (void)state;
    assert_true(shares(200, "Cache-Control: max-age=9\n"));
    assert_true(shares(404, ""));
    assert_true(shares(500, ""));
    assert_true(shares(503, "Retry-After: 5\n"));
    assert_false(shares(200, ""));
    assert_false(shares(302, "Location: /x\n"));
    assert_false(shares(401, ""));
    assert_false(shares(404, "Cache-Control: private\n"));
    assert_false(shares(404, "Cache-Control: no-store\n"));
    assert_false(shares(404, "Vary: Accept\n"));
    assert_false(shares(500, "Set-Cookie: a=b\n"));
    const struct gb_origin_head head = read_head(200, "Cache-Control: max-age=9\n");
    const struct gb_cache_control no_store = asked("no-store");
    assert_false(gb_origin_head_may_share(&head, &no_store));
}

static void fields__of_one_connection_are_not_passed_on(void **state)
{
    (void)state;
    const struct gb_http_text lines = text("Connection: close, X-Hop\nConnection: X-Other\n");
    const char *const stay[] = {"Connection", "keep-alive", "Transfer-Encoding",   "Upgrade",
                                "x-hop",      "X-OTHER",    "Proxy-Authorization", "Content-Length",
                                "Trailer"};
    for (size_t i = 0; i < sizeof(stay) / sizeof(stay[0]); i++) {
        assert_false(gb_origin_head_passes(lines, text(stay[i])));
    }
    assert_true(gb_origin_head_passes(lines, text("Location")));
    assert_true(gb_origin_head_passes(lines, text("Via")));
    assert_true(gb_origin_head_passes(lines, text("Set-Cookie")));
    assert_true(gb_origin_head_passes(text(""), text("X-Hop")));
}

static void a_loop__is_seen_by_the_name_alone(void **state)
{
    (void)state;
    assert_true(gb_origin_head_names(text("1.1 goblin-1"), text("goblin-1")));
    assert_true(gb_origin_head_names(text("1.0 a, HTTP/1.1  goblin-1 (x)"), text("goblin-1")));
    assert_false(gb_origin_head_names(text("1.1 goblin-12"), text("goblin-1")));
    assert_false(gb_origin_head_names(text("goblin-1"), text("goblin-1")));
    assert_false(gb_origin_head_names(text(""), text("goblin-1")));
}

static void variants__are_told_apart_by_what_the_origin_was_asked(void **state)
{
    (void)state;
    char a[64];
    char b[64];
    const struct gb_http_text vary = text("Accept-Language");
    int64_t a_len = gb_origin_head_variant(vary, text("Accept: x\naccept-language: de\n"), a, 64);
    int64_t b_len = gb_origin_head_variant(vary, text("Accept-Language: de\n"), b, 64);
    assert_true(a_len > 0 && a_len == b_len && memcmp(a, b, (size_t)a_len) == 0);
    b_len = gb_origin_head_variant(vary, text("Accept-Language: en\n"), b, 64);
    assert_false(a_len == b_len && memcmp(a, b, (size_t)a_len) == 0);
    assert_int_equal(gb_origin_head_variant(text("*"), text(""), a, 64), -EINVAL);
    assert_true(gb_origin_head_asks(text("accept-encoding")));
    assert_false(gb_origin_head_asks(text("Cookie")));
}

/* ---- keeping ------------------------------------------------------------------------------- */

struct kept {
    unsigned char meta[4096];
    size_t len;
    int64_t expires_ms;
    struct gb_origin_kept kept;
};

static void keep(struct kept *kept, const char *lines)
{
    const struct gb_origin_head head = read_head(200, lines);
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, kept->meta, sizeof(kept->meta));
    assert_true(gb_origin_kept_write(&head, text(NULL), true, &writer));
    kept->len = writer.len;
    kept->expires_ms = (gb_origin_head_birth_s(&head) + gb_origin_head_kept_s(&head)) * 1000;
    gb_origin_kept_read(&kept->kept, kept->meta, kept->len, kept->expires_ms);
}

static enum gb_cache_use use(const struct kept *kept, int64_t now_s)
{
    const struct gb_cache_control none = asked("");
    return gb_cache_control_use(&kept->kept.cache, &none, now_s);
}

static void what_is_kept__ages_from_its_birth_on(void **state)
{
    (void)state;
    struct kept kept;
    keep(&kept, DATE "Cache-Control: max-age=100\nAge: 30\nETag: \"a\"\nX-Meta-A: b\n"
                     "Server: s\nVary: Accept\n");
    assert_true(kept.kept.is_object);
    assert_false(kept.kept.is_vary);
    assert_int_equal(kept.kept.birth_s, NOW_S - 30);
    assert_int_equal(kept.kept.lifetime_s, 100);
    assert_true(gb_http_text_equal(kept.kept.etag, text("\"a\"")));
    assert_true(gb_http_text_equal(
        kept.kept.lines, text("Date:Tue, 14 Nov 2023 22:13:20 GMT\nCache-Control:max-age=100\n"
                              "ETag:\"a\"\nX-Meta-A:b\nServer:s\nVary:Accept\n")));
    assert_int_equal(gb_cache_control_age(&kept.kept.cache, NOW_S + 10), 40);
    assert_int_equal(use(&kept, NOW_S + 69), GB_CACHE_FRESH);
    assert_int_equal(use(&kept, NOW_S + 70), GB_CACHE_VALIDATE);
    assert_int_equal(kept.expires_ms, (NOW_S - 30 + 100 + GB_ORIGIN_HEAD_KEEP_S) * INT64_C(1000));
}

static void lifetimes__come_from_whoever_tells_them(void **state)
{
    (void)state;
    struct kept kept;
    keep(&kept, DATE "Cache-Control: max-age=5, s-maxage=50\n");
    assert_int_equal(kept.kept.lifetime_s, 50);
    keep(&kept, DATE "Expires: Tue, 14 Nov 2023 22:15:00 GMT\n");
    assert_int_equal(kept.kept.lifetime_s, 100);
    assert_int_equal(use(&kept, NOW_S + 99), GB_CACHE_FRESH);
    keep(&kept, DATE "Last-Modified: Tue, 14 Nov 2023 21:56:40 GMT\n"); /* 1,000 s ago */
    assert_int_equal(kept.kept.lifetime_s, 0);
    keep(&kept, DATE "Cache-Control: max-age=0, stale-while-revalidate=60, stale-if-error=90\n");
    assert_int_equal(kept.expires_ms, (NOW_S + 90) * INT64_C(1000));
    assert_int_equal(use(&kept, NOW_S + 59), GB_CACHE_BEHIND);
    assert_int_equal(use(&kept, NOW_S + 60), GB_CACHE_VALIDATE);
}

static void an_object__that_somebody_made_immortal_is_stale(void **state)
{
    (void)state;
    struct kept kept;
    keep(&kept, DATE "Cache-Control: max-age=100\n");
    gb_origin_kept_read(&kept.kept, kept.meta, kept.len, 0);
    assert_int_equal(use(&kept, NOW_S), GB_CACHE_VALIDATE);
}

static void metadata__of_others_is_no_origins(void **state)
{
    (void)state;
    struct gb_origin_kept kept;
    gb_origin_kept_read(&kept, "abc", 3, 0);
    assert_false(kept.is_object || kept.is_vary);
    gb_origin_kept_read(&kept, NULL, 0, 0);
    assert_false(kept.is_object || kept.is_vary);
    unsigned char meta[64];
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, meta, sizeof(meta));
    gb_http_meta_entry(&writer, GB_HTTP_META_ORIGIN, text("short"));
    gb_origin_kept_read(&kept, meta, writer.len, 0);
    assert_false(kept.is_object || kept.is_vary);
    gb_http_meta_begin(&writer, meta, sizeof(meta));
    assert_true(gb_origin_kept_write_marker(text("Accept"), text("12345678abcdefgh"), &writer));
    gb_origin_kept_read(&kept, meta, writer.len, 0);
    assert_true(!kept.is_object && kept.is_vary && !kept.is_old);
    assert_true(gb_origin_kept_lists(&kept, "abcdefgh"));
    assert_false(gb_origin_kept_lists(&kept, "5678abcd"));
    gb_http_meta_begin(&writer, meta, 8);
    assert_false(gb_origin_kept_write_marker(text("Accept-Language"), text(""), &writer));
}

static void an_object__of_the_first_release_keeps_its_freshness(void **state)
{
    (void)state;
    static const char meta[] = "\xb7\x01\x09\x11\x00"
                               "\xc8\0\0\0\0\0\0\0"
                               "\x64\0\0\0\0\0\0\0"
                               "\0"
                               "\x06\x1c\x00max-age=100, must-revalidate";
    struct kept kept;
    gb_origin_kept_read(&kept.kept, meta, sizeof(meta) - 1, (NOW_S + 200) * INT64_C(1000));
    assert_true(kept.kept.is_object && kept.kept.is_old && kept.kept.cache.control.must_revalidate);
    assert_int_equal(kept.kept.cache.status, 200);
    assert_int_equal(use(&kept, NOW_S + 99), GB_CACHE_FRESH);
    assert_int_equal(use(&kept, NOW_S + 100), GB_CACHE_VALIDATE);
}

/* Reads a response as releases up to 0.7 stored it, with this lifetime and these headers. */
static void keep_as_0_7(struct kept *kept, uint64_t lifetime_s, const char *lines)
{
    char times[17] = {};
    gb_store_le64(times, GB_ORIGIN_HEAD_KEEP_S);
    gb_store_le64(times + 8, lifetime_s);
    struct gb_http_meta_writer writer;
    gb_http_meta_begin(&writer, kept->meta, sizeof(kept->meta));
    gb_http_meta_entry(&writer, GB_HTTP_META_ORIGIN, (struct gb_http_text){times, sizeof(times)});
    gb_http_meta_entry(&writer, GB_HTTP_META_RESPONSE,
                       GB_HTTP_TEXT("\xc8\0\x08\xff\xff\xff\xff\xff\xff\xff\xff"));
    gb_http_meta_entry(&writer, GB_HTTP_META_LINES, text(lines));
    gb_origin_kept_read(&kept->kept, kept->meta, writer.len,
                        (NOW_S + GB_ORIGIN_HEAD_KEEP_S) * INT64_C(1000));
}

static void a_stored_guess__is_stale(void **state)
{
    (void)state;
    static const char *const silent[] = {DATE, DATE "Cache-Control: public\n",
                                         DATE "CDN-Cache-Control: max-age=9\n",
                                         "Cache-Control: max-age=9\nCDN-Cache-Control: public\n"};
    const struct gb_cache_control none = asked("");
    struct kept kept;
    for (size_t i = 0; i < sizeof(silent) / sizeof(silent[0]); i++) {
        keep_as_0_7(&kept, 86400, silent[i]);
        assert_int_equal(use(&kept, NOW_S), GB_CACHE_VALIDATE);
        assert_false(gb_cache_control_use_on_error(&kept.kept.cache, &none, NOW_S));
        assert_false(gb_cache_control_use_offline(&kept.kept.cache, &none, NOW_S));
    }
    keep_as_0_7(&kept, 100, DATE "Cache-Control: max-age=100\n");
    assert_int_equal(use(&kept, NOW_S + 99), GB_CACHE_FRESH);
    keep_as_0_7(&kept, 100, DATE "Expires: Tue, 14 Nov 2023 22:15:00 GMT\n");
    assert_int_equal(use(&kept, NOW_S + 99), GB_CACHE_FRESH);
    keep_as_0_7(&kept, 86401, DATE); /* too long for a guess, so it is from --path-ttl */
    assert_int_equal(use(&kept, NOW_S + 99), GB_CACHE_FRESH);
}

static void a_guess__of_the_first_release_is_stale(void **state)
{
    (void)state;
    char meta[] = "\xb7\x01\x09\x11\x00"
                  "\xc8\0\0\0\0\0\0\0"
                  "\x64\0\0\0\0\0\0\0"
                  "\0";
    struct kept kept;
    gb_origin_kept_read(&kept.kept, meta, sizeof(meta) - 1, (NOW_S + 200) * INT64_C(1000));
    assert_int_equal(use(&kept, NOW_S), GB_CACHE_VALIDATE);
    meta[sizeof(meta) - 2] = 1; /* the origin sent Expires */
    gb_origin_kept_read(&kept.kept, meta, sizeof(meta) - 1, (NOW_S + 200) * INT64_C(1000));
    assert_int_equal(use(&kept, NOW_S), GB_CACHE_FRESH);
}

static void dates__are_read_in_either_case_and_only_once(void **state)
{
    (void)state;
    assert_int_equal(read_head(200, "Expires: tUE, 14 NOV 2023 22:13:20 gmt\n").cache.expires_s,
                     NOW_S);
    assert_int_equal(read_head(200, "Expires: TUESDAY, 14-nov-23 22:13:20 GMT\n").cache.expires_s,
                     NOW_S);
    assert_int_equal(read_head(200, "Expires: Tue, 14 Nov 2023 22:13:20 GMT\n"
                                    "Expires: Tue, 14 Nov 2023 22:13:20 GMT\n")
                         .cache.expires_s,
                     0);
}

static int64_t gateway_lifetime(const char *targeted)
{
    char lines[200];
    (void)snprintf(lines, sizeof(lines), "Cache-Control: max-age=1\nCDN-Cache-Control: %s\n",
                   targeted);
    struct gb_origin_head head = read_head(200, lines);
    gb_origin_head_for_gateway(&head);
    return head.cache.control.no_store ? -1 : gb_cache_control_lifetime(&head.cache);
}

static void cdn_cache_control__counts_only_if_all_of_it_is_valid(void **state)
{
    (void)state;
    assert_int_equal(gateway_lifetime("max-age=7"), 7);
    assert_int_equal(gateway_lifetime("max-age=5,max-age=7;a=\"b,\\\"\", x=(1 :YQ==: a/b), y=?1"),
                     7);
    assert_int_equal(gateway_lifetime("no-store=?0, max-age=7"), 7);
    assert_int_equal(gateway_lifetime("no-store, max-age=7, no-store=?0;a"), 7);
    assert_int_equal(gateway_lifetime("no-store=?0, max-age=7, no-store"), -1);
    assert_int_equal(gateway_lifetime("no-store"), -1);
    assert_int_equal(gateway_lifetime("unknown"), 0);
    const char *const invalid[] = {"",          "max-age=\"7\"", "max-age=7.5",  "max-age =7",
                                   "Max-Age=7", "max-age=7,",    "max-age=7, &", "max-age",
                                   "a=\"b",     "a=(1"};
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        assert_int_equal(gateway_lifetime(invalid[i]), 1);
    }
}

/* ---- a 304 --------------------------------------------------------------------------------- */

static void a_304__replaces_fields_by_name_but_not_those_of_the_bytes(void **state)
{
    (void)state;
    const struct gb_http_text stored = text("Date:old\nA:1\nA:2\nB:1\nETag:\"a\"\nX-Hop:kept\n");
    const struct gb_http_text update = text("a: 3\nETag: \"b\"\nContent-Length: 9\nSet-Cookie: c\n"
                                            "Connection: X-Hop\nX-Hop: 1\nAge: 5\n");
    char out[100];
    int64_t len = gb_origin_head_update(stored, update, out, sizeof(out));
    assert_true(gb_http_text_equal((struct gb_http_text){out, (size_t)len},
                                   text("B:1\nETag:\"a\"\nX-Hop:kept\na:3\nAge:5\n")));
    assert_int_equal(gb_origin_head_update(stored, update, out, (size_t)len - 1), -ENAMETOOLONG);
}

/* ---- URLs ---------------------------------------------------------------------------------- */

static void paths__that_any_server_could_resolve_above_the_root_climb(void **state)
{
    (void)state;
    const char *const climbing[] = {"/..",     "/a/../..",       "/%2e%2E/x", "/.%2e;p/x",
                                    "/..%2fx", "/..\\x",         "/a//../..", "/a%2fb/../../x",
                                    "/./../x", "/a/..%5c..%5cx", "/..%00"};
    for (size_t i = 0; i < sizeof(climbing) / sizeof(climbing[0]); i++) {
        assert_true(gb_origin_url_climbs(text(climbing[i])));
    }
    const char *const plain[] = {"/", "/a/./b", "/...", "/..a", "/a..", "/%", "/%2"};
    for (size_t i = 0; i < sizeof(plain) / sizeof(plain[0]); i++) {
        assert_false(gb_origin_url_has_parent(text(plain[i])));
    }
    assert_false(gb_origin_url_climbs(text("/a/../b")));
    assert_true(gb_origin_url_has_parent(text("/a/../b")));
}

static void locations__are_below_the_base_or_elsewhere(void **state)
{
    (void)state;
    const char *const cases[][3] = {
        {"http://o", "http://O:80/a?b", "/a?b"}, {"https://u:p@o:443", "https://o", ""},
        {"http://o/base", "/base/a", "/a"},      {"http://o/base", "//o/base?q", "?q"},
        {"http://o/base", "/basement", NULL},    {"http://o", "http://o.example/a", NULL},
        {"http://o", "https://o/a", NULL},       {"http://o", "http://o:81/a", NULL},
        {"http://o", "http://o@other/a", NULL},  {"http://o", "relative", NULL},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct gb_http_text rest = gb_origin_url_below(text(cases[i][0]), text(cases[i][1]));
        assert_int_equal(rest.at != NULL, cases[i][2] != NULL);
        assert_true(gb_http_text_equal(rest, text(cases[i][2])));
    }
}

static void dot_segments__are_removed_from_a_path(void **state)
{
    (void)state;
    const char *const cases[][2] = {
        {"/a/./b", "/a/b"},
        {"/a/b/../c", "/a/c"},
        {"/../../a", "/a"},
        {"/a/..", "/"},
        {"/a/.", "/a/"},
        {"/a//../b", "/a/b"},
        {"/a/..b/...", "/a/..b/..."},
        {"/", "/"},
        {"/a/../b?c/../d", "/b?c/../d"},
        {"/a/..?q", "/?q"},
        {"", ""},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char path[32];
        size_t len = strlen(cases[i][0]);
        memcpy(path, cases[i][0], len);
        path[gb_origin_url_remove_dots(path, len)] = '\0';
        assert_string_equal(path, cases[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_block__is_read_line_by_line),
        cmocka_unit_test(a_line__has_blanks_for_what_no_line_may_have),
        cmocka_unit_test(dot_segments__are_removed_from_a_path),
        cmocka_unit_test(lengths__that_differ_are_an_error),
        cmocka_unit_test(an_entity_tag__that_is_none_is_left_out),
        cmocka_unit_test(answers__are_kept_only_if_a_shared_cache_may),
        cmocka_unit_test(answers__to_who_is_known_are_kept_only_if_the_origin_says_so),
        cmocka_unit_test(answers__are_shared_if_they_are_for_nobody_alone),
        cmocka_unit_test(fields__of_one_connection_are_not_passed_on),
        cmocka_unit_test(a_loop__is_seen_by_the_name_alone),
        cmocka_unit_test(variants__are_told_apart_by_what_the_origin_was_asked),
        cmocka_unit_test(what_is_kept__ages_from_its_birth_on),
        cmocka_unit_test(lifetimes__come_from_whoever_tells_them),
        cmocka_unit_test(an_object__that_somebody_made_immortal_is_stale),
        cmocka_unit_test(metadata__of_others_is_no_origins),
        cmocka_unit_test(an_object__of_the_first_release_keeps_its_freshness),
        cmocka_unit_test(a_stored_guess__is_stale),
        cmocka_unit_test(a_guess__of_the_first_release_is_stale),
        cmocka_unit_test(dates__are_read_in_either_case_and_only_once),
        cmocka_unit_test(cdn_cache_control__counts_only_if_all_of_it_is_valid),
        cmocka_unit_test(a_304__replaces_fields_by_name_but_not_those_of_the_bytes),
        cmocka_unit_test(paths__that_any_server_could_resolve_above_the_root_climb),
        cmocka_unit_test(locations__are_below_the_base_or_elsewhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
