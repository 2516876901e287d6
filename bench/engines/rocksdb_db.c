/* Opening, closing and flushing a RocksDB database: see rocksdb_db.h. */
#include "bench/engines/rocksdb_db.h"

#include "base/explain.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CURRENT_MAJOR = 11, /* earlier releases are reported as old */
    LOG_HEAD_LINES = 1000,
};

int gb_rocksdb_db_init(struct gb_rocksdb_db *rocks, enum gb_rocksdb_use use, const char *library,
                       struct goblin_error *error)
{
    *rocks = (struct gb_rocksdb_db){};
    int rc = gb_rocksdb_api_open(&rocks->api, use, library, error);
    if (rc < 0) {
        return rc;
    }
    rocks->options = rocks->api.options_create();
    rocks->table = rocks->api.block_based_options_create();
    rocks->write = rocks->api.writeoptions_create();
    rocks->read = rocks->api.readoptions_create();
    rocks->flush = rocks->api.flushoptions_create();
    return 0;
}

/* Converts the error argument of a RocksDB call into a result. Returns 0 if `text` is NULL;
 * otherwise copies the message to `error`, frees it and returns -EIO. */
static int convert_error(struct gb_rocksdb_db *rocks, char *text, struct goblin_error *error)
{
    if (text == NULL) {
        return 0;
    }
    gb_explain_set(error, "%s", text);
    rocks->api.free(text);
    return -EIO;
}

void gb_rocksdb_db_read_log(FILE *log, struct gb_peer *peer)
{
    static const char version[] = "RocksDB version: ";
    char line[512];
    for (int i = 0; i < LOG_HEAD_LINES && fgets(line, sizeof(line), log); i++) {
        const char *at = strstr(line, version);
        if (at) {
            at += strlen(version);
            (void)snprintf(peer->version, sizeof(peer->version), "%.*s", (int)strcspn(at, " \n"),
                           at);
            peer->handicaps |= strtol(at, NULL, 10) < CURRENT_MAJOR ? GB_PEER_OLD_RELEASE : 0;
        }
        if (strstr(line, "Fast CRC32 supported: Not supported")) {
            peer->handicaps |= GB_PEER_SOFTWARE_CRC32C;
        }
    }
}

/* Records the version and the build's handicaps in rocks->peer. The C API reports neither the
 * version nor how CRC32C is computed, so both are taken from the LOG file. */
static void inspect_build(struct gb_rocksdb_db *rocks, const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(rocks->peer.version, sizeof(rocks->peer.version), "?");
    rocks->peer.handicaps |= rocks->api.has_assertions ? GB_PEER_ASSERTIONS : 0;
    (void)snprintf(path, sizeof(path), "%s/LOG", dir);
    FILE *log = fopen(path, "re");
    if (log) {
        gb_rocksdb_db_read_log(log, &rocks->peer);
        (void)fclose(log);
    }
}

static int apply_options(struct gb_rocksdb_db *rocks, const char *settings,
                         struct goblin_error *error)
{
    char *text = NULL;
    if (settings) {
        rocks->api.get_options_from_string(rocks->options, settings, rocks->options, &text);
    }
    return convert_error(rocks, text, error);
}

void gb_rocksdb_db_try_options(struct gb_rocksdb_db *rocks, const char *settings)
{
    struct goblin_error ignored;
    (void)apply_options(rocks, settings, &ignored);
}

int gb_rocksdb_db_open(struct gb_rocksdb_db *rocks, const char *dir, struct goblin_error *error)
{
    rocks->api.options_set_block_based_table_factory(rocks->options, rocks->table);
    int rc = apply_options(rocks, rocks->tuning, error);
    if (rc < 0) {
        return rc;
    }
    rc = apply_options(rocks, rocks->overrides, error);
    if (rc < 0) {
        gb_explain_wrap(error, "--rocksdb-options");
        return rc;
    }
    char *text = NULL;
    rocks->db = rocks->api.open(rocks->options, dir, &text);
    inspect_build(rocks, dir);
    return convert_error(rocks, text, error);
}

void gb_rocksdb_db_close(struct gb_rocksdb_db *rocks)
{
    const struct gb_rocksdb_api *api = &rocks->api;
    if (rocks->db) {
        api->close(rocks->db);
    }
    if (rocks->options) {
        api->flushoptions_destroy(rocks->flush);
        api->readoptions_destroy(rocks->read);
        api->writeoptions_destroy(rocks->write);
        api->block_based_options_destroy(rocks->table);
        api->options_destroy(rocks->options);
    }
    if (rocks->cache) {
        api->cache_destroy(rocks->cache);
    }
    gb_rocksdb_api_close(&rocks->api);
}

int gb_rocksdb_db_flush(struct gb_rocksdb_db *rocks, struct goblin_error *error)
{
    char *text = NULL;
    rocks->api.flush(rocks->db, rocks->flush, &text);
    return convert_error(rocks, text, error);
}

uint64_t gb_rocksdb_db_property(struct gb_rocksdb_db *rocks, const char *name)
{
    uint64_t value = 0;
    return rocks->api.property_int(rocks->db, name, &value) == 0 ? value : 0;
}

/* Checks four properties because the C API of 7.8 has no rocksdb_wait_for_compact. */
bool gb_rocksdb_db_is_idle(struct gb_rocksdb_db *rocks)
{
    return gb_rocksdb_db_property(rocks, "rocksdb.num-running-flushes") == 0 &&
           gb_rocksdb_db_property(rocks, "rocksdb.mem-table-flush-pending") == 0 &&
           gb_rocksdb_db_property(rocks, "rocksdb.num-running-compactions") == 0 &&
           gb_rocksdb_db_property(rocks, "rocksdb.compaction-pending") == 0;
}

int gb_rocksdb_db_report(struct gb_rocksdb_db *rocks, char *text)
{
    (void)fprintf(stderr, "rocksdb: %s\n", text);
    rocks->api.free(text);
    return -EIO;
}
