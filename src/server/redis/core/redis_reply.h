/*
 * The reply of a command, in the client's version of the protocol. It is kept aside until the
 * transaction has committed. Stored values that are long or on disk are not copied into its text:
 * they are pinned, and the connection sends them later.
 */
#ifndef GB_SERVER_REDIS_REPLY_H
#define GB_SERVER_REDIS_REPLY_H

#include "server/redis/core/redis_call.h"

#define GB_REPLY_ERROR_MAX        500u
#define GB_REDIS_LOGGED_KEY_BYTES 250u

#define GB_REDIS_CLUSTER_DOWN                                                                      \
    "CLUSTERDOWN The cluster is down: no leader, no quorum, or this node is not ready"

/* The errors with which a script's transaction fails. */
#define GB_REDIS_EPATTERN (-ELOOP)
#define GB_SCRIPT_EMEMORY (-EMSGSIZE)

/* A bulk string that belongs before `text_offset`. */
struct gb_reply_value {
    struct gb_reply_value *next;
    uint64_t text_offset;
    struct goblin_pin *pin;
    struct gb_txn_range range; /* empty: the value has been withdrawn */
    uint64_t charge;
    size_t key_len;
    unsigned char key[];
};

/* A key that was not found, for the access log. */
struct gb_reply_miss {
    struct gb_reply_miss *next;
    size_t key_len;
    unsigned char key[];
};

/* The keys that a command has read, with those of its MULTI or script. */
struct gb_reply_reads {
    uint32_t keys[GB_METRICS_TIER_none]; /* by tier */
    enum gb_metrics_tier last_tier;
    uint64_t bytes;
    const struct gb_reply_miss *misses; /* the first; the reply owns them */
    uint32_t miss_count;                /* lower than that of `keys` without a log, or memory */
};

struct gb_redis_reply {
    struct gb_spoolbuf text;
    struct gb_reply_value *first;
    struct gb_reply_value *last;
    struct gb_reply_reads reads;      /* of the current command */
    struct gb_reply_miss *first_miss; /* of all commands that share the reply */
    struct gb_reply_miss *last_miss;
};

struct gb_reply_mark {
    uint64_t text_len;
    struct gb_reply_value *last;
};

static inline struct gb_reply_mark gb_reply_mark(const struct gb_redis_reply *reply)
{
    return (struct gb_reply_mark){gb_spoolbuf_len(&reply->text), reply->last};
}
void gb_reply_truncate(struct gb_redis_reply *reply, struct gb_reply_mark mark);
/* These free the first value, and everything. Threads: the loop, if there are values. */
void gb_reply_drop_value(struct gb_redis_reply *reply);
void gb_reply_clear(struct gb_redis_reply *reply);

/* Returns the error reply for an error of a transaction, or NULL if it has no special text. */
const char *gb_reply_explain(int error);

void gb_reply_raw(struct gb_redis_call *call, struct goblin_slice bytes);
/* Appends the text of a reply without stored values, and clears that. */
void gb_reply_move(struct gb_redis_call *call, struct gb_redis_reply *from);
/* Writes a type byte and a text, with blanks for its line breaks. */
void gb_reply_line(struct gb_redis_call *call, char type, struct goblin_slice text);
/* The text starts with a code such as ERR. Returns false. */
[[gnu::format(printf, 2, 3)]] bool gb_reply_error(struct gb_redis_call *call, const char *format,
                                                  ...);
bool gb_reply_wrong_arity(struct gb_redis_call *call);
void gb_reply_status(struct gb_redis_call *call, const char *text);
void gb_reply_ok(struct gb_redis_call *call);
void gb_reply_integer(struct gb_redis_call *call, int64_t number);
void gb_reply_null(struct gb_redis_call *call);
void gb_reply_null_array(struct gb_redis_call *call);
void gb_reply_bulk(struct gb_redis_call *call, struct goblin_slice bytes);
void gb_reply_text(struct gb_redis_call *call, const char *text);
void gb_reply_digits(struct gb_redis_call *call, int64_t number); /* as a bulk string */
void gb_reply_score(struct gb_redis_call *call, double score);
/* `format` has three letters, such as "txt". */
void gb_reply_verbatim(struct gb_redis_call *call, const char *format, struct goblin_slice text);
/* The elements, or the pairs of a map, must follow. */
void gb_reply_array(struct gb_redis_call *call, uint64_t count);
void gb_reply_set(struct gb_redis_call *call, uint64_t count);
void gb_reply_map(struct gb_redis_call *call, uint64_t count);

/* Returns whether each key that the command opens counts as a hit or a miss. */
static inline bool gb_redis_counts_reads(const struct gb_redis_call *call)
{
    return (call->command->flags & GB_REDIS_READS) != 0 && !call->rereads;
}

/* Counts a hit or a miss of a key, for the metrics, INFO and the access log. */
void gb_reply_note_read(struct gb_redis_call *call, const struct gb_redis_key *key, uint64_t bytes);
/* The same for a key whose value is not read. It also tells the store. */
void gb_reply_note_lookup(struct gb_redis_call *call, const struct gb_redis_key *key);
/* Records that the key of the last note has needed the drive after all. */
void gb_reply_note_drive(struct gb_redis_call *call);
/* Part of an existing value; all of it, or null for an absent key. */
void gb_reply_range(struct gb_redis_call *call, const struct gb_redis_key *key, uint64_t offset,
                    uint64_t len);
void gb_reply_value(struct gb_redis_call *call, const struct gb_redis_key *key);

/* Writes a line such as $5\r\n, and returns its length. */
#define GB_REPLY_HEADER_MAX (GB_RESP_NUMBER_MAX + 3)
size_t gb_reply_format_header(char to[GB_REPLY_HEADER_MAX], char type, int64_t number);

#endif
