/*
 * libgoblin-client against the nodes that client.py has started, in the directory that holds their
 * certificates: client_test FOLLOWER SECURE_NODE PID1 PID2 PID3
 */
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <goblin-client.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define KEY(text) GOBLIN_LITERAL(text)
#define IN_FLIGHT 300u

static char **arguments;

static struct goblin_client *open_with(struct goblin_client_options options)
{
    struct goblin_client *client = NULL;
    assert_int_equal(goblin_client_open(&client, &options, NULL), GOBLIN_OK);
    return client;
}

static int set_up(void **state)
{
    *state = open_with((struct goblin_client_options){
        .servers = arguments[1], .timeout_ms = 60000, .attempt_ms = 500});
    return 0;
}

static int tear_down(void **state)
{
    goblin_client_close(*state);
    return 0;
}

static pid_t leader_pid(struct goblin_client *client)
{
    for (;;) {
        assert_int_equal(goblin_client_put(client, KEY("probe"), KEY(""), 0, NULL), GOBLIN_OK);
        assert_int_equal(goblin_client_members(client), 3);
        assert_null(goblin_client_member(client, 3));
        for (size_t i = 0; i < 3; i++) {
            const struct goblin_client_member *member = goblin_client_member(client, i);
            if (member->is_leader) {
                return (pid_t)strtol(arguments[2 + member->id], NULL, 10);
            }
        }
    }
}

static void simple_calls__find_the_leader_from_a_follower(void **state)
{
    enum { LONG_BYTES = 3 << 20 };
    struct goblin_client *client = *state;
    char *bytes = calloc(2, LONG_BYTES);
    void *value = NULL;
    size_t len = 0;
    uint64_t written = 0;
    uint64_t read = 0;
    assert_int_equal(
        goblin_client_put(client, KEY("k"), (struct goblin_slice){bytes, LONG_BYTES}, 0, &written),
        GOBLIN_OK);
    assert_int_equal(goblin_client_get(client, KEY("k"), &value, &len, &read), GOBLIN_OK);
    assert_int_equal(len, LONG_BYTES);
    assert_memory_equal(value, bytes, len);
    assert_int_equal(read, written);
    free(value);
    assert_int_equal(goblin_client_delete(client, KEY("k")), GOBLIN_OK);
    assert_int_equal(goblin_client_delete(client, KEY("k")), GOBLIN_MISS);
    assert_int_equal(goblin_client_get(client, KEY("k"), &value, &len, NULL), GOBLIN_MISS);
    assert_int_equal(goblin_client_put(client, KEY("k"),
                                       (struct goblin_slice){bytes, (size_t)2 * LONG_BYTES}, 0,
                                       NULL),
                     -EMSGSIZE);
    assert_int_equal(goblin_client_delete(client, KEY("")), -EINVAL);
    assert_non_null(strstr(goblin_client_last_error(client), "1 to 4,096 bytes"));
    free(bytes);
}

static void execute__runs_transactions_and_stale_reads_see_them(void **state)
{
    const struct goblin_client_condition absent = {.kind = GOBLIN_CLIENT_IF_ABSENT,
                                                   .key = KEY("t")};
    const struct goblin_client_op ops[] = {
        {.kind = GOBLIN_CLIENT_PUT, .key = KEY("t"), .value = KEY("v")},
        {.kind = GOBLIN_CLIENT_DELETE, .key = KEY("none")},
        {.kind = GOBLIN_CLIENT_GET, .key = KEY("t")},
    };
    const struct goblin_client_request request = {&absent, 1, ops, 3, false};
    struct goblin_client_answer *answer = NULL;
    assert_int_equal(goblin_client_execute(*state, &request, &answer), GOBLIN_OK);
    assert_int_equal(answer->result_count, 3);
    assert_int_equal(answer->results[1]->status, GOBLIN_MISS);
    assert_memory_equal(answer->results[2]->value.data, "v", 1);
    const struct goblin_client_condition newer = {.kind = GOBLIN_CLIENT_IF_NEWER,
                                                  .key = KEY("t"),
                                                  .version = answer->results[0]->version - 1};
    goblin_client_answer_free(answer);
    assert_int_equal(
        goblin_client_execute(*state, &(struct goblin_client_request){&newer, 1, &ops[2], 1, true},
                              NULL),
        GOBLIN_OK);
    assert_int_equal(goblin_client_execute(*state, &request, &answer), GOBLIN_CHANGED);
    assert_null(answer);
}

