/*
 * Produces the stream of a full copy or a backup, while writes continue.
 *
 * Problem: The stream must lead to the data of one moment, but the store has no snapshots, and the
 * node's thread must not wait for millions of reads.
 *
 * Method: A job reads the next objects of a walk over the live store. They are followed in the
 * stream by the effects of all entries that were applied since the job began. Effects are
 * idempotent, so they bring each object to the state of the last entry, whenever it was read. The
 * log therefore need only reach back one job, and nothing is pinned.
 *
 * Invariants: Every object in the stream is at least as new as the effects before it: none is taken
 * while a job runs. The pieces of a value belong to one put.
 */
#include "cluster/node/export.h"

#include <errno.h>

#include <xxhash.h>

#include "base/assert.h"
#include "cluster/node/slice.h"

/* Far more than are put while a chunk is on its way. */
#define REWRITTEN_BYTES_MAX 65536u
/* The journal's syncs queue behind a job's reads in the drive. So for GENTLE_JOBS jobs after a
 * write, only GENTLE_READS are in flight. */
#define GENTLE_JOBS         8u
#define GENTLE_READS        16u
#define LONG_BATCHES        16u /* an entry above this many times batch_bytes is divided */

void gb_export_end(struct gb_node *node, struct gb_export *export)
{
    export->state = GB_EXPORT_NONE;
    if (!node->jobs[export->job].running) {
        gb_bulk_fini(&node->jobs[export->job].bulk);
        gb_codec_free(&export->walk.keys);
        gb_codec_free(&export->objects);
        gb_codec_free(&export->rewritten);
    }
}

bool gb_export_begin(struct gb_node *node, struct gb_export *export,
                     const struct gb_store_walk *walk, uint64_t index)
{
    gb_export_end(node, export);
    if (node->jobs[export->job].running) {
        return false;
    }
    *export = (struct gb_export){
        .job = export->job,
        .state = index < node->applied.index ? GB_EXPORT_READY : GB_EXPORT_IDLE,
        .index = index,
        .walk = *walk,
    };
    return true;
}

/* ---- changes during the export -------------------------------------------------------------- */

void gb_export_changed(struct gb_export *export, const struct gb_effect *effect)
{
    export->gentle_jobs = GENTLE_JOBS;
    bool puts = effect->kind == GB_EFFECT_PUT || gb_effect_is_partial(effect);
    if (export->state != GB_EXPORT_NONE && puts && effect->info.size > export->walk.piece_bytes) {
        if (export->rewritten.len == REWRITTEN_BYTES_MAX) {
            export->rewritten.failed = true;
        }
        gb_codec_put(&export->rewritten, XXH3_64bits(effect->key.data, effect->key.len), 8);
    }
}

/* Abandons an unfinished value whose key has been put since the last job began. Versions do not
 * show that if one request puts a key twice. The log brings the new value, so a key that is put
 * again and again cannot hold up the walk. */
static void drop_rewritten_value(struct gb_export *export)
{
    struct gb_store_walk *walk = &export->walk;
    struct gb_inbuf in = gb_codec_reader(gb_codec_slice(&export->rewritten));
    bool found = false;
    if (walk->offset > 0) {
        const struct goblin_slice key = gb_store_walk_key(walk);
        uint64_t hash = XXH3_64bits(key.data, key.len);
        while (in.left > 0 && !found) {
            found = gb_codec_get(&in, 8) == hash;
        }
    }
    if (found) {
        gb_store_walk_skip(walk);
    } else if (export->rewritten.failed) {
        walk->offset = 0;
    }
    gb_codec_reset(&export->rewritten);
}

/* ---- jobs ---------------------------------------------------------------------------------- */

