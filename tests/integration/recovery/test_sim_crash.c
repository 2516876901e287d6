/* Simulated lives of a store, crash after crash: goblin-sim runs more of them. */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "lib/seed.h"
#include "sim/store/simmodel.h"
#include "sim/store/simrun.h"
#include "sim/store/simrun_internal.h"

#define FIXED_SEEDS 30u
#define FRESH_SEEDS 15u /* without batches, and as many with them */
#define FULL_SEEDS  4u  /* of each index, without and with batches */

static void run_seeds(uint64_t first, uint64_t count, struct simrun_result *sum)
{
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct simrun_result result;
        if (!simrun(seed, false, &result)) {
            fail_msg("goblin-sim --seed %" PRIu64 ": %s", seed, result.why);
        }
        sum->operations += result.operations;
        sum->servers += result.servers;
        sum->group_clears += result.group_clears;
        sum->read_only_opens += result.read_only_opens;
        sum->reads_of_old_values += result.reads_of_old_values;
        sum->failed_saves += result.failed_saves;
        sum->crashes_in_sweeps += result.crashes_in_sweeps;
        sum->clears_in_sweeps += result.clears_in_sweeps;
        sum->operations_full += result.operations_full;
        sum->evicted += result.evicted;
        sum->kills_in_calls += result.kills_in_calls;
        sum->power_cuts += result.power_cuts;
        sum->clean_closes += result.clean_closes;
        sum->crashes += result.crashes;
        sum->reclaimed += result.reclaimed;
        sum->kept_in_ram += result.kept_in_ram;
        sum->written_later += result.written_later;
        sum->rescued += result.rescued;
        sum->times_full += result.times_full;
        sum->recoveries += result.recoveries;
        sum->failed_opens += result.failed_opens;
        sum->damaged += result.damaged;
        sum->batches_nowait += result.batches_nowait;
        sum->batches_whole += result.batches_whole;
        sum->batches_gone += result.batches_gone;
    }
}

static void store__keeps_its_promises_through_fixed_crashes(void **state)
{
    (void)state;
    struct simrun_result sum = {0};
    run_seeds(1, FIXED_SEEDS, &sum);
    assert_true(sum.power_cuts > FIXED_SEEDS);
    assert_true(sum.clean_closes > 0);
    assert_true(sum.crashes > sum.clean_closes);
    assert_true(sum.reclaimed > 0);
    assert_true(sum.kept_in_ram > 0);
    assert_true(sum.written_later > 0);
    assert_true(sum.rescued > 0);
    assert_true(sum.times_full > 0);
    assert_true(sum.recoveries > 0);
    assert_true(sum.failed_opens > 0);
    assert_true(sum.damaged > 0);
    assert_in_range(sum.servers, FIXED_SEEDS / 4, FIXED_SEEDS * 3 / 4);
    assert_true(sum.group_clears > 0);
    assert_true(sum.read_only_opens > 0);
    assert_true(sum.reads_of_old_values > 0);
    assert_true(sum.failed_saves > 0);
}

static void store__keeps_its_promises_of_batches_through_fixed_crashes(void **state)
{
    (void)state;
    struct simrun_result sum = {0};
    run_seeds(SIMRUN_WITH_BATCHES + 1, FIXED_SEEDS, &sum);
    assert_true(sum.batches_whole > 0);
    assert_true(sum.batches_gone > 0);
}

static void store__keeps_its_promises_of_ordered_changes(void **state)
{
    (void)state;
    uint32_t first = (uint32_t)gb_seed_get();
    struct simrun_result sum = {0};
    run_seeds(SIMRUN_ORDERED + SIMRUN_WITH_BATCHES + first, FRESH_SEEDS, &sum);
    assert_true(sum.reclaimed > 0);
    assert_true(sum.batches_nowait > 0);
}

static void store__keeps_its_promises_through_clears_and_crashes_in_sweeps(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        struct simrun_result sum = {0};
        run_seeds(SIMRUN_CLEARS + i % 2 * SIMRUN_PACKED + i / 2 * SIMRUN_WITH_BATCHES + 1, 12,
                  &sum);
        assert_true(sum.clears_in_sweeps > 0);
        assert_true(sum.crashes_in_sweeps > 0);
    }
}