/* Puts "m" on a condition about the same metadata. Returns the put's status or an error. */
static int put_if(struct goblin_client *client, struct goblin_client_condition condition,
                  uint64_t number, struct goblin_slice text)
{
    const uint64_t numbers[] = {UINT64_MAX, number};
    condition.key = KEY("m");
    condition.meta = (struct goblin_client_meta){numbers, 2, &text, 1};
    const struct goblin_client_op put = {
        .kind = GOBLIN_CLIENT_PUT, .key = KEY("m"), .value = KEY("v"), .meta = condition.meta};
    struct goblin_client_answer *answer = NULL;
    int rc = goblin_client_execute(
        client, &(struct goblin_client_request){&condition, 1, &put, 1, false}, &answer);
    assert_int_not_equal(rc, GOBLIN_CHANGED);
    rc = rc < 0 ? rc : answer->results[0]->status;
    goblin_client_answer_free(answer);
    return rc;
}

static void meta__is_stored_compared_and_returned(void **state)
{
    struct goblin_client_condition greater = {
        .kind = GOBLIN_CLIENT_IF_META_NUMBER, .position = 1, .compare = GOBLIN_CLIENT_GREATER};
    const struct goblin_client_condition less = {.kind = GOBLIN_CLIENT_IF_META_TEXT,
                                                 .compare = GOBLIN_CLIENT_LESS};
    assert_int_equal(put_if(*state, greater, 5, KEY("x")), GOBLIN_OK);
    assert_int_equal(put_if(*state, greater, 6, KEY("y")), GOBLIN_OK);
    assert_int_equal(put_if(*state, less, 2, KEY("a\0b")), GOBLIN_OK);
    assert_int_equal(put_if(*state, greater, 2, KEY("a")), GOBLIN_CHANGED);
    assert_int_equal(put_if(*state, less, 9, KEY("b")), GOBLIN_CHANGED);
    assert_int_equal(put_if(*state, greater, 9, KEY("\xff")), -EINVAL);
    assert_int_equal(put_if(*state, greater, 9, (struct goblin_slice){"", SIZE_MAX}), -EINVAL);
    greater.position = 2;
    assert_int_equal(put_if(*state, greater, 9, KEY("x")), -EINVAL);

    const struct goblin_client_op gets[] = {{.kind = GOBLIN_CLIENT_GET_WITH_META, .key = KEY("m")},
                                            {.kind = GOBLIN_CLIENT_GET, .key = KEY("none")}};
    for (size_t count = 1; count <= 2; count++) { /* as a Get, and as a Transaction */
        const struct goblin_client_request request = {.ops = gets, .op_count = count};
        struct goblin_client_answer *answer = NULL;
        assert_int_equal(goblin_client_execute(*state, &request, &answer), GOBLIN_OK);
        const struct goblin_client_meta *meta = &answer->results[0]->meta;
        assert_true(meta->number_count == 2 && meta->text_count == 1 && meta->texts[0].len == 3);
        assert_true(meta->numbers[0] == UINT64_MAX && meta->numbers[1] == 2);
        assert_memory_equal(meta->texts[0].data, "a\0b", 3);
        assert_true(answer->results[0]->updated_s > 0);
        goblin_client_answer_free(answer);
    }
}

