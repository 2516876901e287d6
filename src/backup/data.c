/* Applies effects to a store, and reads its objects as effects. See data.h. */
#include "backup/data.h"

#include <errno.h>

#include "backup/restore.h"
#include "base/assert.h"

void gb_data_update_totals(struct gb_data *data, struct goblin_slice key,
                           const struct goblin_info *before, const struct goblin_info *after)
{
    gb_effect_update_totals(&data->totals, key, before, after);
    if (gb_restore_is_internal_key(key)) {
        gb_effect_update_totals(&data->internal, key, before, after);
    }
}

static int count_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    gb_data_update_totals(arg, key, NULL, info);
    return 0;
}

static int compute_totals(struct gb_data *data)
{
    uint64_t cursor = 0;
    int rc = goblin_iterate(data->store, &cursor, 0, count_object, data);
    return rc < 0 ? rc : 0;
}

int gb_data_init(struct gb_data *data, struct goblin *store)
{
    const struct goblin_reader_options options = {.buffers = 2, .requests = 2};
    *data = (struct gb_data){.store = store};
    int rc = goblin_reader_create(&data->reader, store, &options);
    if (rc < 0) {
        return rc;
    }
    return compute_totals(data);
}

void gb_data_abort(struct gb_data_partial *partial)
{
    goblin_writer_abort(partial->writer);
    partial->writer = NULL;
}

void gb_data_fini(struct gb_data *data)
{
    gb_data_abort(&data->parts);
    gb_data_abort(&data->pieces);
    goblin_reader_destroy(data->reader);
    gb_codec_free(&data->buffer);
    data->reader = NULL;
}

/* ---- applying ------------------------------------------------------------------------------ */

static int apply_put(struct gb_data *data, const struct gb_effect *effect)
{
    const struct goblin_put_options options = {
        .meta = effect->meta,
        .expires_ms = effect->info.expires_ms,
        .version = effect->info.version,
        .flags = effect->info.flags,
        .marks = effect->info.marks,
        .durability = GOBLIN_DURABILITY_NONE,
    };
    return goblin_put(data->store, effect->key, effect->value, &options, NULL);
}

static int apply_amend(struct gb_data *data, const struct gb_effect *effect)
{
    const struct goblin_amendment amendment = {
        .what = GOBLIN_AMEND_EXPIRES | GOBLIN_AMEND_FLAGS | GOBLIN_AMEND_VERSION,
        .flags = effect->info.flags,
        .expires_ms = effect->info.expires_ms,
        .version = effect->info.version,
        .marks_set = effect->info.marks,
        .marks_clear = GOBLIN_MARKS,
        .durability = GOBLIN_DURABILITY_NONE,
    };
    return goblin_amend(data->store, effect->key, &amendment, NULL);
}

static struct gb_data_partial *partial_for(struct gb_data *data, const struct gb_effect *effect)
{
    GB_DEV_ASSERT(gb_effect_is_partial(effect));
    return effect->kind == GB_EFFECT_PART ? &data->parts : &data->pieces;
}

/* Commits a long value, with the attributes of its last effect. */
static int commit_partial(struct gb_data_partial *partial, const struct goblin_info *info)
{
    GB_ASSERT(partial->len == partial->size);
    struct goblin_writer *writer = partial->writer;
    int rc = goblin_writer_amend(writer, info->version, info->expires_ms, info->flags, info->marks);
    if (rc < 0) {
        return rc;
    }
    partial->writer = NULL;
    return goblin_writer_commit(writer, NULL);
}

/* Makes an effect visible in the store and updates the totals. For a PART or PIECE, all bytes of
 * the value must have been written. */
static int apply_change(struct gb_data *data, const struct gb_effect *effect)
{
    GB_DEV_ASSERT(effect->kind != GB_EFFECT_ABORT);
    struct goblin_info before = {.version = 0};
    struct goblin_info after = effect->info;
    bool found = goblin_stat(data->store, effect->key, &before) == GOBLIN_OK;
    if (!found && effect->kind != GB_EFFECT_PUT && !gb_effect_is_partial(effect)) {
        return 0;
    }
    if (data->on_change != NULL) {
        data->on_change(data->arg, effect);
    }
    int rc = 0;
    if (effect->kind == GB_EFFECT_PUT) {
        rc = apply_put(data, effect);
    } else if (gb_effect_is_partial(effect)) {
        rc = commit_partial(partial_for(data, effect), &effect->info);
    } else if (effect->kind == GB_EFFECT_DELETE) {
        rc = goblin_delete(data->store, effect->key, NULL);
    } else {
        after.size = before.size;
        after.meta_len = before.meta_len;
        rc = apply_amend(data, effect);
    }
    if (rc < 0) {
        return rc;
    }
    gb_data_update_totals(data, effect->key, found ? &before : NULL,
                          effect->kind != GB_EFFECT_DELETE ? &after : NULL);
    return 0;
}

/* Appends a PART or PIECE to its value, and commits the value after its last bytes. Offset 0 begins
 * a new value. A value with a gap is discarded without an error; the totals then show that an
 * object is missing. */
