/*
 * The steps of the store simulator (simrun.h) that test the two ways in which a server keeps a
 * value for a slow client.
 *
 * A *pin* is a handle that keeps one value readable. It lasts for many operations, during which its
 * key may be replaced, deleted or evicted, and its log segments freed by garbage collection. It
 * must never give other bytes than those that were pinned, and may miss only for the reasons that
 * <goblin/reader.h> gives.
 *
 * A *held chunk* is a piece of a value that a read has delivered, and that the caller keeps with
 * GOBLIN_CHUNK_HOLD. It must stay unchanged while other operations run.
 *
 * The bytes of each value follow from its key and its flags, so any chunk can be checked by itself.
 */
#include <errno.h>

#include <goblin/peek.h>

#include "base/assert.h"
#include "engine/disk/segment_hold.h"
#include "engine/read/pin.h"
#include "lib/pattern.h"
#include "sim/store/simrun_internal.h"

#define POLLS_MAX 64u /* more than the reads that one request has in flight */

/* One request, and what it has delivered. */
struct reading {
    struct simrun *run;
    struct goblin_request request;
    unsigned key;
    struct simpin *pin_to_take; /* NULL: the request takes none */
    bool holds_head;
    struct goblin_chunk held; /* `data` is NULL unless a chunk is held */
    uint32_t flags;           /* of the object that is being delivered */
    uint64_t next;            /* the offset that the next chunk must have */
    bool is_wrong;
    bool is_done;
    int result;
};

static bool has_right_bytes(const struct reading *reading, const struct goblin_chunk *chunk)
{
    return gb_pattern_holds(chunk->data, chunk->len,
                            simrun_value_seed(reading->key, reading->flags), chunk->offset);
}

/* Checks a delivered chunk, and then pins the value or holds the chunk if the step wants that. */
static int take_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct reading *reading = arg;
    struct simpin *pin = reading->pin_to_take;
    reading->flags = chunk->info->flags;
    if (chunk->offset != reading->next || !has_right_bytes(reading, chunk)) {
        reading->is_wrong = true;
    }
    reading->next = chunk->offset + chunk->len;
    if (pin != NULL && pin->pin == NULL) {
        *pin = (struct simpin){
            .key = reading->key, .flags = chunk->info->flags, .size = chunk->info->size};
        if (goblin_pin(reading->run->reader, &reading->request, &pin->pin) == GOBLIN_OK) {
            pin->owners = 1;
        }
        return GOBLIN_CHUNK_STOP;
    }
    if (reading->holds_head && chunk->resident && chunk->len > 0) {
        reading->held = *chunk;
        return GOBLIN_CHUNK_HOLD;
    }
    return GOBLIN_CHUNK_DONE;
}

static void note_result(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct reading *reading = arg;
    reading->is_done = true;
    reading->result = result;
}

static void begin_reading(struct reading *reading, struct simrun *run, unsigned key)
{
    *reading = (struct reading){.run = run, .key = key};
    reading->request = (struct goblin_request){.key = simrun_name(run, key),
                                               .on_chunk = take_chunk,
                                               .on_done = note_result,
                                               .arg = reading};
}

/* Submits the request, through `pin` unless that is NULL. The reader takes one request, and a
 * cancelled one occupies it until its reads have ended. */
static int submit(struct reading *reading, const struct goblin_pin *pin)
{
    struct goblin_reader *reader = reading->run->reader;
    int rc = -EAGAIN;
    for (unsigned i = 0; rc == -EAGAIN && i < POLLS_MAX; i++) {
        if (i > 0) {
            int polled = goblin_poll(reader, -1);
            if (polled < 0) {
                return polled;
            }
        }
        if (pin != NULL) {
            rc = goblin_submit_pinned(reader, &reading->request, pin);
        } else {
            rc = goblin_submit(reader, &reading->request);
        }
    }
    return rc;
}

/* Polls until the request has ended. `submitted` is the result of its submission. */
static int await_result(struct reading *reading, int submitted)
{
    int rc = submitted;
    while (rc >= 0 && !reading->is_done) {
        rc = goblin_poll(reading->run->reader, -1);
    }
    return rc < 0 ? rc : reading->result;
}

/* ---- pins ---------------------------------------------------------------------------------- */

/* Returns whether a part of the pinned value is in a segment in which a write has failed. No pin
 * keeps such a segment, however long ago the error was. */
static bool is_in_failing_segment(struct goblin *store, const struct goblin_pin *pin)
{
    for (uint32_t i = 0; i < pin->extent_count; i++) {
        struct gb_extent extent = {.place = pin->place};
        if (gb_item_form(pin->item) == GB_FORM_EXTENTS) {
            const unsigned char *list = gb_item_side(pin->item) + GB_EXTENTS_HEADER;
            const int rc = gb_extent_decode(&extent, list + (size_t)i * GB_EXTENT_SIZE);
            GB_ASSERT(rc == 0);
        }
        if (atomic_load(&gb_segment_at(&store->segments, extent.place)->health.failing)) {
            return true;
        }
    }
    return false;
}

