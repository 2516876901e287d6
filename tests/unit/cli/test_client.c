/* The HTTP client: answers in every framing, cut at every byte. */
#include <netinet/in.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "cli/access/client.h"
#include "lib/memfile.h"

/* A server of one request. */
struct mock {
    int listener;
    const char *answer;
    size_t len;
};

static void *serve_once(void *arg)
{
    const struct mock *mock = arg;
    char request[1024] = "";
    size_t len = 0;
    ssize_t n = 0;
    int fd = accept4(mock->listener, NULL, NULL, SOCK_CLOEXEC);
    while (strstr(request, "\r\n\r\n") == NULL &&
           (n = read(fd, request + len, sizeof(request) - 1 - len)) > 0) {
        len += (size_t)n;
    }
    (void)send(fd, mock->answer, mock->len, MSG_NOSIGNAL);
    (void)close(fd);
    return NULL;
}

static int keep(void *arg, const void *data, size_t len)
{
    char *body = arg;
    size_t used = strlen(body);
    assert_true(used + len < 64);
    memcpy(body + used, data, len);
    body[used + len] = '\0';
    return 0;
}

/* What the client makes of `len` bytes of an answer, after which the server is gone: the status or
 * error. `body` gets the body of a response with the status `wanted`. */
static int hear(const char *answer, size_t len, const char *method, int wanted, char body[64])
{
    struct mock mock = {socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), answer, len};
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t at_len = sizeof(at);
    assert_int_equal(bind(mock.listener, (struct sockaddr *)&at, at_len), 0);
    assert_int_equal(listen(mock.listener, 1), 0);
    assert_int_equal(getsockname(mock.listener, (struct sockaddr *)&at, &at_len), 0);
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, serve_once, &mock), 0);

    char address[32];
    (void)snprintf(address, sizeof(address), "127.0.0.1:%u", ntohs(at.sin_port));
    const struct gb_client_server server = {.address = address};
    const struct gb_client_request request = {
        .method = method, .target = "/", .write = keep, .wanted_status = wanted, .arg = body};
    struct gb_client client;
    struct goblin_error error = {{0}};
    body[0] = '\0';
    assert_int_equal(gb_client_init(&client, &server, &error), GOBLIN_OK);
    int status = gb_client_perform(&client, &request, &error);
    assert_int_equal(status < 0, error.text[0] != '\0');
    gb_client_fini(&client);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_int_equal(close(mock.listener), 0);
    return status;
}

#define EXPECT(answer, method, status)                                                             \
    assert_int_equal(hear(answer, sizeof(answer) - 1, method, status, body), status)

static void client__reads_a_body_of_known_length(void **state)
{
    (void)state;
    char body[64];
    EXPECT("HTTP/1.1 200 OK\r\ncontent-LENGTH: 7\r\n\r\n1234567tail", "GET", 200);
    assert_string_equal(body, "1234567");
}

static void client__reads_chunks(void **state)
{
    (void)state;
    char body[64];
    EXPECT("HTTP/1.1 206 Part\r\nTransfer-Encoding: chunked\r\n\r\n"
           "4\r\nabcd\r\n5;x=y\r\nefghi\r\n0\r\n\r\n",
           "GET", 206);
    assert_string_equal(body, "abcdefghi");
}

static void client__reads_to_the_end_of_the_connection(void **state)
{
    (void)state;
    char body[64];
    EXPECT("HTTP/1.0 200 OK\r\n\r\nall there is", "GET", 200);
    assert_string_equal(body, "all there is");
}

static void client__expects_no_body_where_none_comes(void **state)
{
    (void)state;
    char body[64];
    EXPECT("HTTP/1.1 204 No\r\n\r\n", "GET", 204);
    EXPECT("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", "HEAD", 200);
    assert_string_equal(body, "");
}

static void client__passes_over_what_comes_before_the_answer(void **state)
{
    (void)state;
    char body[64];
    EXPECT("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 No\r\nContent-Length: 2\r\n\r\nno", "GET",
           404);
    assert_string_equal(body, "no");
}

static void client__never_takes_a_cut_answer_for_a_whole_one(void **state)
{
    (void)state;
    static const char *const answers[] = {
        "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n1234567",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nabcd\r\n0\r\n\r\n",
    };
    char body[64];
    for (size_t i = 0; i < 2; i++) {
        /* A chunked body is whole with its last chunk, before the final empty line. */
        size_t whole = strlen(answers[i]) - (i == 1 ? 2 : 0);
        for (size_t len = 0; len < whole; len++) {
            int status = hear(answers[i], len, "GET", 200, body);
            assert_true(status < 0);
        }
        assert_int_equal(hear(answers[i], strlen(answers[i]), "GET", 200, body), 200);
    }
}

static void client__refuses_what_is_not_http(void **state)
{
    (void)state;
    static const char *const answers[] = {
        "ERROR\r\n",
        "HTTP/1.1 OK\r\n\r\n",
        "HTTP/1.1\r\n\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nabc\r\n0\r\n\r\n",
    };
    char body[64];
    for (size_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
        int status = hear(answers[i], strlen(answers[i]), "GET", 200, body);
        assert_true(status < 0);
    }
}

static void client__ignores_proxy_variables(void **state)
{
    (void)state;
    char body[64];
    assert_int_equal(unsetenv("no_proxy"), 0);
    assert_int_equal(unsetenv("NO_PROXY"), 0);
    assert_int_equal(setenv("http_proxy", "http://127.0.0.1:1", 1), 0);
    EXPECT("HTTP/1.1 204 No\r\n\r\n", "GET", 204);
}

/* The token, or the message behind the file's path. */
static void expect_token(const char *text, const char *expected)
{
    struct gb_memfile file;
    struct gb_client client;
    struct goblin_error error = {{0}};
    gb_memfile_open(&file, text, strlen(text));
    const struct gb_client_server server = {.address = "127.0.0.1:1", .token_file = file.path};
    if (gb_client_init(&client, &server, &error) == GOBLIN_OK) {
        assert_string_equal(client.token, expected);
        gb_client_fini(&client);
    } else {
        assert_string_equal(error.text + strlen("--token-file ") + strlen(file.path), expected);
    }
    gb_memfile_close(&file);
}

static void token_file__is_read_as_people_write_it(void **state)
{
    (void)state;
    char text[GB_CLIENT_TOKEN + 1];
    expect_token("secret\nmy notes\n", "secret");
    expect_token("\ufeffsecret\r\n", "secret");
    expect_token("#old\n\n  \u201csecret\u201d\u00a0# new", "secret");
    expect_token("#secret\n", "#secret");
    expect_token("\n", "");
    expect_token("# a comment\n", ":1: the file has no token");
    expect_token("\nadmin secret\n",
                 ":2: expected one token without spaces; start a comment with #");
    (void)snprintf(text, sizeof(text), "%01024d", 1);
    expect_token(text, ":1: the token is longer than 1023 characters");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(token_file__is_read_as_people_write_it),
        cmocka_unit_test(client__reads_a_body_of_known_length),
        cmocka_unit_test(client__reads_chunks),
        cmocka_unit_test(client__reads_to_the_end_of_the_connection),
        cmocka_unit_test(client__expects_no_body_where_none_comes),
        cmocka_unit_test(client__passes_over_what_comes_before_the_answer),
        cmocka_unit_test(client__never_takes_a_cut_answer_for_a_whole_one),
        cmocka_unit_test(client__refuses_what_is_not_http),
        cmocka_unit_test(client__ignores_proxy_variables),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
