/*
 * The sample of keys that explains the hit ratio (ADR 53).
 *
 * Problem: The cause of a miss is the history of a key that the index no longer has. Whether a
 * larger cache would have hit depends on how much else was used since the key's last use. Neither
 * can be kept for every key, and a hit in RAM has no time to spare.
 *
 * Method: Keys whose hash is below a limit are followed, as in SHARDS (Waldspurger and others, FAST
 * 2015). They form an LRU list, which is cut into *zones* where caches of several sizes would end.
 * A use moves the key to the front, and each zone passes its excess on to the next. A get counts in
 * the zone where it finds its key, with the number of keys that the key represents. A use within
 * the first zone moves nothing and takes no lock, so hot keys cost only a lookup. Under a flood of
 * hits without puts, only the first after each update are recorded.
 *
 * A full table forgets the end of the last zone. If it would then remember too little of the past,
 * it lowers the limit instead.
 *
 * Invariants: Entries never move in memory, so a lookup without the lock is safe. It may fail or
 * find an entry that is being reused, which at worst miscounts one get. The work of a call is
 * bounded by the table's fixed size.
 */
#include "engine/core/access/key_sample.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/core/store.h"

#define PRESENT_SHARE 4u   /* the store's objects take at most 1/4 of a full table */
#define BEYOND_SHARE  8u   /* and the last zone at least 1/8 */
#define SPARSE_SHARE  64u  /* a sparse sample has the store's objects in less than 1/64 of it */
#define LOWER_SHARE   8u   /* the limit falls by 1/8 at a time */
#define CHAIN_MAX     32u  /* ends a lookup whose chain is being changed */
#define HITS_MAX      1024 /* that are recorded without a put or an update in between */
#define AGES_MAX      64u  /* evictions over which the age is averaged */

/* Atomic fields are read without the lock, in relaxed order. */
struct sample_entry {
    _Atomic uint64_t hash;
    /* The last use of a present key, which is also written without the lock. For an evicted key,
     * the expiry. */
    _Atomic int64_t time_ms;
    _Atomic float bytes;
    _Atomic uint16_t chain; /* the next entry of the bucket or of the free list; 0: none */
    uint16_t newer;
    uint16_t older;
    _Atomic uint8_t zone;
    _Atomic uint8_t absence;
};

struct zone {
    double bytes;
    uint32_t keys;
};

/* `lock` guards all changes. */
struct gb_sample_table {
    struct goblin *store;
    _Atomic uint16_t *buckets;
    uint32_t capacity;      /* of keys, and the number of buckets */
    _Atomic int64_t now_ms; /* of the last update, for uses without the lock */
    struct gb_zone_limits limits;
    pthread_mutex_t lock;
    struct zone zones[GB_ZONES];
    struct gb_sample_result result;
    _Atomic int32_t hits_left; /* counted down without the lock, so not exactly */
    uint32_t ages;
    uint16_t free;
    /* The first GB_ZONES entries are the heads of the zones' circular lists. */
    struct sample_entry entries[];
};

#define LOAD(field)         atomic_load_explicit(&(field), memory_order_relaxed)
#define STORE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)

/* ---- the table ------------------------------------------------------------------------------- */

static uint16_t number_of(const struct gb_sample_table *table, const struct sample_entry *entry)
{
    return (uint16_t)(entry - table->entries);
}

static _Atomic uint16_t *bucket_of(const struct gb_sample_table *table, uint64_t hash)
{
    return &table->buckets[hash & (table->capacity - 1)];
}

static inline struct sample_entry *find(struct gb_sample_table *table, uint64_t hash)
{
    uint16_t number = LOAD(*bucket_of(table, hash));
    for (unsigned i = 0; number != 0 && i < CHAIN_MAX; i++) {
        struct sample_entry *entry = &table->entries[number];
        if (LOAD(entry->hash) == hash) {
            return entry;
        }
        number = LOAD(entry->chain);
    }
    return NULL;
}

