/*
 * The keys whose values a node has failed to read. Readers add keys, and the node's thread works
 * through them (node/repair.c, ADR 45). A key stays until its value is repaired, replaced or
 * readable again.
 *
 * The queue is bounded. A key that does not fit is left out, and its next failed read adds it
 * again.
 *
 * Threads: any.
 */
#ifndef GB_CLUSTER_REPAIR_QUEUE_H
#define GB_CLUSTER_REPAIR_QUEUE_H

#include <pthread.h>
#include <stdatomic.h>

#include <goblin/goblin.h>

#define GB_REPAIR_QUEUE_BYTES 65536u

/* The order matters: a reader's report can only raise a key's state. */
enum gb_repair_state {
    GB_REPAIR_UNREADABLE, /* the device failed the read; the bytes may be intact */
    GB_REPAIR_NEW,        /* the bytes are damaged, and no repair attempt has finished yet */
    /* The last attempt got no value, but a node that did not respond may have it. */
    GB_REPAIR_FAILED,
    GB_REPAIR_LOST, /* no other node can supply the value */
};

struct gb_repair_item {
    enum gb_repair_state state;
    uint8_t failures; /* the number of failed repair attempts */
    size_t key_len;
    unsigned char key[GOBLIN_KEY_MAX];
};

/* Zero it before use. */
struct gb_repair_queue {
    /* Guards all changes. It is a leaf lock. The atomic fields may be read without it, with
     * sequentially consistent ordering. */
    pthread_mutex_t lock;
    _Atomic size_t len;       /* bytes in use */
    _Atomic unsigned damaged; /* keys in any state but GB_REPAIR_UNREADABLE */
    _Atomic unsigned waiting; /* keys in GB_REPAIR_UNREADABLE or GB_REPAIR_FAILED */
    _Atomic unsigned fresh;   /* keys in GB_REPAIR_NEW */
    /* The items, oldest first, each packed as: u8 state, u8 failures, u16 key length, key. */
    unsigned char bytes[GB_REPAIR_QUEUE_BYTES];
};

/* Adds a key whose value is damaged. This is the data store's on_loss callback; `arg` is the
 * queue. */
void gb_repair_queue_add_damaged(void *arg, const void *key, size_t key_len);

/* Takes the result of a read from the data store, and queues the key if the result is
 * GOBLIN_ECORRUPT or -EIO. Returns the result for the client:
 * - GOBLIN_ECORRUPT if the value is lost.
 * - GB_KV_EUNAVAILABLE while the value is being repaired.
 * - GB_KV_EREAD for an error of the device.
 * - Any other result unchanged. */
int gb_repair_queue_report(struct gb_repair_queue *queue, struct goblin_slice key, int result);

/* Copies the oldest item whose state is in `states`, a mask of bits 1 << state. Returns false if
 * there is none. */
bool gb_repair_queue_peek(struct gb_repair_queue *queue, unsigned states,
                          struct gb_repair_item *item);
/* Moves the item's key to the end of the queue, with the item's state and failure count. */
void gb_repair_queue_requeue(struct gb_repair_queue *queue, const struct gb_repair_item *item);
void gb_repair_queue_remove(struct gb_repair_queue *queue, struct goblin_slice key);
void gb_repair_queue_clear(struct gb_repair_queue *queue);

#endif
