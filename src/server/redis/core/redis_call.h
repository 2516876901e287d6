/*
 * A call is one run of one command: from a client, from its MULTI, or from a script.
 *
 * A command is a plain function in the body of a transaction (server/txn/txn.h), so it may run
 * several times, on the loop or on a worker. It changes only the transaction, its reply and
 * struct gb_redis_client, which are all discarded with an attempt. It writes after all its reads.
 */
#ifndef GB_SERVER_REDIS_CALL_H
#define GB_SERVER_REDIS_CALL_H

#include <goblin/groups.h>

#include "base/bits.h"
#include "base/macros.h"
#include "proto/redis/resp_number.h"
#include "proto/redis/slots.h"
#include "server/origin/origin_keys.h"
#include "server/redis/redis.h"
#include "server/txn/txn.h"

#define GB_REDIS_PREFIX_BYTES sizeof(GOBLIN_GROUP_PREFIX) /* with the database's byte */
#define GB_REDIS_KEY_MAX      (GOBLIN_KEY_MAX - GB_REDIS_PREFIX_BYTES)
#define GB_REDIS_COMMANDS_MAX 192u
#define GB_REDIS_NAME_BYTES   128u
#define GB_REDIS_BULK_MAX     (512 * GB_MIB) /* the longest string of Redis itself */

#define GB_REDIS_SYNTAX      "ERR syntax error"
#define GB_REDIS_NOT_INTEGER "ERR value is not an integer or out of range"
#define GB_REDIS_NOT_FLOAT   "ERR value is not a valid float"

/* The marks of an object that give its type. */
enum gb_redis_type {
    GB_REDIS_STRING = 0x00,
    GB_REDIS_HASH = 0x04,
    GB_REDIS_SET = 0x08,
    GB_REDIS_ZSET = 0x0c,
};

enum gb_redis_flag {
    GB_REDIS_READS = 1u << 0, /* and does not write */
    GB_REDIS_WRITES = 1u << 1,
    GB_REDIS_CREATES = GB_REDIS_WRITES | 1u << 2,
    GB_REDIS_NO_SCRIPT = 1u << 3,
    GB_REDIS_NO_LOGIN = 1u << 4,
    GB_REDIS_NOT_QUEUED = 1u << 5,   /* runs at once within MULTI */
    GB_REDIS_UPLOADS = 1u << 6,      /* only stores its value, under its first key */
    GB_REDIS_COUNTED_KEYS = 1u << 7, /* the argument before the first key is their number */
};

struct gb_redis_call;

struct gb_redis_command {
    const char *name;                        /* "get", or "client|id" for a subcommand */
    void (*run)(struct gb_redis_call *call); /* NULL: it has only subcommands */
    int arity;                               /* with the name; -n: at least n */
    unsigned flags;
    struct {
        int first; /* 0: none */
        int last;  /* -1: the last argument */
        int step;
        int value; /* how far after each key there is a value that may stay in the spool; 0: none */
    } keys;
    int variant; /* for commands that share a function */
};

/* The state that all loops share. */
struct gb_redis {
    struct gb_redis_options options;
    struct gb_txns txns;
    struct gb_redis_command commands[GB_REDIS_COMMANDS_MAX]; /* sorted by name */
    size_t command_count;
    uint8_t command_slots[512]; /* a hash table of their positions plus one */
    bool is_packed;             /* the store has the packed index */
    _Atomic uint64_t last_client_id;
    _Atomic uint32_t dismissals; /* of misdirected clients (session/redis_leader.c); relaxed */
    char address[GB_SLOTS_ADDRESS_MAX];               /* as in struct gb_kv_member_status */
    const char *addresses[GB_LOOP_LISTENERS_MAX + 2]; /* that the map may have for this server */
    struct gb_slot_manager *slot_manager;             /* NULL: no map */
    struct gb_redis_cursors *cursors;
    struct gb_part_sweep *sweep;   /* on the first loop */
    struct gb_block_cache *blocks; /* its timer is on the first loop */
    struct gb_redis_scripts *scripts;
    struct gb_script_states *states;
    _Atomic uint64_t lua_bytes;  /* that those reserve in the pool; guards no other data */
    struct gb_redis_loop *loops; /* a list, constant while any of them runs */
    pthread_mutex_t passwords_lock;
    struct gb_passwords *passwords; /* NULL: no login */
};

struct gb_redis_server {
    char host[GB_SLOTS_ADDRESS_MAX]; /* without brackets */
    unsigned port;
    unsigned tls_port;      /* the same, unless a node has listeners of both kinds */
    unsigned sentinel_port; /* 0: it has no such listener */
    unsigned sentinel_tls_port;
};

