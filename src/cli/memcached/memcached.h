/*
 * `goblin memcached`, or the program under the name `memcached`: memcached's own command line, so
 * that service files and test suites written for it run unchanged. An option that has a meaning
 * here has the same one, and one that tunes what Goblin lacks (slabs, UDP) is accepted with a
 * warning. Exit codes are memcached's: 1, or those of sysexits.h.
 *
 * memcached_parse.h reads the command line, memcached_store.h places the store, and
 * memcached_run.c starts the server.
 */
#ifndef GB_CLI_MEMCACHED_H
#define GB_CLI_MEMCACHED_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#include <goblin/error.h>
#include <goblin/options.h>

#include "server/memcache/memcache.h"

#define GB_MEMCACHED_LISTEN_MAX    16u
#define GB_MEMCACHED_STORES_MAX    8u
#define GB_MEMCACHED_ADDRESS_BYTES 160u
#define GB_MEMCACHED_STORE_LEAST   (UINT64_C(16) << 20) /* bytes of one drive */

/* What a prefix of an address asks for. */
enum gb_memcached_tls {
    GB_MEMCACHED_TLS_UNSET,
    GB_MEMCACHED_TLS_OFF,    /* notls: */
    GB_MEMCACHED_TLS_BASIC,  /* btls: no client certificates */
    GB_MEMCACHED_TLS_MUTUAL, /* mtls: client certificates are required */
};

struct gb_memcached_listen {
    const char *text;                         /* as given, without prefixes */
    char address[GB_MEMCACHED_ADDRESS_BYTES]; /* as server/loop/listen.h takes it */
    enum gb_memcached_tls tls;
    enum gb_memcache_binding binding;
    bool binding_given;
};

/* Texts point into `words`. */
struct gb_memcached_settings {
    char **words; /* a copy of the command line. Owned */
    void (*warn)(const char *text);

    int port; /* -1: any, 0: none */
    struct gb_memcached_listen listen[GB_MEMCACHED_LISTEN_MAX];
    unsigned listen_count;
    const char *unix_path; /* never with TLS */
    unsigned unix_mode;
    enum gb_memcache_binding binding;
    bool binding_given;
    uint64_t memory_bytes;
    bool memory_given;
    uint64_t item_bytes; /* -I: limits key, value and memcached's header together */
    bool keep_all;       /* -M: a full store refuses */
    unsigned connections;
    bool connections_given;
    bool reject_excess; /* connections beyond the limit are closed instead of kept waiting */
    unsigned threads;   /* 0: one per core */
    unsigned turn_commands;
    unsigned backlog;
    int64_t idle_ms; /* < 0: no limit */
    const char *pid_file;
    const char *user;
    const char *auth_file;
    bool sasl;
    bool tls;
    struct gb_certs_files tls_files;
    struct gb_tls_options tls_options;
    const char *stores[GB_MEMCACHED_STORES_MAX]; /* from ext_path */
    size_t store_count;
    uint64_t store_bytes; /* of all of them */
    const char *memory_file;
    enum goblin_durability durability;
    bool no_create;
    int64_t max_downtime_ms; /* as in struct goblin_options */
    unsigned verbose;
    bool daemon;
    bool lock_memory;
    bool core_dumps;
    bool no_flush;
    bool no_dump;
    bool no_watch;
    bool shutdown;
    bool test_clock;
    bool help;
    bool version;
    bool license;
    int refusal; /* the exit code, if something was refused */
};

/* Fills in what argv[1…] says over memcached's defaults, and gives each warning to `warn`.
 * Owns:    call gb_memcached_free afterwards, whatever the result.
 * Errors:  GOBLIN_EOPTION or -ENOMEM, explained.
 * Threads: one at a time (getopt_long). */
int gb_memcached_parse(struct gb_memcached_settings *settings, int argc, char *const *argv,
                       void (*warn)(const char *text), struct goblin_error *error);
void gb_memcached_free(struct gb_memcached_settings *settings);

/* -h: only what has a meaning here. */
void gb_memcached_help(FILE *out);

/* The program; argv[0] is not looked at. Returns the exit code. */
int gb_memcached_run(int argc, char **argv);

#endif
