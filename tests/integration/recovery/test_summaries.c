/* Reading the summaries of a sealed segment, which can be far larger than the memory limit. */
#include <errno.h>
#include <malloc.h>

#include "engine/disk/segment_reader.h"
#include "lib/simstore.h"

#define SEGMENT_BYTES (16 * GB_MIB)

struct visit {
    struct gb_segment_reader reader;
    struct goblin *store;
    uint64_t records;
    uint64_t last_sequence;
    size_t peak_bytes;
    bool damages; /* the first visit makes the rest of the segment fail its checksums */
};

/* The sanitizers replace the allocator, and then this is 0. */
static size_t allocated_bytes(void)
{
    const struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

static int visit_record(void *arg, const struct gb_entry *entry)
{
    struct visit *visit = arg;
    assert_true(entry->record.sequence > visit->last_sequence);
    visit->last_sequence = entry->record.sequence;
    if (visit->records++ % 1000 == 0) {
        visit->peak_bytes = gb_max(visit->peak_bytes, allocated_bytes());
    }
    if (visit->damages && visit->records == 1) {
        visit->store->segments.table[visit->reader.segment->slot].salt ^= 1;
    }
    return 0;
}

/* Fills a segment with overwrites of one key. Returns the result of visiting its records. */
static int visit_full_segment(struct gb_simstore *sim, struct visit *visit)
{
    static const char key[200] = "";
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.segment_bytes = SEGMENT_BYTES;
    sim->options.size_bytes = 8 * SEGMENT_BYTES;
    gb_simstore_open(sim);
    const struct goblin_slice name = {key, sizeof(key)};
    assert_int_equal(goblin_put(sim->store, name, GOBLIN_LITERAL(""), NULL, NULL), GOBLIN_OK);
    const struct gb_segment *segment = sim->store->lanes[0].segment;
    while (sim->store->lanes[0].segment == segment) {
        assert_int_equal(goblin_put(sim->store, name, GOBLIN_LITERAL(""), NULL, NULL), GOBLIN_OK);
        sim->put_count++;
    }
    uint32_t slot = segment->slot;
    uint64_t puts = sim->put_count;
    gb_simstore_close(sim);
    gb_simstore_open(sim);
    sim->put_count = puts;

    uint64_t used = 0;
    bool sealed = false;
    visit->store = sim->store;
    struct gb_segments *segments = &sim->store->segments;
    assert_int_equal(gb_segment_reader_open(&visit->reader, segments, &segments->table[slot]), 0);
    size_t before = allocated_bytes();
    int rc = gb_segment_reader_records(&visit->reader, visit_record, visit, &used, &sealed);
    gb_segment_reader_close(&visit->reader);
    if (visit->damages) {
        segments->table[slot].salt ^= 1;
    }
    assert_true(sealed);
    assert_in_range(visit->peak_bytes, before, before + 3 * GB_MIB);
    return rc;
}

static void long_summary__is_visited_in_bounded_memory(void **state)
{
    struct gb_simstore *sim = *state;
    struct visit visit = {.damages = false};
    assert_int_equal(visit_full_segment(sim, &visit), 0);
    assert_int_equal(visit.records, sim->put_count);
}

/* A scan would visit the first records again. */
static void summary_that_fails_during_the_visit__is_an_error(void **state)
{
    struct gb_simstore *sim = *state;
    struct visit visit = {.damages = true};
    assert_int_equal(visit_full_segment(sim, &visit), -EIO);
    assert_in_range(visit.records, 1, sim->put_count - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(long_summary__is_visited_in_bounded_memory),
        GB_ON_A_SIMULATED_DISK(summary_that_fails_during_the_visit__is_an_error),
    };
    return cmocka_run_group_tests_name("summaries", tests, NULL, NULL);
}
