/*
 * The HTTP/1.1 client, built on libcurl, for the commands that talk to a running server.
 *
 * The calls are gb_client_init, gb_client_perform and gb_client_fini; each request uses a new
 * connection. A truncated response is an error. Proxy environment variables are ignored and
 * redirects are not followed. An HTTPS server must present a certificate for the name or IP address
 * in its address.
 *
 * Errors: an "explained" error is a negative code with its message in `error`.
 *
 * Threads: one per client. Blocks: 30 seconds of silence from the server are an error; time spent
 * in the caller's callbacks does not count.
 */
#ifndef GB_CLI_CLIENT_H
#define GB_CLI_CLIENT_H

#include <stddef.h>
#include <stdint.h>

#include <curl/curl.h>

#include <goblin/error.h>

#include "base/options.h"

#define GB_CLIENT_HOST  256u
#define GB_CLIENT_TOKEN 1024u

/* A server's address, with the credentials and TLS settings for it. */
struct gb_client_server {
    /* "HOST:PORT", "[IPV6]:PORT", "http://HOST:PORT", "https://HOST:PORT", "/SOCKET" or
     * "unix:SOCKET" */
    char *address;
    const char *token_file; /* file with the bearer token; NULL: send no token */
    const char *ca_file;    /* trusted CA certificates; NULL: those of the system */
    bool insecure;          /* do not verify the server's certificate */
};

/* Option table rows for every field of struct gb_client_server except the address. `at` is the
 * offset of that struct within the settings. */
#define GB_CLIENT_OPTIONS(at)                                                                      \
    {.name = "token-file",                                                                         \
     .kind = GB_OPTION_TEXT,                                                                       \
     .offset = (at) + offsetof(struct gb_client_server, token_file),                               \
     .value = "FILE",                                                                              \
     .help = "read the bearer token from FILE"},                                                   \
        {.name = "ca-file",                                                                        \
         .kind = GB_OPTION_TEXT,                                                                   \
         .offset = (at) + offsetof(struct gb_client_server, ca_file),                              \
         .value = "FILE",                                                                          \
         .help = "CA certificates for an HTTPS server (default: the system's)"},                   \
    {                                                                                              \
        .name = "insecure", .kind = GB_OPTION_FLAG,                                                \
        .offset = (at) + offsetof(struct gb_client_server, insecure),                              \
        .help = "do not verify an HTTPS server's certificate"                                      \
    }

struct gb_client {
    CURL *curl;
    CURLU *url;
    const struct gb_client_server *server; /* borrowed until gb_client_fini */
    const char *socket_path;               /* path of a Unix socket; NULL: TCP */
    char host[GB_CLIENT_HOST];             /* HOST:PORT as given, for messages */
    char token[GB_CLIENT_TOKEN];           /* bearer token; empty: none */
    struct curl_slist *response_headers;   /* lines, without their ends */
    char curl_error[CURL_ERROR_SIZE];
};

#define GB_CLIENT_CHUNKED    UINT64_MAX
#define GB_CLIENT_ANY_STATUS (-1)

struct gb_client_request {
    const char *method;
    const char *target;  /* path and query, sent without further escaping */
    const char *headers; /* additional header lines, each ending in CRLF; may be NULL */

    /* Supplies the request body; NULL: no body. Fills `buffer` and sets *got, to 0 at the end of
     * the body. Returns 0, or a negative code to cancel the request. */
    int (*read)(void *arg, void *buffer, size_t len, size_t *got);
    uint64_t size_bytes; /* length of the request body, or GB_CLIENT_CHUNKED if unknown */

    /* Receives the body of a response with `wanted_status`. If NULL, it is not read.
     * Returns 0, or a negative code to cancel the request. */
    int (*write)(void *arg, const void *data, size_t len);
    int wanted_status; /* or GB_CLIENT_ANY_STATUS */
    /* Like `write`, for the body of a response with any other status. */
    int (*write_other)(void *arg, const void *data, size_t len);

    void *arg;
};

/* Validates the address, reads the token file and checks the CA file, but does not connect. Returns
 * GOBLIN_OK or an explained error; after an error, do not call gb_client_fini. */
int gb_client_init(struct gb_client *client, const struct gb_client_server *server,
                   struct goblin_error *error);

/* Sends the request and returns the HTTP status of the response, or an explained error:
 * GOBLIN_EOPTION if the host name does not resolve, -EPROTONOSUPPORT if the peer does not speak
 * HTTP, -EAGAIN on a timeout, -ECANCELED if a callback failed, -EACCES if the listener serves no
 * keys to this client whatever its token. */
int gb_client_perform(struct gb_client *client, const struct gb_client_request *request,
                      struct goblin_error *error);

/* Returns a header of the response, or NULL if it is absent. The value is valid until the next
 * call. */
const char *gb_client_header(const struct gb_client *client, const char *name);

void gb_client_fini(struct gb_client *client);

/* Fetches `target` with GET, and stores the whole body in *text with a terminating NUL. The body
 * must be shorter than `max_bytes`. Returns GOBLIN_OK or an explained error; any status but 200 is
 * an error. Owns: the caller frees *text. */
int gb_client_fetch(char **text, const struct gb_client_server *server, const char *target,
                    size_t max_bytes, struct goblin_error *error);

#endif
