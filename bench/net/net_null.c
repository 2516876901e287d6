/* A minimal HTTP server that serves from RAM or from a storage engine: see net_null.h. */
#include "bench/net/net_null.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/net/net.h"
#include "bench/net/net_engine.h"
#include "bench/util/net_socket.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PIECE_BYTES = 256 << 10 };

/* ---- the header template -------------------------------------------------------------------- */

/* Sends `request` and reads the response header into `text`, which is NUL-terminated after the
 * empty line. Returns false if no complete header arrives. */
static bool read_header(int fd, const char *request, char text[GB_NET_NULL_HEADER_MAX])
{
    size_t len = 0;
    if (!gb_net_socket_send(fd, request, strlen(request), 0)) {
        return false;
    }
    while (len < GB_NET_NULL_HEADER_MAX - 1) {
        ssize_t got = recv(fd, text + len, GB_NET_NULL_HEADER_MAX - 1 - len, 0);
        if (got <= 0) {
            return false;
        }
        len += (size_t)got;
        text[len] = '\0';
        char *end = strstr(text, "\r\n\r\n");
        if (end) {
            end[4] = '\0';
            return true;
        }
    }
    return false;
}

/* Splits the header around the value of Content-Length, into null->before and null->after. Returns
 * false unless it is a 200 response with that field. */
static bool split_header(struct gb_net_null *null, char *text)
{
    static const char name[] = "\r\nContent-Length:";
    char *found = strcasestr(text, name);
    if (!found || !gb_has_prefix(text, "HTTP/1.1 200")) {
        return false;
    }
    char *number = found + sizeof(name) - 1;
    number += strspn(number, " ");
    snprintf(null->before, sizeof(null->before), "%.*s", (int)(number - text), text);
    snprintf(null->after, sizeof(null->after), "%s", number + strspn(number, "0123456789"));
    return true;
}

int gb_net_null_init(struct gb_net_null *null, const struct gb_net_set *set,
                     const struct gb_net_server *server, struct goblin_error *error)
{
    char plain[] = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
    char text[GB_NET_NULL_HEADER_MAX];
    char request[GB_CORPUS_KEY_MAX + 64];
    char key[GB_CORPUS_KEY_MAX];
    null->set = set;
    if (!server) {
        (void)split_header(null, plain);
        return 0;
    }
    int len = (int)gb_corpus_key(&set->corpus, 0, key);
    snprintf(request, sizeof(request), "GET /%.*s HTTP/1.1\r\nHost: %s\r\n\r\n", len, key,
             gb_net_server_host(server));
    int fd = gb_net_socket_open(server, false);
    if (fd < 0) {
        gb_explain_set(error, "%s: %s", server->name, strerror(-fd));
        return fd;
    }
    bool ok = read_header(fd, request, text) && split_header(null, text);
    close(fd);
    if (!ok) {
        gb_explain_set(error, "%s: no header to take over", server->name);
    }
    return ok ? 0 : -EPROTO;
}

/* ---- serving ------------------------------------------------------------------------------- */

/* The server's state. `entries` lists the objects sorted by key, for binary search. */
struct null_table {
    const struct gb_net_null *null;
    struct gb_payload_window window;
    struct gb_net_engine engine;
    struct null_entry {
        char key[24];
        uint32_t object;
    } * entries;
};

static int compare_entries(const void *a, const void *b)
{
    return strcmp(((const struct null_entry *)a)->key, ((const struct null_entry *)b)->key);
}

static int make_table(struct null_table *table, const struct gb_net_null *null)
{
    const struct gb_corpus *corpus = &null->set->corpus;
    table->null = null;
    table->entries = calloc(corpus->count, sizeof(*table->entries));
    if (!table->entries) {
        return -ENOMEM;
    }
    for (uint64_t i = 0; i < corpus->count; i++) {
        char key[GB_CORPUS_KEY_MAX];
        size_t len = gb_corpus_key(corpus, i, key);
        table->entries[i].object = (uint32_t)i;
        snprintf(table->entries[i].key, sizeof(table->entries[i].key), "%.*s", (int)len, key);
    }
    qsort(table->entries, corpus->count, sizeof(*table->entries), compare_entries);
    return gb_payload_window_open(&table->window, &null->set->payload);
}

