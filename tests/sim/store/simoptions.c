/*
 * Draws, for one seed of the store simulator (simrun.h), the options that decide how the store
 * protects changes and serves reads.
 *
 * Half of the seeds get the options of a standalone server, from the function that the server
 * itself calls. The other half draw each of these options independently, as a program that embeds
 * the library might set them. scripts/check-simulator fails if the engine has an option that the
 * simulator never sets.
 *
 * The draws come from a separate random generator, so they do not change the operations of a seed.
 */
#include "server/store_options.h"
#include "sim/store/simrun_internal.h"

#define SEED_SALT UINT64_C(0x6f7074696f6e7300) /* separates this generator from the main one */

static bool chance(struct gb_rng *rng, unsigned percent)
{
    return gb_rng_below(rng, 100) < percent;
}

static void take_servers_options(struct goblin_options *options, struct gb_rng *rng)
{
    /* A custom clock would make the server choose its options for tests, so hide the clock. */
    const goblin_clock_fn clock = options->clock;
    options->clock = NULL;
    gb_store_options_complete(options, chance(rng, 50) ? 32 * GB_KIB : 0);
    options->clock = clock;
}

/* Draws at random the options that a server would choose by itself. */
static void draw_servers_options(struct goblin_options *options, struct gb_rng *rng)
{
    options->catch_sigbus = chance(rng, 50);
    options->defer_listing = chance(rng, 50);
    options->lose_writes_on_kill = !chance(rng, 50);
    options->shrink_reserve = chance(rng, 50);
    options->steady_expiry = chance(rng, 50);
    options->record_bytes = chance(rng, 50) ? 32 * GB_KIB : 0;
    options->never_stale = options->mode != GOBLIN_MODE_CACHE && chance(rng, 25);
    options->admitted_marks = options->catch_sigbus ? GOBLIN_MARKS : 0;
}

/* Draws the options that a server takes from its user. */
static void draw_users_options(struct goblin_options *options, struct gb_rng *rng)
{
    if (chance(rng, 25)) {
        options->chunk_bytes = (uint32_t)((1 + gb_rng_below(rng, 8)) * 16 * GB_KIB);
        options->first_chunk_bytes = 16 * GB_KIB;
        options->depth = 1 + (unsigned)gb_rng_below(rng, 4);
    }
    if (chance(rng, 15)) {
        options->link_rate_bps = UINT64_C(1000000000);
    }
    if (chance(rng, 15)) {
        options->ordered = GOBLIN_ORDERED_ALWAYS;
    }
}

void simoptions_draw(struct simrun *run)
{
    struct goblin_options *options = &run->options;
    struct gb_rng rng;
    gb_rng_init(&rng, run->seed ^ SEED_SALT);
    const bool is_server = chance(&rng, 50);
    if (options->mode == GOBLIN_MODE_STORE && gb_rng_mix(run->seed + SEED_SALT) % 100 < 45) {
        options->mode = GOBLIN_MODE_VOLATILE;
    }
    if (is_server) {
        take_servers_options(options, &rng);
    } else {
        draw_servers_options(options, &rng);
    }
    draw_users_options(options, &rng);
    const bool is_mapped = chance(&rng, 50);
    simdisk_set_mappable(run->disk, is_mapped);
    run->has_groups = chance(&rng, 50);
    run->result->servers = is_server;
    simrun_trace(run,
                 "%s: shadows %d, defer_listing %d, shrink_reserve %d, steady_expiry %d, "
                 "never_stale %d, ordered %d; groups %d, mapped %d",
                 is_server ? "a server" : "a library", !options->lose_writes_on_kill,
                 options->defer_listing, options->shrink_reserve, options->steady_expiry,
                 options->never_stale, (int)options->ordered, run->has_groups, is_mapped);
}

/* For half of the seeds with shadow blocks, lets the write blocks of each lane (one of the store's
 * parallel logs) take no further record beyond 32 KiB. */
void simoptions_shrink_cut(struct simrun *run)
{
    if (run->options.lose_writes_on_kill || gb_rng_mix(run->seed ^ SEED_SALT) % 2 == 0) {
        return;
    }
    for (unsigned i = 0; i < run->store->lane_count; i++) {
        run->store->lanes[i].cut_bytes = 32 * GB_KIB;
    }
}
