/*
 * Implements verbs for --server: each one sends HTTP requests to a running server instead of
 * opening the store, which the server holds open.
 *
 * Functions that return an exit code print their own messages for misses, refusals and errors. A
 * value that is transferred only in part is an error, and leaves the existing file or object
 * unchanged.
 */
#ifndef GB_CLI_REMOTE_H
#define GB_CLI_REMOTE_H

#include <stdint.h>

#include <goblin/goblin.h>
#include <goblin/stats.h>

#include "base/options.h"
#include "cli/access/client.h"
#include "cli/util/diagnostics.h"
#include "cli/util/text.h"

/* The options that fill a struct gb_client_server. Without --server its address is NULL, and the
 * verb opens the store itself. */
extern const struct gb_option gb_remote_options[];

/* Reports that `option` cannot be used with --server, and returns GB_EXIT_USAGE. */
enum gb_exit gb_remote_reject_option(const char *verb, const char *option);

/* Downloads an object to `output`, a path as for gb_sink_init. A NULL `range` selects the whole
 * value. */
enum gb_exit gb_remote_get(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_text_range *range, const char *output);

/* The source and the options of an upload. */
struct gb_remote_put {
    int fd;
    const char *path; /* name of `fd`, for messages */
    int64_t ttl_ms;   /* 0: never expires; rounded up to whole seconds for the server */
    bool if_absent;
    bool if_present;
    int durability; /* 0: none, 1: written, 2: synced */
};

enum gb_exit gb_remote_put(const struct gb_client_server *remote, struct goblin_slice key,
                           const struct gb_remote_put *put);

/*
 * Like gb_remote_put, but prints nothing. Returns GOBLIN_OK, GOBLIN_EXISTS or an explained error:
 * -EACCES if the server refuses all writes, -ENOTCONN if it cannot be reached, -ENOSPC if it is
 * full or busy.
 *
 * Threads: any, provided that another gb_client exists to keep libcurl initialized.
 */
int gb_remote_store(const struct gb_client_server *remote, struct goblin_slice key,
                    const struct gb_remote_put *put, struct goblin_error *error);

/* Checks whether the server has `key`. Returns GOBLIN_OK, GOBLIN_MISS or an error; prints
 * nothing. */
int gb_remote_find(const struct gb_client_server *remote, struct goblin_slice key);

/* Fills `stats` for the server's store from its /metrics. Sets *text to that response or to
 * NULL; the caller frees it, also after an error. */
enum gb_exit gb_remote_stats(const struct gb_client_server *remote, struct goblin_stats *stats,
                             char **text);

enum gb_exit gb_remote_rm(const struct gb_client_server *remote, struct goblin_slice key);

/* Prints the object's size, expiry and other properties from the headers of a HEAD response. */
enum gb_exit gb_remote_stat(const struct gb_client_server *remote, struct goblin_slice key);

/* Calls `visit` for each key that begins with `prefix`, in key order, until `visit` returns
 * nonzero. Without `details`, the info has only size and expiry. */
enum gb_exit gb_remote_ls(const struct gb_client_server *remote, struct goblin_slice prefix,
                          bool details, goblin_iterate_fn visit, void *arg);

/* Fills `stats` from the text of /metrics. Returns false if the text is not from a Goblin
 * server. */
bool gb_remote_parse_metrics(const char *text, struct goblin_stats *stats);

/* The state of a listing, which the server returns in pages. */
struct gb_remote_list {
    const struct gb_client_server *remote;
    struct goblin_slice prefix;
    bool details;
    goblin_iterate_fn visit;
    void *arg;
    unsigned char after[GOBLIN_KEY_MAX]; /* the next page starts after this key */
    size_t after_len;                    /* 0: the first page */
};

/* Calls list->visit for each key of one JSON page, and records where the next page starts. Returns
 * 1 if another page follows, 0 after the last page or if the visitor stopped the listing, or
 * -EPROTO. */
int gb_remote_parse_page(struct gb_remote_list *list, const char *page);

#endif
