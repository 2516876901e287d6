/* The table of peers, with the command line and configuration files of each server. */
#include "bench/net/net.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/net/net_null.h"
#include "bench/util/scratch.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* ---- goblin -------------------------------------------------------------------------------- */

uint64_t gb_net_memory_within(uint64_t cap_bytes)
{
    return cap_bytes - cap_bytes / 16 - 12 * GB_MIB;
}

static int goblin_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                          struct gb_net_argv *argv, struct goblin_error *error)
{
    static const char *const listeners[] = {[GB_NET_MEMCACHE] = "--memcache",
                                            [GB_NET_HTTP] = "--http",
                                            [GB_NET_BINARY] = "--memcache",
                                            [GB_NET_REDIS] = "--redis"};
    (void)error;
    gb_net_argv_add(argv, "serve");
    gb_net_argv_add(argv, "--store");
    gb_net_argv_add(argv, "%s/store", server->dir);
    gb_net_argv_add(argv, "--store-size");
    gb_net_argv_add(argv, "%llu", (unsigned long long)plan->store_bytes);
    gb_net_argv_add(argv, "--memory");
    gb_net_argv_add(argv, "%llu", (unsigned long long)plan->memory_bytes);
    gb_net_argv_add(argv, "--threads");
    gb_net_argv_add(argv, "%u", plan->threads);
    gb_net_argv_add(argv, "%s", listeners[plan->protocol]);
    gb_net_argv_add(argv, "%s:%u", gb_net_server_host(server), server->port);
    if (plan->segment_bytes != 0) {
        gb_net_argv_add(argv, "--segment");
        gb_net_argv_add(argv, "%llu", (unsigned long long)plan->segment_bytes);
    }
    if (plan->link_rate_bps) {
        gb_net_argv_add(argv, "--link-rate");
        gb_net_argv_add(argv, "%llumbit", (unsigned long long)(plan->link_rate_bps / 1000000));
    }
    if (plan->proxied_port) {
        gb_net_argv_add(argv, "--proxy");
        gb_net_argv_add(argv, "http://127.0.0.1:%u", plan->proxied_port);
    }
    if (plan->certificate) {
        gb_net_argv_add(argv, "--https");
        gb_net_argv_add(argv, "%s:%u", gb_net_server_host(server), server->tls_port);
        gb_net_argv_add(argv, "--certificate");
        gb_net_argv_add(argv, "%s:%s", plan->certificate, plan->certificate);
    }
    return 0;
}

/* Configures goblin to behave like memcached without a drive. The minimal write budget is spent
 * within a moment, and later values are kept only in RAM. */
static int goblin_ram_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                              struct gb_net_argv *argv, struct goblin_error *error)
{
    int rc = goblin_command(plan, server, argv, error);
    gb_net_argv_add(argv, "--write-budget");
    gb_net_argv_add(argv, "1M");
    return rc;
}

/* ---- memcached ----------------------------------------------------------------------------- */

static int memcached_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                             struct gb_net_argv *argv, struct goblin_error *error)
{
    /* The item size limit must be a multiple of memcached's chunk size. */
    enum { ITEM_OVERHEAD_BYTES = 1024, ITEM_STEP = 1 << 20 };
    uint64_t item = gb_align_up(plan->value_bytes + ITEM_OVERHEAD_BYTES, ITEM_STEP);
    (void)error;
    gb_net_argv_add(argv, "-l");
    gb_net_argv_add(argv, "%s", gb_net_server_host(server));
    gb_net_argv_add(argv, "-p");
    gb_net_argv_add(argv, "%u", server->port);
    gb_net_argv_add(argv, "-U");
    gb_net_argv_add(argv, "0");
    gb_net_argv_add(argv, "-t");
    gb_net_argv_add(argv, "%u", plan->threads);
    gb_net_argv_add(argv, "-m");
    gb_net_argv_add(argv, "%llu", (unsigned long long)(plan->memory_bytes / GB_MIB));
    gb_net_argv_add(argv, "-I");
    gb_net_argv_add(argv, "%llu", (unsigned long long)item);
    if (geteuid() == 0) {
        gb_net_argv_add(argv, "-u");
        gb_net_argv_add(argv, "root");
    }
    return 0;
}

/* Configures memcached with extstore. As its documentation advises for large values, the write
 * buffers are made big enough for the largest one. */
