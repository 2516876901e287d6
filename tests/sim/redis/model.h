/*
 * The model of the Redis simulator (sim.h) decides whether the server's replies, and the data that
 * it keeps, are right.
 *
 * Problem: Several clients run at once, and a crash or an error can hide whether a transaction took
 * effect. Expiry and eviction remove keys at moments that no client sees. So many results are
 * right.
 *
 * Method: A few transactions of the clients form a *trial*, after which all keys are read back. The
 * model searches for an order of the transactions, and an outcome for each transaction without a
 * reply, that explains every reply. It keeps a list of the values that each key may have. A command
 * is applied to each of these values, and the values that contradict its reply are dropped. An
 * empty list rules out the order. For example, a key that may have expired has the list {"a",
 * absent}, and a GET that returns "a" leaves {"a"}.
 *
 * Values and replies are compared by their *digests*, which are 64-bit hashes. Keys and the members
 * of collections are small numbers.
 */
#ifndef GB_SIM_REDIS_MODEL_H
#define GB_SIM_REDIS_MODEL_H

#include <stddef.h>
#include <stdint.h>

#define MODEL_KEYS     8u
#define MODEL_MEMBERS  1024u
#define MODEL_TXNS_MAX 4u
#define MODEL_OPS_MAX  (5 * MODEL_KEYS) /* enough to read all keys back */
#define MODEL_NO_KEY   MODEL_KEYS

enum model_type { MODEL_ABSENT, MODEL_STRING, MODEL_HASH, MODEL_SET, MODEL_ZSET };

/* A string's digest, from which that of a longer string can be computed. */
struct model_text {
    uint64_t len;
    uint64_t hash;
};

struct model_value {
    uint64_t type; /* enum model_type; this width leaves no padding, so memcmp compares values */
    int64_t expires_ms;
    struct model_text text;
    uint8_t members[MODEL_MEMBERS]; /* the version of each member's value or score; 0: absent */
};

/* The kinds from MODEL_SET_STRING on write, and those from MODEL_DEL on add no data. */
enum model_kind {
    MODEL_GET,
    MODEL_EXPIRETIME,
    MODEL_COUNT,
    MODEL_LIST,
    MODEL_KEYS_NONE, /* KEYS with a pattern that matches nothing */
    MODEL_SET_STRING,
    MODEL_APPEND,
    MODEL_ADD,
    MODEL_COPY,
    MODEL_RENAME,
    MODEL_DEL,
    MODEL_REMOVE,
    MODEL_EXPIRE,
    MODEL_PERSIST,
    MODEL_FLUSH,
};

/* One command, with the reply that it got. */
struct model_op {
    enum model_kind kind;
    enum model_type type; /* of the collection that the command is for */
    unsigned key;
    unsigned target; /* of COPY and RENAME */
    unsigned first;  /* it adds or removes `count` members from this one on */
    unsigned count;
    uint8_t version;
    int64_t expires_ms;
    struct model_text text;
    enum { MODEL_UNANSWERED, MODEL_ANSWERED, MODEL_REFUSED } status;
    uint64_t reply;
};

struct model_txn {
    unsigned client;
    enum { MODEL_ALONE, MODEL_MULTI, MODEL_SCRIPT } form;
    enum {
        MODEL_UNKNOWN, /* it got no reply, or an error of the drive */
        MODEL_ENDED,
        MODEL_PARTLY_MADE, /* its error says that some of its writes were made */
    } outcome;
    /* A transaction that is too large for one atomic batch is written in pieces. These are the keys
     * that the manual then promises to write before and after all others, or MODEL_NO_KEY. */
    unsigned early_key;
    unsigned late_key;
    unsigned op_count;
    struct model_op ops[MODEL_OPS_MAX];
};

struct model_trial {
    unsigned txn_count;
    struct model_txn txns[MODEL_TXNS_MAX];
    struct model_txn read_back;
    int64_t end_ms; /* the time at which the keys were read back */
    bool is_cache;
    bool is_full;
    bool has_evicted;
    bool has_crashed;
    bool has_lost_power;
    bool has_lost_writes; /* the power was lost, and the trial's writes were not synced */
};

struct model {
    size_t member_bytes;
    uint64_t member_digests[MODEL_MEMBERS];
    struct model_value values[MODEL_KEYS];
};

struct model_text model_text_of(const void *data, size_t len);
/* Returns the digest of a reply that starts with the byte `type`. That of an array takes the sum
 * of its elements' digests, so their order does not matter. */
uint64_t model_digest(char type, uint64_t content);
uint64_t model_digest_text(char type, const char *text);
/* Returns the value of a hash's field, or the score in a sorted set. */
unsigned model_member_value(unsigned member, uint8_t version);
/* Returns whether a collection has so many members that the server stores them in further objects,
 * its *tables*. The server may still keep a collection of few bytes in one object. */
bool model_has_tables(const struct model_value *value);
bool model_txn_adds_data(const struct model_txn *txn);

/* Returns whether the trial can be explained. If so, the model has its resulting values. */
bool model_check(struct model *model, const struct model_trial *trial);

#endif
