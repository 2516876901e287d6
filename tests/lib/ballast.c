/* Keys that keep a store's memory full: see ballast.h. */
#include "lib/ballast.h"

#include <errno.h>

#define KEY_WORDS  50u
#define TTL_MS     INT64_C(86400000)
#define LOAN_BYTES (64 * GB_KIB)

static struct goblin_slice key_at(uint64_t words[KEY_WORDS], uint64_t number)
{
    for (unsigned i = 0; i < KEY_WORDS; i++) {
        words[i] = gb_rng_mix(number * KEY_WORDS + i);
    }
    return (struct goblin_slice){words, KEY_WORDS * sizeof(words[0])};
}

static int put(const struct gb_ballast *ballast, uint64_t number)
{
    uint64_t words[KEY_WORDS];
    const struct goblin_put_options options = {.expires_ms =
                                                   number % 4 == 0 ? ballast->expires_ms : 0};
    return goblin_put(ballast->store, key_at(words, number), GOBLIN_LITERAL("ballast"), &options,
                      NULL);
}

void gb_ballast_fill(struct gb_ballast *ballast, const struct gb_fixture *fixture)
{
    ballast->store = fixture->store;
    ballast->is_cache = fixture->options.mode == GOBLIN_MODE_CACHE;
    ballast->expires_ms = atomic_load(&fixture->now_ms) + TTL_MS;
    uint64_t evicted = gb_fixture_stats(fixture).left_ram;
    uint64_t number = 0;
    int rc = GOBLIN_OK;
    while ((rc = put(ballast, number)) == GOBLIN_OK) {
        number++;
        if (number % 256 == 0 && gb_fixture_stats(fixture).left_ram != evicted) {
            break;
        }
    }
    assert_int_equal(rc, ballast->is_cache ? GOBLIN_OK : -ENOMEM);
    assert_true(number > 0);
    ballast->filled = number;
    atomic_store(&ballast->next, gb_max(number, atomic_load(&ballast->next)));
}

const char *gb_ballast_take_memory(const struct gb_ballast *ballast)
{
    struct goblin_reader *reader = NULL;
    int created = goblin_reader_create(&reader, ballast->store, NULL);
    int lent = goblin_borrow_memory(ballast->store, LOAN_BYTES);
    if (lent == GOBLIN_OK) {
        goblin_return_memory(ballast->store, LOAN_BYTES);
    }
    goblin_reader_destroy(reader);
    bool good =
        (created == GOBLIN_OK || created == -ENOMEM) && (lent == GOBLIN_OK || lent == -ENOMEM);
    return good ? NULL : "a reader or a loan failed with another error than -ENOMEM";
}

const char *gb_ballast_step(struct gb_ballast *ballast, struct gb_rng *rng)
{
    uint64_t words[KEY_WORDS];
    uint64_t number = gb_rng_below(rng, ballast->filled);
    uint64_t roll = gb_rng_below(rng, 256);
    if (roll < 32) {
        int rc = goblin_touch(ballast->store, key_at(words, number / 4 * 4),
                              ballast->expires_ms + (int64_t)roll, GOBLIN_DURABILITY_NONE);
        return rc == GOBLIN_OK || (ballast->is_cache && rc == GOBLIN_MISS) ? NULL
                                                                           : "a touch failed";
    }
    if (roll < (ballast->is_cache ? 128 : 34)) {
        int rc = put(ballast, atomic_fetch_add(&ballast->next, 1));
        return rc == GOBLIN_OK || (!ballast->is_cache && rc == -ENOMEM) ? NULL : "a put failed";
    }
    return put(ballast, number) == GOBLIN_OK ? NULL : "an overwrite of the same size failed";
}
