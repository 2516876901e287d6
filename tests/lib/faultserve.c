/* Fault loops for the server: see faultserve.h. */
#include "lib/faultserve.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "lib/memfault.h"
#include "lib/pattern.h"

#define LOOP_MOST      5000u /* rounds; more would be a loop without end */
#define STEP_MS        20    /* of waiting, by which the server's clock is moved on */
#define PATIENCE_MS    20000
#define STEP           7 /* every how many-th fault is tried */
#define SANITIZED_STEP 20

/* ---- objects ------------------------------------------------------------------------------- */

void gb_talk_is(struct gb_talk_object *object, uint64_t seed)
{
    object->may[0] = seed;
    object->may_count = 1;
}

void gb_talk_may_be(struct gb_talk_object *object, uint64_t seed)
{
    for (size_t i = 0; i < object->may_count; i++) {
        if (object->may[i] == seed) {
            return;
        }
    }
    assert_true(object->may_count < GB_TALK_STATES);
    object->may[object->may_count++] = seed;
}

bool gb_talk_may_be_absent(const struct gb_talk_object *object)
{
    for (size_t i = 0; i < object->may_count; i++) {
        if (object->may[i] == 0) {
            return true;
        }
    }
    return false;
}

char *gb_talk_value(const struct gb_talk_object *object, uint64_t seed, size_t *len)
{
    size_t room = object->kind == GB_TALK_PATTERN  ? object->size
                  : object->kind == GB_TALK_NUMBER ? 24
                                                   : (size_t)seed;
    char *value = malloc(room + 1);
    assert_non_null(value);
    if (object->kind == GB_TALK_PATTERN) {
        gb_pattern_fill(value, room, seed, 0);
    } else if (object->kind == GB_TALK_NUMBER) {
        room = (size_t)snprintf(value, room, "%" PRIu64, seed);
    } else {
        memset(value, 'x', room);
    }
    *len = room;
    return value;
}

void gb_talk_check(const struct gb_talk_object *object, const void *bytes, size_t len)
{
    bool found = false;
    for (size_t i = 0; i < object->may_count && !found; i++) {
        if (object->may[i] != 0) {
            size_t expected = 0;
            char *value = gb_talk_value(object, object->may[i], &expected);
            found = expected == len && memcmp(value, bytes, len) == 0;
            free(value);
        }
    }
    if (!found) {
        fail_msg("%s: %zu bytes that it never had, or has no more", object->key, len);
    }
}

/* ---- the wire ------------------------------------------------------------------------------ */

void gb_talk_hang_up(struct gb_talk *talk)
{
    if (talk->fd >= 0) {
        (void)close(talk->fd);
        talk->fd = -1;
    }
}

enum gb_talk_answer gb_talk_closed(struct gb_talk *talk)
{
    gb_talk_hang_up(talk);
    if (talk->strict) {
        fail_msg("the connection was closed, and nothing had failed");
    }
    return GB_TALK_CLOSED;
}

enum gb_talk_answer gb_talk_refused(struct gb_talk *talk, const char *line)
{
    if (talk->strict) {
        fail_msg("refused, and nothing had failed: %s", line);
    }
    return GB_TALK_REFUSED;
}

/* Until the socket can be read, or written. */
static void wait_for(struct gb_talk *talk, short events)
{
    struct pollfd poller = {.fd = talk->fd, .events = events};
    for (int waited_ms = 0;; waited_ms += STEP_MS) {
        long n = TEMP_FAILURE_RETRY(poll(&poller, 1, STEP_MS));
        assert_true(n >= 0);
        if (n > 0) {
            return;
        }
        gb_serve_advance(talk->serve, STEP_MS);
        if (waited_ms > PATIENCE_MS) {
            fail_msg("in %d s neither an answer nor an end: %s", PATIENCE_MS / 1000, talk->said);
        }
    }
}

bool gb_talk_send(struct gb_talk *talk, const void *data, size_t len)
{
    const char *at = data;
    (void)snprintf(talk->said, sizeof(talk->said), "%.*s", (int)gb_min(len, 40), at);
    if (talk->fd < 0) {
        talk->fd = gb_client_open_at(talk->address);
    }
    while (len > 0) {
        wait_for(talk, POLLOUT);
        ssize_t n = TEMP_FAILURE_RETRY(send(talk->fd, at, len, MSG_NOSIGNAL | MSG_DONTWAIT));
        if (n < 0 && errno != EAGAIN) {
            return false;
        }
        at += n > 0 ? n : 0;
        len -= n > 0 ? (size_t)n : 0;
    }
    return true;
}

bool gb_talk_say(struct gb_talk *talk, const char *text)
{
    return gb_talk_send(talk, text, strlen(text));
}

bool gb_talk_receive(struct gb_talk *talk, void *data, size_t len)
{
    char *at = data;
    while (len > 0) {
        wait_for(talk, POLLIN);
        ssize_t n = TEMP_FAILURE_RETRY(recv(talk->fd, at, len, MSG_DONTWAIT));
        if (n == 0 || (n < 0 && errno != EAGAIN)) {
            return false;
        }
        at += n > 0 ? n : 0;
        len -= n > 0 ? (size_t)n : 0;
    }
    return true;
}

bool gb_talk_line(struct gb_talk *talk, char *line, size_t room)
{
    size_t len = 0;
    while (gb_talk_receive(talk, line + len, 1)) {
        len++;
        assert_true(len + 1 < room);
        if (line[len - 1] == '\n') {
            line[len - (len >= 2 && line[len - 2] == '\r' ? 2 : 1)] = '\0';
            return true;
        }
    }
    line[len] = '\0';
    return false;
}

/* ---- the loop ------------------------------------------------------------------------------ */