/* Each of these has found a defect. */
static const uint64_t defect_seeds[] = {
    /* A tombstone was dropped for a later put, which a kill then lost. */
    281476892302968,
    /* A close without a checkpoint succeeded, and a value whose delete had failed returned. */
    1101903851896,
    /* The writer of an overfull volatile store swept the packed index again after each eviction. */
    845525492293510,
    845526833984270,
    /* A rescue copied a batch's member past the tombstone of a value in RAM only. */
    1103435339262,
    /* A group's clear could not be saved, so every sync failed, but no outage was reported. */
    1689951838707889,
    /* A put waited for ever for a reserve that the cleaner had lowered meanwhile. */
    282578386413415,
    /* The last space went to a victim that did not fit in it, although another did. */
    845526325622031,
    /* A segment whose sync had failed was evicted and freed, and still made every sync fail. */
    844426343659720,
    /* A summary grew while its lane waited for room, into the second header. */
    2061,
    7001752,
    /* An extent left of what a cache had forgotten when it expired. */
    90000852,
    90000956,
    /* A drive was a step ahead of the others, and then missing. */
    7000673,
    /* A put waited for ever behind a failing segment that was kept for what is moved. */
    300002299,
    /* A segment was sealed with a write in flight that then failed, and got a footer. */
    1102035474089,
    /* Others left a cache two files, and nothing to evict but what it was filling. */
    8800002354,
    /* A segment had been emptied and could not be wiped: the next opening read it. */
    8900006922,
    8900007716,
    8900000469,
    8900005641,
    /* An expiry was on a drive that failed when a cache forgot what it expired. */
    3736888587,
    /* A stream went on in a segment of which both headers had been refused. */
    5512005560,
    /* Others filled the file system, and a lane had no segment for its deletes. */
    200715,
    201253,
    /* Files that a crash had left short passed for room that deletes have. */
    201404,
    /* A delete, and an amendment, rested on a batch that was not safe. */
    SIMRUN_WITH_BATCHES + 103,
    /* A batch had nothing to delete, because of one that a crash took back. */
    SIMRUN_WITH_BATCHES + 1000511,
    /* A segment was freed whose contents a batch had replaced, which was not there. */
    SIMRUN_WITH_BATCHES + 1001308,
    /* What a batch had put expired, and was deleted for good before the batch was safe. */
    SIMRUN_WITH_BATCHES + 1002942,
    /* The first note of all was torn. */
    SIMRUN_WITH_BATCHES + 3002974,
    /* A delete left with the oldest segment, which then could not be wiped. */
    SIMRUN_WITH_BATCHES + 4001127,
    /* What had come to nothing could not be said on a drive that took no more. */
    SIMRUN_WITH_BATCHES + 4005966,
    /* Both blocks of a first identity were torn, one crash after the other. */
    SIMRUN_WITH_BATCHES + 1002171,
    /* Two blocks that shared a record failed, the second after the first was forgotten. */
    1103138975433,
    /* A drive came back that an unfinished opening had missed, and another one was lost. */
    1103138976043,
    /* A lost drive had all free segments: a cache evicts, and a store refuses even deletes. */
    1101835522929,
    1101835523473,
    /* A segment whose sync had failed waited behind others that waited for it. */
    111,
    /* The only space to recover in was that of segments which failed before their first
     * record. */
    1541,
    /* A cache evicted on a drive that had not been probed yet. */
    1826,
    /* A delete retried for ever while writes failed with ENOMEM. */
    2342136776,
    /* An outage kept a lane's move to another drive from being recorded, for good. */
    2253124545,
    /* With no free segment, an idle stream kept a segment whose sync had failed from recovering. */
    2253127855,
    /* A durable metadata update of a value in RAM only did not wait for space. */
    2253123595,
    /* Store mode lost both drives with a checkpoint, which the guarantees exclude. */
    4020872865,
    /* A failed put of an expired value was taken for a record of an earlier failed delete. */
    1795227123,
    /* A full file system stopped an eviction half-way, and a sync passed for recording it. */
    1101306856554,
    /* A lane's move to another drive reached no drive, and its next segment did not repeat that. */
    1101306857818,
    /* The headers of the last free segments met ENOSPC: a cache evicts, as on a full disk. */
    1101199615176,
    /* An expired stream's EXTENT record was in a failed write, and its older value came back. */
    1101199618108,
    /* A torn stream expired between two crashes, and then hid the value that had been served. */
    436278985,
    /* A cache evicted while an emptied segment only waited for a rewrite. */
    436281035,
    /* After a loss, a segment with an unsettled batch was neither in the checkpoint nor read. */
    1100693704113,
    /* Only one lane had room for the VOID of an incomplete batch, which was then settled. */
    1100972066145,
    /* The cleaner found no space, and repeated a failed write in every round. */
    1103719350540,
    /* Failed writes tore the newest superblock of every drive, and the epoch seemed unused. */
    1820508389,
    /* A batch evicted a key and failed, and the miss was taken for its delete of that key. */
    1102346939755,
    /* A failed write renewed an object's record while its extents were moved, and they stayed. */
    1102346943035,
    /* A reader kept an emptied segment, and a store refused puts while others held only garbage. */
    1102740436886,
    /* A power cut ended a read outage, and its write errors were taken for a repeated line. */
    1102740443160,
    /* A failed write closed the cleaner's last segment, and a nearly empty cache evicted. */
    3778196145,
    /* An error stopped preallocation just before others filled the file system. */
    1101666792046,
    /* A stream fails with the -ENOSPC of an earlier sync, during an outage of reads. */
    281476564219437,
    /* A cache evicts while two of its three drives refuse writes. */
    282574488339543,
    /* A header that a power loss had torn counted as damage at the second open. */
    564051472542516,
    /* A segment was reused although its wipe was not durable. */
    844426937626557,
    /* One put searched all keys for expired ones, in three attempts. */
    845524836115690,
    /* The horizon passed objects that a full cache had not evicted. */
    SIMRUN_FULL + 1004,
    SIMRUN_FULL + 1011,
    SIMRUN_FULL + 1057,
    /* A write that a power cut had torn within a block counted as damage. */
    SIMRUN_FULL + 1065,
    /* A kill lost only the last checksum of a value, and that counted as damage. */
    562950345871595,
    /* A checkpoint failed on two drives, and still removed the only older one from the third. */
    281475369163825,
    /* A cache with long keys evicted while most of its disk held tombstones. */
    562950345879931,
    /* A power cut undid a batch with a delete, and the key missed because of a later, lost put. */
    564049857505724,
    /* After an outage, a cache evicted before it had sealed the segments that had failed. */
    281475867369428,
    /* That sealing must not retry a failed rescue without a pause. */
    562950089354217,
    /* A rescue and a copy overfilled the last segment, so a full store refused deletes for ever. */
    564052505751444,
    /* After one failed sync, a cache wiped the only durable copy of an object that it spared. */
    562951978377489,
    /* The first reader left the excess of a recovered cache for the next put to evict. */
    844426892726921,
    /* A close gave the last free segment a footer, and the next open could only evict. */
    281476899591185,
    /* A short extent's padding seemed to be garbage, and its copy overfilled the last segment. */
    562951571239554,
    /* A cache evicted while a retired drive that worked again waited for its scheduled probe. */
    1101129443415,
    /* All free segments were on a failing drive, and the cleaner freed no others in time. */
    1101129446991,
    /* A moved tombstone repeated the delete of a batch that a power cut then undid. */
    282578337761516,
    /* A reopened segment had lost its preallocation, and others then filled the file system. */
    1768449969,
    /* A rescued update became a tombstone outside the batch that had deleted its key. */
    282577164578827,
    /* The packed index kept the memory that evictions had freed for an item. */
    845527300143080,
    /* A torn stream's extents were freed, so the next open took it for one that had expired. */
    1100325672009,
    /* Evictions for a reader took all free segments, and a cache full of garbage had to evict. */
    564051104661567,
    /* Garbage collection between such steps evicted, because its moves lacked memory. */
    845526101338577,
};

