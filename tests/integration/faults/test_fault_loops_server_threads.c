/* Fault loops over conversations with the server: memcached's text and meta commands, and HTTP. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "lib/faultserve.h"
#include "server/http/http.h"
#include "server/memcache/memcache.h"

enum { SMALL, MIDDLING, LARGE, DELETED, NUMBER, ROW };

static struct gb_memcache *memcache;

/* ---- memcached ------------------------------------------------------------------------------- */

static void prepare_memcache(struct gb_serve *serve)
{
    serve->options.listen[0] = (struct gb_server_listen){
        .protocol = &gb_memcache_protocol, .options = memcache, .address = serve->unix_path};
}

/* What may stand in place of any answer. */
static enum gb_talk_answer judge_error(struct gb_talk *talk, const char *line)
{
    if (strncmp(line, "SERVER_ERROR ", 13) != 0) {
        fail_msg("the answer to something else: %s", line);
    }
    return gb_talk_refused(talk, line);
}

/* Sends a command and takes the first line of its answer. */
static bool ask(struct gb_talk *talk, const char *command, char *line, size_t room)
{
    return gb_talk_say(talk, command) && gb_talk_line(talk, line, room);
}

static bool begins(const char *line, const char *word)
{
    return strncmp(line, word, strlen(word)) == 0;
}

static void must_be_absent(const struct gb_talk *talk, const struct gb_talk_object *object)
{
    if (talk->strict && !gb_talk_may_be_absent(object)) {
        fail_msg("%s is not there", object->key);
    }
}

/* Command, value and line end in one piece. */
static bool send_value(struct gb_talk *talk, const char *head, const char *value, size_t len)
{
    char *text = malloc(strlen(head) + len + 3);
    assert_non_null(text);
    size_t at = strlen(head);
    memcpy(text, head, at);
    memcpy(text + at, value, len);
    memcpy(text + at + len, "\r\n", 2);
    bool sent = gb_talk_send(talk, text, at + len + 2);
    free(text);
    return sent;
}

/* The command that stores a new value, `format` with key and size; then a line. */
static enum gb_talk_answer store(struct gb_talk *talk, unsigned number, const char *format,
                                 const char *stored)
{
    struct gb_talk_object *object = &talk->objects[number];
    char head[128];
    char line[512];
    size_t len = 0;
    uint64_t seed = ++talk->seed;
    char *value = gb_talk_value(object, seed, &len);
    gb_talk_may_be(object, seed);
    gb_talk_may_be(object, 0); /* what could not be set takes what was there along, in a cache */
    (void)snprintf(head, sizeof(head), format, object->key, len);
    bool answered = send_value(talk, head, value, len) && gb_talk_line(talk, line, sizeof(line));
    free(value);
    if (!answered) {
        return gb_talk_closed(talk);
    }
    if (strcmp(line, stored) != 0) {
        return judge_error(talk, line);
    }
    gb_talk_is(object, seed);
    return GB_TALK_DONE;
}

static void set(struct gb_talk *talk, unsigned number)
{
    (void)store(talk, number, "set %s 0 0 %zu\r\n", "STORED");
}

/* Behind the line that tells of it. */
static bool take_value(struct gb_talk *talk, const struct gb_talk_object *object, size_t len)
{
    assert_true(len <= 1000000);
    char *value = malloc(len + 2);
    assert_non_null(value);
    bool whole = gb_talk_receive(talk, value, len + 2);
    if (whole) {
        gb_talk_check(object, value, len);
        assert_memory_equal(value + len, "\r\n", 2);
    }
    free(value);
    return whole;
}

static const struct gb_talk_object *find(const struct gb_talk *talk, const char *key, size_t len)
{
    for (size_t i = 0; i < GB_TALK_OBJECTS; i++) {
        const struct gb_talk_object *object = &talk->objects[i];
        if (strlen(object->key) == len && memcmp(object->key, key, len) == 0) {
            return object;
        }
    }
    fail_msg("an object that nobody has asked for: %.*s", (int)len, key);
    return NULL;
}

