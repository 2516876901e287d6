/*
 * A blocking client for a cache server whose protocol consists of lines and values.
 *
 * `goblin-bench hit-ratio` replays one trace of requests through several caches, and prints a row
 * of results for each. The drivers for memcached and Valkey (hit_memcached.c, hit_valkey.c) use
 * this client to start their server as a child process and to send it one request at a time. A
 * driver calls gb_hit_client_prepare, adds its own arguments, calls gb_hit_client_open, sends its
 * requests, and ends with gb_hit_client_close.
 */
#ifndef GB_BENCH_HIT_CLIENT_H
#define GB_BENCH_HIT_CLIENT_H

#include "bench/hit/hit.h"
#include "bench/util/net_server.h"

struct gb_hit_client {
    const struct gb_hit_run *run;
    struct gb_net_server server;
    struct goblin_error error;
    FILE *input;      /* buffers the socket's reads; writes go to its descriptor */
    char line[256];   /* the last line received, without its line end */
    uint64_t refused; /* puts that the server has rejected */
};

/* Chooses the server's directory and port, and adds the path of `program` to `argv` as its first
 * word. `flag` is the command-line flag with which the user names that program; error texts mention
 * it. The caller has set `run` and the server's name. */
int gb_hit_client_prepare(struct gb_hit_client *client, const char *program, const char *flag,
                          struct gb_net_argv *argv);

/* Starts the server and connects to it. */
int gb_hit_client_open(struct gb_hit_client *client, const struct gb_net_argv *argv);

/* Stops the server if it is running, with SIGKILL if the benchmark measures a restart after a kill.
 * The note of `row` then gets the server's memory use and version. If `result` is an error, the row
 * is cleared, and its note gives the reason instead. Errors: -EINTR. */
int gb_hit_client_close(struct gb_hit_client *client, int result, const char *version,
                        struct gb_hit_row *row);

/* Sends `command`, followed by the value of `object` and a line end unless `object` is NULL. Then
 * receives one line into client->line. This function and the next two return false on failure. */
bool gb_hit_client_request(struct gb_hit_client *client, const char *command,
                           const struct gb_hit_object *object);
bool gb_hit_client_receive_line(struct gb_hit_client *client);
/* Receives and verifies a value, and the line end after it. */
bool gb_hit_client_receive_value(struct gb_hit_client *client, const struct gb_hit_object *object);

/* Sets `number` if the last line is `prefix` and a number. */
void gb_hit_client_parse(const struct gb_hit_client *client, const char *prefix, uint64_t *number);

/* Records in client->error that `command` has failed, with the last line received. Returns -EIO. */
int gb_hit_client_fail(struct gb_hit_client *client, const char *command);

#endif