static void execute__takes_structs_that_end_before_their_meta(void **state)
{
    const struct {
        enum goblin_client_condition_kind kind;
        struct goblin_slice key;
        uint64_t version;
    } conditions[] = {{GOBLIN_CLIENT_IF_ABSENT, KEY("o"), 0},
                      {GOBLIN_CLIENT_IF_ABSENT, KEY("p"), 0}};
    const struct {
        enum goblin_client_op_kind kind;
        uint32_t ttl_s;
        struct goblin_slice key;
        struct goblin_slice value;
        uint64_t version;
    } ops[] = {{GOBLIN_CLIENT_PUT, 0, KEY("o"), KEY("v"), 0},
               {GOBLIN_CLIENT_PUT, 0, KEY("p"), KEY("v"), 0}};
    const struct goblin_client_request request = {(const void *)conditions, 2, (const void *)ops, 2,
                                                  false};
    const struct goblin_client_sizes sizes = {sizeof(request), sizeof(*conditions), sizeof(*ops)};
    assert_int_equal(goblin_client_execute_sized(*state, &request, NULL, sizes), GOBLIN_OK);
    assert_int_equal(goblin_client_delete(*state, KEY("o")), GOBLIN_OK);
    assert_int_equal(goblin_client_execute_sized(*state, &request, NULL, sizes), GOBLIN_CHANGED);
}

static void expect_text(struct goblin_client *client, struct goblin_slice key, const char *text)
{
    void *value = NULL;
    size_t len = 0;
    assert_int_equal(goblin_client_get(client, key, &value, &len, NULL), GOBLIN_OK);
    assert_string_equal(value, text);
    free(value);
}

static void transfer__moves_an_amount_or_nothing(void **state)
{
    assert_int_equal(goblin_client_put(*state, KEY("a"), KEY("10000000000"), 0, NULL), GOBLIN_OK);
    assert_int_equal(goblin_client_transfer(*state, KEY("a"), KEY("b"), 1), -EINVAL);
    assert_non_null(strstr(goblin_client_last_error(*state), "does not exist"));
    assert_int_equal(goblin_client_put(*state, KEY("b"), KEY("5"), 0, NULL), GOBLIN_OK);
    assert_int_equal(goblin_client_transfer(*state, KEY("a"), KEY("b"), 9999999999), GOBLIN_OK);
    assert_int_equal(goblin_client_transfer(*state, KEY("a"), KEY("b"), 2), -EINVAL);
    assert_int_equal(goblin_client_transfer(*state, KEY("a"), KEY("a"), 1), -EINVAL);
    assert_int_equal(goblin_client_transfer(*state, KEY(""), KEY(""), 0), -EINVAL);
    expect_text(*state, KEY("a"), "1");
    expect_text(*state, KEY("b"), "10000000004");
}

static void open__checks_options_of_any_size(void **state)
{
    (void)state;
    struct {
        struct goblin_client_options options;
        uint64_t future;
    } newer = {{.servers = arguments[1]}, 1};
    struct goblin_client *client = NULL;
    assert_int_equal(goblin_client_open_sized(&client, &newer.options, NULL, sizeof(newer)),
                     -E2BIG);
    newer.options.timeout_ms = UINT32_MAX;
    assert_int_equal(goblin_client_open(&client, &newer.options, NULL), -EINVAL);
    assert_int_equal(goblin_client_open_sized(&client, &newer.options, NULL, sizeof(char *)),
                     GOBLIN_OK);
    goblin_client_close(client);
    assert_int_equal(
        goblin_client_open(&client, &(struct goblin_client_options){.servers = "a:1,"}, NULL),
        -EINVAL);
    assert_int_equal(
        goblin_client_open(&client, &(struct goblin_client_options){.servers = "a:1 b:2"}, NULL),
        -EINVAL);
    const struct goblin_client_options spaced = {.servers = " 127.0.0.1:1 , 127.0.0.1:2 "};
    assert_int_equal(goblin_client_open(&client, &spaced, NULL), GOBLIN_OK);
    goblin_client_close(client);
}