/* A loop's view of the cluster's leader (session/redis_leader.c). */
struct gb_redis_leader {
    struct gb_loop *loop; /* NULL: it is not watched */
    struct gb_deadline timer;
    struct gb_redis_server current;
    struct gb_redis_server former;
    uint64_t term; /* of `current` */
    bool is_own;
    uint32_t dismissals; /* the value of gb_redis.dismissals that has been acted on */
    int64_t dismiss_ms;  /* when the next misdirected client is due; INT64_MAX: none is */
    struct gb_redis_changes {
        uint32_t announcements;
        uint32_t losses; /* of this node's leadership */
    } changes;
};

struct gb_redis_loop {
    struct gb_redis *redis;
    struct gb_redis_loop *next;
    struct gb_tls *tls;
    struct gb_spoolbuf spare_text; /* empty; saves an allocation for each short reply */
    /* See session/redis_flush.c. Owned by the loop, but the job sets the result. */
    struct gb_redis_flush {
        struct gb_loop *loop;
        TAILQ_HEAD(, gb_redis_session) sessions;
        struct gb_hook hook;
        struct gb_job job;
        bool is_running;
        int result;
    } flush;
    struct gb_redis_leader leader;
    /* By position in gb_redis.commands. Only the loop writes them; relaxed. */
    struct gb_redis_stats {
        _Atomic uint64_t calls;
        _Atomic uint64_t failed;
        _Atomic uint64_t total_ns;
    } stats[GB_REDIS_COMMANDS_MAX];
};

/* What decides where a transaction may run (redis_route.h). */
struct gb_redis_needs {
    enum { GB_REDIS_ONLY_READS, GB_REDIS_MAY_WRITE, GB_REDIS_WILL_WRITE } access;
    enum { GB_REDIS_NO_SLOT, GB_REDIS_ONE_SLOT, GB_REDIS_MANY_SLOTS } slots;
    unsigned slot;
};

/* The state of a connection that commands change. */
struct gb_redis_client {
    enum { GB_REDIS_ANONYMOUS, GB_REDIS_LOGGED_IN, GB_REDIS_LEAVING } access;
    bool uses_sentinel; /* it has sent SENTINEL or a subscription */
    bool uses_keys;     /* it has sent a node a command that reads or writes */
    bool saw_replica;   /* INFO, ROLE or HELLO has told it that this node is a replica */
    enum { GB_REDIS_READS_LEADER, GB_REDIS_READS_ANYWHERE } reads; /* in Redis Cluster */
    uint8_t database;
    uint8_t protocol; /* 2 or 3 */
    struct gb_redis_multi {
        enum { GB_REDIS_MULTI_NONE, GB_REDIS_MULTI_OPEN, GB_REDIS_MULTI_SPOILED } state;
        uint64_t count;
        uint64_t queued_bytes;  /* of gb_redis_peer.input */
        uint64_t watched_bytes; /* of gb_redis_peer.watches */
        struct gb_redis_needs needs;
    } multi;
    char user[GB_REDIS_NAME_BYTES / 2];
    char name[GB_REDIS_NAME_BYTES];
    char library[GB_REDIS_NAME_BYTES];
    char library_version[GB_REDIS_NAME_BYTES / 2];
};

/* The rest of a connection that commands see. */
struct gb_redis_peer {
    struct gb_conn *conn;
    uint64_t id;
    int64_t opened_ms;
    struct timespec time; /* the answer to TIME in the current attempt; 0 before the first */
    /* The commands of an open MULTI as they arrived, and then the current one, unless that is still
     * in the connection's buffer. */
    struct gb_spoolbuf input;
    struct gb_spoolbuf watches;
    struct gb_stream *upload; /* has the current command's value instead of `input`; or NULL */
    struct gb_origin_cutoff cutoff; /* of the current command */
    unsigned slot;                  /* of that command, for a redirect; GB_SLOTS: none */
    bool is_misdirected; /* a command was refused because this node is no working leader */
    struct gb_redis_wait {
        uint64_t index;   /* of the log entry for which a WAIT on a node is waiting */
        int64_t until_ms; /* 0: the current command has not begun to wait */
    } wait;
    struct gb_redis_subscriptions *subscriptions; /* NULL before the first */
};

struct gb_redis_call {
    struct gb_redis *redis;
    struct gb_redis_peer *peer;
    struct gb_redis_client *client;
    struct gb_txn *txn;
    struct gb_redis_reply *reply;
    struct gb_redis_reply *outer_reply; /* within a script: that of the script; otherwise NULL */
    bool rereads;                       /* the command opens keys that it has counted already */
    enum { GB_REDIS_FROM_CLIENT, GB_REDIS_FROM_MULTI, GB_REDIS_FROM_SCRIPT } origin;
    const struct gb_redis_command *command;
    size_t argc;
    struct gb_bytes *argv;
    struct gb_txn_heap heap; /* freed after the command */
};