static bool send_from_ram(struct null_table *table, int fd, uint64_t object, uint64_t size)
{
    bool ok = true;
    for (uint64_t done = 0; done < size && ok; done += gb_min(size - done, PIECE_BYTES)) {
        uint64_t piece = gb_min(size - done, PIECE_BYTES);
        ok = gb_net_socket_send(
            fd, gb_payload_window_prepare(&table->window, object, size, done, piece), (size_t)piece,
            done + piece < size ? MSG_MORE : 0);
    }
    return ok;
}

/* The progress of sending a value from the engine; the argument of send_chunk. */
struct null_transfer {
    int fd;
    uint64_t left;
    bool ok;
};

static void send_chunk(void *arg, const void *data, size_t len)
{
    struct null_transfer *transfer = arg;
    if (len > transfer->left) {
        transfer->ok = false;
    }
    if (transfer->ok) {
        transfer->ok =
            gb_net_socket_send(transfer->fd, data, len, len < transfer->left ? MSG_MORE : 0);
    }
    transfer->left -= gb_min(len, transfer->left);
}

static bool send_from_engine(struct null_table *table, int fd, uint64_t object, uint64_t size)
{
    struct null_transfer transfer = {.fd = fd, .left = size, .ok = true};
    int rc = gb_net_engine_get(&table->engine, table->null->set, object, send_chunk, &transfer);
    return rc == 0 && transfer.ok && transfer.left == 0;
}

static bool send_object(struct null_table *table, int fd, uint64_t object)
{
    const struct gb_net_null *null = table->null;
    uint64_t size = null->set->corpus.sizes[object];
    char header[2 * GB_NET_NULL_HEADER_MAX + 32];
    int len = snprintf(header, sizeof(header), "%s%llu%s", null->before, (unsigned long long)size,
                       null->after);
    if (!gb_net_socket_send(fd, header, (size_t)len, size > 0 ? MSG_MORE : 0)) {
        return false;
    }
    if (null->engine) {
        return send_from_engine(table, fd, object, size);
    }
    return send_from_ram(table, fd, object, size);
}

/* Responds to one request with the object or a 404. Returns false if the connection must be
 * closed. */
static bool handle_request(void *arg, int fd, const char *request)
{
    struct null_table *table = arg;
    static const char missing[] = "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n";
    struct null_entry wanted = {.object = 0};
    if (gb_has_prefix(request, "GET /")) {
        size_t len = strcspn(request + 5, " ");
        snprintf(wanted.key, sizeof(wanted.key), "%.*s", (int)len, request + 5);
    }
    const struct null_entry *found = bsearch(
        &wanted, table->entries, table->null->set->corpus.count, sizeof(wanted), compare_entries);
    if (found) {
        return send_object(table, fd, found->object);
    }
    return gb_net_socket_send(fd, missing, sizeof(missing) - 1, 0);
}

/* Opens the engine and stores all objects in it. This happens before the server listens. */
static int fill_engine(struct null_table *table, const struct gb_net_server *server)
{
    const struct gb_net_null *null = table->null;
    struct goblin_error error = {.text = ""};
    int rc = gb_net_engine_open(&table->engine, null, server->dir, &error);
    if (rc < 0) {
        fprintf(stderr, "%s\n", error.text);
    }
    return rc;
}

int gb_net_null_serve(const struct gb_net_server *server, const void *arg)
{
    struct null_table table = {.entries = NULL};
    int rc = make_table(&table, arg);
    rc = rc < 0 || !table.null->engine ? rc : fill_engine(&table, server);
    int listener = rc < 0 ? rc : gb_net_socket_open(server, true);
    if (listener < 0) {
        fprintf(stderr, "%s\n", strerror(-listener));
        return 1;
    }
    for (;;) {
        int fd = gb_net_socket_accept(listener);
        if (fd < 0) {
            fprintf(stderr, "accept: %s\n", strerror(-fd));
            return 1;
        }
        gb_net_socket_serve(fd, handle_request, &table);
        close(fd);
    }
}