static void enter_zone(struct gb_sample_table *table, struct sample_entry *entry, enum gb_zone zone)
{
    struct sample_entry *head = &table->entries[zone];
    entry->newer = (uint16_t)zone;
    entry->older = head->older;
    table->entries[head->older].newer = number_of(table, entry);
    head->older = number_of(table, entry);
    STORE(entry->zone, (uint8_t)zone);
    table->zones[zone].keys++;
    table->zones[zone].bytes += (double)LOAD(entry->bytes);
}

static void leave_zone(struct gb_sample_table *table, struct sample_entry *entry)
{
    table->entries[entry->newer].older = entry->older;
    table->entries[entry->older].newer = entry->newer;
    table->zones[LOAD(entry->zone)].keys--;
    table->zones[LOAD(entry->zone)].bytes -= (double)LOAD(entry->bytes);
}

static struct sample_entry *oldest_of(struct gb_sample_table *table, enum gb_zone zone)
{
    GB_DEV_ASSERT(table->zones[zone].keys > 0);
    return &table->entries[table->entries[zone].newer];
}

static void add_to_free_list(struct gb_sample_table *table, struct sample_entry *entry)
{
    STORE(entry->zone, GB_ZONES);
    STORE(entry->chain, table->free);
    table->free = number_of(table, entry);
}

static void forget(struct gb_sample_table *table, struct sample_entry *entry)
{
    _Atomic uint16_t *link = bucket_of(table, LOAD(entry->hash));
    while (LOAD(*link) != number_of(table, entry)) {
        link = &table->entries[LOAD(*link)].chain;
    }
    STORE(*link, LOAD(entry->chain));
    leave_zone(table, entry);
    add_to_free_list(table, entry);
}

static void forget_from(struct gb_sample_table *table, uint64_t min_hash)
{
    for (uint32_t i = 0; i < table->capacity; i++) {
        struct sample_entry *entry = &table->entries[GB_ZONES + i];
        if (LOAD(entry->zone) != GB_ZONES && LOAD(entry->hash) >= min_hash) {
            forget(table, entry);
        }
    }
}

static void resume_hits(struct gb_key_sample *sample)
{
    STORE(sample->table->hits_left, HITS_MAX);
    if (LOAD(sample->hit_limit) != LOAD(sample->limit)) {
        STORE(sample->hit_limit, LOAD(sample->limit));
    }
}

static void set_limit(struct gb_key_sample *sample, uint64_t limit)
{
    STORE(sample->limit, limit);
    resume_hits(sample);
    sample->table->result.weight = 0x1p64 / (double)limit;
}

/* Returns whether the store's objects would take more than 1/share of the table. */
static bool objects_exceed(const struct gb_sample_table *table, unsigned share)
{
    return (double)table->limits.objects * share > table->capacity * table->result.weight;
}

/* Adds a key of 0 bytes to the zone. Returns NULL if the key is no longer in the sample. */
static struct sample_entry *insert(struct gb_key_sample *sample, uint64_t hash, enum gb_zone zone)
{
    struct gb_sample_table *table = sample->table;
    while (table->free == 0) {
        if (table->zones[GB_ZONE_BEYOND].keys < table->capacity / BEYOND_SHARE ||
            objects_exceed(table, PRESENT_SHARE)) {
            set_limit(sample, LOAD(sample->limit) - LOAD(sample->limit) / LOWER_SHARE);
            forget_from(table, LOAD(sample->limit));
        } else {
            forget(table, oldest_of(table, GB_ZONE_BEYOND));
        }
    }
    if (!gb_key_sample_has(sample, hash)) {
        return NULL;
    }
    struct sample_entry *entry = &table->entries[table->free];
    table->free = LOAD(entry->chain);
    STORE(entry->hash, hash);
    STORE(entry->bytes, 0);
    STORE(entry->chain, LOAD(*bucket_of(table, hash)));
    STORE(*bucket_of(table, hash), number_of(table, entry));
    enter_zone(table, entry, zone);
    return entry;
}

