/*
 * The HTTP/1.1 client of the subcommands that talk to a running server, on libcurl.
 *
 * One request per client: gb_client_init, gb_client_perform, gb_client_fini. A truncated response
 * is an error. Proxy variables are ignored and redirects are not followed. An HTTPS server must
 * present a certificate for the name or IP address that it is reached by.
 *
 * Threads: one. Blocks: a server that is silent for 30 seconds is an error; time spent in the
 * caller's callbacks does not count.
 */
#ifndef GB_CLI_CLIENT_H
#define GB_CLI_CLIENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <curl/curl.h>

#include <goblin/error.h>

#include "base/options.h"

#define GB_CLIENT_HOST  256u
#define GB_CLIENT_TOKEN 1024u

/* Which server, and how to ask it. */
struct gb_client_server {
    char *address;          /* "HOST:PORT", "[IPV6]:PORT", "http://HOST:PORT", "https://HOST:PORT",
                               "/SOCKET" or "unix:SOCKET" */
    const char *token_file; /* holds the token; NULL: none */
    const char *ca_file;    /* whom to trust; NULL: whom the system does */
    bool insecure;          /* trust whoever answers */
};

/* The rows of an option table about all but the address; `at` is where a struct gb_client_server
 * begins in the settings. */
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
    const char *socket_path;               /* NULL: TCP */
    char host[GB_CLIENT_HOST];             /* HOST:PORT as given, for messages */
    char token[GB_CLIENT_TOKEN];           /* empty: none */
    char detail[CURL_ERROR_SIZE];
};

#define GB_CLIENT_CHUNKED    UINT64_MAX
#define GB_CLIENT_ANY_STATUS (-1)

struct gb_client_request {
    const char *method;
    const char *target;  /* sent as it is */
    const char *headers; /* further lines, each with its CRLF; may be NULL */

    /* The request's body; NULL: none. Fills `buffer`, sets *got to 0 at the end and returns 0 or a
     * negative code. */
    int (*read)(void *arg, void *buffer, size_t len, size_t *got);
    uint64_t size_bytes; /* or GB_CLIENT_CHUNKED */

    /* Receives the body of a response with `wanted_status`; other bodies are not read. May be NULL.
     * Returns 0 or a negative code. */
    int (*write)(void *arg, const void *data, size_t len);
    int wanted_status; /* or GB_CLIENT_ANY_STATUS */

    void *arg;
};

/* Checks the address and reads the files; it does not connect. Returns GOBLIN_OK or an error,
 * explained; then there is nothing to release. */
int gb_client_init(struct gb_client *client, const struct gb_client_server *server,
                   struct goblin_error *error);

/* Returns the response's status, or an error, explained: GOBLIN_EOPTION for a name that does not
 * resolve, -EPROTONOSUPPORT for a peer that does not speak HTTP, -ECANCELED from a callback. */
int gb_client_perform(struct gb_client *client, const struct gb_client_request *request,
                      struct goblin_error *error);

/* A header of the response, valid until the next call; NULL: there is none. */
const char *gb_client_header(const struct gb_client *client, const char *name);

void gb_client_fini(struct gb_client *client);

/* GET, whole, with a NUL behind it: a body of up to `most` bytes. Returns GOBLIN_OK, or a fault,
 * explained; any status but 200 is one. Owns: *text is the caller's to free. */
int gb_client_fetch(char **text, const struct gb_client_server *server, const char *target,
                    size_t most, struct goblin_error *error);

#endif
