/*
 * The Goblin key-value engine, which uses libgoblin's public API.
 *
 * A range is a scan of values on the thread's reader. A multi-get is one goblin_get_many with a
 * slot for each key. Its requests may complete in any order, but entries must be delivered in the
 * order of the keys, so a value that arrives early is copied into its slot. Each entry is delivered
 * as soon as all earlier ones have been.
 */
#include "base/explain.h"
#include "bench/engines/kv_engine.h"

#include <goblin/goblin.h>
#include <goblin/reader.h>
#include <goblin/scan.h>
#include <goblin/stats.h>

#include "base/bits.h"
#include "bench/engines/goblin_db.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SMALL_CHUNK_BYTES = 16 << 10,
    BUFFERS = 32,      /* read buffers per session; fewer if memory is short */
    RECORD_BYTES = 64, /* approximate overhead of a record, in addition to key and value */
    SPARE_BYTES = 64 << 20,
    /* With fewer threads than this, use one lane per thread, so that neighbouring keys are stored
     * closer together. */
    LANES_DEFAULT = 4,
};

struct goblin_kv {
    struct goblin *store;
    size_t key_bytes;
    size_t value_bytes;
};

struct kv_goblin_session;

/* One key of a get or multi-get, with space for its value. */
struct kv_goblin_slot {
    struct kv_goblin_session *session;
    unsigned char *key; /* key_bytes long */
    unsigned char *value;
    size_t value_len;
    int result; /* GOBLIN_OK, GOBLIN_MISS or a negative error */
    bool is_done;
    bool is_delivered; /* on_chunk has already passed the value to the callback */
};

/* A reader and the state of its current operation. Used by one thread. */
struct kv_goblin_session {
    struct goblin_kv *goblin;
    struct goblin_reader *reader;
    unsigned char *bytes; /* storage for the keys and values of the slots */
    gb_kv_entry_fn entry;
    void *arg;
    /* Number of slots in use by the current operation. */
    unsigned submitted;
    unsigned next; /* first slot not yet delivered */
    unsigned found;
    /* The operation's error; 0: none. */
    int error;
    struct kv_goblin_slot slots[GB_KV_BATCH_MAX];
    struct goblin_request requests[GB_KV_BATCH_MAX]; /* one for each slot */
};

static int kv_close(void *engine)
{
    struct goblin_kv *goblin = engine;
    int rc = gb_goblin_db_close(goblin->store);
    free(goblin);
    return rc;
}

/* Opens the store with the engine's own `options`, and those that follow from `config`. */
static int open_store(void **engine, const struct gb_kv_config *config,
                      struct goblin_options options, struct goblin_error *error)
{
    struct goblin_kv *goblin = calloc(1, sizeof(*goblin));
    if (!goblin) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    options.create = config->create;
    if (config->create) {
        uint64_t record = config->key_bytes + config->value_bytes + RECORD_BYTES;
        options.size_bytes =
            SPARE_BYTES + (uint64_t)((double)(config->keys_most * record) * config->size_factor);
    }
    options.lanes = config->create && config->threads < LANES_DEFAULT ? config->threads : 0;
    options.mode = GOBLIN_MODE_STORE;
    options.memory_bytes = config->memory_bytes;
    options.ordered = GOBLIN_ORDERED_ALWAYS;
    options.caching = config->direct ? GOBLIN_CACHING_DIRECT : GOBLIN_CACHING_BUFFERED;
    if (config->value_bytes <= SMALL_CHUNK_BYTES / 2) {
        /* Smaller buffers, so that many small reads can have one each. */
        options.chunk_bytes = SMALL_CHUNK_BYTES;
        options.first_chunk_bytes = SMALL_CHUNK_BYTES;
    }
    goblin->key_bytes = config->key_bytes;
    goblin->value_bytes = config->value_bytes;
    int rc = gb_goblin_db_open(&goblin->store, config->dir, &options, error);
    if (rc < 0) {
        kv_close(goblin);
        return rc;
    }
    gb_goblin_db_warm(goblin->store);
    *engine = goblin;
    return 0;
}