static int put_securely(const char *ca_file, const char *cert_file, const char *token,
                        uint32_t timeout_ms)
{
    struct goblin_client *client = open_with((struct goblin_client_options){
        .servers = arguments[2],
        .token = token,
        .ca_file = ca_file,
        .cert_file = cert_file,
        .key_file = cert_file != NULL ? "node.key" : NULL,
        .timeout_ms = timeout_ms,
    });
    static const char value[200000];
    int rc =
        goblin_client_put(client, KEY("k"), (struct goblin_slice){value, sizeof(value)}, 0, NULL);
    goblin_client_close(client);
    return rc;
}

static void tls__needs_both_certificates_and_a_token(void **state)
{
    (void)state;
    const char *token = "write-0123456789abcdef";
    assert_int_equal(put_securely("ca.pem", "node.pem", token, 0), GOBLIN_OK);
    assert_int_equal(put_securely("ca.pem", "node.pem", "read-0123456789abcdef", 0), -EACCES);
    assert_int_equal(put_securely("other.pem", "node.pem", token, 100), GOBLIN_CLIENT_EUNAVAILABLE);
    assert_true(put_securely("ca.pem", NULL, token, 100) < 0);
}

static void lock__excludes_renews_and_notices_its_loss(void **state)
{
    enum { TTL_S = 12 }; /* the first renewal is due after a third; the rest outlasts an election */
    struct goblin_client_lock *lock = NULL;
    struct goblin_client_lock *second = NULL;
    uint64_t version = 0;
    assert_int_equal(goblin_client_lock(&lock, *state, KEY("lock"), TTL_S, 0), GOBLIN_OK);
    uint64_t token = goblin_client_lock_token(lock);
    while (version <= token) {
        void *value = NULL;
        size_t len = 0;
        assert_int_equal(goblin_client_lock(&second, *state, KEY("lock"), 3, 100), GOBLIN_EXISTS);
        assert_int_equal(goblin_client_get(*state, KEY("lock"), &value, &len, &version), GOBLIN_OK);
        free(value);
    }
    assert_int_equal(goblin_client_delete(*state, KEY("lock")), GOBLIN_OK);
    assert_int_equal(goblin_client_lock(&second, *state, KEY("lock"), 0, 0), GOBLIN_OK);
    assert_true(goblin_client_lock_token(second) > token);
    while (goblin_client_lock_is_held(lock)) {
        (void)goblin_client_poll(*state, 20);
    }
    while (goblin_client_lock_status(lock, NULL) != GOBLIN_MISS) {
        (void)usleep(1000);
    }
    assert_int_equal(goblin_client_unlock(lock), GOBLIN_MISS);
    assert_true(goblin_client_lock_is_held(second));
    assert_int_equal(goblin_client_unlock(second), GOBLIN_OK);
    assert_int_equal(goblin_client_delete(*state, KEY("lock")), GOBLIN_MISS);
}

static void signal_nodes(int signal_number)
{
    for (int i = 3; i < 6; i++) {
        (void)kill((pid_t)strtol(arguments[i], NULL, 10), signal_number);
    }
}

static int64_t now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Stores the time of the thaw in *arg. */
static void *thaw_later(void *arg)
{
    (void)usleep(2100000);
    *(int64_t *)arg = now_ms();
    signal_nodes(SIGCONT);
    return NULL;
}

/* The put that confirms the lock is sent after the thaw, so the lock is held until almost a TTL
 * after that. A later check may find it expired, and the test is then repeated. */
static void lock__is_held_when_its_answer_took_longer_than_the_ttl(void **state)
{
    enum { TTL_S = 2, HELD_MIN_MS = 1900, ATTEMPTS_MAX = 5 };
    bool is_held = false;
    for (int i = 0; i < ATTEMPTS_MAX && !is_held; i++) {
        struct goblin_client_lock *lock = NULL;
        pthread_t thread;
        int64_t thawed_ms = 0;
        signal_nodes(SIGSTOP);
        assert_int_equal(pthread_create(&thread, NULL, thaw_later, &thawed_ms), 0);
        assert_int_equal(goblin_client_lock(&lock, *state, KEY("late"), TTL_S, 0), GOBLIN_OK);
        is_held = goblin_client_lock_is_held(lock);
        int64_t checked_ms = now_ms();
        assert_true(goblin_client_unlock(lock) >= 0);
        assert_int_equal(pthread_join(thread, NULL), 0);
        assert_true(is_held || checked_ms - thawed_ms >= HELD_MIN_MS);
    }
    assert_true(is_held);
}

