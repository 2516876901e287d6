/*
 * Implements memcached's own command line, for `goblin memcached` and for the program when it is
 * run under the name `memcached`. Service files and test suites written for memcached therefore run
 * unchanged. An option that applies to Goblin has the same meaning as in memcached. An option that
 * tunes a feature that Goblin lacks (slabs, UDP) is accepted with a warning. The exit codes are
 * those of memcached: 1, or a code from sysexits.h.
 *
 * memcached_parse.h parses the command line, memcached_store.h chooses the store's directories, and
 * memcached_run.c starts the server.
 */
#ifndef GB_CLI_MEMCACHED_H
#define GB_CLI_MEMCACHED_H

#include <stdint.h>
#include <stdio.h>

#include <goblin/error.h>
#include <goblin/options.h>

#include "server/memcache/memcache.h"

#define GB_MEMCACHED_LISTEN_MAX      16u
#define GB_MEMCACHED_STORES_MAX      8u
#define GB_MEMCACHED_ADDRESS_BYTES   160u
#define GB_MEMCACHED_STORE_MIN_BYTES (UINT64_C(16) << 20) /* per drive */

/* The TLS mode that a prefix of a -l address selects. */
enum gb_memcached_tls {
    GB_MEMCACHED_TLS_UNSET,
    GB_MEMCACHED_TLS_OFF,    /* notls: */
    GB_MEMCACHED_TLS_BASIC,  /* btls: no client certificates */
    GB_MEMCACHED_TLS_MUTUAL, /* mtls: client certificates are required */
};

/* One address to listen on. */
struct gb_memcached_listen {
    const char *text;                         /* as given, without prefixes */
    char address[GB_MEMCACHED_ADDRESS_BYTES]; /* in the format of server/loop/listen.h */
    enum gb_memcached_tls tls;                /* UNSET: follow -Z and ssl_verify_mode */
    enum gb_memcache_binding binding;
    bool binding_given;
};

/* The parsed command line. Its strings point into `words`. The option tables in memcached.c and
 * memcached_extended.c describe the fields without a comment. */
struct gb_memcached_settings {
    char **words; /* an owned copy of the command line */
    void (*warn)(const char *text);

    int port; /* -1: any free port; 0: no TCP */
    struct gb_memcached_listen listen[GB_MEMCACHED_LISTEN_MAX];
    unsigned listen_count;
    const char *admin;     /* an address or a bare port; NULL: no admin listener */
    const char *open;      /* "admin" or NULL */
    const char *unix_path; /* -s; cannot be combined with TLS */
    unsigned unix_mode;
    enum gb_memcache_binding binding;
    bool binding_given;
    uint64_t memory_bytes;
    bool memory_given;
    uint64_t item_bytes; /* -I: limits key, value and memcached's header together */
    bool no_evict;       /* -M: a full store refuses writes */
    unsigned connections;
    bool connections_given;
    bool reject_excess; /* close connections beyond the limit, instead of letting them wait */
    unsigned threads;   /* 0: one per core */
    unsigned iteration_commands; /* -R: commands of one connection before others are served */
    unsigned backlog;
    int64_t idle_ms; /* < 0: no limit */
    const char *pid_file;
    const char *user;
    const char *auth_file;
    bool sasl;
    bool tls;
    struct gb_certs_files tls_files;
    struct gb_tls_options tls_options;
    const char *stores[GB_MEMCACHED_STORES_MAX];   /* the paths from -o ext_path */
    uint64_t drive_bytes[GB_MEMCACHED_STORES_MAX]; /* their sizes */
    size_t store_count;
    uint64_t store_bytes;    /* the sum of their sizes */
    const char *memory_file; /* -e; NULL: not given */
    enum goblin_durability durability;
    enum goblin_index index;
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
    int exit_code; /* the process's exit code if parsing fails */
};

/* Fills *settings with memcached's defaults, then applies the options in argv[1...]. Passes each
 * warning to `warn`.
 * Owns: call gb_memcached_free afterwards, whatever the result.
 * Errors: GOBLIN_EOPTION or -ENOMEM, with a message in `error`.
 * Threads: one at a time, because it uses getopt_long. */
int gb_memcached_parse(struct gb_memcached_settings *settings, int argc, char *const *argv,
                       void (*warn)(const char *text), struct goblin_error *error);
void gb_memcached_free(struct gb_memcached_settings *settings);

/* Prints the text for -h, which omits the ignored options. */
void gb_memcached_help(FILE *out);

/* Runs the whole program and returns its exit code. Ignores argv[0]. */
int gb_memcached_run(int argc, char **argv);

#endif
