/*
 * `goblin watch`: prints the current state of a key or a prefix, and then every change, one event
 * per line.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/utf8.h"
#include "cli/access/verbs.h"
#include "cli/coordination/connect.h"
#include "cli/coordination/process_one.h"
#include "cli/util/sink.h"

/* The longest time between checks that standard output still has a reader. */
#define READER_CHECK_MS 200

struct watch_settings {
    struct gb_connect_settings connect; /* must be first, for GB_CONNECT_OPTIONS */
    bool prefix;
    bool json;
};

static const struct gb_option watch_options[] = {
    GB_OPTION_ROW(FLAG, "prefix", watch_settings, prefix, NULL,
                  "follow all keys that begin with KEY, which may be empty"),
    GB_OPTION_ROW(FLAG, "json", watch_settings, json, NULL, "print each event as a JSON object"),
    GB_CONNECT_OPTIONS,
    {},
};

enum watch_phase { WATCH_STARTING, WATCH_FOLLOWING, WATCH_ENDED };

struct watch_command {
    const struct watch_settings *settings;
    struct goblin_client *client;
    struct goblin_slice key;
    uint64_t version; /* without --prefix: the key's version in the previous event */
    enum watch_phase phase;
    enum gb_exit code;
};

static const char *name_of(const struct goblin_client_event *event)
{
    if (event->status == GOBLIN_CLIENT_SYNCED) {
        return "synced";
    }
    return event->status == GOBLIN_OK ? "put" : "delete";
}

/* Writes the value as "value" if it is valid UTF-8, and otherwise as "value_hex". Returns 0 or
 * -ENOMEM. */
static int write_json_value(struct gb_json *json, struct goblin_slice value)
{
    static const char digits[] = "0123456789abcdef";
    const unsigned char *bytes = value.data;
    if (gb_utf8_is_valid(bytes, value.len)) {
        gb_json_string_len(json, "value", value.len > 0 ? value.data : "", value.len);
        return 0;
    }
    char *hex = malloc(2 * value.len + 1);
    if (hex == NULL) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < value.len; i++) {
        hex[2 * i] = digits[bytes[i] >> 4];
        hex[2 * i + 1] = digits[bytes[i] & 15];
    }
    gb_json_string_len(json, "value_hex", hex, 2 * value.len);
    free(hex);
    return 0;
}

static int write_json(const struct goblin_client_event *event)
{
    struct gb_json json;
    gb_json_init(&json, stdout);
    json.compact = true;
    gb_json_object(&json, NULL);
    gb_json_string(&json, "event", name_of(event));
    gb_text_json_key(&json, event->key);
    if (event->status != GOBLIN_OK || event->value_omitted) {
        gb_json_null(&json, "value");
    } else if (write_json_value(&json, event->value) < 0) {
        return -ENOMEM;
    }
    if (event->value_omitted) {
        gb_json_unsigned(&json, "size", event->size);
    }
    gb_json_unsigned(&json, "version", event->version);
    gb_json_end(&json);
    return gb_json_finish(&json);
}

static int write_text(const struct goblin_client_event *event)
{
    (void)printf("%s\t%" PRIu64 "\t", name_of(event), event->version);
    gb_text_print_bytes(stdout, event->key);
    if (event->value_omitted) {
        (void)printf("\t\\omitted: %" PRIu64 " bytes", event->size);
    } else if (event->status == GOBLIN_OK) {
        (void)putchar('\t');
        gb_text_print_bytes(stdout, event->value);
    }
    (void)putchar('\n');
    return fflush(stdout) != 0 || ferror(stdout) != 0 ? -EIO : 0;
}

/* Prints one event. If that fails, ends the watch. */
static void print_event(struct watch_command *watcher, const struct goblin_client_event *event)
{
    if (watcher->phase == WATCH_ENDED) {
        return;
    }
    errno = 0;
    int result;
    if (watcher->settings->json) {
        result = write_json(event);
    } else {
        result = write_text(event);
    }
    if (result >= 0) {
        return;
    }
    int cause = errno != 0 ? errno : -result;
    watcher->phase = WATCH_ENDED;
    if (cause != EPIPE) { /* a reader that closes the pipe is not an error */
        watcher->code = gb_print_error(GB_EXIT_ERROR, "standard output: %s", strerror(cause));
    }
    clearerr(stdout);
}

