/* What a prefix watch reports of its streams. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "client/prefix.h"
#include "generated/goblin_coordination.pb-c.h"
#include "rpc/message.h"

#include <cmocka.h>

/* An event is three characters: its kind (+ put, - delete, = marker), key and version. */
static void note(void *arg, const struct goblin_client_event *event)
{
    const char *kind = "=";
    if (event->status == GOBLIN_OK) {
        kind = "+";
    } else if (event->status == GOBLIN_MISS) {
        kind = "-";
    }
    (void)snprintf((char *)arg + strlen(arg), 4, "%s%c%c", kind,
                   event->key.len > 0 ? *(const char *)event->key.data : '.',
                   (int)('0' + event->version));
}

static void expect(struct gb_prefix *prefix, uint64_t stream, const char *sent, const char *wanted)
{
    *(char *)prefix->arg = '\0';
    for (; *sent != '\0'; sent += 3) {
        uint8_t key = (uint8_t)sent[1];
        Goblin__Proto__ResponseHeader header = {.latestversion = (uint64_t)(sent[2] - '0')};
        Goblin__V1__Entry entry = {.key = {1, &key}, .version = header.latestversion};
        Goblin__V1__Event event = {
            .kind = (Goblin__V1__Event__Kind)strcspn("?+-=", (char[]){*sent, 0}), .entry = &entry};
        Goblin__V1__Event *events = &event;
        Goblin__V1__WatchPrefixResponse message = {
            .header = &header, .n_events = 1, .events = &events};
        assert_int_equal(gb_prefix_handle_response(prefix, stream, &message),
                         *sent == '?' ? -EPROTO : GOBLIN_OK);
    }
    assert_string_equal(prefix->arg, wanted);
}

static void prefix_take__reports_only_the_difference(void **state)
{
    char seen[64];
    struct gb_prefix prefix = {.report = note, .arg = seen};
    (void)state;
    expect(&prefix, 1, "+a1+b1+c1+d1-d1=.2+e3+e3-x1", "+a1+b1+c1+d1-d1=.2+e3+e3");
    expect(&prefix, 2, "+a1+b4+c1", "+b4"); /* cut off before its marker */
    expect(&prefix, 3, "+a1+b4+f5=.5", "+f5-c1-e3=.5");
    expect(&prefix, 4, "=.6?a1", "-a1-b4-f5=.6");
    gb_prefix_fini(&prefix);
}

static void put(struct gb_prefix *prefix, uint64_t stream, const char *value, const char *wanted)
{
    uint8_t key = 'a';
    Goblin__V1__Entry entry = {.key = {1, &key}, .version = 1, .value = gb_rpc_text(value)};
    Goblin__V1__Event event = {.kind = GOBLIN__V1__EVENT__KIND__PUT, .entry = &entry};
    Goblin__V1__Event *events = &event;
    Goblin__V1__WatchPrefixResponse message = {.n_events = 1, .events = &events};
    entry.size = entry.value.len;
    *(char *)prefix->arg = '\0';
    assert_int_equal(gb_prefix_handle_response(prefix, stream, &message), GOBLIN_OK);
    assert_string_equal(prefix->arg, wanted);
}

static void prefix_take__reports_a_second_value_of_one_version(void **state)
{
    char seen[64];
    struct gb_prefix prefix = {.report = note, .arg = seen};
    (void)state;
    put(&prefix, 1, "busy", "+a1"); /* cut off within a batch that puts the key again */
    put(&prefix, 2, "done", "+a1");
    put(&prefix, 3, "done", "");
    gb_prefix_fini(&prefix);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prefix_take__reports_only_the_difference),
        cmocka_unit_test(prefix_take__reports_a_second_value_of_one_version),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