static void note_version(void *arg, const struct goblin_client_event *event)
{
    assert_true(event->status >= 0);
    *(uint64_t *)arg = event->version;
}

/* Missing heartbeats alone would tell after 45 s. */
static void watch__leaves_a_frozen_node_without_other_calls(void **state)
{
    struct goblin_client *writer = NULL;
    struct goblin_client_watch *watch = NULL;
    uint64_t seen = UINT64_MAX;
    uint64_t written = 0;
    (void)set_up((void **)&writer);
    pid_t leader = leader_pid(writer);
    assert_int_equal(goblin_client_members(*state), 3);
    assert_int_equal(goblin_client_watch(&watch, *state, &KEY("frozen"), 1, note_version, &seen),
                     GOBLIN_OK);
    while (seen != 0) {
        (void)goblin_client_poll(*state, -1);
    }
    time_t until = time(NULL) + 40;
    assert_int_equal(kill(leader, SIGSTOP), 0);
    assert_int_equal(goblin_client_put(writer, KEY("frozen"), KEY("v"), 0, &written), GOBLIN_OK);
    while (seen != written) {
        (void)goblin_client_poll(*state, -1);
    }
    assert_int_equal(kill(leader, SIGCONT), 0);
    assert_true(time(NULL) < until);
    goblin_client_unwatch(watch);
    goblin_client_close(writer);
}

static void note_versions(void *arg, const struct goblin_client_event *event)
{
    assert_true(event->status >= 0);
    uint64_t *seen = (uint64_t *)arg + (*(const char *)event->key.data - 'a');
    assert_true(event->version != *seen);
    *seen = event->version;
}

static void watch__reports_a_state_that_exceeds_one_response(void **state)
{
    static const char bytes[2200000];
    const struct goblin_slice keys[] = {KEY("a long"), KEY("b long"), KEY("c absent")};
    struct goblin_client_watch *watch = NULL;
    uint64_t seen[] = {UINT64_MAX, UINT64_MAX, UINT64_MAX};
    uint64_t written[] = {0, 0, 0};
    for (size_t i = 0; i < 2; i++) {
        const struct goblin_slice value = {bytes, sizeof(bytes)};
        assert_int_equal(goblin_client_put(*state, keys[i], value, 0, &written[i]), GOBLIN_OK);
    }
    assert_int_equal(goblin_client_watch(&watch, *state, keys, 3, note_versions, seen), GOBLIN_OK);
    while (memcmp(seen, written, sizeof(seen)) != 0) {
        (void)goblin_client_poll(*state, -1);
    }
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(goblin_client_delete(*state, keys[i]), GOBLIN_OK);
    }
    while (seen[0] != 0 || seen[1] != 0) {
        (void)goblin_client_poll(*state, -1);
    }
    goblin_client_unwatch(watch);
}

/* Puts of fresh keys on condition that they are absent: one that is applied twice fails. */
struct load {
    struct goblin_client *client;
    unsigned submitted;
    unsigned answered;
    unsigned wanted;
    unsigned events;
    uint64_t watched_version;
};

static void submit_one(struct load *load);

static void answered(void *arg, const struct goblin_client_answer *answer)
{
    struct load *load = arg;
    assert_int_equal(answer->status, GOBLIN_OK);
    assert_int_equal(goblin_client_poll(load->client, 0), -EDEADLK);
    assert_int_equal(goblin_client_transfer(load->client, KEY("a"), KEY("b"), 0), -EDEADLK);
    load->answered++;
    if (load->submitted < load->wanted) {
        submit_one(load);
    }
}