static int extstore_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                            struct gb_net_argv *argv, struct goblin_error *error)
{
    uint64_t buffer_mib = 4;
    /* Double it, because an extstore page must be a multiple of the buffer. */
    while (buffer_mib * GB_MIB <= plan->value_bytes + GB_MIB) {
        buffer_mib *= 2;
    }
    int rc = memcached_command(plan, server, argv, error);
    gb_net_argv_add(argv, "-o");
    gb_net_argv_add(argv, "ext_path=%s/extstore:%lluM,ext_wbuf_size=%llu", server->dir,
                    (unsigned long long)(plan->store_bytes / GB_MIB),
                    (unsigned long long)buffer_mib);
    if (plan->tuning) {
        gb_net_argv_add(argv, "-o");
        gb_net_argv_add(argv, "%s", plan->tuning);
    }
    return rc;
}

/* ---- Valkey and Kvrocks --------------------------------------------------------------------- */

static void add_setting(struct gb_net_argv *argv, const char *name, const char *value)
{
    gb_net_argv_add(argv, "--%s", name);
    gb_net_argv_add(argv, "%s", value);
}

static void add_place(struct gb_net_argv *argv, const struct gb_net_server *server)
{
    add_setting(argv, "bind", gb_net_server_host(server));
    add_setting(argv, "dir", server->dir);
    gb_net_argv_add(argv, "--port");
    gb_net_argv_add(argv, "%u", server->port);
}

static int valkey_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                          struct gb_net_argv *argv, struct goblin_error *error)
{
    (void)plan;
    (void)error;
    add_place(argv, server);
    add_setting(argv, "save", "");
    return 0;
}

/* Its workers block on reads, so it gets several. The rest of its cgroup is page cache. */
static int kvrocks_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                           struct gb_net_argv *argv, struct goblin_error *error)
{
    (void)error;
    add_place(argv, server);
    add_setting(argv, "workers", "4");
    add_setting(argv, "rocksdb.block_cache_size", "96");
    add_setting(argv, "rocksdb.write_buffer_size", "16");
    add_setting(argv, "rocksdb.max_write_buffer_number", "3");
    add_setting(argv, "rocksdb.compression", "no");
    add_setting(argv, "rocksdb.enable_blob_files", plan->value_bytes > 4 * GB_KIB ? "yes" : "no");
    return 0;
}

/* ---- nginx --------------------------------------------------------------------------------- */

/* Writes the end of nginx.conf for a caching proxy: the cache, the upstream and the server
 * block. */
static void write_nginx_proxy(FILE *file, const struct gb_net_plan *plan,
                              const struct gb_net_server *server)
{
    const char *host = gb_net_server_host(server);
    fprintf(file,
            "  proxy_cache_path %s/cache keys_zone=cache:64m inactive=1d max_size=%llu;\n"
            "  upstream origin {\n    server 127.0.0.1:%u;\n"
            "    keepalive 64;\n    keepalive_requests 1000000000;\n  }\n"
            "  server {\n    listen %s:%u;\n",
            server->dir, (unsigned long long)plan->store_bytes, plan->proxied_port, host,
            server->port);
    if (plan->certificate) {
        fprintf(file,
                "    listen %s:%u ssl;\n    ssl_protocols TLSv1.3;\n"
                "    ssl_certificate %s;\n    ssl_certificate_key %s;\n",
                host, server->tls_port, plan->certificate, plan->certificate);
    }
    fputs("    location / {\n      proxy_pass http://origin;\n      proxy_cache cache;\n"
          "      proxy_http_version 1.1;\n      proxy_set_header Connection '';\n",
          file);
    if (plan->slices) {
        fputs("      slice 1m;\n      proxy_cache_lock on;\n      proxy_cache_valid 200 206 1d;\n"
              "      proxy_cache_key $request_uri$slice_range;\n"
              "      proxy_set_header Range $slice_range;\n",
              file);
    }
    fputs("    }\n  }\n}\n", file);
}

/* Writes nginx.conf. tcp_nopush is optional: it saves a packet for small files, but leaves Nagle's
 * algorithm on, so that the end of a longer file sometimes waits 40 ms for a delayed
 * acknowledgement. */
static void write_nginx_config(FILE *file, const struct gb_net_plan *plan,
                               const struct gb_net_server *server)
{
    static const char *const temporary[] = {"client_body", "proxy", "fastcgi", "uwsgi", "scgi"};
    fprintf(file,
            "daemon off;\n%sworker_processes %u;\npid %s/pid;\nerror_log %s/log warn;\n"
            "worker_rlimit_nofile 16384;\nevents { worker_connections 4096; }\n"
            "http {\n"
            "  access_log off;\n  default_type application/octet-stream;\n"
            "  sendfile on;\n  tcp_nopush %s;\n  tcp_nodelay on;\n"
            "  keepalive_requests 1000000000;\n  keepalive_timeout 1h;\n"
            "  open_file_cache max=10000 inactive=1h;\n  open_file_cache_valid 1h;\n",
            geteuid() == 0 ? "user root;\n" : "", plan->threads, server->dir, server->dir,
            plan->tcp_nopush ? "on" : "off");
    for (size_t i = 0; i < GB_ARRAY_LEN(temporary); i++) {
        fprintf(file, "  %s_temp_path %s/%s;\n", temporary[i], server->dir, temporary[i]);
    }
    if (plan->proxied_port) {
        write_nginx_proxy(file, plan, server);
        return;
    }
    fprintf(file, "  server {\n    listen %s:%u;\n    root %s;\n  }\n}\n",
            gb_net_server_host(server), server->port, plan->files);
}

