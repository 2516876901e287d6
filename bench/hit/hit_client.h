/* A blocking connection to a server whose protocol has lines and values: memcached or Valkey. */
#ifndef GB_BENCH_HIT_CLIENT_H
#define GB_BENCH_HIT_CLIENT_H

#include "bench/hit/hit.h"
#include "bench/util/net_server.h"

struct gb_hit_client {
    const struct gb_hit_run *run;
    struct gb_net_server server;
    struct goblin_error error;
    FILE *input;    /* buffers the socket's reads; writes go to its descriptor */
    char line[256]; /* the last line received, without its line end */
    uint64_t refused;
};

/* Gives the server its directory and port, and begins `argv` with the program. `flag` is the one
 * that names the program. The caller has set `run` and the server's name. */
int gb_hit_client_prepare(struct gb_hit_client *client, const char *program, const char *flag,
                          struct gb_net_argv *argv);

/* Starts the server and connects to it. */
int gb_hit_client_open(struct gb_hit_client *client, const struct gb_net_argv *argv);

/* Stops or kills the server, if it runs. The row's note gets its memory and version, or if `result`
 * is an error, the reason. Errors: -EINTR. */
int gb_hit_client_close(struct gb_hit_client *client, int result, const char *version,
                        struct gb_hit_row *row);

/* Sends `command`, then the value of `object` and a line end unless that is NULL, and receives one
 * line. This call and the next two return false on failure. */
bool gb_hit_client_request(struct gb_hit_client *client, const char *command,
                           const struct gb_hit_object *object);
bool gb_hit_client_receive_line(struct gb_hit_client *client);
/* Receives and verifies a value, and the line end after it. */
bool gb_hit_client_receive_value(struct gb_hit_client *client, const struct gb_hit_object *object);

/* Sets `number` if the last line is `prefix` and a number. */
void gb_hit_client_parse(const struct gb_hit_client *client, const char *prefix, uint64_t *number);

/* Explains that `command` has failed, and returns -EIO. */
int gb_hit_client_fail(struct gb_hit_client *client, const char *command);

#endif