/* Moves the entry to the front of a zone, and passes the excess of each zone on to the next. */
static void move(struct gb_key_sample *sample, struct sample_entry *entry, enum gb_zone to,
                 float bytes)
{
    struct gb_sample_table *table = sample->table;
    GB_ASSERT_LOCKED(&table->lock);
    leave_zone(table, entry);
    STORE(entry->bytes, bytes);
    enter_zone(table, entry, to);
    double weight = table->result.weight;
    struct zone before = {.keys = 0};
    for (enum gb_zone i = 0; i < GB_ZONE_BEYOND; i++) {
        const struct zone *zone = &table->zones[i];
        while (zone->keys > 0 && ((before.bytes + zone->bytes) * weight > table->limits.bytes[i] ||
                                  (before.keys + zone->keys) * weight > table->limits.keys[i])) {
            struct sample_entry *oldest = oldest_of(table, i);
            leave_zone(table, oldest);
            enter_zone(table, oldest, i + 1);
        }
        before.bytes += zone->bytes;
        before.keys += zone->keys;
    }
}

size_t gb_key_sample_bytes(uint32_t capacity)
{
    return sizeof(struct gb_sample_table) + (GB_ZONES + capacity) * sizeof(struct sample_entry) +
           capacity * sizeof(uint16_t);
}

int gb_key_sample_init(struct goblin *store, uint32_t capacity)
{
    GB_ASSERT(gb_is_power_of_two(capacity) && GB_ZONES + capacity <= UINT16_MAX);
    size_t bytes = gb_key_sample_bytes(capacity);
    struct gb_sample_table *table = calloc(1, bytes);
    if (table == NULL) {
        return -ENOMEM;
    }
    gb_budget_charge(store, GB_ACCOUNT_OTHER, bytes);
    table->store = store;
    table->capacity = capacity;
    table->buckets = (_Atomic uint16_t *)&table->entries[GB_ZONES + capacity];
    table->result.eviction_age_ms = -1;
    (void)pthread_mutex_init(&table->lock, NULL);
    for (unsigned i = 0; i < GB_ZONES; i++) {
        table->entries[i].newer = table->entries[i].older = (uint16_t)i;
    }
    for (uint32_t i = 0; i < capacity; i++) {
        add_to_free_list(table, &table->entries[GB_ZONES + i]);
    }
    store->evictions.sample.table = table;
    set_limit(&store->evictions.sample, UINT64_MAX);
    return 0;
}

void gb_key_sample_fini(struct gb_key_sample *sample)
{
    if (sample->table != NULL) {
        (void)pthread_mutex_destroy(&sample->table->lock);
        free(sample->table);
    }
}

/* ---- uses ------------------------------------------------------------------------------------ */

/* Records the use of a present key in the first zone, and returns its entry; otherwise NULL. */
static inline struct sample_entry *use_in_place(struct gb_sample_table *table, uint64_t hash)
{
    struct sample_entry *entry = find(table, hash);
    if (entry == NULL || LOAD(entry->zone) != 0 || LOAD(entry->absence) != GB_ABSENCE_UNKNOWN) {
        return NULL;
    }
    if (LOAD(entry->time_ms) < LOAD(table->now_ms)) {
        STORE(entry->time_ms, LOAD(table->now_ms));
    }
    return entry;
}

/* Returns the zone of a present key without an entry. Its last use was before those of all
 * entries. */
static enum gb_zone zone_of_unknown(const struct gb_sample_table *table)
{
    enum gb_zone zone = GB_ZONE_FOURFOLD;
    while (zone > 0 && table->zones[zone].keys == 0) {
        zone--;
    }
    return zone;
}

enum use_kind { USE_PUT, USE_GET, USE_OTHER_READ };

