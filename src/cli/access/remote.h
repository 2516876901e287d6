/*
 * Verbs that ask a running server, over HTTP, instead of opening the store, which the server has.
 *
 * Everything is said here: misses, refusals and faults. A value that does not come or go whole is a
 * fault, and leaves what was there.
 */
#ifndef GB_CLI_REMOTE_H
#define GB_CLI_REMOTE_H

#include <stdbool.h>
#include <stdint.h>

#include <goblin/goblin.h>
#include <goblin/stats.h>

#include "base/options.h"
#include "cli/access/client.h"
#include "cli/util/diagnostics.h"
#include "cli/util/text.h"

/* Of a struct gb_client_server. Its address is NULL without --server: the store is opened. */
extern const struct gb_option gb_remote_options[];

/* Says that an option is of no use with --server. */
enum gb_exit gb_remote_refuse(const char *verb, const char *option);

/* `range` NULL: all of it. `output` as of gb_sink_init. */
enum gb_exit gb_remote_get(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_text_range *range, const char *output);

struct gb_remote_put {
    int fd;
    const char *path; /* for messages */
    int64_t ttl_ms;   /* 0: for ever; the server takes whole seconds, rounded up */
    bool if_absent;
    bool if_present;
    int durability; /* none, written, synced */
};

enum gb_exit gb_remote_put(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_remote_put *put);

/* As gb_remote_put, but says nothing. Returns GOBLIN_OK, GOBLIN_EXISTS or an explained error:
 * -EACCES if the server refuses all writes, -ENOTCONN if it cannot be reached.
 * Threads: any, while another client exists. */
int gb_remote_store(const struct gb_client_server *remote, struct goblin_slice key,
                    const struct gb_remote_put *put, struct goblin_error *error);

/* GOBLIN_OK, GOBLIN_MISS or an error; says nothing. */
int gb_remote_find(const struct gb_client_server *remote, struct goblin_slice key);

/* What the server's metrics tell of its store. */
enum gb_exit gb_remote_stats(const struct gb_client_server *remote, struct goblin_stats *stats);

enum gb_exit gb_remote_rm(const struct gb_client_server *remote, struct goblin_slice key);

/* Prints what the server tells of the object. */
enum gb_exit gb_remote_stat(const struct gb_client_server *remote, struct goblin_slice key);

/* Hands over the keys that begin with `prefix` in their order, until `visit` answers nonzero.
 * Without `details` their info has only size and expiry. */
enum gb_exit gb_remote_ls(const struct gb_client_server *remote, struct goblin_slice prefix,
                          bool details, goblin_iterate_fn visit, void *arg);

/* Fills `stats` from the text of /metrics. False: it is not a Goblin server's. */
bool gb_remote_read_metrics(const char *text, struct goblin_stats *stats);

/* A listing under way. */
struct gb_remote_list {
    const struct gb_client_server *remote;
    struct goblin_slice prefix;
    bool details;
    goblin_iterate_fn visit;
    void *arg;
    unsigned char after[GOBLIN_KEY_MAX]; /* the key that the next page begins behind */
    size_t after_len;                    /* 0: the first page */
};

/* Visits the keys of a page. Returns 1 if another page follows, 0 at the end or when enough was
 * taken, or -EPROTO. */
int gb_remote_read_page(struct gb_remote_list *list, const char *page);

#endif
