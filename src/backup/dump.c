/*
 * Produces the pages of a single store's backup. See dump.h.
 *
 * Problem: The store keeps changing during the backup, and a value may be far larger than the
 * memory that a backup may use.
 *
 * Method: Fetch the keys a few at a time. Read the small objects among them in groups, and each
 * becomes a PUT. Read every other object with one streaming request that stays active across pages;
 * a value longer than a page becomes PIECEs. Holding the request's chunks pauses it while a page's
 * worth of bytes is buffered. A failed object is read again from its start, and is left out after
 * ATTEMPTS failures of one version. A value with parts is read as one object (joined.h).
 *
 * Invariants: The effect that completes a value is written only after its request has succeeded, so
 * a restore never commits a partly read value. The totals in the last page count exactly the
 * complete values in the stream.
 */
#include "backup/dump.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/reader.h>
#include <goblin/stats.h>

#include "backup/joined.h"
#include "base/assert.h"
#include "base/bits.h"
#include "base/clear_note.h"
#include "base/clock.h"
#include "base/rng.h"

#define AHEAD         4u /* chunks of a large object that are read ahead at first */
#define HOLDS_MAX     (2 * GOBLIN_AHEAD_MAX)
#define SMALL_BYTES   (8 * GB_KIB)
#define SMALL_AT_ONCE 16u
#define KEYS_AT_ONCE  64u
#define ATTEMPTS      3u /* to read one version of an object */

/* The streaming read of one object. */
struct dump_reading {
    struct goblin_request request;
    struct goblin_info info; /* valid once `started` */
    uint64_t offset;         /* of dump->value within the whole value */
    uint64_t request_offset; /* at which the request's object begins */
    int result;
    bool active;  /* the object is neither completely in the pages nor given up */
    bool started; /* the first chunk has arrived */
    bool done;    /* the request has finished, with `result` */
};

/* A small object that is read in a group with others. */
struct dump_small_object {
    struct goblin_info info;
    struct gb_outbuf bytes; /* metadata, then value */
};

struct gb_dump {
    struct goblin *store;
    struct goblin_reader *reader;
    size_t page_bytes;
    struct gb_backup_page page; /* fields of the next page; its totals are an estimate */
    struct gb_totals written;   /* of the complete values in the pages so far */
    uint64_t left_bad; /* how much of the store's counter of this name is in page.unreadable */

    /* The iteration over the store, and the keys that it returned last. */
    uint64_t cursor;
    bool has_last_keys;
    struct gb_outbuf small_keys;
    struct gb_inbuf small_waiting; /* the unread part of `small_keys` */
    struct dump_small_object small[SMALL_AT_ONCE];
    struct gb_outbuf keys;   /* of the objects that are read singly */
    struct gb_inbuf waiting; /* the unread part of `keys` */

    struct dump_reading reading;
    struct gb_joined joined;
    unsigned failures; /* consecutive failed reads of `failed_version` of the current object */
    uint64_t failed_version;
    uint64_t holds[HOLDS_MAX]; /* chunks that are held to pause the request */
    unsigned hold_count;
    /* The current object's metadata, and the bytes of its value that are not yet in a page. */
    struct gb_outbuf meta;
    struct gb_outbuf value;
    /* The effects of the current page, and the encoded page. */
    struct gb_outbuf effects;
    struct gb_outbuf bytes;
};

/* Returns how many objects the store has dropped because they could not be read. */
static uint64_t count_bad(struct goblin *store)
{
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    return stats.left_bad;
}

uint64_t gb_dump_count_losses(const struct goblin_stats *stats)
{
    return stats->left_drive + stats->left_bad + stats->damage_at_open + stats->restore_unfinished;
}

static int add_to_estimate(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    gb_effect_update_totals(arg, key, NULL, info);
    return 0;
}

int gb_dump_create(struct gb_dump **out, struct goblin *store, size_t page_bytes)
{
    struct gb_dump *dump = calloc(1, sizeof(*dump));
    if (dump == NULL) {
        return -ENOMEM;
    }
    dump->store = store;
    dump->page_bytes = page_bytes;
    struct goblin_stats stats;
    goblin_stats(store, &stats);
    dump->left_bad = stats.left_bad;
    dump->page = (struct gb_backup_page){.id = gb_rng_mix(gb_clock_ns()) | 1,
                                         .from_store = true,
                                         .unreadable = gb_dump_count_losses(&stats)};
    /* If the store's memory is short, try again with fewer read buffers. */
    int rc = -ENOMEM;
    for (unsigned buffers = page_bytes < GB_MIB ? AHEAD : SMALL_AT_ONCE;
         rc == -ENOMEM && buffers > 0; buffers /= 2) {
        const struct goblin_reader_options options = {
            .buffers = buffers, .requests = SMALL_AT_ONCE / (buffers > 1 ? 1 : 2)};
        rc = goblin_reader_create(&dump->reader, store, &options);
    }
    uint64_t cursor = 0;
    if (rc >= 0) {
        rc = goblin_iterate(store, &cursor, 0, add_to_estimate, &dump->page.state.totals);
    }
    if (rc < 0) {
        gb_dump_destroy(dump);
        return rc;
    }
    *out = dump;
    return 0;
}