/* What answers a get, in the order asked for. */
static void take_objects(struct gb_talk *talk, unsigned first, unsigned last)
{
    char line[512];
    unsigned next = first;
    for (;;) {
        if (!gb_talk_line(talk, line, sizeof(line))) {
            (void)gb_talk_closed(talk);
            return;
        }
        char key[64];
        size_t len;
        unsigned number = last + 1;
        if (strcmp(line, "END") != 0) {
            if (sscanf(line, "VALUE %63s 0 %zu", key, &len) != 2) {
                (void)judge_error(talk, line);
                return;
            }
            number = (unsigned)(find(talk, key, strlen(key)) - talk->objects);
            assert_in_range(number, next, last);
        }
        for (; next < number; next++) {
            must_be_absent(talk, &talk->objects[next]);
        }
        if (number > last) {
            return;
        }
        next = number + 1;
        if (!take_value(talk, &talk->objects[number], len)) {
            (void)gb_talk_closed(talk);
            return;
        }
    }
}

static void get(struct gb_talk *talk, unsigned number)
{
    char line[128];
    (void)snprintf(line, sizeof(line), "get %s\r\n", talk->objects[number].key);
    if (gb_talk_say(talk, line)) {
        take_objects(talk, number, number);
    } else {
        (void)gb_talk_closed(talk);
    }
}

/* The reader's buffers are wanted back meanwhile. */
static void get_slowly(struct gb_talk *talk, unsigned number)
{
    static const struct timespec a_while = {.tv_nsec = 2000000};
    char line[128];
    (void)snprintf(line, sizeof(line), "get %s\r\n", talk->objects[number].key);
    if (!gb_talk_say(talk, line)) {
        (void)gb_talk_closed(talk);
        return;
    }
    (void)nanosleep(&a_while, NULL);
    gb_serve_advance(talk->serve, 200); /* longer than hold_ms */
    (void)nanosleep(&a_while, NULL);
    take_objects(talk, number, number);
}

static void get_all(struct gb_talk *talk)
{
    if (gb_talk_say(talk, "get small middling large deleted number row\r\n")) {
        take_objects(talk, SMALL, ROW);
    } else {
        (void)gb_talk_closed(talk);
    }
}

/* An answer of two: it is done, or there was nothing to do it to. */
static void remove_object(struct gb_talk *talk, unsigned number, const char *format,
                          const char *done, const char *missing)
{
    struct gb_talk_object *object = &talk->objects[number];
    char command[128];
    char line[512];
    (void)snprintf(command, sizeof(command), format, object->key);
    gb_talk_may_be(object, 0);
    if (!ask(talk, command, line, sizeof(line))) {
        (void)gb_talk_closed(talk);
    } else if (begins(line, done) || begins(line, missing)) {
        gb_talk_is(object, 0);
    } else {
        (void)judge_error(talk, line);
    }
}

/* What it may be when one has been added to what it may be. */
static void may_be_one_more(struct gb_talk_object *object)
{
    size_t count = object->may_count;
    for (size_t i = 0; i < count; i++) {
        if (object->may[i] != 0) {
            gb_talk_may_be(object, object->may[i] + 1);
        }
    }
}

static void count_up(struct gb_talk *talk)
{
    struct gb_talk_object *object = &talk->objects[NUMBER];
    char line[512];
    char *end = NULL;
    may_be_one_more(object);
    if (!ask(talk, "incr number 1\r\n", line, sizeof(line))) {
        (void)gb_talk_closed(talk);
        return;
    }
    uint64_t number = strtoull(line, &end, 10);
    if (*line != '\0' && *end == '\0') {
        gb_talk_check(object, line, strlen(line));
        gb_talk_is(object, number);
    } else if (strcmp(line, "NOT_FOUND") == 0) {
        must_be_absent(talk, object);
    } else {
        (void)judge_error(talk, line);
    }
}

static void lengthen(struct gb_talk *talk)
{
    struct gb_talk_object *object = &talk->objects[ROW];
    char line[512];
    size_t count = object->may_count;
    uint64_t before = object->may[0];
    may_be_one_more(object);
    if (!ask(talk, "append row 0 0 1\r\nx\r\n", line, sizeof(line))) {
        (void)gb_talk_closed(talk);
    } else if (strcmp(line, "STORED") == 0) {
        if (count == 1 && before != 0) {
            gb_talk_is(object, before + 1);
        }
    } else if (strcmp(line, "NOT_STORED") == 0) {
        must_be_absent(talk, object);
    } else {
        (void)judge_error(talk, line);
    }
}

/* Lines that all begin alike, up to the last one. */
static void list(struct gb_talk *talk, const char *command, const char *word, const char *last)
{
    char line[2048];
    bool more = gb_talk_say(talk, command);
    for (unsigned i = 0; more && (more = gb_talk_line(talk, line, sizeof(line))); i++) {
        if (strcmp(line, last) == 0) {
            assert_true(i > 0 || !talk->strict);
            return;
        }
        if (!begins(line, word)) {
            (void)judge_error(talk, line);
            return;
        }
    }
    (void)gb_talk_closed(talk);
}

