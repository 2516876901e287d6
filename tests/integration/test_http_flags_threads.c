/* libmicrohttpd 1.0 defers MHD_add_connection unless the daemon is declared single-threaded. This
 * checks the declaration with any version; scripts/test-mhd runs the HTTP tests against 1.0. */
#include <stdarg.h>
#include <unistd.h>

#include <microhttpd.h>

#include "lib/serve.h"
#include "server/http/http.h"

#define NO_THREAD_SAFETY (1u << 19)

static unsigned daemons;
static unsigned single_threaded_daemons;

/* Takes the place of the library's function. */
/* NOLINTNEXTLINE(readability-function-size): the signature is libmicrohttpd's */
struct MHD_Daemon *MHD_start_daemon(unsigned flags, uint16_t port, MHD_AcceptPolicyCallback apc,
                                    void *apc_cls, MHD_AccessHandlerCallback dh, void *dh_cls, ...)
{
    daemons++;
    single_threaded_daemons += (flags & NO_THREAD_SAFETY) != 0;
    va_list options;
    va_start(options, dh_cls);
    struct MHD_Daemon *daemon = MHD_start_daemon_va(flags, port, apc, apc_cls, dh, dh_cls, options);
    va_end(options);
    return daemon;
}

static void http_start__declares_every_daemon_single_threaded(void **state)
{
    struct gb_serve *serve = *state;
    serve->options.threads = 2;
    serve->options.listen[0] =
        (struct gb_server_listen){.protocol = &gb_http_protocol, .address = "127.0.0.1:0"};
    gb_serve_start(serve);
    assert_int_equal(daemons, 2);
    assert_int_equal(single_threaded_daemons, 2);
    int fd = gb_client_open(serve);
    gb_client_say(fd, "GET /healthz HTTP/1.1\r\nHost: test\r\n\r\n");
    gb_client_expect(fd, "HTTP/1.1 200 OK\r\n");
    assert_int_equal(close(fd), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(http_start__declares_every_daemon_single_threaded,
                                        gb_serve_setup, gb_serve_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
