/*
 * The invariants on limits: the work of one call is bounded, the memory limit holds, and only what
 * needs more memory for keys is refused for memory.
 *
 * The store has no threads, so a call that waits for a segment does the cleaner's work itself. Such
 * a call is not measured.
 */
#include <errno.h>

#include <goblin/stats.h>

#include "base/macros.h"
#include "engine/gc/evict_keys.h"
#include "engine/maintenance.h"
#include "sim/store/simrun_internal.h"

/* A fraction of the memory, in which the keys of a full store take over 5 MiB. */
#define MOVED_BYTES_MAX   (2 * GB_MIB)
#define BYTES_PER_REMOVAL (16 * GB_KIB) /* the leaves that one merge rewrites */
#define STEPS_MAX         4096u

void simlimits_begin_call(struct simrun *run)
{
    run->limits = (struct simlimits){
        .start = gb_steps_get(),
        .ticks = run->limits.ticks,
        .ticks_at_start = run->limits.ticks,
        .leftovers_at_start = atomic_load(&run->store->group_clears.leftovers),
    };
}

bool simlimits_end_call(struct simrun *run, const char *what, uint64_t value_bytes)
{
    const struct simlimits *limits = &run->limits;
    const struct gb_steps work = gb_steps_since(limits->start);
    if (run->full.kind != SIMFULL_OF_KEYS || limits->ticks != limits->ticks_at_start ||
        simrun_dark(run)) {
        return true;
    }
    /* A write that needs the memory of a cleared group waits for it (<goblin/groups.h>). */
    const uint64_t removed =
        limits->leftovers_at_start - atomic_load(&run->store->group_clears.leftovers);
    const uint64_t bytes_max = MOVED_BYTES_MAX + 32 * value_bytes + removed * BYTES_PER_REMOVAL;
    return (work.steps <= STEPS_MAX && work.moved_bytes <= bytes_max) ||
           simrun_fail(run, "one %s took %llu steps and moved %llu bytes", what,
                       (unsigned long long)work.steps, (unsigned long long)work.moved_bytes);
}

static void count_tick(struct goblin *store)
{
    struct simrun *run = store->options.log_arg;
    run->limits.ticks++;
    gb_maintenance_tick(store);
}

/* Also the cleaner's work. test_full_of_keys.c bounds it. */
static void count_eviction(struct goblin *store)
{
    struct simrun *run = store->options.log_arg;
    const struct gb_steps start = gb_steps_get();
    gb_evict_keys_for_caller(store);
    const struct gb_steps work = gb_steps_since(start);
    run->limits.start.steps += work.steps;
    run->limits.start.moved_bytes += work.moved_bytes;
}

void simlimits_watch(struct simrun *run)
{
    run->store->run_tick = count_tick;
    run->store->evictions.key_limit.take_step = count_eviction;
}

bool simlimits_may_lack_memory(struct simrun *run, const char *what, bool grows)
{
    bool evicts =
        run->options.mode == GOBLIN_MODE_CACHE || gb_evict_count_candidates(run->store) > 0;
    /* Nobody sees the result of a call in which the process has died. */
    return !run->full.healthy || simrun_dark(run) ||
           (run->full.kind == SIMFULL_OF_KEYS && grows && !evicts) ||
           simrun_fail(run, "a %s is refused for memory", what);
}

bool simlimits_check(struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    return stats.memory_used_bytes <= stats.memory_budget_bytes ||
           simrun_fail(run, "%llu bytes of memory are in use",
                       (unsigned long long)stats.memory_used_bytes);
}

bool simlimits_step(struct simrun *run)
{
    struct goblin_reader *readers[4] = {NULL};
    bool good = true;
    for (unsigned i = 0; good && i < GB_ARRAY_LEN(readers); i++) {
        int rc = goblin_reader_create(&readers[i], run->store, NULL);
        simrun_trace(run, "reader: %d", rc);
        readers[i] = rc == GOBLIN_OK ? readers[i] : NULL;
        good = (rc == GOBLIN_OK || rc == -ENOMEM || simrun_failures(run) > 0 || simrun_dark(run) ||
                simrun_fail(run, "reader: %d", rc)) &&
               simlimits_check(run);
    }
    uint64_t bytes = simrun_below(run, GB_MIB);
    bool lent = goblin_borrow_memory(run->store, bytes) == GOBLIN_OK;
    simrun_trace(run, "loan of %llu: %d", (unsigned long long)bytes, lent);
    good = good && simlimits_check(run);
    if (lent) {
        goblin_return_memory(run->store, bytes);
    }
    for (unsigned i = 0; i < GB_ARRAY_LEN(readers); i++) {
        goblin_reader_destroy(readers[i]);
    }
    return good;
}
