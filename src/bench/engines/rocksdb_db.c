/* Opening, closing and flushing a RocksDB database: see rocksdb_db.h. */
#include "bench/engines/rocksdb_db.h"

#include "base/explain.h"

#include <errno.h>
#include <stdio.h>

int gb_rocksdb_db_init(struct gb_rocksdb_db *rocks, enum gb_rocksdb_use use, const char *library,
                       struct goblin_error *error)
{
    *rocks = (struct gb_rocksdb_db){0};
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

/* `text` is what a call left in its error argument: NULL, or a message to free. */
static int check(struct gb_rocksdb_db *rocks, char *text, struct goblin_error *error)
{
    if (text == NULL) {
        return 0;
    }
    gb_explain_set(error, "%s", text);
    rocks->api.free(text);
    return -EIO;
}

int gb_rocksdb_db_open(struct gb_rocksdb_db *rocks, const char *dir, struct goblin_error *error)
{
    char *text = NULL;
    rocks->api.options_set_block_based_table_factory(rocks->options, rocks->table);
    rocks->db = rocks->api.open(rocks->options, dir, &text);
    return check(rocks, text, error);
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
    return check(rocks, text, error);
}

uint64_t gb_rocksdb_db_property(struct gb_rocksdb_db *rocks, const char *name)
{
    uint64_t value = 0;
    return rocks->api.property_int(rocks->db, name, &value) == 0 ? value : 0;
}

/* The C API of 7.8 has no rocksdb_wait_for_compact. */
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
