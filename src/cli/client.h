/*
 * An HTTP/1.1 client of one connection, for verbs that ask a running server.
 *
 * One exchange per connection: gb_client_open, gb_client_ask, gb_client_answer, gb_client_read
 * until it says 0, gb_client_close. A body that ends before its announced end is a fault, never
 * short.
 *
 * A server that serves HTTPS must show a certificate for the name, or the IP address, that it is
 * asked by.
 *
 * Threads: one. Blocks: in all calls; a server that is silent for half a minute is a fault.
 */
#ifndef GB_CLI_CLIENT_H
#define GB_CLI_CLIENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include <goblin/error.h>

#include "base/options.h"
#include "server/tls/tls_client.h"

#define GB_CLIENT_BUFFER 65536u /* a head must fit */
#define GB_CLIENT_HOST   256u
#define GB_CLIENT_TOKEN  1024u

/* Which server, and how to ask it. */
struct gb_client_server {
    char *address;          /* "HOST:PORT", "[IPV6]:PORT", "http://HOST:PORT", "https://HOST:PORT",
                               "/SOCKET" or "unix:SOCKET" */
    const char *token_file; /* whose first line is the token; NULL: none */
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
     .help = "whose first line is the token that the server wants"},                               \
        {.name = "ca-file",                                                                        \
         .kind = GB_OPTION_TEXT,                                                                   \
         .offset = (at) + offsetof(struct gb_client_server, ca_file),                              \
         .value = "FILE",                                                                          \
         .help = "certificates to trust in an https server (the system's)"},                       \
    {                                                                                              \
        .name = "insecure", .kind = GB_OPTION_FLAG,                                                \
        .offset = (at) + offsetof(struct gb_client_server, insecure),                              \
        .help = "take any certificate of an https server"                                          \
    }

struct gb_client {
    int fd;
    struct gb_tls_client *tls;   /* NULL: none is spoken */
    char host[GB_CLIENT_HOST];   /* as the server wants to hear it */
    char token[GB_CLIENT_TOKEN]; /* empty: none */
    bool is_head;                /* the request has the method HEAD: no body comes */
    bool chunked;
    bool to_the_end;  /* the body ends with the connection */
    bool chunk_open;  /* the end of a chunk's line is still to come */
    bool over;        /* the body is */
    const char *head; /* of the answer; until the body is read */
    uint64_t left;    /* of the body, or of the chunk */
    size_t begin;     /* what was received and not used */
    size_t end;
    char buffer[GB_CLIENT_BUFFER];
};

/* Returns GOBLIN_OK or a fault, explained; then there is nothing to close. */
int gb_client_open(struct gb_client *client, const struct gb_client_server *server,
                   struct goblin_error *error);

/* Sends a head. `fields` are further lines, each with its CRLF, or "". */
int gb_client_ask(struct gb_client *client, const char *method, const char *target,
                  const char *fields, struct goblin_error *error);

/* Receives the answer's head. Returns the status, or a fault, explained. */
int gb_client_answer(struct gb_client *client, struct goblin_error *error);

/* A field of the answer's head, before the body is read. False: it has none, or it does not fit. */
bool gb_client_field(const struct gb_client *client, const char *name, char *out, size_t size);

/* Sends bytes of a request's body, behind gb_client_ask. Returns GOBLIN_OK or a fault: an answer
 * may have come all the same. */
int gb_client_send(struct gb_client *client, const void *bytes, size_t len);

/* Bytes of the body: how many, 0 at its end, or a fault, explained. */
ssize_t gb_client_read(struct gb_client *client, void *bytes, size_t size,
                       struct goblin_error *error);

void gb_client_close(struct gb_client *client);

/* GET, whole, with a NUL behind it: a body of up to `most` bytes. Returns GOBLIN_OK, or a fault,
 * explained; any status but 200 is one. Owns: *text is the caller's to free. */
int gb_client_fetch(char **text, const struct gb_client_server *server, const char *target,
                    size_t most, struct goblin_error *error);

#endif