static int kv_open_hashed(void **engine, const struct gb_kv_config *config,
                          struct goblin_error *error)
{
    const struct goblin_options options = {.index = GOBLIN_INDEX_HASHED};
    return open_store(engine, config, options, error);
}

static int kv_open_unsafe(void **engine, const struct gb_kv_config *config,
                          struct goblin_error *error)
{
    /* RocksDB has no log while it is loading, and has one in all other steps. */
    const struct goblin_options options = {.index = GOBLIN_INDEX_HASHED,
                                           .lose_writes_on_kill = config->loading};
    return open_store(engine, config, options, error);
}

static int kv_open_packed(void **engine, const struct gb_kv_config *config,
                          struct goblin_error *error)
{
    const struct goblin_options options = {.index = GOBLIN_INDEX_PACKED};
    return open_store(engine, config, options, error);
}

static void kv_detach(void *arg)
{
    struct kv_goblin_session *session = arg;
    goblin_reader_destroy(session->reader);
    free(session->bytes);
    free(session);
}

static int kv_attach(void *engine, void **out)
{
    struct goblin_kv *goblin = engine;
    size_t slot_bytes = goblin->key_bytes + goblin->value_bytes;
    struct goblin_reader_options options = {.buffers = BUFFERS, .requests = GB_KV_BATCH_MAX};
    struct kv_goblin_session *session = calloc(1, sizeof(*session));
    if (!session) {
        return -ENOMEM;
    }
    session->goblin = goblin;
    session->bytes = malloc(slot_bytes * GB_KV_BATCH_MAX);
    int rc = -ENOMEM;
    /* Halve the number of buffers until the reader fits in the memory budget. */
    for (; session->bytes && rc == -ENOMEM && options.buffers > 0; options.buffers /= 2) {
        rc = goblin_reader_create(&session->reader, goblin->store, &options);
    }
    if (rc < 0) {
        kv_detach(session);
        return rc;
    }
    for (unsigned i = 0; i < GB_KV_BATCH_MAX; i++) {
        session->slots[i].session = session;
        session->slots[i].key = session->bytes + i * slot_bytes;
        session->slots[i].value = session->slots[i].key + goblin->key_bytes;
    }
    *out = session;
    return 0;
}

static int kv_put(void *engine, struct gb_kv_bytes key, struct gb_kv_bytes value)
{
    struct goblin_kv *goblin = engine;
    int rc = goblin_put(goblin->store, (struct goblin_slice){key.data, key.len},
                        (struct goblin_slice){value.data, value.len}, NULL, NULL);
    if (rc < 0) {
        fprintf(stderr, "goblin: put: %s\n", goblin_strerror(rc));
    }
    return rc < 0 ? rc : 0;
}

/* ---- reading ------------------------------------------------------------------------------- */

/* Delivers finished slots in order, stopping at the first unfinished one. Counts the hits and
 * records the first error. */
static void deliver_finished(struct kv_goblin_session *session)
{
    while (session->next < session->submitted && session->slots[session->next].is_done) {
        struct kv_goblin_slot *slot = &session->slots[session->next++];
        if (slot->result == GOBLIN_OK && !slot->is_delivered) {
            session->entry(session->arg,
                           (struct gb_kv_bytes){slot->key, session->goblin->key_bytes},
                           (struct gb_kv_bytes){slot->value, slot->value_len});
        }
        if (slot->result == GOBLIN_OK) {
            session->found++;
        }
        if (slot->result < 0 && session->error == 0) {
            session->error = slot->result;
        }
    }
}