static int apply_partial(struct gb_data *data, const struct gb_effect *effect)
{
    const struct goblin_put_options options = {.meta = effect->meta,
                                               .durability = GOBLIN_DURABILITY_NONE};
    struct gb_data_partial *partial = partial_for(data, effect);
    int rc = 0;
    if (effect->offset == 0) {
        gb_data_abort(partial);
        *partial = (struct gb_data_partial){.size = effect->info.size};
        rc = goblin_writer_begin(&partial->writer, data->store, effect->key, partial->size,
                                 &options);
    }
    if (partial->writer == NULL || partial->len != effect->offset ||
        partial->size != effect->info.size) {
        gb_data_abort(partial);
        return rc < 0 ? rc : 0;
    }
    partial->len += effect->value.len;
    rc = goblin_writer_write(partial->writer, effect->value.data, effect->value.len);
    if (rc < 0) {
        return rc;
    }
    if (gb_effect_ends_value(effect)) {
        return apply_change(data, effect);
    }
    return 0;
}

int gb_data_apply_one(struct gb_data *data, const struct gb_effect *effect)
{
    if (effect->kind == GB_EFFECT_ABORT) {
        gb_data_abort(&data->parts);
        return 0;
    }
    if (gb_effect_is_partial(effect)) {
        return apply_partial(data, effect);
    }
    return apply_change(data, effect);
}

int gb_data_apply(struct gb_data *data, struct gb_inbuf *effects)
{
    struct gb_effect effect;
    int rc = 0;
    while (rc == 0 && gb_effect_next(effects, &effect)) {
        rc = gb_data_apply_one(data, &effect);
    }
    return effects->failed ? GOBLIN_EFORMAT : rc;
}

int gb_data_clear(struct gb_data *data)
{
    gb_data_abort(&data->parts);
    gb_data_abort(&data->pieces);
    data->totals = data->internal = (struct gb_totals){.keys = 0};
    int rc = goblin_clear(data->store);
    return rc < 0 ? rc : 0;
}

/* ---- reading ------------------------------------------------------------------------------- */

struct data_reading {
    struct gb_outbuf *buffer;
    struct goblin_info info;
    bool started;
};

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct data_reading *reading = arg;
    if (!reading->started) {
        reading->started = true;
        reading->info = *chunk->info;
        gb_codec_put_raw(reading->buffer, chunk->meta);
    }
    gb_codec_put_raw(reading->buffer, (struct goblin_slice){chunk->data, chunk->len});
    return GOBLIN_CHUNK_DONE;
}

/* Reads an object's metadata and a range of its value into `buffer`, and describes them as a PUT.
 * `length` 0 reads to the end. */
static int read_range(struct goblin_reader *reader, struct gb_outbuf *buffer,
                      struct goblin_slice key, uint64_t offset, uint64_t length,
                      struct gb_effect *object)
{
    struct data_reading reading = {.buffer = buffer};
    struct goblin_request request = {
        .key = key,
        .offset = offset,
        .length = length,
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .on_chunk = on_chunk,
        .arg = &reading,
    };
    gb_codec_reset(buffer);
    /* Allocate the buffer, so that the slices of an empty object are not NULL. */
    (void)gb_codec_extend(buffer, 0);
    int rc = goblin_get(reader, &request);
    if (rc != GOBLIN_OK || buffer->failed) {
        return buffer->failed ? -ENOMEM : rc;
    }
    size_t meta_len = reading.info.meta_len;
    GB_DEV_ASSERT(reading.started && meta_len <= buffer->len);
    *object = (struct gb_effect){
        .kind = GB_EFFECT_PUT,
        .key = key,
        .meta = {buffer->data, meta_len},
        .value = {buffer->data + meta_len, buffer->len - meta_len},
        .info = reading.info,
    };
    return GOBLIN_OK;
}

int gb_data_read_into(struct goblin_reader *reader, struct gb_outbuf *buffer,
                      struct goblin_slice key, bool with_value, struct gb_effect *object)
{
    /* A range beyond the end of the value reads only the metadata. */
    return read_range(reader, buffer, key, with_value ? 0 : UINT64_MAX, 0, object);
}

int gb_data_read_piece(struct gb_data *data, struct goblin_slice key, uint64_t offset,
                       size_t max_bytes, struct gb_effect *piece)
{
    GB_DEV_ASSERT(max_bytes > 0);
    int rc = read_range(data->reader, &data->buffer, key, offset, max_bytes, piece);
    if (rc == GOBLIN_OK && offset > 0 && offset >= piece->info.size) {
        offset = 0;
        rc = read_range(data->reader, &data->buffer, key, offset, max_bytes, piece);
    }
    if (rc == GOBLIN_OK && piece->value.len < piece->info.size) {
        piece->kind = GB_EFFECT_PIECE;
        piece->offset = offset;
    }
    GB_DEV_ASSERT(rc != GOBLIN_OK || piece->value.len <= max_bytes);
    return rc;
}

int gb_data_read(struct gb_data *data, struct goblin_slice key, bool with_value,
                 struct gb_effect *object)
{
    return gb_data_read_into(data->reader, &data->buffer, key, with_value, object);
}
