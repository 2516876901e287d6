/* memcached and HTTP on a replicated backend. The backend is a mock over the local one: it counts
 * fences, fails on demand, and hides keys that start with "hidden". */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/serve.h"
#include "server/backend/backend_local.h"
#include "server/backend/replicated.h"
#include "server/http/http.h"
#include "server/memcache/memcache.h"

#define UNAVAILABLE                                                                                \
    "SERVER_ERROR the cluster is unavailable: no leader, no quorum, or this node is not ready\r\n"

/* Shared with the server's loop through sequentially consistent atomics. */
static struct mock {
    struct gb_backend_ops ops;
    const struct gb_backend_ops *local_ops;
    _Atomic unsigned fences;
    _Atomic int fence_result;
    _Atomic int change_fault;
    _Atomic bool ready;
    _Atomic uint64_t admin_id;
    struct gb_memcache *memcache;
    struct gb_http_options http;
    struct gb_work *work;
} mock;

/* ---- the mock ------------------------------------------------------------------------------ */

struct later {
    struct gb_post post; /* first */
    struct gb_fence *fence;
    struct gb_admin *admin;
};

static void run_later(struct gb_post *post)
{
    const struct later later = *(struct later *)(void *)post;
    free(post);
    if (later.fence != NULL) {
        later.fence->done(later.fence, mock.fence_result);
    } else {
        later.admin->done(later.admin, mock.admin_id == 9 ? -ENOENT : GOBLIN_OK, "no member 9");
    }
}

static int post_later(struct gb_loop *loop, struct gb_fence *fence, struct gb_admin *admin)
{
    struct later *later = malloc(sizeof(*later));
    if (later == NULL) {
        return -ENOMEM;
    }
    *later = (struct later){.post.run = run_later, .fence = fence, .admin = admin};
    gb_loop_post(loop, &later->post);
    return GB_PENDING;
}

static int mock_fence(struct gb_loop *loop, struct gb_fence *fence)
{
    mock.fences++;
    return post_later(loop, fence, NULL);
}

static int mock_admin(struct gb_loop *loop, struct gb_admin *admin)
{
    mock.admin_id = admin->request.member.id;
    return post_later(loop, NULL, admin);
}

static bool starts_with(struct goblin_slice key, const char *prefix)
{
    return key.len >= strlen(prefix) && memcmp(key.data, prefix, strlen(prefix)) == 0;
}

static bool mock_visible(struct gb_backend *backend, struct goblin_slice key,
                         struct goblin_info *info)
{
    (void)backend;
    (void)info;
    return !starts_with(key, "hidden");
}

static void mock_status(struct gb_backend *backend, struct gb_kv_status *status)
{
    (void)backend;
    *status = (struct gb_kv_status){
        .id = 1,
        .leader = 1,
        .role = GB_KV_LEADER,
        .ready = mock.ready,
        .term = 7,
        .commit_index = 30,
        .members = {.count = 2, .list = {{.id = 1, .voter = true}, {.id = 2}}},
        .match_index = {30, 25},
    };
}

static void mock_nothing(struct gb_backend *backend)
{
    (void)backend;
}

static int mock_change(struct gb_backend *backend, struct gb_loop *loop, struct gb_change *change)
{
    change->result = mock.change_fault;
    return change->result < 0 ? change->result : mock.local_ops->change(backend, loop, change);
}

static int mock_read(struct gb_backend *backend, struct gb_loop *loop,
                     struct goblin_request *request)
{
    return starts_with(request->key, "bad") ? GB_KV_EUNAVAILABLE
                                            : mock.local_ops->read(backend, loop, request);
}

static int mock_stat(struct gb_backend *backend, struct gb_loop *loop, struct goblin_slice key,
                     struct goblin_info *info)
{
    return starts_with(key, "bad-stat") ? GB_KV_EUNAVAILABLE
                                        : mock.local_ops->stat(backend, loop, key, info);
}