static void release_holds(struct gb_dump *dump)
{
    while (dump->hold_count > 0) {
        goblin_release(dump->reader, dump->holds[--dump->hold_count]);
    }
}

void gb_dump_destroy(struct gb_dump *dump)
{
    if (dump == NULL) {
        return;
    }
    if (dump->reading.active && !dump->reading.done) {
        goblin_cancel(dump->reader, &dump->reading.request);
    }
    release_holds(dump);
    gb_joined_close(&dump->joined, dump->reader);
    goblin_reader_destroy(dump->reader);
    for (unsigned i = 0; i < SMALL_AT_ONCE; i++) {
        gb_codec_free(&dump->small[i].bytes);
    }
    gb_codec_free(&dump->small_keys);
    gb_codec_free(&dump->keys);
    gb_codec_free(&dump->meta);
    gb_codec_free(&dump->value);
    gb_codec_free(&dump->effects);
    gb_codec_free(&dump->bytes);
    free(dump);
}

/* ---- one object ---------------------------------------------------------------------------- */

/* Copies a chunk into the value buffer. Once a page's worth is buffered, it also holds the chunk,
 * only to keep the request from running ahead of the pages. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_dump *dump = arg;
    GB_DEV_ASSERT(!dump->reading.done);
    GB_DEV_ASSERT(chunk->len == 0 || dump->reading.request_offset + chunk->offset ==
                                         dump->reading.offset + dump->value.len);
    if (!dump->reading.started) {
        dump->reading.started = true;
        dump->reading.info = dump->joined.count > 0 ? dump->joined.info : *chunk->info;
        gb_codec_put_raw(&dump->meta, chunk->meta);
    }
    gb_codec_put_raw(&dump->value, (struct goblin_slice){chunk->data, chunk->len});
    if (dump->value.failed || dump->meta.failed) {
        return GOBLIN_CHUNK_STOP;
    }
    if (chunk->resident || chunk->last || dump->value.len < dump->page_bytes ||
        dump->hold_count == HOLDS_MAX) {
        return GOBLIN_CHUNK_DONE;
    }
    dump->holds[dump->hold_count++] = chunk->hold;
    return GOBLIN_CHUNK_HOLD;
}

static void on_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_dump *dump = arg;
    (void)info;
    GB_DEV_ASSERT(!dump->reading.done);
    dump->reading.done = true;
    /* on_chunk stops a request only when an allocation fails. */
    dump->reading.result = result == GOBLIN_ECANCELED ? -ENOMEM : result;
}

/* Starts the request for the object, or for its next part. */
static int submit_request(struct gb_dump *dump)
{
    struct dump_reading *reading = &dump->reading;
    release_holds(dump);
    reading->request_offset = reading->offset + dump->value.len;
    reading->done = false;
    int rc;
    if (dump->joined.count > 0) {
        rc = gb_joined_submit(&dump->joined, dump->reader, &reading->request);
    } else {
        rc = goblin_submit(dump->reader, &reading->request);
    }
    reading->active = rc >= 0;
    return rc;
}

static int begin_object(struct gb_dump *dump, struct goblin_slice key)
{
    GB_DEV_ASSERT(!dump->reading.active);
    dump->meta.len = 0;
    dump->value.len = 0;
    dump->reading = (struct dump_reading){
        .request = {.key = key,
                    .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET | GOBLIN_GET_ADAPTIVE,
                    .ahead = AHEAD,
                    .on_chunk = on_chunk,
                    .on_done = on_done,
                    .arg = dump}};
    int rc = gb_joined_open(&dump->joined, dump->store, dump->reader, key);
    if (rc < 0 || gb_joined_is_broken(&dump->joined)) {
        return rc;
    }
    return submit_request(dump);
}

/* Handles a read that ended in a miss or in corruption: the object was deleted, was replaced and
 * its space reused, or is damaged. Reads it again if it still exists, up to ATTEMPTS times for one
 * version. Counts it as unreadable if it is given up. */