static void talk_text(struct gb_talk *talk)
{
    set(talk, SMALL);
    get(talk, SMALL);
    set(talk, MIDDLING);
    set(talk, LARGE);
    get(talk, LARGE);
    set(talk, NUMBER);
    count_up(talk);
    set(talk, ROW);
    lengthen(talk);
    set(talk, DELETED);
    get_all(talk);
    remove_object(talk, DELETED, "delete %s\r\n", "DELETED", "NOT_FOUND");
    get(talk, DELETED);
    list(talk, "stats\r\n", "STAT ", "END");
    list(talk, "stats conns\r\n", "STAT ", "END");
    list(talk, "lru_crawler metadump all\r\n", "key=", "END");
    get_slowly(talk, LARGE);
}

/* ---- meta ------------------------------------------------------------------------------------ */

/* The answer to the get with this opaque. False: it was the last. */
static bool take_meta(struct gb_talk *talk, const char *line, unsigned first, unsigned *next)
{
    char key[64];
    size_t len;
    unsigned opaque;
    if (strcmp(line, "MN") == 0) {
        for (; *next <= ROW; ++*next) {
            must_be_absent(talk, &talk->objects[*next]);
        }
        return false;
    }
    if (sscanf(line, "VA %zu k%63s O%u", &len, key, &opaque) != 3) {
        (void)judge_error(talk, line);
        ++*next; /* the pipeline goes on */
        return true;
    }
    unsigned number = opaque - first;
    assert_in_range(number, *next, ROW);
    assert_string_equal(key, talk->objects[number].key);
    for (; *next < number; ++*next) {
        must_be_absent(talk, &talk->objects[*next]);
    }
    ++*next;
    if (!take_value(talk, &talk->objects[number], len)) {
        (void)gb_talk_closed(talk);
        return false;
    }
    return true;
}

/* Quiet gets of all objects in a pipeline; an opaque tells whose answer it is. */
static void get_all_meta(struct gb_talk *talk)
{
    static unsigned opaques = 1000;
    char text[GB_TALK_OBJECTS * 64 + 8] = "";
    char line[512];
    unsigned next = 0;
    unsigned first = opaques;
    opaques += GB_TALK_OBJECTS;
    for (unsigned i = 0; i < GB_TALK_OBJECTS; i++) {
        (void)snprintf(text + strlen(text), 64, "mg %s v k q O%u\r\n", talk->objects[i].key,
                       first + i);
    }
    (void)strcat(text, "mn\r\n");
    bool more = gb_talk_say(talk, text);
    while (more && (more = gb_talk_line(talk, line, sizeof(line)))) {
        if (!take_meta(talk, line, first, &next)) {
            return;
        }
    }
    (void)gb_talk_closed(talk);
}

static void set_meta(struct gb_talk *talk, unsigned number)
{
    char stored[64];
    (void)snprintf(stored, sizeof(stored), "HD k%s O7", talk->objects[number].key);
    (void)store(talk, number, "ms %s %zu k O7\r\n", stored);
}

static void count_up_meta(struct gb_talk *talk)
{
    struct gb_talk_object *object = &talk->objects[NUMBER];
    char line[512];
    size_t count = object->may_count;
    uint64_t before = object->may[0];
    may_be_one_more(object);
    if (!ask(talk, "ma number O8\r\n", line, sizeof(line))) {
        (void)gb_talk_closed(talk);
    } else if (strcmp(line, "HD O8") == 0) {
        if (count == 1 && before != 0) {
            gb_talk_is(object, before + 1);
        }
    } else if (begins(line, "NF")) {
        must_be_absent(talk, object);
    } else {
        (void)judge_error(talk, line);
    }
}

static void lengthen_meta(struct gb_talk *talk)
{
    struct gb_talk_object *object = &talk->objects[ROW];
    char line[512];
    size_t count = object->may_count;
    uint64_t before = object->may[0];
    may_be_one_more(object);
    if (!ask(talk, "ms row 1 MA O9\r\nx\r\n", line, sizeof(line))) {
        (void)gb_talk_closed(talk);
    } else if (strcmp(line, "HD O9") == 0) {
        if (count == 1 && before != 0) {
            gb_talk_is(object, before + 1);
        }
    } else if (begins(line, "NS")) {
        must_be_absent(talk, object);
    } else {
        (void)judge_error(talk, line);
    }
}