static void submit_one(struct load *load)
{
    char text[24];
    const struct goblin_slice key = {
        text, (size_t)snprintf(text, sizeof(text), "once%u", load->submitted++)};
    const struct goblin_client_condition absent = {.kind = GOBLIN_CLIENT_IF_ABSENT, .key = key};
    const struct goblin_client_op put = {.kind = GOBLIN_CLIENT_PUT, .key = key};
    assert_int_equal(goblin_client_submit(
                         load->client, &(struct goblin_client_request){&absent, 1, &put, 1, false},
                         answered, load),
                     GOBLIN_OK);
}

static void on_event(void *arg, const struct goblin_client_event *event)
{
    struct load *load = arg;
    assert_int_equal(event->status, load->events++ == 0 ? GOBLIN_MISS : GOBLIN_OK);
    load->watched_version = event->version;
}

static void survive(struct load *load, int signal_number)
{
    pid_t leader = leader_pid(load->client);
    uint64_t version = 0;
    load->wanted += 6 * IN_FLIGHT;
    for (unsigned i = 0; i < IN_FLIGHT; i++) {
        submit_one(load);
    }
    while (load->answered < load->wanted - 4 * IN_FLIGHT) {
        (void)goblin_client_poll(load->client, -1);
    }
    (void)goblin_client_poll(load->client, 0);
    assert_int_equal(kill(leader, signal_number), 0);
    while (load->answered < load->wanted) {
        (void)goblin_client_poll(load->client, -1);
    }
    (void)kill(leader, SIGCONT);
    assert_int_equal(goblin_client_put(load->client, KEY("watched"), KEY("v"), 0, &version),
                     GOBLIN_OK);
    while (load->watched_version != version) {
        (void)goblin_client_poll(load->client, -1);
    }
}

static void failover__applies_each_write_once_and_keeps_watches(void **state)
{
    struct load load = {.client = *state};
    struct goblin_client_watch *watch = NULL;
    assert_int_equal(goblin_client_watch(&watch, *state, &KEY("watched"), 1, on_event, &load),
                     GOBLIN_OK);
    while (load.events == 0) {
        (void)goblin_client_poll(*state, -1);
    }
    survive(&load, SIGSTOP);
    survive(&load, SIGKILL);
    assert_int_equal(load.events, 3);
    goblin_client_unwatch(watch);
}

static void note_status(void *arg, const struct goblin_client_answer *answer)
{
    *(int *)arg = answer->status;
}

static void close__ends_what_is_pending(void **state)
{
    const struct goblin_client_op get = {.kind = GOBLIN_CLIENT_GET, .key = KEY("k")};
    int status = 0;
    assert_int_equal(
        goblin_client_submit(*state, &(struct goblin_client_request){.ops = &get, .op_count = 1},
                             note_status, &status),
        GOBLIN_OK);
    goblin_client_close(*state);
    *state = NULL;
    assert_int_equal(status, -ECANCELED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(simple_calls__find_the_leader_from_a_follower),
        TEST(execute__runs_transactions_and_stale_reads_see_them),
        TEST(meta__is_stored_compared_and_returned),
        TEST(execute__takes_structs_that_end_before_their_meta),
        TEST(transfer__moves_an_amount_or_nothing),
        TEST(open__checks_options_of_any_size),
        TEST(tls__needs_both_certificates_and_a_token),
        TEST(lock__excludes_renews_and_notices_its_loss),
        TEST(lock__is_held_when_its_answer_took_longer_than_the_ttl),
        TEST(watch__reports_a_state_that_exceeds_one_response),
        TEST(watch__leaves_a_frozen_node_without_other_calls),
        TEST(close__ends_what_is_pending),
        TEST(failover__applies_each_write_once_and_keeps_watches),
    };
    arguments = argv;
    return argc == 6 ? cmocka_run_group_tests(tests, NULL, NULL) : 2;
}