static void store__keeps_its_promises_through_crashes_that_broke_them(void **state)
{
    (void)state;
    struct simrun_result sum = {0};
    for (size_t i = 0; i < sizeof(defect_seeds) / sizeof(defect_seeds[0]); i++) {
        run_seeds(defect_seeds[i], 1, &sum);
    }
}

static void store__keeps_its_promises_through_fresh_crashes(void **state)
{
    (void)state;
    uint32_t first = (uint32_t)gb_seed_get() + 1000; /* past the fixed seeds above */
    struct simrun_result sum = {0};
    run_seeds(first, FRESH_SEEDS, &sum);
    run_seeds(SIMRUN_WITH_BATCHES + first, FRESH_SEEDS, &sum);
}

static void store__keeps_its_promises_with_the_packed_index(void **state)
{
    (void)state;
    uint32_t first = (uint32_t)gb_seed_get();
    struct simrun_result sum = {0};
    run_seeds(SIMRUN_PACKED + first, FRESH_SEEDS, &sum);
    run_seeds(SIMRUN_PACKED + SIMRUN_WITH_BATCHES + first, FRESH_SEEDS, &sum);
    assert_true(sum.reclaimed > 0);
}

static void store__keeps_its_promises_when_it_is_full(void **state)
{
    (void)state;
    uint32_t first = (uint32_t)gb_seed_get();
    struct simrun_result sum = {0};
    for (uint64_t i = 0; i < 4; i++) {
        uint64_t bits = (i % 2 == 1 ? SIMRUN_WITH_BATCHES : 0) | (i >= 2 ? SIMRUN_PACKED : 0);
        run_seeds(SIMRUN_FULL + bits + first + i * FULL_SEEDS, FULL_SEEDS, &sum);
    }
    assert_true(sum.operations_full > sum.operations / 2);
    assert_true(sum.evicted > 0);
    assert_true(sum.kills_in_calls > 0);
}