/* An opened key, and its object at that moment. */
struct gb_redis_key {
    struct gb_txn_key *handle;
    struct gb_txn_object object;
};

/* ---- arguments and keys (redis_call.c); after false, the reply has been written -------------- */

/* For any argument but the values of gb_redis_command.keys. */
static inline struct goblin_slice gb_redis_arg(const struct gb_redis_call *call, size_t i)
{
    return (struct goblin_slice){call->argv[i].data, call->argv[i].len};
}

/* Keeps an origin's fetches in progress from storing a key; with an empty name, any key. */
void gb_redis_stop_fetches(struct gb_redis_call *call, struct goblin_slice name);

/* The two arguments of printf's %.*s. */
#define GB_REDIS_QUOTE(call, i)                                                                    \
    (int)gb_min((call)->argv[i].len, 128), (const char *)(call)->argv[i].data

/* Compares an argument with a word, ignoring case. */
bool gb_redis_arg_is(const struct gb_redis_call *call, size_t i, const char *word);
/* Returns the position of an argument in `words`, which ends with NULL, or -1. */
int gb_redis_arg_among(const struct gb_redis_call *call, size_t i, const char *const *words);
bool gb_redis_arg_integer(struct gb_redis_call *call, size_t i, int64_t *out);
bool gb_redis_arg_database(struct gb_redis_call *call, size_t i, uint8_t *out);

/* How an argument or a reply gives a time. */
enum gb_redis_time {
    GB_REDIS_IN_S = 0,
    GB_REDIS_IN_MS = 1,
    GB_REDIS_AT_S = 2,
    GB_REDIS_AT_MS = GB_REDIS_IN_MS | GB_REDIS_AT_S,
};
/* Converts an argument of at least `min` to an absolute time. */
bool gb_redis_arg_expiry(struct gb_redis_call *call, size_t i, enum gb_redis_time unit, int64_t min,
                         int64_t *at_ms);

/* Returns the store's key for a key of a database, in `buffer` if necessary; empty if too long. */
struct goblin_slice gb_redis_encode_key(uint8_t database, struct goblin_slice key,
                                        unsigned char buffer[GOBLIN_KEY_MAX]);
/* The reverse. Returns the database, or -1 for a key that no Redis client can name. */
int gb_redis_decode_key(struct goblin_slice *key);

struct gb_txn_key *gb_redis_open(struct gb_redis_call *call, size_t i);
struct gb_redis_key gb_redis_find(struct gb_redis_call *call, size_t i);
/* Also checks the type of an existing object, and counts a reading command's miss. */
bool gb_redis_find_typed(struct gb_redis_call *call, size_t i, enum gb_redis_type type,
                         struct gb_redis_key *key);
/* Sets an expiry, or deletes the object if that time has passed. */
void gb_redis_expire(struct gb_redis_call *call, struct gb_txn_key *key, int64_t at_ms);
const char *gb_redis_type_name(unsigned marks);
/* Returns whether the server takes writes, as far as it knows. */
static inline bool gb_redis_is_master(const struct gb_redis_call *call)
{
    return gb_txn_may_write(call->txn);
}
/* The same, for a reply that gives the role to the client, which may remember it. */
static inline bool gb_redis_report_role(const struct gb_redis_call *call)
{
    const bool is_master = gb_redis_is_master(call);
    call->client->saw_replica = !is_master;
    return is_master;
}
uint64_t gb_redis_count_keys(const struct gb_loop *loop, unsigned database, uint64_t *expiring);

/* ---- the table of commands (redis_table.c) -------------------------------------------------- */

/* Fills redis->commands from a list of tables. The list and each table end with a zero. */
void gb_redis_table_build(struct gb_redis *redis, const struct gb_redis_command *const *tables);
const struct gb_redis_command *gb_redis_table_find(const struct gb_redis *redis,
                                                   struct goblin_slice name);

enum gb_redis_match {
    GB_REDIS_MATCHED,
    GB_REDIS_UNKNOWN,
    GB_REDIS_UNKNOWN_SUBCOMMAND,
    GB_REDIS_WRONG_ARITY,
};
/* Sets call->command from the arguments. */
enum gb_redis_match gb_redis_table_match(struct gb_redis_call *call);
/* Returns the position after a call's last key; 0 if it has none, or an invalid number of them. */
size_t gb_redis_table_keys_end(const struct gb_redis_call *call);
/* Runs a matched command. */
void gb_redis_table_run(struct gb_redis_call *call);

/* ---- commands that have been received (redis_load.c) ---------------------------------------- */

/* Sets the arguments from the command at *offset of the peer's input, and advances *offset. Returns
 * gb_txn_is_running. */
bool gb_redis_load(struct gb_redis_call *call, uint64_t *offset);

#endif
