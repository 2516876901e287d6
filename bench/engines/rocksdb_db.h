/*
 * One RocksDB database with its option objects, shared by the object and key-value engines.
 *
 * An engine calls gb_rocksdb_db_init, sets its own options, calls gb_rocksdb_db_open, and finally
 * calls gb_rocksdb_db_close. It must call close even if init or open failed.
 */
#ifndef GB_BENCH_ROCKSDB_DB_H
#define GB_BENCH_ROCKSDB_DB_H

#include "bench/engines/peer.h"
#include "bench/engines/rocksdb_api.h"

struct gb_rocksdb_db {
    struct gb_rocksdb_api api;
    void *db;
    void *options;
    /* Options of the block-based table format. */
    void *table;
    void *cache; /* NULL unless the engine creates one; close destroys it */
    /* Options for writes, reads and flushes. */
    void *write;
    void *read;
    void *flush;
    /* Option strings such as "a=1;b={c=2}", which open applies in this order; NULL: none.
     * Borrowed. */
    const char *tuning;
    const char *overrides;
    struct gb_peer peer; /* open adds the version and the handicaps of the build */
};

/* Loads the library and creates the option objects. Errors: those of gb_rocksdb_api_open. */
int gb_rocksdb_db_init(struct gb_rocksdb_db *rocks, enum gb_rocksdb_use use, const char *library,
                       struct goblin_error *error);

/* Applies an option string that only some releases of RocksDB know. A release that rejects any part
 * of the string keeps all its options as they were. */
void gb_rocksdb_db_try_options(struct gb_rocksdb_db *rocks, const char *settings);

/* Applies `tuning` and `overrides`, and opens the database in `dir`. Errors: -EIO, with RocksDB's
 * message. */
int gb_rocksdb_db_open(struct gb_rocksdb_db *rocks, const char *dir, struct goblin_error *error);
void gb_rocksdb_db_close(struct gb_rocksdb_db *rocks);

/* Parses the first lines of a database's LOG file, and records the version and the build's
 * handicaps in `peer`. */
void gb_rocksdb_db_read_log(FILE *log, struct gb_peer *peer);

/* Flushes the memtables and waits for the flush to finish. Errors: -EIO, with RocksDB's message. */
int gb_rocksdb_db_flush(struct gb_rocksdb_db *rocks, struct goblin_error *error);

/* Returns an integer property of the database, or 0 if it is unknown. */
uint64_t gb_rocksdb_db_property(struct gb_rocksdb_db *rocks, const char *name);

/* Returns true if no flush or compaction is running or pending. */
bool gb_rocksdb_db_is_idle(struct gb_rocksdb_db *rocks);

/* Prints RocksDB's error message `text` to standard error, frees it and returns -EIO. */
int gb_rocksdb_db_report(struct gb_rocksdb_db *rocks, char *text);

#endif