static int nginx_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                         struct gb_net_argv *argv, struct goblin_error *error)
{
    char path[PATH_MAX + 16];
    snprintf(path, sizeof(path), "%s/nginx.conf", server->dir);
    FILE *file = fopen(path, "we");
    if (!file) {
        gb_explain_set(error, "%s: %s", path, strerror(errno));
        return -errno;
    }
    write_nginx_config(file, plan, server);
    bool is_bad = ferror(file) != 0;
    if (fclose(file) != 0 || is_bad) {
        gb_explain_set(error, "%s: not written in full", path);
        return -EIO;
    }
    gb_net_argv_add(argv, "-p");
    gb_net_argv_add(argv, "%s", server->dir);
    gb_net_argv_add(argv, "-e");
    gb_net_argv_add(argv, "%s/log", server->dir);
    gb_net_argv_add(argv, "-c");
    gb_net_argv_add(argv, "%s", path);
    return 0;
}

/* ---- varnish ------------------------------------------------------------------------------- */

static int varnish_command(const struct gb_net_plan *plan, const struct gb_net_server *server,
                           struct gb_net_argv *argv, struct goblin_error *error)
{
    (void)error;
    gb_net_argv_add(argv, "-F");
    gb_net_argv_add(argv, "-j");
    gb_net_argv_add(argv, "none");
    gb_net_argv_add(argv, "-n");
    gb_net_argv_add(argv, "%s/work", server->dir);
    gb_net_argv_add(argv, "-a");
    gb_net_argv_add(argv, "%s:%u", gb_net_server_host(server), server->port);
    gb_net_argv_add(argv, "-T");
    gb_net_argv_add(argv, "none");
    gb_net_argv_add(argv, "-b");
    gb_net_argv_add(argv, "127.0.0.1:%u", plan->origin_port);
    gb_net_argv_add(argv, "-s");
    gb_net_argv_add(argv, "file,%s/storage,%lluM", server->dir,
                    (unsigned long long)(plan->store_bytes / GB_MIB));
    gb_net_argv_add(argv, "-p");
    gb_net_argv_add(argv, "default_ttl=31536000");
    gb_net_argv_add(argv, "-p");
    gb_net_argv_add(argv, "vsl_space=1M");
    return 0;
}

/* ---- the table of peers --------------------------------------------------------------------- */

static const struct gb_net_peer peers[] = {
    {"goblin", GB_NET_PROGRAM_goblin, goblin_command, NULL},
    {"goblin-ram", GB_NET_PROGRAM_goblin, goblin_ram_command, NULL},
    {"baseline", GB_NET_PROGRAM_baseline, goblin_command, NULL},
    {"memcached", GB_NET_PROGRAM_memcached, memcached_command, NULL},
    {"extstore", GB_NET_PROGRAM_memcached, extstore_command, NULL},
    {"valkey", GB_NET_PROGRAM_valkey, valkey_command, NULL},
    {"kvrocks", GB_NET_PROGRAM_kvrocks, kvrocks_command, NULL},
    {"nginx", GB_NET_PROGRAM_nginx, nginx_command, NULL},
    {"nginx-cached", GB_NET_PROGRAM_nginx, nginx_command, NULL}, /* without a memory limit */
    {"varnish", GB_NET_PROGRAM_varnishd, varnish_command, NULL},
    {"fio", GB_NET_PROGRAM_fio, NULL, NULL}, /* not a server: see net_fio.h */
    {"rocksdb", GB_NET_PROGRAM_none, NULL, gb_net_null_serve},
    {"null", GB_NET_PROGRAM_none, NULL, gb_net_null_serve},
};

bool gb_net_peer_is_goblin(const struct gb_net_peer *peer)
{
    return peer->program == GB_NET_PROGRAM_goblin || peer->program == GB_NET_PROGRAM_baseline;
}

const struct gb_net_peer *gb_net_peer_find(const char *name)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(peers); i++) {
        if (strcmp(peers[i].name, name) == 0) {
            return &peers[i];
        }
    }
    return NULL;
}
