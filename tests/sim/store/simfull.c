/*
 * Stores that are full for most of their lives.
 *
 * A store that is full of bytes has values on both sides of a write block, and its keys together
 * hold about twice its size. One that is full of keys has keys of nearly the longest length, and
 * more of them than its memory can index. Each life begins by filling the store.
 */
#include <string.h>

#include "base/bits.h"
#include "engine/maintenance.h"
#include "sim/store/simrun_internal.h"

#define MEAN_VALUE_BYTES (72 * GB_KIB) /* of a store that is full of bytes */
#define PUTS_PER_TICK    16u
#define SHORT_LIVED      (3 * SIMRUN_KEYS_MAX) /* about five times as many as the memory holds */

void simfull_init(struct simrun *run)
{
    struct goblin_options *options = &run->options;
    struct simfull *full = &run->full;
    full->kind = simrun_chance(run, 15) ? SIMFULL_OF_KEYS : SIMFULL_OF_BYTES;
    full->healthy = full->kind == SIMFULL_OF_KEYS || simrun_chance(run, 70);
    if (simrun_chance(run, 30)) {
        options->mode = GOBLIN_MODE_CACHE;
        run->damage.enabled = false;
    }
    if (simrun_chance(run, 70)) {
        options->admit = GOBLIN_ADMIT_ALL;
        options->write_budget_day_bytes = 0;
    }
    if (full->kind == SIMFULL_OF_KEYS) {
        /* The smaller disks fill up too, with the keys' records and checkpoints. */
        options->size_bytes = (24 + simrun_below(run, 32)) * GB_MIB;
        run->key_count = SIMRUN_KEYS_MAX;
        if (gb_rng_mix(run->seed) % 4 == 0) {
            full->short_lived = SHORT_LIVED;
            options->size_bytes += 64 * GB_MIB; /* so that the log keeps them */
        }
    } else {
        options->size_bytes = (8 * options->dir_count + simrun_below(run, 10)) * GB_MIB;
        run->key_count = (unsigned)(2 * options->size_bytes / MEAN_VALUE_BYTES);
    }
    if (full->healthy) {
        options->degraded = options->readd_drives = false;
        run->fails = run->outage.enabled = run->damage.enabled = false;
        run->faults.fails_more = run->faults.fills = run->faults.refuses = false;
    }
    simrun_trace(run, "full of %s%s", full->kind == SIMFULL_OF_KEYS ? "keys" : "bytes",
                 full->healthy ? ", healthy" : "");
}

size_t simfull_name_len(const struct simrun *run, unsigned key)
{
    uint64_t mixed = gb_rng_mix(run->seed + key);
    return run->full.kind == SIMFULL_OF_KEYS ? SIMRUN_NAME_MAX - mixed % 600 : 4 + mixed % 60;
}

uint64_t simfull_draw_size(struct simrun *run)
{
    uint64_t block = run->options.write_block_bytes;
    uint64_t roll = simrun_below(run, 100);
    if (run->full.kind == SIMFULL_OF_KEYS) {
        if (roll < 1) {
            return simrun_below(run, 2 * block);
        }
        return simrun_below(run, roll < 50 ? 4 * GB_KIB : 64);
    }
    if (roll < 2) {
        return simrun_below(run, SIMRUN_VALUE_MAX * UINT64_C(2) / 3);
    }
    if (roll < 12) {
        return block + simrun_below(run, 5 * block);
    }
    return roll < 40 ? block / 2 + simrun_below(run, block) : simrun_below(run, block / 2);
}

bool simfull_explain(const struct simrun *run, const char *line)
{
    bool is_about_order =
        run->options.ordered == GOBLIN_ORDERED_ALWAYS && strstr(line, "keys in order") != NULL;
    /* One index may need more memory for the keys with which the other was filled. */
    bool is_about_index =
        run->has_switched_index && strstr(line, "the keys leave too little memory") != NULL;
    return run->full.kind == SIMFULL_OF_KEYS &&
           (is_about_order || is_about_index || strstr(line, "too small for the keys") != NULL);
}

bool simfull_fill(struct simrun *run)
{
    struct simfull *full = &run->full;
    bool good = true;
    /* With few admissions or many failures it may never be full. */
    for (unsigned i = 0; good && full->kind != SIMFULL_NOT && i < 2 * run->key_count &&
                         !full->reached && !simrun_dark(run);
         i++) {
        good = simwork_put(run, full->next_key++ % run->key_count);
        if (good && i % PUTS_PER_TICK == PUTS_PER_TICK - 1) {
            simspace_step(run);
            gb_maintenance_tick(run->store);
            good = simrun_check_step(run);
        }
    }
    return good;
}

bool simfull_is_short_lived(struct goblin_slice key)
{
    return key.len == SIMRUN_NAME_MAX && memcmp(key.data, "\xff\xff", 2) == 0;
}

/* Half of the keys get their expiry from a metadata update. */
static int put_short_lived(struct simrun *run, unsigned number)
{
    static unsigned char name[SIMRUN_NAME_MAX] = {0xff, 0xff};
    const struct goblin_slice key = {name, sizeof(name)};
    memcpy(name + 2, &number, sizeof(number));
    bool is_updated = number % 2 == 0 && run->options.mode == GOBLIN_MODE_CACHE;
    const struct goblin_put_options options = {.expires_ms = is_updated ? 0 : run->now_ms + 1,
                                               .durability = GOBLIN_DURABILITY_NONE};
    int rc = goblin_put(run->store, key, GOBLIN_LITERAL("1"), &options, NULL);
    return rc == GOBLIN_OK && is_updated
               ? goblin_touch(run->store, key, run->now_ms + 1, GOBLIN_DURABILITY_NONE)
               : rc;
}

bool simfull_pass_short_lived(struct simrun *run)
{
    struct simfull *full = &run->full;
    if (full->short_lived == 0 || simrun_dark(run) || simrun_chance(run, 50)) {
        return true;
    }
    bool good = true;
    while (good && full->short_lived > 0) {
        int rc = put_short_lived(run, --full->short_lived);
        if (rc == -ENOMEM) {
            good = simlimits_may_lack_memory(run, "put", true);
        } else if (rc < 0) {
            good = simrun_fail(run, "a short-lived key: %d", rc);
        }
        if (good && full->short_lived % PUTS_PER_TICK == 0) {
            run->now_ms++;
            gb_maintenance_tick(run->store);
            good = simrun_check_step(run);
        }
    }
    return good && (goblin_sync(run->store) == GOBLIN_OK || simrun_fail(run, "a sync has failed"));
}