static void use(struct gb_key_sample *sample, uint64_t hash, uint64_t bytes, enum use_kind kind)
{
    struct gb_sample_table *table = sample->table;
    int64_t now_ms = gb_store_now_ms(table->store);
    (void)pthread_mutex_lock(&table->lock);
    struct sample_entry *entry = find(table, hash);
    /* A hit of an absent key has raced with the departure, and must not undo it. */
    bool is_late = kind != USE_PUT && entry != NULL && LOAD(entry->absence) != GB_ABSENCE_UNKNOWN;
    if (entry == NULL) {
        entry = insert(sample, hash, zone_of_unknown(table));
    }
    if (entry != NULL && !is_late) {
        table->result.counts.hits[LOAD(entry->zone)] += kind == USE_GET ? table->result.weight : 0;
        STORE(entry->absence, GB_ABSENCE_UNKNOWN);
        STORE(entry->time_ms, now_ms);
        move(sample, entry, 0, (float)bytes);
    }
    (void)pthread_mutex_unlock(&table->lock);
}

void gb_key_sample_hit(struct gb_key_sample *sample, uint64_t hash, const struct gb_item *item,
                       bool is_get)
{
    int32_t left = LOAD(sample->table->hits_left) - 1;
    STORE(sample->table->hits_left, left);
    if (left <= 0) {
        STORE(sample->hit_limit, 0);
    }
    if (use_in_place(sample->table, hash) == NULL) {
        use(sample, hash, gb_item_key_len(item) + gb_item_size(item),
            is_get ? USE_GET : USE_OTHER_READ);
    }
}

/* An overwrite with a similar size is not worth the lock. */
void gb_key_sample_put(struct gb_key_sample *sample, uint64_t hash, uint64_t bytes)
{
    struct sample_entry *entry = use_in_place(sample->table, hash);
    float old_bytes = entry != NULL ? LOAD(entry->bytes) : 0;
    if ((float)bytes > 2 * old_bytes || 2 * (float)bytes < old_bytes) {
        use(sample, hash, bytes, USE_PUT);
        resume_hits(sample);
    }
}

static bool is_eviction(enum gb_absence absence)
{
    return absence >= GB_ABSENCE_DISK && absence <= GB_ABSENCE_ADMISSION;
}

/* Records that an evicted key would have left a cache of any size by now. */
static void supersede_eviction(struct gb_key_sample *sample, struct sample_entry *entry,
                               enum gb_absence cause)
{
    if (entry != NULL && LOAD(entry->zone) != GB_ZONES && is_eviction(LOAD(entry->absence))) {
        STORE(entry->absence, (uint8_t)cause);
        move(sample, entry, GB_ZONE_BEYOND, 0);
    }
}

void gb_key_sample_miss(struct gb_key_sample *sample, uint64_t hash, enum gb_absence cause)
{
    struct gb_sample_table *table = sample->table;
    if (cause == GB_ABSENCE_UNKNOWN && find(table, hash) == NULL) {
        return;
    }
    int64_t now_ms = gb_store_expiry_now_ms(table->store);
    (void)pthread_mutex_lock(&table->lock);
    struct sample_entry *entry = find(table, hash);
    if (cause == GB_ABSENCE_UNKNOWN && entry != NULL) {
        if (gb_expired(LOAD(entry->time_ms), now_ms)) {
            supersede_eviction(sample, entry, GB_ABSENCE_EXPIRED);
        }
        cause = LOAD(entry->absence);
        if (cause == GB_ABSENCE_DISK || cause == GB_ABSENCE_MEMORY) {
            table->result.counts.evicted[LOAD(entry->zone)] += table->result.weight;
        }
    }
    table->result.counts.misses[cause] += table->result.weight;
    (void)pthread_mutex_unlock(&table->lock);
}

/* ---- departures ------------------------------------------------------------------------------ */

static void count_age(struct gb_sample_table *table, int64_t age_ms)
{
    if (table->ages < AGES_MAX) {
        table->ages++;
    }
    double *mean = &table->result.eviction_age_ms;
    *mean += ((age_ms > 0 ? (double)age_ms : 0) - *mean) / table->ages;
}