/* ---- the checker itself -------------------------------------------------------------------- */

static void write_state(struct simkey *key, uint32_t write, enum goblin_durability acknowledged)
{
    const struct simstate state = {.present = true, .flags = write, .size = 10, .version = write};
    simkey_append(key, &state, acknowledged);
}

static bool sees(struct simkey *key, enum simcrash crash, uint32_t write)
{
    const struct goblin_info info = {.flags = write, .size = 10, .version = write};
    return simkey_survives(key, crash, write == 0 ? NULL : &info, 0);
}

/* One synced state, one written, one not even that. */
static struct simkey three_states(void)
{
    struct simkey key;
    simkey_init(&key);
    write_state(&key, 1, GOBLIN_DURABILITY_SYNCED);
    write_state(&key, 2, GOBLIN_DURABILITY_WRITTEN);
    write_state(&key, 3, GOBLIN_DURABILITY_NONE);
    return key;
}

static void checker__knows_what_each_crash_may_leave(void **state)
{
    (void)state;
    static const struct {
        enum simcrash crash;
        uint32_t write; /* 0: nothing; 9: what was never written */
        bool may;
    } cases[] = {
        {SIMCRASH_NONE, 3, true},   {SIMCRASH_NONE, 2, false}, {SIMCRASH_NONE, 0, false},
        {SIMCRASH_KILL, 3, true},   {SIMCRASH_KILL, 2, true},  {SIMCRASH_KILL, 1, false},
        {SIMCRASH_KILL, 0, false},  {SIMCRASH_KILL, 9, false}, {SIMCRASH_POWER, 3, true},
        {SIMCRASH_POWER, 2, true},  {SIMCRASH_POWER, 1, true}, {SIMCRASH_POWER, 0, false},
        {SIMCRASH_POWER, 9, false},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct simkey key = three_states();
        assert_int_equal(sees(&key, cases[i].crash, cases[i].write), cases[i].may);
        simkey_fini(&key);
    }
}

static void checker__remembers_what_a_kill_left_and_a_power_cut_may_undo(void **state)
{
    (void)state;
    struct simkey key = three_states();
    assert_true(sees(&key, SIMCRASH_KILL, 2));
    assert_false(sees(&key, SIMCRASH_NONE, 3));
    assert_true(sees(&key, SIMCRASH_POWER, 1));
    assert_false(sees(&key, SIMCRASH_POWER, 2));
    simkey_fini(&key);
}

