/* The journal through crashes and damage. */
#include "cluster/store/journal.h"
#include "lib/simstore.h"

static const struct gb_journal_head birth = {
    .cluster_id = 9, .id = 1, .term = 1, .snapshot = {.index = 1, .term = 1}};

static void create(struct gb_simstore *sim, struct gb_journal *journal)
{
    sim->options.dir_count = 1;
    sim->options.lanes = 1;
    sim->options.mode = GOBLIN_MODE_STORE;
    gb_simstore_open(sim);
    assert_int_equal(gb_journal_create(sim->store, &birth), 0);
    assert_int_equal(gb_journal_init(journal, sim->store, 0), 0);
}

static void append(struct gb_journal *journal, uint64_t term, unsigned count)
{
    const struct gb_message_entry entry = {GB_ENTRY_EFFECTS, term, GOBLIN_LITERAL("payload")};
    for (unsigned i = 0; i < count; i++) {
        assert_int_equal(gb_journal_append(journal, &entry), 0);
    }
}

static void sync_all(struct gb_journal *journal)
{
    assert_int_equal(goblin_sync(journal->store), GOBLIN_OK);
    journal->synced = journal->last;
}

static void lose_entry(struct gb_journal *journal, uint64_t index)
{
    unsigned char key[9] = {'e'};
    gb_store_le64(key + 1, index);
    assert_int_equal(goblin_delete(journal->store, (struct goblin_slice){key, 9}, NULL), GOBLIN_OK);
}

static int reopen(struct gb_journal *journal)
{
    struct goblin *store = journal->store;
    gb_journal_fini(journal);
    return gb_journal_init(journal, store, 0);
}

static void gap__in_what_was_not_synced_is_cut_off(void **state)
{
    struct gb_journal journal;
    create(*state, &journal);
    append(&journal, 2, 3);
    sync_all(&journal);
    append(&journal, 2, 3);
    lose_entry(&journal, 6);
    assert_int_equal(reopen(&journal), 0);
    assert_int_equal(journal.last, 5);
    append(&journal, 3, 1);
    assert_int_equal(reopen(&journal), 0);
    assert_int_equal(journal.last, 6); /* the old entry 7 does not come back */
    gb_journal_fini(&journal);
}

static void gap__in_what_was_synced_is_damage(void **state)
{
    struct gb_journal journal;
    create(*state, &journal);
    append(&journal, 2, 3);
    sync_all(&journal);
    append(&journal, 2, 1);
    lose_entry(&journal, 3);
    assert_int_equal(reopen(&journal), GOBLIN_ECORRUPT);
    gb_journal_fini(&journal);
}

static void gap__below_the_floor_only_costs_history(void **state)
{
    struct gb_journal journal;
    create(*state, &journal);
    append(&journal, 2, 6);
    sync_all(&journal);
    journal.head.snapshot = (struct gb_snapshot){.index = 5, .term = 2};
    assert_int_equal(gb_journal_trim(&journal, 2), 0);
    lose_entry(&journal, 3);
    assert_int_equal(reopen(&journal), 0);
    assert_int_equal(journal.first, 4);
    assert_int_equal(journal.last, 7);
    gb_journal_fini(&journal);
}

static void vote__survives_the_loss_of_either_head(void **state)
{
    struct gb_journal journal;
    create(*state, &journal);
    for (uint64_t copy = 0; copy < 2; copy++) {
        journal.head.vote = 7 + copy;
        assert_int_equal(gb_journal_save(&journal), 0);
        assert_int_equal(
            goblin_delete(journal.store, (struct goblin_slice){copy ? "head1" : "head0", 5}, NULL),
            GOBLIN_OK);
        assert_int_equal(reopen(&journal), 0);
        assert_int_equal(journal.head.vote, 7 + copy);
    }
    gb_journal_fini(&journal);
}

/* Whenever the power fails, the log is the old one, or a prefix of the new one. */
static void cut__is_atomic_at_every_power_failure(void **state)
{
    (void)state;
    for (uint64_t nth = 1, finished = 0; finished == 0; nth++) {
        void *own = NULL;
        struct gb_journal journal;
        assert_int_equal(gb_simstore_setup(&own), 0);
        struct gb_simstore *sim = own;
        create(sim, &journal);
        append(&journal, 2, 2000);
        sync_all(&journal);
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, nth);
        finished = gb_journal_truncate(&journal, 4) == 0;
        simdisk_cut_at_nth(sim->disk, SIMDISK_ANY, 0);
        gb_journal_fini(&journal);
        gb_simstore_crash(sim);
        assert_int_equal(gb_journal_init(&journal, sim->store, 0), 0);
        assert_true(journal.last == 3 || (journal.last == 2001 && !finished));
        assert_int_equal(gb_simstore_stats(sim).objects, journal.last - 1 + 2);
        gb_journal_fini(&journal);
        assert_int_equal(gb_simstore_teardown(&own), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        GB_ON_A_SIMULATED_DISK(gap__in_what_was_not_synced_is_cut_off),
        GB_ON_A_SIMULATED_DISK(gap__in_what_was_synced_is_damage),
        GB_ON_A_SIMULATED_DISK(gap__below_the_floor_only_costs_history),
        GB_ON_A_SIMULATED_DISK(vote__survives_the_loss_of_either_head),
        cmocka_unit_test(cut__is_atomic_at_every_power_failure),
    };
    return cmocka_run_group_tests_name("journal", tests, NULL, NULL);
}
