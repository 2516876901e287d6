/* A watch that reads key by key, when its reads and its stream overtake each other. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* The test plays the network, so it replaces the function that starts calls. */
#define gb_retry_start start_call /* NOLINT(readability-identifier-naming) */
#include "client/watch.c"         /* NOLINT(bugprone-suspicious-include) */

#include <cmocka.h>

#define PUT    GOBLIN__PROTO__WATCH__EVENT_TYPE__OVERWRITTEN
#define DELETE GOBLIN__PROTO__WATCH__EVENT_TYPE__DELETED

static struct {
    struct goblin_client_watch watch;
    struct client_watched_key key;
    struct key_read key_read;
    char versions[16]; /* one digit for each event; 0: the key is absent */
} test;

int start_call(struct goblin_client *client, struct gb_client_call *call)
{
    (void)client;
    (void)call;
    return GOBLIN_OK;
}

static void note(void *arg, const struct goblin_client_event *event)
{
    (void)arg;
    test.versions[strlen(test.versions)] = (char)('0' + event->version);
}

static void begin(void)
{
    memset(&test, 0, sizeof(test));
    test.key = (struct client_watched_key){.key = gb_rpc_text("k"), .reported = {UNREPORTED, 0}};
    test.key_read.watch = &test.watch;
    test.watch = (struct goblin_client_watch){.on_event = note,
                                              .state = WATCH_KEY_BY_KEY,
                                              .key_read = &test.key_read,
                                              .keys = &test.key,
                                              .key_count = 1};
    on_response(&test.watch.call, &(Goblin__Proto__Watch__Response){.n_changes = 0});
}

/* Completes the pending Get, if there is one. `version` 0 means that the key is absent. */
static void answer(uint64_t version, uint64_t latest_version)
{
    Goblin__Proto__Read__Result result = {.code = version != 0
                                                      ? GOBLIN__PROTO__RESPONSE_CODE__OK
                                                      : GOBLIN__PROTO__RESPONSE_CODE__KEY_NOT_EXIST,
                                          .version = version};
    const Goblin__Proto__Get__Response message = {.result = &result};
    if (test.key_read.key != NULL) {
        struct gb_client_response *response = calloc(1, sizeof(*response));
        assert_non_null(response);
        response->answer.latest_version = latest_version;
        response->message = &message;
        gb_rpc_arena_init(&response->arena, 0);
        on_read_done(&test.key_read.call, GOBLIN_OK, response);
    }
}

static void stream(Goblin__Proto__Watch__EventType type, uint64_t version)
{
    Goblin__Proto__Watch__Change change = {
        .key = test.key.key, .version = version, .eventtype = type};
    Goblin__Proto__Watch__Change *changes = &change;
    on_response(&test.watch.call,
                &(Goblin__Proto__Watch__Response){.n_changes = 1, .changes = &changes});
}

static void absent_key__does_not_get_an_older_value(void **state)
{
    (void)state;
    begin();
    answer(0, 5);
    stream(PUT, 3);
    stream(DELETE, 3);
    answer(0, 5);
    answer(0, 5);
    stream(PUT, 6);
    stream(DELETE, 6);
    assert_string_equal(test.versions, "060");
}

static void absent_key__gets_a_value_put_between_the_read_and_its_response(void **state)
{
    (void)state;
    begin();
    answer(0, 5);
    stream(PUT, 5);
    answer(5, 5);
    stream(DELETE, 5);
    assert_string_equal(test.versions, "050");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(absent_key__does_not_get_an_older_value),
        cmocka_unit_test(absent_key__gets_a_value_put_between_the_read_and_its_response),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