static int create_mock(struct gb_backend **out, void *arg, struct goblin *store, struct gb_log *log,
                       struct goblin_error *error)
{
    static const struct gb_replicated_ops replicated = {
        .fence = mock_fence,
        .admin = mock_admin,
        .visible = mock_visible,
        .status = mock_status,
        .drain = mock_nothing,
        .stop = mock_nothing,
        .reload = mock_nothing,
    };
    (void)arg;
    (void)log;
    (void)error;
    const struct gb_backend_local_options options = {
        .store = store, .work = mock.work, .streams = 1};
    assert_int_equal(gb_backend_create_local(out, &options), GOBLIN_OK);
    mock.local_ops = (*out)->ops;
    mock.ops = *mock.local_ops;
    mock.ops.change = mock_change;
    mock.ops.read = mock_read;
    mock.ops.stat = mock_stat;
    mock.ops.replicated = &replicated;
    (*out)->ops = &mock.ops;
    return GOBLIN_OK;
}

/* ---- helpers ------------------------------------------------------------------------------- */

static int set_up(void **state)
{
    static const struct gb_memcache_options options;
    memset(&mock, 0, sizeof(mock));
    if (gb_serve_setup(state) != 0 || gb_memcache_create(&mock.memcache, &options, NULL) < 0 ||
        gb_work_create(&mock.work, 1) < 0) {
        return -1;
    }
    struct gb_serve *serve = *state;
    serve->options.listen[0] = (struct gb_server_listen){
        .protocol = &gb_memcache_protocol, .options = mock.memcache, .address = "127.0.0.1:0"};
    serve->options.listen[1] = (struct gb_server_listen){
        .protocol = &gb_http_protocol, .options = &mock.http, .address = "127.0.0.1:0"};
    serve->options.listen_count = 2;
    serve->options.create_backend = create_mock;
    return 0;
}

static int tear_down(void **state)
{
    gb_work_destroy(mock.work);
    int result = gb_serve_teardown(state);
    gb_memcache_destroy(mock.memcache);
    return result;
}

static void talk(int fd, const char *request, const char *answer)
{
    gb_client_say(fd, request);
    gb_client_expect(fd, answer);
}

static int start_with_key(void **state)
{
    gb_serve_start(*state);
    int fd = gb_client_open(*state);
    talk(fd, "set a 0 0 1\r\n1\r\n", "STORED\r\n");
    return fd;
}

/* Sends `line` with the given fields and no body. Returns the whole response. */
static const char *http_with(struct gb_serve *serve, const char *line, const char *fields,
                             int status)
{
    static char text[65536];
    int fd = gb_client_open_at(gb_server_listener(serve->server, 1)->address);
    (void)snprintf(text, sizeof(text),
                   "%s HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n%s\r\n",
                   line, fields);
    gb_client_say(fd, text);
    size_t len = 0;
    for (ssize_t n = 0; (n = recv(fd, text + len, sizeof(text) - 1 - len, 0)) != 0;) {
        if (n < 0) {
            assert_int_equal(errno, EINTR);
        } else {
            len += (size_t)n;
        }
    }
    text[len] = '\0';
    (void)close(fd);
    assert_int_equal(strtol(text + strlen("HTTP/1.1"), NULL, 10), status);
    return text;
}

static const char *http(struct gb_serve *serve, const char *line, int status)
{
    return http_with(serve, line, "", status);
}

/* ---- memcached ----------------------------------------------------------------------------- */

