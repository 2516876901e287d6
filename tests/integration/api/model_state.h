/* The table of test_model.c: the expected state of each key, and the threads that change them. */
#ifndef GB_TESTS_MODEL_STATE_H
#define GB_TESTS_MODEL_STATE_H

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/eviction.h>

#include "base/rng.h"
#include "lib/ballast.h"
#include "lib/fixture.h"

#define OWNERS          3u
#define READERS         2u
#define KEYS            60u /* of each owner */
#define ROUNDS          5u
#define VALUE_MAX       (3u << 20)
#define CASE_MS         3000u
#define WRITES          (1u << 24)
#define STEPS_MAX       16384u /* of one operation, other than a walk */
/* A cache evicts for the buffers of a reader or a stream: 1.7 MB are about 4,000 keys of ballast,
 * and the search for victims visits 16 keys for each that it evicts. */
#define GRANT_STEPS_MAX 65536u

struct entry {
    bool present;
    bool left; /* it was evicted: nothing is there before the next write */
    uint32_t size;
    uint32_t meta_len;
    uint64_t version;
    int64_t expires_ms;
    uint8_t marks;
    uint32_t flags;           /* the number of the write, and from WRITES on what amendments made */
    _Atomic uint32_t acked;   /* number of the last write or delete that returned */
    _Atomic uint32_t evicted; /* number of the last write that was reported as evicted */
};

struct model;

struct hand {
    struct model *model;
    unsigned number; /* owners first, then readers */
    pthread_t thread;
    struct gb_rng rng;
    struct goblin_reader *reader;
    unsigned char *value;
    struct goblin_buffer loaded;
    struct goblin_buffer meta;
    uint32_t next_write;
    uint64_t max_steps; /* of the current operation */
};

struct model {
    struct gb_fixture *fixture;
    uint64_t seed;
    bool cache;
    struct gb_ballast *ballast; /* NULL: keys do not fill the memory */
    uint64_t unwatched;         /* evictions at the last open, before they could be watched */
    _Atomic bool over;          /* the round */
    _Atomic uint64_t steps;
    pthread_mutex_t lock;
    char why[512]; /* the first broken promise */
    struct entry entries[OWNERS][KEYS];
    struct hand hands[OWNERS + READERS];
};

static inline uint64_t value_seed(unsigned owner, unsigned key, uint32_t flags)
{
    return ((uint64_t)owner << 8 | key) << 32 | flags % WRITES;
}

static inline uint64_t meta_seed(unsigned owner, unsigned key, uint32_t flags)
{
    return value_seed(owner, key, flags) | UINT64_C(1) << 63;
}

static inline struct goblin_slice name_of(struct gb_key *key, unsigned owner, unsigned number)
{
    return gb_key_at(key, (uint64_t)owner * 1000 + number);
}

static inline uint64_t below(struct hand *hand, uint64_t bound)
{
    return gb_rng_below(&hand->rng, bound);
}

static inline int64_t now_of(const struct model *model)
{
    return atomic_load(&model->fixture->now_ms);
}

static inline bool visible(const struct model *model, const struct entry *entry)
{
    return entry->present && !entry->left &&
           (entry->expires_ms == 0 || entry->expires_ms > now_of(model));
}

static inline void note_eviction(void *arg, const struct goblin_eviction *eviction)
{
    struct model *model = arg;
    struct gb_key key = {""};
    if (eviction->key.len < sizeof(key.text)) {
        memcpy(key.text, eviction->key.data, eviction->key.len);
        unsigned long number = strtoul(key.text + strlen("key/"), NULL, 10);
        atomic_store(&model->entries[number / 1000][number % 1000].evicted,
                     eviction->info.flags % WRITES);
    }
}

/* A visible object is not there: its eviction must have been reported. */
static inline bool may_have_left(struct model *model, struct entry *entry)
{
    entry->left = atomic_load(&entry->evicted) >= entry->flags % WRITES;
    if (!entry->left && model->unwatched > 0) {
        model->unwatched--;
        entry->left = true;
    }
    return entry->left && model->cache;
}

/* Whether `rc` is the refusal of a store that is full of keys. */
static inline bool is_refusal(const struct model *model, int rc)
{
    return rc == -ENOMEM && model->ballast != NULL && !model->cache;
}

#endif