static bool take_pin(struct simrun *run, struct simpin *pin, unsigned key)
{
    struct reading reading;
    begin_reading(&reading, run, key);
    reading.pin_to_take = pin;
    reading.request.flags = GOBLIN_GET_PIN;
    int rc = await_result(&reading, submit(&reading, NULL));
    simrun_trace(run, "pin key %u: %d, %s", key, rc, pin->pin != NULL ? "taken" : "not taken");
    if (pin->pin != NULL && pin->pin->on_disk) {
        pin->may_be_lost = is_in_failing_segment(run->store, pin->pin);
    } else if (pin->pin != NULL) {
        /* The copies of values that are in RAM only have a limit of their own. */
        pin->may_be_lost = pin->pin->copied_bytes == 0;
    }
    return !reading.is_wrong || simrun_fail(run, "key %u has wrong bytes for a pin", key);
}

static bool has_pinned_value(struct simrun *run, const struct simpin *pin)
{
    struct goblin_info info;
    return goblin_stat(run->store, simrun_name(run, pin->key), &info) == GOBLIN_OK &&
           info.flags == pin->flags && info.version == pin->pin->info.version;
}

/* Reads the pinned value from a random offset to its end. Returns false for wrong bytes, and for a
 * miss or an error that has no excuse. simrun_dark means that the simulated process has crashed,
 * after which any result is acceptable. */
static bool read_through_pin(struct simrun *run, const struct simpin *pin)
{
    struct reading reading;
    begin_reading(&reading, run, pin->key);
    const uint64_t from = simrun_below(run, pin->size + 1);
    reading.request.offset = reading.next = from;
    reading.flags = pin->flags;
    const uint64_t failed_reads = simoutage_failed_reads(run);
    int rc = await_result(&reading, submit(&reading, pin->pin));
    simrun_trace(run, "read pin of key %u write %x: %d", pin->key, pin->flags, rc);
    if (simrun_dark(run)) {
        return true;
    }
    const bool is_same = ((reading.flags ^ pin->flags) & SIMSTATE_WRITE) == 0;
    if (reading.is_wrong || !is_same || (rc == GOBLIN_OK && reading.next != pin->size)) {
        return simrun_fail(run, "a pin of key %u gives wrong bytes", pin->key);
    }
    if (rc == GOBLIN_OK) {
        if (!has_pinned_value(run, pin)) {
            run->result->reads_of_old_values++;
        }
        return true;
    }
    if (rc == GOBLIN_MISS && pin->may_be_lost && !has_pinned_value(run, pin)) {
        return true;
    }
    if (rc == GOBLIN_ECORRUPT && simdamage_within(run, &pin->pin->info, from, pin->size)) {
        return true;
    }
    return (simoutage_failed_reads(run) > failed_reads && simoutage_explains_read(run, rc)) ||
           simrun_fail(run, "a read through a pin of key %u: %s", pin->key, goblin_strerror(rc));
}

static void release_pin(struct simrun *run, struct simpin *pin)
{
    goblin_unpin(run->reader, pin->pin);
    if (--pin->owners == 0) {
        pin->pin = NULL;
    }
}

bool simholds_step_pin(struct simrun *run, unsigned key)
{
    struct simpin *pin = &run->pins[simrun_below(run, SIMRUN_PINS)];
    if (pin->pin == NULL) {
        return take_pin(run, pin, key);
    }
    if (!read_through_pin(run, pin)) {
        return false;
    }
    if (simrun_chance(run, 15)) {
        pin->pin = goblin_pin_share(pin->pin);
        pin->owners++;
    } else if (simrun_chance(run, 60)) {
        simrun_trace(run, "unpin key %u", pin->key);
        release_pin(run, pin);
    }
    return true;
}

void simholds_release_all(struct simrun *run)
{
    for (unsigned i = 0; i < SIMRUN_PINS; i++) {
        while (run->pins[i].pin != NULL) {
            release_pin(run, &run->pins[i]);
        }
    }
}

uint64_t simholds_pinned_segments(const struct simrun *run)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < run->store->segments.count; i++) {
        if (gb_segment_is_in_use(&run->store->segments.table[i])) {
            count++;
        }
    }
    return count;
}

void simholds_allow_losses(struct simrun *run)
{
    for (unsigned i = 0; i < SIMRUN_PINS; i++) {
        run->pins[i].may_be_lost = true;
    }
}

/* ---- held chunks --------------------------------------------------------------------------- */

/* Holds the head of the key's value, which is the part in RAM. The request is cancelled at once, as
 * when a client hangs up. The head stays held while its key and another key are overwritten. */
bool simholds_step_chunk(struct simrun *run, unsigned key)
{
    struct reading reading;
    begin_reading(&reading, run, key);
    reading.holds_head = true;
    int rc = submit(&reading, NULL);
    if (rc == GOBLIN_OK) {
        goblin_cancel(run->reader, &reading.request);
    }
    rc = await_result(&reading, rc);
    simrun_trace(run, "hold the head of key %u: %d, %zu bytes", key, rc, reading.held.len);
    if (reading.held.data == NULL) {
        return !reading.is_wrong || simrun_fail(run, "key %u has wrong bytes", key);
    }
    bool good = simrun_dark(run) || simwork_put(run, key);
    good = good && (simrun_dark(run) || simwork_put(run, (key + 1) % run->key_count));
    if (!has_right_bytes(&reading, &reading.held)) {
        reading.is_wrong = true;
    }
    goblin_release(run->reader, reading.held.hold);
    return good && (!reading.is_wrong || simrun_fail(run, "a held chunk of key %u is wrong", key));
}