static void memcached__one_fence_serves_a_pipeline_until_it_writes(void **state)
{
    int fd = start_with_key(state);
    assert_int_equal(mock.fences, 0);
    talk(fd, "get a b\r\nmg a v\r\nget b\r\n", "VALUE a 0 1\r\n1\r\nEND\r\nVA 1\r\n1\r\nEND\r\n");
    assert_int_equal(mock.fences, 1);
    talk(fd, "get b\r\ndelete b\r\nget b\r\nincr a 1\r\nme b\r\n",
         "END\r\nNOT_FOUND\r\nEND\r\n2\r\nEN\r\n");
    assert_int_equal(mock.fences, 4);
    talk(fd, "gat 0 a\r\n", "VALUE a 0 1\r\n2\r\nEND\r\n");
    assert_int_equal(mock.fences, 5);
    gb_client_say(fd, "get b\r\n");
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    gb_client_expect(fd, "END\r\n");
    (void)close(fd);
}

static void memcached__a_failed_fence_is_one_error_per_command(void **state)
{
    int fd = start_with_key(state);
    mock.fence_result = GB_KV_EUNAVAILABLE;
    talk(fd, "get a b c\r\nmg a q\r\nme a\r\nmd a x\r\nmn\r\n",
         UNAVAILABLE UNAVAILABLE UNAVAILABLE UNAVAILABLE "MN\r\n");
    talk(fd, "lru_crawler metadump all\r\nstats cachedump 1 0\r\n", UNAVAILABLE UNAVAILABLE);
    talk(fd, "gat 0 a\r\n", "SERVER_ERROR the outcome of the write is unknown\r\n");
    mock.fence_result = GOBLIN_OK;
    talk(fd, "get b\r\n", "END\r\n");
    (void)close(fd);
}

static void memcached__a_failed_read_is_no_miss(void **state)
{
    int fd = start_with_key(state);
    talk(fd, "get bad\r\nmg bad q\r\nmg bad-stat\r\nme bad-stat\r\nincr bad 1\r\n",
         UNAVAILABLE UNAVAILABLE UNAVAILABLE UNAVAILABLE UNAVAILABLE);
    talk(fd, "get bad a\r\nget b\r\n", "VALUE a 0 1\r\n1\r\n" UNAVAILABLE "END\r\n");
    talk(fd, "get bad b  \r\nget b\r\n", UNAVAILABLE "END\r\n");
    (void)close(fd);
}

static void memcached__names_errors_and_refusals(void **state)
{
    int fd = start_with_key(state);
    talk(fd, "flush_all 5\r\n", "CLIENT_ERROR flush_all not allowed in a cluster\r\n");
    talk(fd, "ms a 2 E5 q\r\nxx\r\nmg a v\r\n",
         "CLIENT_ERROR the E flag is not allowed in a cluster\r\nVA 1\r\n1\r\n");
    mock.change_fault = -ENOSPC;
    talk(fd, "add b 0 0 1\r\n2\r\n", "SERVER_ERROR the cluster's quota is used up\r\n");
    mock.change_fault = -EBUSY;
    talk(fd, "gat 0 a b\r\nmn\r\n", "SERVER_ERROR this node is overloaded\r\nMN\r\n");
    (void)close(fd);
}

/* ---- HTTP ---------------------------------------------------------------------------------- */

static void listings__leave_out_what_is_not_visible(void **state)
{
    int fd = start_with_key(state);
    talk(fd, "set hidden 0 0 1\r\n1\r\nlru_crawler mgdump all\r\n", "STORED\r\nmg a\r\nEN\r\n");
    const char *page = http(*state, "GET /?limit=1", 200);
    assert_non_null(strstr(page, "\"a\""));
    assert_null(strstr(page, "next"));
    assert_int_equal(mock.fences, 2);
    (void)close(fd);
}