/* Prints an event of a single key in the same form as the events of a prefix. The watch of a single
 * key differs in three ways, which this function hides: it has no "synced" event, it starts with a
 * miss if the key is absent, and its deletes lack the version that they removed. */
static void print_single(struct watch_command *watcher, struct goblin_client_event event)
{
    bool first = watcher->phase == WATCH_STARTING;
    uint64_t removed = watcher->version;
    watcher->phase = WATCH_FOLLOWING;
    watcher->version = event.version;
    if (event.status == GOBLIN_MISS) {
        event.version = removed;
    }
    if (event.status == GOBLIN_OK || !first) {
        print_event(watcher, &event);
    }
    if (first) {
        event.status = GOBLIN_CLIENT_SYNCED;
        print_event(watcher, &event);
    }
}

static void on_event(void *arg, const struct goblin_client_event *reported)
{
    struct watch_command *watcher = arg;
    struct goblin_client_event event = *reported;
    if (watcher->phase == WATCH_ENDED) {
        return;
    }
    if (event.status < 0) {
        watcher->phase = WATCH_ENDED;
        watcher->code = gb_connect_print_error(watcher->client, "watch", event.status);
    } else if (watcher->settings->prefix) {
        event.key = event.status == GOBLIN_CLIENT_SYNCED ? watcher->key : event.key;
        print_event(watcher, &event);
    } else {
        print_single(watcher, event);
    }
}

/* Starts the watch, and prints events until an error occurs or standard output is closed. Returns
 * the exit code. */
static enum gb_exit follow_events(struct watch_command *watcher)
{
    struct goblin_client_watch *watch = NULL;
    const struct goblin_client_prefix prefix = {.prefix = watcher->key};
    int result;
    if (watcher->settings->prefix) {
        result = goblin_client_watch_prefix(&watch, watcher->client, &prefix, on_event, watcher);
    } else {
        result = goblin_client_watch(&watch, watcher->client, &watcher->key, 1, on_event, watcher);
    }
    if (result < 0) {
        return gb_connect_print_error(watcher->client, "watch", result);
    }
    struct gb_connect_outage outage = {.since_ms = 0};
    while (watcher->phase != WATCH_ENDED && !gb_sink_stdout_is_closed()) {
        gb_connect_report_outage(&outage, watch, "watch");
        (void)goblin_client_poll(watcher->client, READER_CHECK_MS);
    }
    goblin_client_unwatch(watch);
    return watcher->code;
}

static enum gb_exit run_watch(const struct gb_verb_call *call)
{
    const struct watch_settings *settings = call->settings;
    struct watch_command watcher = {.settings = settings, .key = {"", 0}};
    unsigned char storage[GOBLIN_KEY_MAX];
    struct goblin_error error;
    if ((!settings->prefix || call->operands[0][0] != '\0') &&
        gb_text_parse_key(call->operands[0], false, storage, &watcher.key, &error) < 0) {
        return gb_print_error(GB_EXIT_USAGE, "watch: %s", error.text);
    }
    gb_process_one_prepare();
    enum gb_exit code = gb_connect_open(&watcher.client, "watch", &settings->connect, 0, 0);
    if (code == GB_EXIT_OK) {
        code = follow_events(&watcher);
    }
    goblin_client_close(watcher.client);
    return code;
}

const struct gb_verb gb_verbs_watch = {
    .name = "watch",
    .operands = "--server ADDRESS KEY",
    .summary = "Follows a key or a prefix in a cluster",
    .details = "Prints the present state, then synced, then every change. A line has the event\n"
               "(put, delete or synced), version, key and value, separated by tabs. After a\n"
               "failover it prints what has changed meanwhile.",
    .options = watch_options,
    .settings_bytes = sizeof(struct watch_settings),
    .operands_min = 1,
    .operands_max = 1,
    .run = run_watch,
};