static void checker__lets_nothing_durably_deleted_come_back(void **state)
{
    (void)state;
    struct simkey key = three_states();
    const struct simstate absent = {0};
    simkey_append(&key, &absent, GOBLIN_DURABILITY_SYNCED);
    assert_false(sees(&key, SIMCRASH_POWER, 3));
    assert_true(sees(&key, SIMCRASH_POWER, 0));
    simkey_fini(&key);
}

static void checker__lets_a_value_whose_delete_failed_come_back_until_one_succeeds(void **state)
{
    (void)state;
    struct simkey key = three_states();
    const struct simstate forgotten = {.unrecorded = true};
    simkey_append(&key, &forgotten, GOBLIN_DURABILITY_NONE);
    assert_true(sees(&key, SIMCRASH_KILL, 0));
    assert_false(sees(&key, SIMCRASH_NONE, 3));
    assert_false(sees(&key, SIMCRASH_KILL, 1));
    assert_true(sees(&key, SIMCRASH_KILL, 3));
    simkey_append(&key, &forgotten, GOBLIN_DURABILITY_NONE);
    simkey_append(&key, &(struct simstate){}, GOBLIN_DURABILITY_WRITTEN);
    assert_false(sees(&key, SIMCRASH_KILL, 3));
    simkey_fini(&key);
}

/* What they alone hold may be out of date, and nothing says so. */
static void drives__that_missed_an_opening_never_come_back_alone(void **state)
{
    (void)state;
    static struct simrun run;
    struct simrun_result result = {.operations = 0};
    bool missed[SIMRUN_DRIVES_MAX] = {false};
    unsigned both = 0;
    run = (struct simrun){.result = &result, .opened = true};
    run.options = (struct goblin_options){.dir_count = 3, .mode = GOBLIN_MODE_CACHE};
    gb_rng_init(&run.rng, 1);
    run.disk = simdisk_create(1);
    simdrives_init(&run, SIMRUN_DRIVES_MAX);
    for (unsigned round = 0; round < 10000; round++) {
        simdrives_draw(&run, SIMCRASH_POWER);
        bool opens = simrun_chance(&run, 50);
        unsigned current = 0;
        unsigned late = 0;
        for (unsigned i = 0; i < SIMRUN_DRIVES_MAX; i++) {
            bool here = run.dirs[i] == run.drives[i].path;
            current += here && !missed[i];
            late += here && missed[i];
            missed[i] = !here || (missed[i] && !opens);
        }
        assert_true(current > 0);
        both += late > 0;
        simdrives_note(&run, false);
        if (opens) {
            simdrives_note(&run, true);
        }
    }
    assert_true(both > 100);
    run.disk->ops->destroy(run.disk);
}

static void life__is_the_same_for_the_same_seed(void **state)
{
    (void)state;
    for (uint64_t seed = 100; seed < 105; seed++) {
        struct simrun_result first;
        struct simrun_result second;
        assert_true(simrun(seed, false, &first));
        assert_true(simrun(seed, false, &second));
        assert_int_equal(first.operations, second.operations);
        assert_int_equal(first.power_cuts, second.power_cuts);
        assert_int_equal(first.reclaimed, second.reclaimed);
        assert_int_equal(first.refused, second.refused);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(store__keeps_its_promises_through_fixed_crashes),
        cmocka_unit_test(store__keeps_its_promises_through_clears_and_crashes_in_sweeps),
        cmocka_unit_test(store__keeps_its_promises_of_batches_through_fixed_crashes),
        cmocka_unit_test(store__keeps_its_promises_through_crashes_that_broke_them),
        cmocka_unit_test(store__keeps_its_promises_through_fresh_crashes),
        cmocka_unit_test(store__keeps_its_promises_of_ordered_changes),
        cmocka_unit_test(store__keeps_its_promises_with_the_packed_index),
        cmocka_unit_test(store__keeps_its_promises_when_it_is_full),
        cmocka_unit_test(checker__knows_what_each_crash_may_leave),
        cmocka_unit_test(checker__remembers_what_a_kill_left_and_a_power_cut_may_undo),
        cmocka_unit_test(checker__lets_nothing_durably_deleted_come_back),
        cmocka_unit_test(checker__lets_a_value_whose_delete_failed_come_back_until_one_succeeds),
        cmocka_unit_test(drives__that_missed_an_opening_never_come_back_alone),
        cmocka_unit_test(life__is_the_same_for_the_same_seed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