bool gb_export_advance(struct gb_node *node, struct gb_export *export)
{
    if (export->state == GB_EXPORT_IDLE) {
        drop_rewritten_value(export);
        export->walk.reads_max = export->gentle_jobs > 0 ? GENTLE_READS : GB_BULK_ITEMS_MAX;
        if (export->gentle_jobs > 0) {
            export->gentle_jobs--;
        }
        export->state = GB_EXPORT_READING;
        gb_jobs_start(node, export->job);
    }
    return export->state == GB_EXPORT_READY;
}

/* A job ends when it has about a piece's worth of bytes, or when its time is up. */
void gb_export_run_job(struct gb_node *node, struct gb_export *export)
{
    const struct gb_node_host *host = &node->options.host;
    struct gb_store_walk *walk = &export->walk;
    int64_t until_us = host->now_us(host->arg) + gb_slice_bulk_us(node);
    do {
        export->error = gb_store_walk_step(walk, &node->jobs[export->job].bulk, &export->objects,
                                           walk->piece_bytes - export->objects.len);
    } while (export->error == 0 && export->objects.len < walk->piece_bytes &&
             !gb_store_walk_has_ended(walk) && host->now_us(host->arg) < until_us);
}

void gb_export_end_job(struct gb_node *node, struct gb_export *export)
{
    if (export->state == GB_EXPORT_READING) {
        export->state = GB_EXPORT_READY;
    } else {
        gb_export_end(node, export);
    }
}

/* ---- taking the stream ---------------------------------------------------------------------- */

/* Returns the first effects of a long entry: those that fit `bytes`, or else one. */
static struct goblin_slice first_effects(struct goblin_slice effects, size_t bytes)
{
    struct gb_inbuf in = gb_codec_reader(effects);
    struct gb_effect effect;
    size_t len = 0;
    while (gb_effect_next(&in, &effect) && (len == 0 || effects.len - in.left <= bytes)) {
        len = effects.len - in.left;
    }
    return (struct goblin_slice){effects.data, in.failed ? effects.len : len};
}

/* Appends the effects of the next applied entries to node->body. A long entry is divided, because
 * it could exceed a message or a page of a backup. Returns 0 or GB_KV_EREAD. */
static int add_effects(struct gb_node *node, struct gb_export *export, size_t bytes)
{
    GB_ASSERT(export->index + 1 >= gb_journal_oldest(&node->journal));
    const size_t end = node->body.len + bytes;
    const size_t long_bytes = LONG_BATCHES * node->options.batch_bytes;
    gb_slice_begin(node, gb_slice_bulk_us(node));
    while (export->index < node->applied.index && node->body.len < end &&
           !gb_slice_has_expired(node)) {
        struct gb_message_entry entry;
        if (!gb_journal_outage_read(node, export->index + 1, &entry)) {
            return GB_KV_EREAD;
        }
        if (entry.type == GB_ENTRY_EFFECTS) {
            struct gb_inbuf in = gb_codec_reader(entry.payload);
            (void)gb_codec_get_raw(&in, GB_STATE_BYTES + export->offset);
            const struct goblin_slice rest = gb_codec_get_raw(&in, in.left);
            const struct goblin_slice taken =
                rest.len > long_bytes ? first_effects(rest, long_bytes) : rest;
            gb_codec_put_raw(&node->body, taken);
            if (taken.len < rest.len) {
                export->offset += taken.len;
                return 0;
            }
        }
        export->index++;
        export->offset = 0;
    }
    return 0;
}

int gb_export_take(struct gb_node *node, struct gb_export *export, size_t log_bytes)
{
    GB_ASSERT(export->state == GB_EXPORT_READY);
    gb_codec_put_raw(&node->body, gb_codec_slice(&export->objects));
    if (export->objects.failed) {
        node->body.failed = true;
    }
    export->objects.len = 0;
    int rc = add_effects(node, export, log_bytes);
    if (node->body.failed) {
        return -ENOMEM;
    }
    if (export->index < node->applied.index) {
        return rc;
    }
    export->state = gb_store_walk_has_ended(&export->walk) ? GB_EXPORT_COMPLETE : GB_EXPORT_IDLE;
    return export->error;
}
