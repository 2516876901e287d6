/* Fills and reads a storage engine for the null server: see net_engine.h. */
#include "bench/net/net_engine.h"

#include "base/bits.h"
#include "base/explain.h"
#include "bench/net/net.h"

#include <errno.h>

/* The memory that the study gives an engine at scale 1. The engine's scale, which sizes its
 * memtables, is its memory relative to this. */
static const double study_memory_bytes = 5220.0 * GB_MIB;

/* The object being stored; the argument of prepare_value. */
struct put_context {
    struct gb_payload_window *window;
    uint64_t object;
    uint64_t size;
};

static const void *prepare_value(void *arg, uint64_t offset, size_t len)
{
    struct put_context *put_context = arg;
    return gb_payload_window_prepare(put_context->window, put_context->object, put_context->size,
                                     offset, len);
}

static struct gb_engine_key key_of(const struct gb_net_set *set, uint64_t object,
                                   char text[GB_CORPUS_KEY_MAX])
{
    size_t len = gb_corpus_key(&set->corpus, object, text);
    return (struct gb_engine_key){.data = text, .len = len, .number = object};
}

static int put_all(struct gb_net_engine *engine, const struct gb_net_set *set,
                   struct gb_payload_window *window)
{
    /* Each value is put in one piece, so it must fit in the pool. */
    int rc = set->corpus.max_bytes > set->payload.pool_bytes ? -EFBIG : 0;
    for (uint64_t object = 0; object < set->corpus.count && rc >= 0; object++) {
        char text[GB_CORPUS_KEY_MAX];
        struct gb_engine_key key = key_of(set, object, text);
        struct put_context put_context = {window, object, set->corpus.sizes[object]};
        struct gb_engine_value value = {
            .size = put_context.size, .window = prepare_value, .arg = &put_context};
        rc = engine->ops->put(engine->engine, 0, &key, &value);
    }
    return rc;
}

static int fill_engine(struct gb_net_engine *engine, const struct gb_net_set *set,
                       struct goblin_error *error)
{
    struct gb_payload_window window;
    int rc = gb_payload_window_open(&window, &set->payload);
    if (rc == 0) {
        rc = put_all(engine, set, &window);
        gb_payload_window_close(&window);
    }
    if (rc < 0) {
        gb_explain_set(error, "%s: put: %s", engine->ops->name, goblin_strerror(rc));
        return rc;
    }
    return engine->ops->barrier(engine->engine, error);
}

int gb_net_engine_open(struct gb_net_engine *engine, const struct gb_net_null *null,
                       const char *dir, struct goblin_error *error)
{
    const struct gb_engine_ops *ops = null->engine;
    const struct gb_net_set *set = null->set;
    const struct gb_engine_config config = {
        .dir = dir,
        .rocksdb_lib = null->rocksdb_lib,
        .memory_bytes = null->memory_bytes,
        .objects = set->corpus.count,
        .bytes = set->corpus.total_bytes,
        .scale = (double)null->memory_bytes / study_memory_bytes,
        .workers = 1,
    };
    *engine = (struct gb_net_engine){.ops = ops};
    int rc = ops->open(&engine->engine, &config, GB_ENGINE_POPULATE, error);
    if (rc < 0) {
        engine->engine = NULL;
        return rc;
    }
    rc = fill_engine(engine, set, error);
    gb_net_engine_close(engine);
    if (rc >= 0) {
        rc = ops->open(&engine->engine, &config, GB_ENGINE_REPLAY, error);
    }
    if (rc >= 0 && ops->warm) {
        rc = ops->warm(engine->engine);
    }
    if (rc < 0) {
        gb_net_engine_close(engine);
    }
    return rc < 0 ? rc : 0;
}

void gb_net_engine_close(struct gb_net_engine *engine)
{
    if (engine->engine) {
        (void)engine->ops->close(engine->engine);
        engine->engine = NULL;
    }
}

int gb_net_engine_get(struct gb_net_engine *engine, const struct gb_net_set *set, uint64_t object,
                      gb_engine_chunk_fn chunk, void *arg)
{
    char text[GB_CORPUS_KEY_MAX];
    struct gb_engine_key key = key_of(set, object, text);
    const struct gb_engine_get get = {.key = &key, .chunk = chunk, .arg = arg};
    int rc = engine->ops->get(engine->engine, &get);
    if (rc < 0) {
        return rc;
    }
    return rc == GB_ENGINE_MISS ? -ENOENT : 0;
}
