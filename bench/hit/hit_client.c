/*
 * The client through which `goblin-bench hit-ratio` measures memcached and Valkey. That benchmark
 * replays one trace of requests through several caches, and prints a *row* of results for each.
 *
 * This file starts the server as a child process, exchanges lines and values with it over one
 * blocking socket, and stops it again. Each value is generated from the number of its object in the
 * trace, so every returned value can be verified without a stored copy. A send or receive
 * that stalls for TIMEOUT_S fails.
 *
 * A server that is missing or fails does not end the benchmark. The reason is kept in
 * client->error, and gb_hit_client_close puts it in the row's note. hit_client.h describes the
 * order of the calls.
 */
#include "bench/hit/hit_client.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/interrupt.h"
#include "bench/util/net_socket.h"

#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

enum { TIMEOUT_S = 60 };

int gb_hit_client_prepare(struct gb_hit_client *client, const char *program, const char *flag,
                          struct gb_net_argv *argv)
{
    char path[PATH_MAX];
    if (gb_net_server_find_program(program, path) < 0) {
        return gb_explain_fail(&client->error, -ENOENT, "%s was not found: install it, or give %s",
                               program, flag);
    }
    /* The text of all arguments has a fixed size. Leave half of it for the other arguments. */
    if (strlen(path) + strlen(client->run->dir) > GB_NET_ARGUMENT_TEXT / 2) {
        return gb_explain_fail(&client->error, -E2BIG, "give a shorter --dir or %s", flag);
    }
    gb_net_argv_add(argv, "%s", path);
    snprintf(client->server.dir, sizeof(client->server.dir), "%s", client->run->dir);
    return gb_net_server_port(&client->server.port, &client->error);
}

int gb_hit_client_open(struct gb_hit_client *client, const struct gb_net_argv *argv)
{
    const int on = 1;
    const struct timeval timeout = {.tv_sec = TIMEOUT_S};
    int rc = gb_net_server_start(&client->server, argv, 0, &client->error);
    if (rc < 0) {
        return rc;
    }
    int fd = gb_net_socket_open(&client->server, false);
    if (fd < 0) {
        return gb_explain_fail(&client->error, fd, "cannot connect to %s: %s", client->server.name,
                               strerror(-fd));
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    (void)setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    client->input = fdopen(fd, "r");
    if (client->input == NULL) {
        close(fd);
        return gb_explain_fail(&client->error, -ENOMEM, "not enough memory");
    }
    return 0;
}

int gb_hit_client_close(struct gb_hit_client *client, int result, const char *version,
                        struct gb_hit_row *row)
{
    struct gb_net_usage usage = {};
    if (result == 0 && gb_net_server_usage(&client->server, &usage) < 0) {
        result = gb_hit_client_fail(client, "request for statistics");
    }
    if (client->input != NULL) {
        fclose(client->input);
    }
    /* The next run measures how much the cache still has after a crash. */
    if (client->run->part == GB_HIT_BEFORE_KILL && client->server.pid > 0) {
        kill(client->server.pid, SIGKILL);
    }
    (void)gb_net_server_stop(&client->server);
    if (result < 0) {
        *row = (struct gb_hit_row){};
        gb_explain_scrub(&client->error);
        snprintf(row->note, sizeof(row->note), "not measured: %s", client->error.text);
    } else {
        snprintf(row->note, sizeof(row->note),
                 GB_HIT_NOTE_FORMAT "; RSS %" PRIu64 " MiB; version %s", row->counters.left_disk,
                 row->counters.left_ram, client->refused, usage.rss_bytes / GB_MIB, version);
    }
    return gb_interrupt_seen() ? -EINTR : 0;
}

bool gb_hit_client_request(struct gb_hit_client *client, const char *command,
                           const struct gb_hit_object *object)
{
    const int fd = fileno(client->input);
    bool ok = gb_net_socket_send(fd, command, strlen(command), object != NULL ? MSG_MORE : 0);
    if (ok && object != NULL) {
        const uint64_t len = object->size_bytes;
        const void *value =
            gb_payload_window_prepare(client->run->values, object->number, len, 0, len);
        ok = gb_net_socket_send(fd, value, len, MSG_MORE) && gb_net_socket_send(fd, "\r\n", 2, 0);
    }
    return ok && gb_hit_client_receive_line(client);
}

bool gb_hit_client_receive_line(struct gb_hit_client *client)
{
    const bool ok = fgets(client->line, sizeof(client->line), client->input) != NULL;
    client->line[ok ? strcspn(client->line, "\r\n") : 0] = '\0';
    return ok;
}

bool gb_hit_client_receive_value(struct gb_hit_client *client, const struct gb_hit_object *object)
{
    unsigned char piece[GB_PAYLOAD_STRIDE_BYTES];
    for (uint64_t at = 0; at < object->size_bytes; at += sizeof(piece)) {
        const size_t len = gb_min(sizeof(piece), object->size_bytes - at);
        if (fread(piece, 1, len, client->input) != len ||
            !gb_payload_verify(client->run->values->payload, object->number, object->size_bytes, at,
                               piece, len)) {
            return false;
        }
    }
    return gb_hit_client_receive_line(client) && client->line[0] == '\0';
}

void gb_hit_client_parse(const struct gb_hit_client *client, const char *prefix, uint64_t *number)
{
    if (gb_has_prefix(client->line, prefix)) {
        *number = strtoull(client->line + strlen(prefix), NULL, 10);
    }
}

int gb_hit_client_fail(struct gb_hit_client *client, const char *command)
{
    return gb_explain_fail(&client->error, -EIO, "%s failed in a %s; last response: \"%s\"",
                           client->server.name, command, client->line);
}