static int retry_object(struct gb_dump *dump)
{
    GB_DEV_ASSERT(dump->reading.done && dump->failures < ATTEMPTS);
    const struct goblin_slice key = dump->reading.request.key;
    struct goblin_info info;
    dump->reading.active = false;
    if (goblin_stat(dump->store, key, &info) != GOBLIN_OK) {
        /* The key is gone. That is a loss only if the store has dropped an unreadable object. */
        if (count_bad(dump->store) > dump->left_bad) {
            dump->page.unreadable++;
            dump->left_bad++;
        }
        return 0;
    }
    if (dump->joined.submitted > 0) {
        info.version = dump->joined.objects[dump->joined.submitted - 1].version; /* which failed */
    }
    dump->failures = info.version == dump->failed_version ? dump->failures + 1 : 1;
    dump->failed_version = info.version;
    if (dump->failures == ATTEMPTS) {
        dump->page.unreadable++;
        return 0;
    }
    return begin_object(dump, key);
}

/* Appends an effect to the page, and counts its object if the effect completes the value. */
static void append_effect(struct gb_dump *dump, const struct gb_effect *effect)
{
    gb_effect_encode(&dump->effects, effect);
    if (gb_effect_ends_value(effect)) {
        gb_effect_update_totals(&dump->written, effect->key, NULL, &effect->info);
        dump->page.state.version = gb_max(dump->page.state.version, effect->info.version);
    }
}

/* Moves up to a page's worth of the buffered value into the page, as a PUT if that is the whole
 * value and otherwise as a PIECE. */
static void flush_value(struct gb_dump *dump)
{
    struct dump_reading *reading = &dump->reading;
    GB_DEV_ASSERT(reading->started && reading->offset + dump->value.len <= reading->info.size);
    size_t len = gb_min(dump->value.len, dump->page_bytes);
    const struct gb_effect effect = {
        .kind = len == reading->info.size ? GB_EFFECT_PUT : GB_EFFECT_PIECE,
        .key = reading->request.key,
        .meta = gb_codec_slice(&dump->meta),
        .value = {dump->value.data, len},
        .info = reading->info,
        .offset = reading->offset,
    };
    GB_DEV_ASSERT(!gb_effect_ends_value(&effect) ||
                  (reading->done && reading->result == GOBLIN_OK));
    append_effect(dump, &effect);
    reading->offset += len;
    dump->value.len -= len;
    if (dump->value.len > 0) {
        memmove(dump->value.data, dump->value.data + len, dump->value.len);
    }
    reading->active = !gb_effect_ends_value(&effect);
}

/* Waits for more of the current object, and adds its next effect to the page. */
static int continue_object(struct gb_dump *dump)
{
    struct dump_reading *reading = &dump->reading;
    /* Wait for a page's worth of bytes. Before the last bytes, also wait for the result. */
    while (!reading->done && (dump->value.len < dump->page_bytes ||
                              reading->offset + dump->value.len == reading->info.size)) {
        release_holds(dump);
        int rc = goblin_poll(dump->reader, -1);
        if (rc < 0) {
            return rc;
        }
    }
    if (reading->done && reading->result != GOBLIN_OK) {
        bool is_object_error = reading->result == GOBLIN_MISS || reading->result == GOBLIN_ECORRUPT;
        if (is_object_error) {
            return retry_object(dump);
        }
        return reading->result;
    }
    if (reading->done && dump->value.len < dump->page_bytes && gb_joined_has_next(&dump->joined)) {
        return submit_request(dump);
    }
    if (reading->done && gb_parts_slots(reading->info.marks, reading->info.flags) != 0 &&
        reading->info.version != dump->joined.info.version) {
        return retry_object(dump); /* it has got its parts since gb_joined_open */
    }
    flush_value(dump);
    return 0;
}

/* ---- small objects ------------------------------------------------------------------------- */

static int on_small_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct dump_small_object *small = arg;
    if (small->bytes.len == 0) {
        small->info = *chunk->info;
        gb_codec_put_raw(&small->bytes, chunk->meta);
    }
    gb_codec_put_raw(&small->bytes, (struct goblin_slice){chunk->data, chunk->len});
    return GOBLIN_CHUNK_DONE;
}

/* Reads the next group of small objects and adds them to the page. An object that fails, or has
 * grown since its key was fetched, joins those that are read singly. */
