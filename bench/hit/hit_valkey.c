/*
 * The Valkey driver of `goblin-bench hit-ratio`, which replays one trace of requests through
 * several caches (hit.h).
 *
 * It starts a Valkey server with the benchmark's memory limit, as a cache that evicts the least
 * frequently used keys and saves nothing to disk. The replay calls `get`, `put` and `count` below,
 * which send GET, SETEX and INFO.
 */
#include "base/macros.h"
#include "bench/hit/hit_client.h"

#include <inttypes.h>
#include <string.h>

struct valkey_cache {
    struct gb_hit_client client;
    char version[32];
};

static int start_server(struct gb_hit_client *client)
{
    const struct gb_hit_run *run = client->run;
    const char *const settings[] = {"--bind",
                                    gb_net_server_host(&client->server),
                                    "--dir",
                                    run->dir,
                                    "--save",
                                    "",
                                    "--maxmemory-policy",
                                    "allkeys-lfu"};
    struct gb_net_argv argv = {};
    int rc = gb_hit_client_prepare(client, run->options->valkey, "--valkey", &argv);
    if (rc < 0) {
        return rc;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(settings); i++) {
        gb_net_argv_add(&argv, "%s", settings[i]);
    }
    gb_net_argv_add(&argv, "--port");
    gb_net_argv_add(&argv, "%u", client->server.port);
    gb_net_argv_add(&argv, "--maxmemory");
    gb_net_argv_add(&argv, "%" PRIu64, run->options->memory_bytes);
    return gb_hit_client_open(client, &argv);
}

/* Returns GOBLIN_OK for a hit, GOBLIN_MISS, or an error. The reply is "$-1" for a miss, and
 * otherwise "$LENGTH" followed by the value. */
static int get(void *arg, const struct gb_hit_object *object)
{
    struct gb_hit_client *client = &((struct valkey_cache *)arg)->client;
    char command[GB_HIT_KEY_MAX_BYTES + 16];
    snprintf(command, sizeof(command), "GET %s\r\n", object->key);
    const bool ok = gb_hit_client_request(client, command, NULL) && client->line[0] == '$';
    if (ok && strcmp(client->line, "$-1") == 0) {
        return GOBLIN_MISS;
    }
    return ok && gb_hit_client_receive_value(client, object) ? GOBLIN_OK
                                                             : gb_hit_client_fail(client, "GET");
}

/* Sends SETEX KEY TTL VALUE as an array of four strings, each preceded by its length. The trace
 * must have a TTL. A refusal for lack of memory is counted, and is not an error. */
static int put(void *arg, const struct gb_hit_object *object)
{
    struct gb_hit_client *client = &((struct valkey_cache *)arg)->client;
    char ttl[16];
    char command[GB_HIT_KEY_MAX_BYTES + 128];
    snprintf(ttl, sizeof(ttl), "%" PRIu32, object->ttl_s);
    snprintf(command, sizeof(command),
             "*4\r\n$5\r\nSETEX\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n$%" PRIu64 "\r\n", object->key_len,
             object->key, strlen(ttl), ttl, object->size_bytes);
    const bool ok = gb_hit_client_request(client, command, object);
    if (ok && gb_has_prefix(client->line, "-OOM ")) {
        client->refused++;
        return 0;
    }
    return ok && strcmp(client->line, "+OK") == 0 ? 0 : gb_hit_client_fail(client, "SETEX");
}

/* Reads the server's version, its number of keys, and the keys that it has evicted (`left_ram`). */
static int count(void *arg, struct gb_hit_counters *counters)
{
    struct valkey_cache *cache = arg;
    struct gb_hit_client *client = &cache->client;
    /* The reply to PING marks the end of the lines of INFO. */
    bool ok = gb_hit_client_request(client, "INFO\r\nPING\r\n", NULL);
    for (; ok && strcmp(client->line, "+PONG") != 0; ok = gb_hit_client_receive_line(client)) {
        (void)sscanf(client->line, "redis_version:%31s", cache->version);
        (void)sscanf(client->line, "valkey_version:%31s", cache->version);
        gb_hit_client_parse(client, "evicted_keys:", &counters->left_ram);
        gb_hit_client_parse(client, "db0:keys=", &counters->objects);
    }
    return ok ? 0 : gb_hit_client_fail(client, "request for statistics");
}

int gb_hit_valkey_run(const struct gb_hit_run *run, struct gb_hit_row *row)
{
    struct valkey_cache cache = {.client = {.run = run, .server.name = "Valkey"}, .version = "?"};
    int rc = start_server(&cache.client);
    if (rc >= 0) {
        rc = gb_hit_replay_part(run, &(struct gb_hit_cache){get, put, count, &cache}, row);
    }
    return gb_hit_client_close(&cache.client, rc, cache.version, row);
}
