/* The options of `goblin serve`. */
#ifndef GB_CLI_SERVE_OPTIONS_H
#define GB_CLI_SERVE_OPTIONS_H

#include "cli/serve/redis_discovery.h"
#include "cli/serve/serve_cluster.h"
#include "cli/serve/serve_http.h"
#include "cli/serve/serve_origin.h"
#include "cli/serve/serve_store.h"

/* The parsed options. The table gb_serve_options describes each field. */
struct gb_serve_settings {
    struct gb_option_list memcache;
    struct gb_option_list memcache_tls;
    const char *memcache_ca_file;
    int memcache_binding;
    struct gb_option_list redis;
    struct gb_option_list redis_tls;
    struct gb_option_list redis_sentinel;
    struct gb_option_list redis_sentinel_tls;
    bool no_redis_scripts;
    struct gb_redis_discovery redis_discovery;
    const char *redis_slots;
    struct gb_option_list http;
    struct gb_option_list https;
    struct gb_serve_http_settings http_settings;
    uint64_t value_max_bytes;
    const char *auth_file;
    struct gb_option_list open;
    bool test_clock;
    const char *store;
    struct gb_serve_store_settings storage;
    uint64_t threads;
    uint64_t workers;
    uint64_t uploads;
    uint64_t connections;
    uint64_t network_bytes;
    int64_t idle_ms;
    int64_t request_ms;
    int64_t stall_ms;
    int64_t drain_ms;
    int64_t drain_delay_ms;
    const char *unix_mode;
    const char *port_file;
    const char *pid_file;
    const char *log_file;
    int log_format;
    const char *access_file;
    const char *slow_file;
    int64_t slow_ms;
    bool quiet;
    struct gb_serve_origin_settings origin;
    struct gb_serve_cluster_settings cluster;
};

extern const struct gb_option gb_serve_options[];

#endif
