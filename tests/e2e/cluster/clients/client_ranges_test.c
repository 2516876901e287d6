/* Ranges, renewals and prefix watches of the C client, all through a follower: ADDRESS */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>
#include <goblin-client.h>

#define KEY(text) ((struct goblin_slice){text, sizeof(text) - 1})

static struct goblin_client *client;

static void expect_keys(struct goblin_client_range range, const char *wanted)
{
    struct goblin_client_page *previous = NULL;
    do {
        struct goblin_client_page *page = NULL;
        assert_int_equal(goblin_client_read_range(client, &range, &page), GOBLIN_OK);
        for (size_t i = 0; i < page->entry_count; i++) {
            assert_memory_equal(page->entries[i]->key.data, wanted, 2);
            assert_int_equal(page->entries[i]->value.len, !range.keys_only);
            wanted += 2;
        }
        goblin_client_page_free(previous);
        previous = page;
        range.after = page->continuation;
    } while (range.after.len > 0);
    goblin_client_page_free(previous);
    assert_string_equal(wanted, "");
}

static void put__is_forwarded(void **state)
{
    (void)state;
    for (const char *key = "a1a2a3b1"; *key != '\0'; key += 2) {
        assert_int_equal(
            goblin_client_put(client, (struct goblin_slice){key, 2}, KEY("v"), 0, NULL), GOBLIN_OK);
    }
}

static void read_range__continues_in_both_directions(void **state)
{
    (void)state;
    expect_keys((struct goblin_client_range){.prefix = KEY("a"), .limit = 2}, "a1a2a3");
    expect_keys(
        (struct goblin_client_range){
            .start = KEY("a2"), .end = KEY("b1"), .limit = 1, .reverse = true, .keys_only = true},
        "a3a2");
}

static void renew__judges_each_key(void **state)
{
    const struct goblin_client_renewal keys[] = {
        {900, KEY("a1"), 0}, {900, KEY("a2"), 1ULL << 62}, {900, KEY("x"), 0}, {0, KEY("a1"), 0}};
    struct goblin_client_answer *answer = NULL;
    (void)state;
    assert_int_equal(goblin_client_renew(client, keys, 1, NULL), GOBLIN_OK);
    assert_int_equal(goblin_client_renew(client, keys, 4, NULL), -EINVAL);
    assert_int_equal(goblin_client_renew(client, keys, 3, &answer), GOBLIN_CHANGED);
    assert_int_equal(answer->results[0]->status, GOBLIN_OK);
    assert_int_equal(answer->results[1]->status, GOBLIN_CHANGED);
    assert_int_equal(answer->results[2]->status, GOBLIN_MISS);
    goblin_client_answer_free(answer);
}

static void note(void *arg, const struct goblin_client_event *event)
{
    assert_true(event->status >= 0 && strlen(arg) < 15);
    const char *kind = event->status == GOBLIN_OK ? "+" : "-";
    ((char *)arg)[strlen(arg)] = *(event->status == GOBLIN_CLIENT_SYNCED ? "=" : kind);
}

static void watch_prefix__reports_state_marker_and_changes(void **state)
{
    char seen[16] = "";
    struct goblin_client_watch *watch = NULL;
    const struct goblin_client_prefix prefix = {.prefix = KEY("a")};
    (void)state;
    assert_int_equal(goblin_client_watch_prefix(&watch, client, &prefix, note, seen), GOBLIN_OK);
    while (strchr(seen, '=') == NULL) {
        (void)goblin_client_poll(client, -1);
    }
    assert_int_equal(goblin_client_delete(client, KEY("b1")), GOBLIN_OK);
    assert_int_equal(goblin_client_delete(client, KEY("a1")), GOBLIN_OK);
    while (strchr(seen, '-') == NULL) {
        (void)goblin_client_poll(client, -1);
    }
    assert_string_equal(seen, "+++=-");
    goblin_client_unwatch(watch);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(put__is_forwarded),
        cmocka_unit_test(read_range__continues_in_both_directions),
        cmocka_unit_test(renew__judges_each_key),
        cmocka_unit_test(watch_prefix__reports_state_marker_and_changes),
    };
    const struct goblin_client_options options = {.servers = argv[argc - 1],
                                                  .flags = GOBLIN_CLIENT_BALANCED};
    int failed = goblin_client_open(&client, &options, NULL) < 0 ||
                 cmocka_run_group_tests(tests, NULL, NULL) != 0;
    goblin_client_close(client);
    return failed;
}