static int read_small_objects(struct gb_dump *dump)
{
    GB_DEV_ASSERT(!dump->reading.active);
    struct goblin_request requests[SMALL_AT_ONCE];
    int results[SMALL_AT_ONCE];
    size_t count = 0;
    for (; count < SMALL_AT_ONCE && dump->small_waiting.left > 0; count++) {
        gb_codec_reset(&dump->small[count].bytes);
        (void)gb_codec_extend(&dump->small[count].bytes, 0);
        requests[count] = (struct goblin_request){.key = gb_codec_get_sized(&dump->small_waiting),
                                                  .length = SMALL_BYTES,
                                                  .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
                                                  .on_chunk = on_small_chunk,
                                                  .arg = &dump->small[count]};
    }
    release_holds(dump);
    int rc = goblin_get_many(dump->reader, requests, count, results);
    for (size_t i = 0; rc >= 0 && i < count; i++) {
        const struct dump_small_object *small = &dump->small[i];
        const struct goblin_info *info = &small->info;
        if (results[i] != GOBLIN_OK || small->bytes.failed || info->size > SMALL_BYTES ||
            gb_parts_slots(info->marks, info->flags) != 0) {
            gb_codec_put_sized(&dump->keys, requests[i].key);
            continue;
        }
        GB_DEV_ASSERT(small->bytes.len == info->meta_len + info->size);
        append_effect(dump,
                      &(struct gb_effect){.kind = GB_EFFECT_PUT,
                                          .key = requests[i].key,
                                          .meta = {small->bytes.data, info->meta_len},
                                          .value = {small->bytes.data + info->meta_len, info->size},
                                          .info = *info});
    }
    return rc;
}

/* ---- all objects --------------------------------------------------------------------------- */

/* Queues a key by the size of its object. Skips parts, and the server's note of a delayed clear
 * (base/clear_note.h). */
static int queue_key(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_dump *dump = arg;
    if (!gb_clear_note_matches(key.data, key.len, info->marks) &&
        !gb_parts_is_part(key, info->marks, info->flags)) {
        gb_codec_put_sized(info->size <= SMALL_BYTES ? &dump->small_keys : &dump->keys, key);
    }
    return 0;
}

static int fetch_keys(struct gb_dump *dump)
{
    /* The waiting keys and the active request point into the buffers that are reused here. */
    GB_DEV_ASSERT(dump->small_waiting.left == 0 && dump->waiting.left == 0 &&
                  !dump->reading.active);
    GB_DEV_ASSERT(!dump->has_last_keys);
    dump->keys.len = 0;
    dump->small_keys.len = 0;
    int rc = goblin_iterate(dump->store, &dump->cursor, KEYS_AT_ONCE, queue_key, dump);
    dump->has_last_keys = dump->cursor == 0;
    dump->small_waiting = gb_codec_reader(gb_codec_slice(&dump->small_keys));
    return rc;
}

/* Does the next piece of work. Of the keys that were fetched together, the small objects go first,
 * because reading them can add to `keys`. */
static int advance_dump(struct gb_dump *dump)
{
    if (dump->reading.active) {
        return continue_object(dump);
    }
    gb_joined_close(&dump->joined, dump->reader);
    if (dump->small_waiting.left == 0 && dump->waiting.left > 0) {
        dump->failures = 0;
        return begin_object(dump, gb_codec_get_sized(&dump->waiting));
    }
    int rc;
    if (dump->small_waiting.left > 0) {
        rc = read_small_objects(dump);
    } else {
        rc = fetch_keys(dump);
    }
    dump->waiting = gb_codec_reader(gb_codec_slice(&dump->keys));
    return dump->keys.failed || dump->small_keys.failed ? -ENOMEM : rc;
}

static bool has_ended(const struct gb_dump *dump)
{
    return dump->has_last_keys && dump->small_waiting.left == 0 && dump->waiting.left == 0 &&
           !dump->reading.active;
}

int gb_dump_next(struct gb_dump *dump, struct goblin_slice *bytes, struct gb_backup_page *page)
{
    int rc = 0;
    dump->effects.len = 0;
    while (rc >= 0 && !has_ended(dump) && dump->effects.len < dump->page_bytes) {
        rc = advance_dump(dump);
        rc = dump->effects.failed ? -ENOMEM : rc;
    }
    if (rc < 0) {
        return rc;
    }
    *page = dump->page;
    page->effects = gb_codec_slice(&dump->effects);
    page->next = !has_ended(dump);
    if (page->next == 0) {
        /* Count the objects that other readers found unreadable, and the store dropped, before the
         * backup reached their keys. */
        page->unreadable += count_bad(dump->store) - dump->left_bad;
        page->state.totals = dump->written;
    }
    dump->page.number++;
    dump->bytes.len = 0;
    gb_backup_encode(&dump->bytes, page);
    *bytes = gb_codec_slice(&dump->bytes);
    return dump->bytes.failed ? -ENOMEM : 0;
}
