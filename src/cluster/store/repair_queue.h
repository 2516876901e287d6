/*
 * The keys whose values a node has failed to read, until they are repaired, replaced or readable
 * again. The queue is bounded. A key that does not fit is added again by its next read.
 *
 * Threads: any.
 */
#ifndef GB_CLUSTER_REPAIR_QUEUE_H
#define GB_CLUSTER_REPAIR_QUEUE_H

#include <pthread.h>
#include <stdatomic.h>

#include <goblin/goblin.h>

#define GB_REPAIR_QUEUE_BYTES 65536u

enum gb_repair_state {
    GB_REPAIR_UNREADABLE, /* the device failed the read; the bytes may be intact */
    GB_REPAIR_NEW,        /* the bytes are wrong, and no attempt at a repair has ended */
    GB_REPAIR_FAILED,     /* the last attempt got no value; a node that was silent may have it */
    GB_REPAIR_LOST,       /* no other node supplies the value */
};

struct gb_repair_item {
    enum gb_repair_state state;
    uint8_t failures; /* attempts that have failed */
    size_t key_len;
    unsigned char key[GOBLIN_KEY_MAX];
};

/* Zero it first. */
struct gb_repair_queue {
    pthread_mutex_t lock; /* of all changes; a leaf */
    _Atomic size_t len;   /* this and the next may be read without it, sequentially consistent */
    _Atomic unsigned damaged;                   /* keys in any state but GB_REPAIR_UNREADABLE */
    _Atomic unsigned waiting;                   /* in GB_REPAIR_UNREADABLE or GB_REPAIR_FAILED */
    _Atomic unsigned fresh;                     /* keys in GB_REPAIR_NEW */
    unsigned char bytes[GB_REPAIR_QUEUE_BYTES]; /* u8 state, u8 failures, u16 length, key */
};

/* The data store's on_loss; `arg` is the queue. */
void gb_repair_queue_note_damage(void *arg, const void *key, size_t key_len);

/* Takes the error of a read of the data store, and returns the one for the client: GOBLIN_ECORRUPT
 * if the value is lost, GB_KV_EUNAVAILABLE while it is being repaired, and GB_KV_EREAD for an error
 * of the device. Other results pass unchanged. */
int gb_repair_queue_report(struct gb_repair_queue *queue, struct goblin_slice key, int result);

/* Copies the oldest item in one of the `states`, which has a bit for each. */
bool gb_repair_queue_peek(struct gb_repair_queue *queue, unsigned states,
                          struct gb_repair_item *item);
/* Stores the item behind all others. */
void gb_repair_queue_defer(struct gb_repair_queue *queue, const struct gb_repair_item *item);
void gb_repair_queue_remove(struct gb_repair_queue *queue, struct goblin_slice key);
void gb_repair_queue_clear(struct gb_repair_queue *queue);

#endif