struct talk_case {
    const struct gb_talk_loop *loop;
    bool stays; /* from the Nth on all fail */
    char name[160];
    uint64_t nth;
    bool running;
};

/* Descriptors but for those of the store's files, which it opens as it needs them. */
static size_t count_descriptors(const struct gb_serve *serve)
{
    size_t count = 0;
    DIR *dir = opendir("/proc/self/fd");
    assert_non_null(dir);
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        char path[300];
        char target[512] = "";
        (void)snprintf(path, sizeof(path), "/proc/self/fd/%s", entry->d_name);
        count += readlink(path, target, sizeof(target) - 1) > 0 &&
                 strncmp(target, serve->dir, strlen(serve->dir)) != 0;
    }
    (void)closedir(dir);
    return count;
}

static void expect_all_gone(struct gb_serve *serve)
{
    for (int i = 0; gb_serve_gauges(serve).connections > 0; i++) {
        gb_serve_advance(serve, 100); /* HTTP looks for who has left now and then */
        gb_await_step(i, "all connections are closed");
    }
    gb_await(gb_serve_gauges(serve).streams == 0);
    gb_await(gb_serve_gauges(serve).jobs_waiting == 0);
    gb_await(gb_serve_gauges(serve).network_bytes == gb_serve_pooled_bytes(serve));
}

static void begin_talk(struct gb_talk *talk, struct gb_serve *serve)
{
    static const struct gb_talk_object objects[GB_TALK_OBJECTS] = {
        {"small", GB_TALK_PATTERN, 100, {0}, 1},    {"middling", GB_TALK_PATTERN, 9000, {0}, 1},
        {"large", GB_TALK_PATTERN, 300000, {0}, 1}, {"deleted", GB_TALK_PATTERN, 200, {0}, 1},
        {"number", GB_TALK_NUMBER, 0, {0}, 1},      {"row", GB_TALK_ROW, 0, {0}, 1},
    };
    *talk = (struct gb_talk){
        .serve = serve, .fd = -1, .address = gb_server_listener(serve->server, 0)->address};
    memcpy(talk->objects, objects, sizeof(objects));
}

static bool run_once(const struct talk_case *at)
{
    void *state = NULL;
    assert_int_equal(gb_serve_setup(&state), 0);
    struct gb_serve *serve = state;
    serve->options.memory_bytes = 24 * GB_MIB;
    serve->options.threads = 1;
    serve->options.log.file = "/dev/null";
    serve->options.limits.whole_bytes = 16 * GB_KIB;
    serve->options.limits.upload_bytes = 64 * GB_KIB;
    serve->options.store.size_bytes = 16 * GB_MIB;
    serve->options.store.segment_bytes = GB_MIB;
    serve->options.store.residency = GOBLIN_RESIDENCY_FIXED; /* so that the large one is read */
    serve->options.store.head_bytes = 4096;
    at->loop->prepare(serve);
    size_t before = count_descriptors(serve);
    gb_serve_start(serve);
    size_t started = count_descriptors(serve);
    struct gb_talk talk;
    begin_talk(&talk, serve);
    gb_memfault_arm_others(at->nth, at->stays);
    at->loop->conversation(&talk);
    bool hit = gb_memfault_disarm_others() >= at->nth;
    gb_talk_hang_up(&talk);
    talk.strict = true;
    at->loop->ask_for_all(&talk);
    at->loop->conversation(&talk);
    at->loop->ask_for_all(&talk);
    gb_talk_hang_up(&talk);
    expect_all_gone(serve);
    assert_int_equal(count_descriptors(serve), started);
    gb_serve_stop(serve);
    assert_int_equal(count_descriptors(serve), before);
    assert_int_equal(gb_serve_teardown(&state), 0);
    return hit;
}

static struct gb_memfault_steps tried;

static void run_case(void **state)
{
    struct talk_case *at = *state;
    at->running = true;
    for (at->nth = tried.first; run_once(at); at->nth = gb_memfault_next(&tried, at->nth)) {
        assert_true(at->nth < LOOP_MOST);
    }
    at->running = false;
    print_message("%s: %" PRIu64 " allocations\n", at->name, at->nth - 1);
}

static int tell_where(void **state)
{
    const struct talk_case *at = *state;
    if (at->running) {
        print_message("%s: that was number %" PRIu64 "\n", at->name, at->nth);
    }
    return 0;
}

int gb_talk_loops_run(const char *group, const struct gb_talk_loop *loops, size_t count)
{
    enum { CASES_MOST = 16 };
    static struct talk_case cases[CASES_MOST];
    static struct CMUnitTest tests[CASES_MOST];
    assert_true(2 * count <= CASES_MOST);
    for (size_t i = 0; i < 2 * count; i++) {
        struct talk_case *at = &cases[i];
        *at = (struct talk_case){.loop = &loops[i / 2], .stays = i % 2 == 1};
        (void)snprintf(at->name, sizeof(at->name), "%s__survives %s", at->loop->name,
                       at->stays ? "that there is no more memory" : "a moment without memory");
        tests[i] = (struct CMUnitTest){at->name, run_case, NULL, tell_where, at};
    }
    if (access("/dev/shm", W_OK) == 0) {
        (void)setenv("TMPDIR", "/dev/shm", 0); /* memory is what runs out: no disk need wait */
    }
    uv_loop_t loop; /* the first one of a process makes a pipe that stays */
    if (uv_loop_init(&loop) != 0 || uv_loop_close(&loop) != 0) {
        return -1;
    }
    tried = gb_memfault_steps(STEP, SANITIZED_STEP);
    return _cmocka_run_group_tests(group, tests, 2 * count, NULL, NULL);
}