static void talk_meta(struct gb_talk *talk)
{
    set_meta(talk, SMALL);
    get_all_meta(talk);
    set_meta(talk, LARGE);
    set_meta(talk, MIDDLING);
    set_meta(talk, NUMBER);
    count_up_meta(talk);
    set_meta(talk, ROW);
    lengthen_meta(talk);
    set_meta(talk, DELETED);
    get_all_meta(talk);
    remove_object(talk, DELETED, "md %s O5\r\n", "HD O5", "NF");
    get_all_meta(talk);
    list(talk, "lru_crawler mgdump all\r\n", "mg ", "EN");
}

/* ---- HTTP ------------------------------------------------------------------------------------ */

static void prepare_http(struct gb_serve *serve)
{
    static const struct gb_http_options options;
    serve->options.listen[0] = (struct gb_server_listen){
        .protocol = &gb_http_protocol, .options = &options, .address = serve->unix_path};
}

struct response {
    int status; /* 0: the connection was closed before all was there */
    char *body;
    size_t len;
    bool ranged; /* Content-Range is there */
};

static bool take_head(struct gb_talk *talk, struct response *response, bool *closes)
{
    char line[2048];
    if (!gb_talk_line(talk, line, sizeof(line))) {
        return false;
    }
    if (sscanf(line, "HTTP/1.1 %d ", &response->status) != 1) {
        fail_msg("no head: %s", line);
    }
    do {
        if (!gb_talk_line(talk, line, sizeof(line))) {
            return false;
        }
        (void)sscanf(line, "Content-Length: %zu", &response->len);
        response->ranged = response->ranged || begins(line, "Content-Range: ");
        *closes = *closes || strcmp(line, "Connection: close") == 0;
    } while (line[0] != '\0');
    return true;
}

/* Asks, and takes the whole answer. */
static struct response request(struct gb_talk *talk, const char *head, const char *body, size_t len)
{
    struct response response = {0};
    bool closes = false;
    (void)(gb_talk_say(talk, head) && gb_talk_send(talk, body, len)); /* may be refused before */
    bool whole = talk->fd >= 0 && take_head(talk, &response, &closes);
    if (whole && !begins(head, "HEAD ") && response.len > 0) {
        assert_true(response.len <= 1000000);
        response.body = calloc(1, response.len + 1);
        assert_non_null(response.body);
        whole = gb_talk_receive(talk, response.body, response.len);
    }
    if (!whole) {
        free(response.body);
        response = (struct response){0};
    }
    if (!whole || closes) {
        gb_talk_hang_up(talk);
    }
    return response;
}

/* The answer was none of those that the request has when all is well. */
static void judge_status(struct gb_talk *talk, const struct response *response)
{
    if (response->status == 0) {
        (void)gb_talk_closed(talk);
    } else if (response->status == 500 || response->status == 503 || response->status == 507) {
        (void)gb_talk_refused(talk, "by HTTP");
    } else {
        fail_msg("status %d", response->status);
    }
}

static void put(struct gb_talk *talk, unsigned number, bool chunked)
{
    struct gb_talk_object *object = &talk->objects[number];
    char head[256];
    size_t len = 0;
    uint64_t seed = ++talk->seed;
    char *value = gb_talk_value(object, seed, &len);
    if (chunked) {
        char *text = malloc(len + 64);
        assert_non_null(text);
        size_t at = (size_t)sprintf(text, "%zx\r\n", len);
        memcpy(text + at, value, len);
        memcpy(text + at + len, "\r\n0\r\n\r\n", 7);
        free(value);
        value = text;
        len += at + 7;
        (void)snprintf(head, sizeof(head),
                       "PUT /%s HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
                       object->key);
    } else {
        (void)snprintf(head, sizeof(head),
                       "PUT /%s HTTP/1.1\r\nHost: a\r\nContent-Type: text/plain\r\n"
                       "Content-Length: %zu\r\n\r\n",
                       object->key, len);
    }
    gb_talk_may_be(object, seed);
    struct response response = request(talk, head, value, len);
    free(value);
    if (response.status == 201 || response.status == 204) {
        gb_talk_is(object, seed);
    } else {
        judge_status(talk, &response);
    }
    free(response.body);
}

static struct response fetch(struct gb_talk *talk, const char *method, const char *path,
                             const char *fields)
{
    char head[512];
    (void)snprintf(head, sizeof(head), "%s /%s HTTP/1.1\r\nHost: a\r\n%s\r\n", method, path,
                   fields);
    return request(talk, head, "", 0);
}

