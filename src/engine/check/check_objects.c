/*
 * Checks the objects: reads every byte of every value through an ordinary reader, which verifies
 * the checksums. A few objects are read concurrently.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/reader.h>

#include "base/assert.h"
#include "base/parts.h"
#include "engine/check/check_internal.h"

#define READS_DEFAULT 4u
#define READS_MAX     64u

/* The state of reading one object. */
struct object_read {
    struct goblin_request request;
    struct check_pass *pass;
    struct goblin_info info; /* from the index */
    uint64_t next;           /* the offset at which the next chunk must start */
    bool out_of_order;
    bool busy;
    size_t key_len;
    unsigned char key[GOBLIN_KEY_MAX];
};

/* The state of reading all objects, with `count` slots for concurrent reads. */
struct check_pass {
    struct gb_check *check;
    struct goblin_reader *reader;
    struct object_read *reads;
    unsigned count;
};

static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct object_read *object = arg;
    struct gb_check *check = object->pass->check;
    if (chunk->offset != object->next) {
        object->out_of_order = true;
    }
    object->next += chunk->len;
    check->result->bytes += chunk->len;
    if (check->options->on_progress != NULL) {
        check->options->on_progress(check->options->arg, check->result->bytes, check->total_bytes);
    }
    return GOBLIN_CHUNK_DONE;
}

/* Returns the disk location of the object's payload or extent list, or 0 if the key is absent. */
static uint64_t place_of(struct goblin *store, const struct object_read *object)
{
    uint64_t place = 0;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, object->key, object->key_len, &lookup);
    if (item != NULL) {
        place = atomic_load_explicit(&item->place, memory_order_relaxed);
    }
    gb_catalog_unlock(&lookup);
    return place;
}

static void report_object(struct object_read *object, enum gb_problem problem, const char *what)
{
    struct gb_check *check = object->pass->check;
    uint64_t place = place_of(check->store, object);
    struct gb_finding finding = {
        .problem = problem,
        .description = what,
        .slot = gb_place_slot(place),
        .offset = gb_place_offset(place),
        .version = object->info.version,
    };
    if (gb_segment_path(&check->store->segments, finding.slot, finding.path, sizeof(finding.path)) <
        0) {
        finding.path[0] = '\0';
    }
    gb_check_add_finding(check, &finding, (struct goblin_slice){object->key, object->key_len});
}

/* Completion callback of a read: counts the object, and reports it if it is damaged or
 * unreadable. */
static void on_read_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct object_read *object = arg;
    struct gb_check *check = object->pass->check;
    GB_DEV_ASSERT(object->busy);
    object->busy = false;
    if (result == GOBLIN_MISS &&
        gb_expired(object->info.expires_ms, gb_store_expiry_now_ms(check->store))) {
        check->result->expired++;
        return;
    }
    bool unreadable = result < 0 && result != GOBLIN_ECORRUPT;
    unsigned drive =
        unreadable ? gb_segment_at(&check->store->segments, place_of(check->store, object))->drive
                   : 0;
    if (result == GOBLIN_ECANCELED) {
        check->error = check->error < 0 ? check->error : result;
    }
    /* A cancelled read or a failing drive ends the check, and is no finding about this object. */
    if (result == GOBLIN_ECANCELED ||
        (unreadable && !gb_check_is_bad_block(check, drive, result))) {
        return;
    }
    /* A part belongs to its owner's value. Its bytes count, and so does any damage. */
    const struct goblin_slice key = {object->key, object->key_len};
    if (!gb_parts_is_part(key, object->info.marks, object->info.flags)) {
        check->result->objects++;
    }
    if (unreadable) {
        report_object(object, GB_PROBLEM_OBJECT_UNREADABLE, NULL);
    } else if (result != GOBLIN_OK) { /* a cache reports damage as a miss */
        report_object(object, GB_PROBLEM_OBJECT, goblin_strerror(GOBLIN_ECORRUPT));
    } else if (object->out_of_order || object->next != object->info.size) {
        report_object(object, GB_PROBLEM_OBJECT, "the bytes read do not match its size");
    }
}

/* Returns a free slot, waiting for a read to finish if necessary. Returns NULL after an error. */
static struct object_read *wait_for_slot(struct check_pass *pass)
{
    while (pass->check->error == 0) {
        for (unsigned i = 0; i < pass->count; i++) {
            if (!pass->reads[i].busy) {
                return &pass->reads[i];
            }
        }
        int rc = goblin_poll(pass->reader, -1);
        pass->check->error = rc < 0 ? rc : pass->check->error;
    }
    return NULL;
}

/* Iteration callback: starts reading one object. Returns nonzero to end the iteration. */
static int start_read(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct check_pass *pass = arg;
    struct object_read *object = wait_for_slot(pass);
    if (object == NULL) {
        return 1;
    }
    memcpy(object->key, key.data, key.len);
    object->key_len = key.len;
    object->info = *info;
    object->next = 0;
    object->out_of_order = false;
    object->busy = true;
    object->request = (struct goblin_request){
        .key = {object->key, object->key_len},
        .flags = GOBLIN_GET_META | GOBLIN_GET_QUIET,
        .on_chunk = on_chunk,
        .on_done = on_read_done,
        .arg = object,
    };
    int rc = goblin_submit(pass->reader, &object->request);
    while (rc == -EAGAIN) {
        /* A failed request keeps its slot in the reader until its other device reads complete. */
        rc = goblin_poll(pass->reader, -1);
        if (rc >= 0) {
            rc = goblin_submit(pass->reader, &object->request);
        }
    }
    if (rc < 0) {
        object->busy = false;
        pass->check->error = rc;
    }
    return pass->check->error < 0;
}

static int add_size(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    (void)key;
    *(uint64_t *)arg += info->size;
    return 0;
}

static int read_all(struct check_pass *pass)
{
    struct gb_check *check = pass->check;
    uint64_t cursor = 0;
    if (check->options->on_progress != NULL) {
        int rc = goblin_iterate(check->store, &cursor, 0, add_size, &check->total_bytes);
        if (rc < 0) {
            return rc;
        }
    }
    int rc = goblin_iterate(check->store, &cursor, 0, start_read, pass);
    if (rc < 0) {
        return rc;
    }
    do {
        rc = goblin_poll(pass->reader, -1); /* wait for the remaining reads */
    } while (rc > 0);
    return rc;
}

void gb_check_objects(struct gb_check *check)
{
    GB_DEV_ASSERT(check->store->options.read_only);
    struct check_pass pass = {.check = check, .count = check->options->reads};
    pass.count = (unsigned)gb_min(pass.count != 0 ? pass.count : READS_DEFAULT, READS_MAX);
    pass.reads = calloc(pass.count, sizeof(*pass.reads));
    const struct goblin_reader_options options = {.requests = pass.count};
    int rc =
        pass.reads != NULL ? goblin_reader_create(&pass.reader, check->store, &options) : -ENOMEM;
    if (rc >= 0) {
        for (unsigned i = 0; i < pass.count; i++) {
            pass.reads[i].pass = &pass;
        }
        rc = read_all(&pass);
        goblin_reader_destroy(pass.reader);
    }
    free(pass.reads);
    if (check->error >= 0) {
        check->error = rc < 0 ? rc : 0;
    }
}