void gb_key_sample_leave(struct gb_key_sample *sample, uint64_t hash,
                         const struct gb_departure *departure)
{
    if (!gb_key_sample_has(sample, hash)) {
        return;
    }
    struct gb_sample_table *table = sample->table;
    bool evicted = is_eviction(departure->cause);
    int64_t now_ms = evicted ? gb_store_now_ms(table->store) : 0;
    (void)pthread_mutex_lock(&table->lock);
    struct sample_entry *entry = find(table, hash);
    if (entry == NULL) {
        entry = insert(sample, hash, GB_ZONE_BEYOND);
        if (entry != NULL && evicted) {
            move(sample, entry, GB_ZONE_TWICE, (float)departure->bytes);
        }
    } else if (!evicted) {
        move(sample, entry, GB_ZONE_BEYOND, 0);
    } else if (LOAD(entry->absence) == GB_ABSENCE_UNKNOWN) {
        count_age(table, now_ms - LOAD(entry->time_ms));
    }
    if (entry != NULL) {
        STORE(entry->absence, (uint8_t)departure->cause);
        STORE(entry->time_ms, departure->expires_ms);
    }
    (void)pthread_mutex_unlock(&table->lock);
}

void gb_key_sample_refuse(struct gb_key_sample *sample, uint64_t hash)
{
    if (gb_key_sample_has(sample, hash)) {
        /* A present key keeps its old value. */
        struct sample_entry *entry = find(sample->table, hash);
        if (entry == NULL || LOAD(entry->absence) != GB_ABSENCE_UNKNOWN) {
            gb_key_sample_leave(sample, hash,
                                &(struct gb_departure){.cause = GB_ABSENCE_ADMISSION});
        }
    }
}

void gb_key_sample_delete_absent(struct gb_key_sample *sample, uint64_t hash)
{
    struct gb_sample_table *table = sample->table;
    if (gb_key_sample_has(sample, hash) && find(table, hash) != NULL) {
        (void)pthread_mutex_lock(&table->lock);
        struct sample_entry *entry = find(table, hash);
        /* Callers delete a key whose put was refused, so that no older value stays. */
        if (entry != NULL && LOAD(entry->absence) != GB_ABSENCE_ADMISSION) {
            supersede_eviction(sample, entry, GB_ABSENCE_DELETED);
        }
        (void)pthread_mutex_unlock(&table->lock);
    }
}

void gb_key_sample_clear(struct gb_key_sample *sample)
{
    struct gb_sample_table *table = sample->table;
    if (table != NULL) {
        (void)pthread_mutex_lock(&table->lock);
        for (uint32_t i = 0; i < table->capacity; i++) {
            struct sample_entry *entry = &table->entries[GB_ZONES + i];
            if (LOAD(entry->zone) != GB_ZONES && LOAD(entry->absence) == GB_ABSENCE_UNKNOWN) {
                STORE(entry->absence, (uint8_t)GB_ABSENCE_DELETED);
                move(sample, entry, GB_ZONE_BEYOND, 0);
            }
            supersede_eviction(sample, entry, GB_ABSENCE_DELETED);
        }
        (void)pthread_mutex_unlock(&table->lock);
    }
}

/* ---- results --------------------------------------------------------------------------------- */

struct gb_sample_result gb_key_sample_update(struct gb_key_sample *sample,
                                             const struct gb_zone_limits *limits)
{
    struct gb_sample_table *table = sample->table;
    STORE(table->now_ms, gb_store_now_ms(table->store));
    (void)pthread_mutex_lock(&table->lock);
    table->limits = *limits;
    resume_hits(sample);
    const struct gb_sample_result result = table->result;
    table->result.counts = (struct gb_sample_counts){.misses = {}};
    (void)pthread_mutex_unlock(&table->lock);
    return result;
}

bool gb_key_sample_restart_if_sparse(struct gb_key_sample *sample)
{
    struct gb_sample_table *table = sample->table;
    (void)pthread_mutex_lock(&table->lock);
    bool sparse = table->result.weight > 2 && !objects_exceed(table, SPARSE_SHARE);
    if (sparse) {
        forget_from(table, 0);
        set_limit(sample, UINT64_MAX);
    }
    (void)pthread_mutex_unlock(&table->lock);
    return sparse;
}