/* What is not there is so for a reason, even when memory is short. */
static void judge_missing(struct gb_talk *talk, const struct gb_talk_object *object,
                          const struct response *response)
{
    if (response->status != 404) {
        judge_status(talk, response);
    } else if (!gb_talk_may_be_absent(object)) {
        fail_msg("%s is not there", object->key);
    }
}

static void fetch_object(struct gb_talk *talk, unsigned number)
{
    const struct gb_talk_object *object = &talk->objects[number];
    struct response response = fetch(talk, "GET", object->key, "");
    if (response.status == 200) {
        gb_talk_check(object, response.body, response.len);
    } else {
        judge_missing(talk, object, &response);
    }
    free(response.body);
    response = fetch(talk, "HEAD", object->key, "");
    if (response.status == 200) {
        assert_int_equal(response.len, object->size);
    } else {
        judge_missing(talk, object, &response);
    }
}

/* Whether the bytes from `from` on are in the body, in one of the object's states. */
static bool has_part(const struct gb_talk_object *object, const struct response *response,
                     size_t from, size_t len)
{
    bool found = false;
    for (size_t i = 0; i < object->may_count && !found; i++) {
        if (object->may[i] != 0) {
            size_t whole = 0;
            char *value = gb_talk_value(object, object->may[i], &whole);
            found = memmem(response->body, response->len, value + from, len) != NULL;
            free(value);
        }
    }
    return found;
}

static void fetch_parts(struct gb_talk *talk)
{
    const struct gb_talk_object *object = &talk->objects[LARGE];
    struct response response = fetch(talk, "GET", object->key, "Range: bytes=70000-199999\r\n");
    if (response.status == 206) {
        assert_int_equal(response.len, 130000);
        assert_true(response.ranged && has_part(object, &response, 70000, 130000));
    } else {
        judge_missing(talk, object, &response);
    }
    free(response.body);
    response = fetch(talk, "GET", object->key, "Range: bytes=10-29,150000-180000\r\n");
    if (response.status == 206) {
        assert_true(has_part(object, &response, 10, 20));
        assert_true(has_part(object, &response, 150000, 30001));
    } else {
        judge_missing(talk, object, &response);
    }
    free(response.body);
}

static void delete_object(struct gb_talk *talk, unsigned number)
{
    struct gb_talk_object *object = &talk->objects[number];
    bool may_be_absent = gb_talk_may_be_absent(object);
    gb_talk_may_be(object, 0);
    struct response response = fetch(talk, "DELETE", object->key, "");
    if (response.status == 204) {
        gb_talk_is(object, 0);
    } else if (response.status == 404) {
        assert_true(may_be_absent);
        gb_talk_is(object, 0);
    } else {
        judge_status(talk, &response);
    }
    free(response.body);
}

/* A page of the server's own. */
static void fetch_page(struct gb_talk *talk, const char *path, const char *text)
{
    struct response response = fetch(talk, "GET", path, "");
    if (response.status == 200) {
        assert_non_null(strstr(response.body, text));
    } else {
        judge_status(talk, &response);
    }
    free(response.body);
}

static void talk_http(struct gb_talk *talk)
{
    put(talk, SMALL, false);
    fetch_object(talk, SMALL);
    put(talk, MIDDLING, true);
    put(talk, LARGE, false);
    fetch_object(talk, LARGE);
    put(talk, LARGE, true);
    fetch_parts(talk);
    put(talk, DELETED, false);
    fetch_page(talk, "?limit=10", "{\"objects\":[");
    delete_object(talk, DELETED);
    fetch_object(talk, DELETED);
    fetch_page(talk, "metrics", "goblin_");
    fetch_page(talk, "healthz", "");
}

static void fetch_all(struct gb_talk *talk)
{
    for (unsigned i = SMALL; i <= DELETED; i++) {
        fetch_object(talk, i);
    }
}

/* ---------------------------------------------------------------------------------------------- */

int main(void)
{
    static const struct gb_memcache_options options;
    static const struct gb_talk_loop loops[] = {
        {"memcached, text", prepare_memcache, talk_text, get_all},
        {"memcached, meta", prepare_memcache, talk_meta, get_all_meta},
        {"HTTP", prepare_http, talk_http, fetch_all},
    };
    struct goblin_error error = {{0}};
    if (gb_memcache_create(&memcache, &options, &error) < 0) {
        print_error("%s\n", error.text);
        return 1;
    }
    int rc = gb_talk_loops_run("fault loops, serving", loops, sizeof(loops) / sizeof(loops[0]));
    gb_memcache_destroy(memcache);
    return rc;
}
