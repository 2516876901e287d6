/*
 * Follows a sample of the keys, also after they have left the store, to estimate why gets miss and
 * which would hit in a cache of another size. key_sample.c describes the method.
 *
 * Threads: any, unless noted. The sample's lock comes after all others.
 */
#ifndef GB_ENGINE_KEY_SAMPLE_H
#define GB_ENGINE_KEY_SAMPLE_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* The reason why a key is not in the store. */
enum gb_absence {
    GB_ABSENCE_UNKNOWN, /* also for a key that is present */
    GB_ABSENCE_DISK,
    GB_ABSENCE_MEMORY,
    GB_ABSENCE_ADMISSION,
    GB_ABSENCE_EXPIRED,
    GB_ABSENCE_DELETED,
    GB_ABSENCE_LOST,
    GB_ABSENCES,
};

/* The smallest LRU cache that would hold a key, relative to the store's size. */
enum gb_zone {
    GB_ZONE_EIGHTH,
    GB_ZONE_HALF,
    GB_ZONE_WHOLE,
    GB_ZONE_TWICE,
    GB_ZONE_FOURFOLD,
    GB_ZONE_BEYOND, /* also for keys that were deleted or have expired */
    GB_ZONES,
};

/* What the caches of enum gb_zone hold. Each is full when it reaches one of its two limits. */
struct gb_zone_limits {
    double bytes[GB_ZONE_BEYOND];
    double keys[GB_ZONE_BEYOND];
    uint64_t objects; /* in the store now */
};

/* Estimated numbers of gets, of all keys. */
struct gb_sample_counts {
    double misses[GB_ABSENCES];
    double hits[GB_ZONES];    /* not counted in the first zone */
    double evicted[GB_ZONES]; /* misses of keys that were evicted for disk or memory */
};

struct gb_sample_result {
    struct gb_sample_counts counts; /* since the last result */
    double weight;                  /* the number of keys that one in the sample represents */
    double eviction_age_ms;         /* negative: unknown */
};

struct goblin;
struct gb_item;
struct gb_sample_table;

/* All zero is a sample of no keys. The limits are relaxed hints, which the table checks again. */
struct gb_key_sample {
    _Atomic uint64_t limit; /* keys with a lower hash are in the sample */
    /* The same for hits, but 0 while there are too many to record. */
    _Atomic uint64_t hit_limit;
    struct gb_sample_table *table;
};

/* Returns the memory of a sample of up to `capacity` keys. */
size_t gb_key_sample_bytes(uint32_t capacity);

/* Starts the store's sample with up to `capacity` keys, a power of two up to 32,768, and charges
 * its memory. Returns 0 or -ENOMEM. Threads: one, without others. */
int gb_key_sample_init(struct goblin *store, uint32_t capacity);
void gb_key_sample_fini(struct gb_key_sample *sample);

static inline bool gb_key_sample_has(const struct gb_key_sample *sample, uint64_t hash)
{
    return hash < atomic_load_explicit(&sample->limit, memory_order_relaxed);
}

static inline bool gb_key_sample_wants_hit(const struct gb_key_sample *sample, uint64_t hash)
{
    return hash < atomic_load_explicit(&sample->hit_limit, memory_order_relaxed);
}

/* These record the use of a key for which the check above is true. `bytes` is the size of key and
 * payload. Only a get counts for the curve. `cause` is unknown unless the caller has found the
 * object. */
void gb_key_sample_hit(struct gb_key_sample *sample, uint64_t hash, const struct gb_item *item,
                       bool is_get);
void gb_key_sample_put(struct gb_key_sample *sample, uint64_t hash, uint64_t bytes);
void gb_key_sample_miss(struct gb_key_sample *sample, uint64_t hash, enum gb_absence cause);

/* An object that has left the store. */
struct gb_departure {
    enum gb_absence cause;
    uint64_t bytes;     /* needed only for an eviction */
    int64_t expires_ms; /* likewise; 0: never */
};

/* Records the departure if the key is in the sample. */
void gb_key_sample_leave(struct gb_key_sample *sample, uint64_t hash,
                         const struct gb_departure *departure);

/* Records a put that the write budget has refused. */
void gb_key_sample_refuse(struct gb_key_sample *sample, uint64_t hash);

/* These record a delete of one absent key, and a clear. Keys that had been evicted then count as
 * deleted. */
void gb_key_sample_delete_absent(struct gb_key_sample *sample, uint64_t hash);
void gb_key_sample_clear(struct gb_key_sample *sample);

/* Sets the sizes of the zones, and takes the counts. The sample must have been started. */
struct gb_sample_result gb_key_sample_update(struct gb_key_sample *sample,
                                             const struct gb_zone_limits *limits);

/* Starts again with all keys if the sample has hardly any of the store's objects, because a few
 * large ones have replaced many small ones. Returns whether it did. */
bool gb_key_sample_restart_if_sparse(struct gb_key_sample *sample);

#endif