static void http__fences_reads_and_maps_errors(void **state)
{
    (void)close(start_with_key(state));
    (void)http(*state, "GET /a", 200);
    (void)http(*state, "PUT /b", 201);
    (void)http(*state, "DELETE /b", 204);
    assert_int_equal(mock.fences, 2);
    assert_non_null(strstr(http(*state, "GET /bad", 503), "Retry-After: 1"));
    const int faults[][2] = {
        {-ENOSPC, 507}, {GOBLIN_ETOOBIG, 413}, {-EBUSY, 503}, {GB_KV_EUNKNOWN, 503}};
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        mock.change_fault = faults[i][0];
        (void)http(*state, "PUT /b", faults[i][1]);
    }
    mock.change_fault = 0;
    mock.fence_result = GB_KV_EUNAVAILABLE;
    (void)http(*state, "HEAD /missing", 503);
    (void)http(*state, "GET /", 503);
    (void)http_with(*state, "DELETE /missing", "If-Match: *\r\n", 503);
}

static void http__shows_the_status(void **state)
{
    gb_serve_start(*state);
    (void)http(*state, "GET /readyz", 503);
    mock.ready = true;
    (void)http(*state, "GET /readyz", 200);
    const char *text = http(*state, "GET /metrics", 200);
    assert_non_null(strstr(text, "\ngoblin_cluster_role{role=\"leader\"} 1\n"));
    assert_non_null(strstr(text, "\ngoblin_cluster_term 7\n"));
    assert_non_null(strstr(text, "\ngoblin_cluster_peer_lag_entries{peer=\"2\"} 5\n"));
    assert_non_null(strstr(http(*state, "GET /_cluster", 200), "\"lag\": 5"));
}

static void http__administration_needs_the_admin_role(void **state)
{
    static const char admin[] = "Authorization: Bearer admin-0123456789abcdef\r\n";
    static char path[320];
    struct gb_serve *serve = *state;
    (void)snprintf(path, sizeof(path), "%s/tokens", serve->root);
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    (void)fputs("write write-0123456789abcdef\nadmin admin-0123456789abcdef\n", file);
    assert_int_equal(fclose(file), 0);
    mock.http.tokens_file = path;
    gb_serve_start(serve);
    (void)http(serve, "GET /_cluster", 401);
    (void)http_with(serve, "PUT /_cluster/remove?id=2",
                    "Authorization: Bearer write-0123456789abcdef\r\n", 403);
    (void)http_with(serve, "GET /_cluster/remove?id=2", admin, 405);
    (void)http_with(serve, "PUT /_cluster/remove", admin, 400);
    (void)http_with(serve, "PUT /_cluster/add?member=4", admin, 400);
    (void)http_with(serve, "PUT /_cluster/other", admin, 404);
    assert_int_equal(mock.admin_id, 0);
    (void)http_with(serve, "PUT /_cluster/add?member=4=127.0.0.1:1", admin, 204);
    assert_int_equal(mock.admin_id, 4);
    assert_non_null(
        strstr(http_with(serve, "PUT /_cluster/promote?id=9", admin, 409), "no member 9"));
}

static void standalone__keeps_the_cluster_paths_as_keys(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.create_backend = NULL;
    gb_serve_start(serve);
    (void)http(serve, "PUT /_cluster", 201);
    (void)http(serve, "GET /_cluster/add", 404);
    assert_null(strstr(http(serve, "GET /metrics", 200), "goblin_cluster"));
}

static void server__refuses_an_origin(void **state)
{
    struct gb_serve *serve = *state;
    struct gb_server *server = NULL;
    serve->options.origin.url = "http://127.0.0.1:1";
    assert_int_equal(gb_server_start(&server, &serve->options, NULL), GOBLIN_EOPTION);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(memcached__one_fence_serves_a_pipeline_until_it_writes),
        TEST(memcached__a_failed_fence_is_one_error_per_command),
        TEST(memcached__a_failed_read_is_no_miss),
        TEST(memcached__names_errors_and_refusals),
        TEST(listings__leave_out_what_is_not_visible),
        TEST(http__fences_reads_and_maps_errors),
        TEST(http__shows_the_status),
        TEST(http__administration_needs_the_admin_role),
        TEST(standalone__keeps_the_cluster_paths_as_keys),
        TEST(server__refuses_an_origin),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