/* Receives a chunk of a slot's value. A complete value for the next slot in order goes straight to
 * the callback, without a copy. Any other chunk is copied into the slot. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct kv_goblin_slot *slot = arg;
    struct kv_goblin_session *session = slot->session;
    if (slot == &session->slots[session->next] && chunk->offset == 0 && chunk->last) {
        session->entry(session->arg, (struct gb_kv_bytes){slot->key, session->goblin->key_bytes},
                       (struct gb_kv_bytes){chunk->data, chunk->len});
        slot->is_delivered = true;
        return GOBLIN_CHUNK_DONE;
    }
    if (chunk->offset + chunk->len > session->goblin->value_bytes) {
        session->error = -EBADMSG; /* longer than any value that the benchmark puts */
        return GOBLIN_CHUNK_STOP;
    }
    memcpy(slot->value + chunk->offset, chunk->data, chunk->len);
    slot->value_len = chunk->offset + chunk->len;
    return GOBLIN_CHUNK_DONE;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    struct kv_goblin_slot *slot = arg;
    (void)info;
    slot->result = result;
    slot->is_done = true;
    deliver_finished(slot->session);
}

static void begin_operation(struct kv_goblin_session *session, gb_kv_entry_fn entry, void *arg)
{
    session->entry = entry;
    session->arg = arg;
    session->submitted = 0;
    session->next = 0;
    session->found = 0;
    session->error = 0;
}

/* Sets up slot `number` and its request for `key`. Returns 0, or -EINVAL if there is no such slot
 * or the key has the wrong length. */
static int prepare_slot(struct kv_goblin_session *session, unsigned number, struct goblin_slice key)
{
    if (number == GB_KV_BATCH_MAX || key.len != session->goblin->key_bytes) {
        return -EINVAL;
    }
    struct kv_goblin_slot *slot = &session->slots[number];
    memcpy(slot->key, key.data, key.len);
    slot->is_done = false;
    slot->is_delivered = false;
    slot->value_len = 0;
    session->requests[number] = (struct goblin_request){
        .key = {slot->key, key.len}, .on_chunk = on_chunk, .on_done = on_done, .arg = slot};
    return 0;
}

static int submit_get(struct kv_goblin_session *session, struct goblin_slice key)
{
    int rc = prepare_slot(session, session->submitted, key);
    if (rc == 0) {
        rc = goblin_submit(session->reader, &session->requests[session->submitted]);
    }
    if (rc < 0) {
        return rc;
    }
    session->submitted++;
    /* The request may have finished inside goblin_submit, before its slot was counted. */
    deliver_finished(session);
    return 0;
}

/* Waits for all submitted requests, even if `rc`, the result of submitting them, is an error.
 * Returns the number of keys found, or a negative error. */
static int finish_operation(struct kv_goblin_session *session, int rc)
{
    while (session->next < session->submitted) {
        int polled = goblin_poll(session->reader, -1);
        if (polled < 0) {
            return polled;
        }
        deliver_finished(session);
    }
    rc = rc < 0 ? rc : session->error;
    if (rc < 0) {
        fprintf(stderr, "goblin: get: %s\n", goblin_strerror(rc));
    }
    return rc < 0 ? rc : (int)session->found;
}

static int kv_multiget(void *arg, const struct gb_kv_bytes *keys, unsigned count,
                       gb_kv_entry_fn entry, void *entry_arg)
{
    struct kv_goblin_session *session = arg;
    int results[GB_KV_BATCH_MAX];
    int rc = 0;
    begin_operation(session, entry, entry_arg);
    for (unsigned i = 0; i < count && rc == 0; i++) {
        rc = prepare_slot(session, i, (struct goblin_slice){keys[i].data, keys[i].len});
    }
    if (rc == 0) {
        session->submitted = count;
        rc = goblin_get_many(session->reader, session->requests, count, results);
    }
    if (rc < 0) {
        session->submitted = session->next; /* no request is pending */
    }
    return finish_operation(session, rc < 0 ? rc : 0);
}

static int kv_get(void *arg, struct gb_kv_bytes key, gb_kv_entry_fn entry, void *entry_arg)
{
    struct kv_goblin_session *session = arg;
    begin_operation(session, entry, entry_arg);
    return finish_operation(session, submit_get(session, (struct goblin_slice){key.data, key.len}));
}

/* Receives a chunk from a scan. A value that arrives in several chunks is assembled in slot 0. */
static int on_scan_chunk(void *arg, struct goblin_slice key, const struct goblin_chunk *chunk)
{
    struct kv_goblin_session *session = arg;
    struct kv_goblin_slot *slot = &session->slots[0];
    const void *value = chunk->data;
    size_t len = chunk->offset + chunk->len;
    if (chunk->len != chunk->info->size) {
        if (len > session->goblin->value_bytes) {
            return -EBADMSG; /* longer than any value that the benchmark puts */
        }
        memcpy(slot->value + chunk->offset, chunk->data, chunk->len);
        value = slot->value;
    }
    if (chunk->last) {
        session->entry(session->arg, (struct gb_kv_bytes){key.data, key.len},
                       (struct gb_kv_bytes){value, len});
        session->found++;
    }
    return 0;
}

static int kv_scan(void *arg, const struct gb_kv_engine_range *range, gb_kv_entry_fn entry,
                   void *entry_arg)
{
    struct kv_goblin_session *session = arg;
    unsigned char successor[GOBLIN_KEY_MAX];
    struct goblin_range keys = {.limit = range->count, .reverse = range->reverse};
    if (range->from.len >= sizeof(successor)) {
        return GOBLIN_EKEY;
    }
    if (range->reverse) {
        /* The upper bound is exclusive. To include `from`, use the smallest greater key, which is
         * `from` followed by a zero byte. */
        memcpy(successor, range->from.data, range->from.len);
        successor[range->from.len] = '\0';
        keys.to = (struct goblin_slice){successor, range->from.len + 1};
    } else {
        keys.from = (struct goblin_slice){range->from.data, range->from.len};
    }
    begin_operation(session, entry, entry_arg);
    int rc = goblin_scan_values(session->reader, &keys, 0, on_scan_chunk, session);
    if (rc < 0) {
        fprintf(stderr, "goblin: scan: %s\n", goblin_strerror(rc));
    }
    return rc < 0 ? rc : (int)session->found;
}

static int kv_settle(void *engine, uint64_t until_ns, struct goblin_error *error)
{
    struct goblin_kv *goblin = engine;
    (void)until_ns;
    int rc = goblin_sync(goblin->store);
    if (rc < 0) {
        gb_explain_set(error, "sync: %s", goblin_strerror(rc));
    }
    return rc < 0 ? rc : 0;
}

static void kv_version(void *engine, char *text, size_t text_len)
{
    (void)engine;
    snprintf(text, text_len, "%s", GOBLIN_VERSION);
}

#define GOBLIN_OPERATIONS                                                                          \
    .direct = true, .close = kv_close, .attach = kv_attach, .detach = kv_detach, .put = kv_put,    \
    .get = kv_get, .multiget = kv_multiget, .scan = kv_scan, .settle = kv_settle,                  \
    .version = kv_version

const struct gb_kv_ops gb_kv_goblin = {
    .name = "goblin",
    .describe = "libgoblin as a store: every key and header in RAM, values as far as they fit",
    .open = kv_open_hashed,
    GOBLIN_OPERATIONS,
};

const struct gb_kv_ops gb_kv_goblin_packed = {
    .name = "goblin-packed",
    .describe = "the same with the packed index, which needs less RAM for each key",
    .open = kv_open_packed,
    GOBLIN_OPERATIONS,
};

const struct gb_kv_ops gb_kv_goblin_unsafe = {
    .name = "goblin-unsafe",
    .describe = "goblin with lose_writes_on_kill in fillseq, where RocksDB has no log",
    .open = kv_open_unsafe,
    GOBLIN_OPERATIONS,
};
