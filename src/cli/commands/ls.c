/* `goblin ls`: lists the keys of a store, or a range of them. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <goblin/scan.h>

#include "base/bits.h"
#include "base/json.h"
#include "base/parts.h"
#include "cli/access/verbs.h"
#include "cli/util/text.h"

struct ls_settings {
    bool details;
    bool json;
    bool hex;
    bool reverse;
    bool unsorted;
    const char *from;
    const char *to;
    const char *prefix;
    uint64_t limit;
};

static const struct gb_option ls_options[] = {
    {.name = "long",
     .letter = 'l',
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct ls_settings, details),
     .help = "also show size, resident bytes, version, flags and expiry"},
    {.name = "json",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct ls_settings, json),
     .help = "print one JSON object per line"},
    {.name = "hex",
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct ls_settings, hex),
     .help = "print keys in hex, and read the keys in options as hex"},
    {.name = "prefix",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct ls_settings, prefix),
     .value = "KEY",
     .help = "only keys with this prefix"},
    {.name = "from",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct ls_settings, from),
     .value = "KEY",
     .help = "start at this key"},
    {.name = "to",
     .kind = GB_OPTION_TEXT,
     .offset = offsetof(struct ls_settings, to),
     .value = "KEY",
     .help = "stop before this key"},
    {.name = "reverse",
     .letter = 'r',
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct ls_settings, reverse),
     .help = "list in descending order"},
    {.name = "unsorted",
     .letter = 'U',
     .kind = GB_OPTION_FLAG,
     .offset = offsetof(struct ls_settings, unsorted),
     .help = "list in any order; starts at once and needs no memory for sorting"},
    {.name = "limit",
     .kind = GB_OPTION_COUNT,
     .offset = offsetof(struct ls_settings, limit),
     .value = "N",
     .least = 1,
     .help = "stop after N objects"},
    {},
};

struct ls_listing {
    const struct ls_settings *settings;
    struct goblin_range range;
    unsigned char bytes[3][GOBLIN_KEY_MAX]; /* storage for prefix, from and to when given in hex */
    uint64_t count;
};

enum { STOP = 100 }; /* ends the listing; differs from every library result */

static void print_json(struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_json json;
    gb_json_init(&json, stdout);
    json.compact = true;
    gb_text_json_info(&json, key, info);
    (void)gb_json_finish(&json);
}

/* Counts a printed object. Returns STOP once the limit is reached or standard output has failed. */
static int count_object(struct ls_listing *listing)
{
    listing->count++;
    bool at_limit = listing->settings->limit != 0 && listing->count >= listing->settings->limit;
    return at_limit || ferror(stdout) != 0 ? STOP : 0;
}

static int print_object(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct ls_listing *listing = arg;
    char text[GB_TEXT_KEY];
    if (gb_parts_is_part(key, info->marks, info->flags)) {
        return 0;
    }
    if (listing->settings->json) {
        print_json(key, info);
    } else {
        if (listing->settings->details) {
            char expires[GB_TEXT_TIME];
            (void)printf("%14" PRIu64 " %10" PRIu64 " %8" PRIu64 " %6" PRIu32 " %-24s ", info->size,
                         info->resident, info->version, info->flags,
                         gb_text_format_time(expires, info->expires_ms));
        }
        (void)puts(gb_text_format_key(text, key, listing->settings->hex));
    }
    return count_object(listing);
}

/* Returns the name of a given option that --server does not support, or NULL. */
static const char *find_local_only_option(const struct ls_settings *settings)
{
    if (settings->reverse) {
        return "reverse";
    }
    if (settings->unsorted) {
        return "unsorted";
    }
    if (settings->from != NULL) {
        return "from";
    }
    return settings->to != NULL ? "to" : NULL;
}

static enum gb_exit list_server(const struct gb_verb_call *call, struct ls_listing *listing)
{
    const struct ls_settings *settings = listing->settings;
    const char *local = find_local_only_option(settings);
    if (local != NULL) {
        return gb_remote_reject_option("ls", local);
    }
    return gb_remote_ls(call->remote, listing->range.prefix, settings->details || settings->json,
                        print_object, listing);
}

static int compare_keys(struct goblin_slice a, struct goblin_slice b)
{
    int order = memcmp(a.data, b.data, a.len < b.len ? a.len : b.len);
    return order != 0 ? order : gb_order_u64(a.len, b.len);
}

/* Prints the object if it is within the range. --unsorted needs this filter because goblin_iterate,
 * unlike goblin_scan, visits every key. */
static int print_if_in_range(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    const struct goblin_range *range = &((const struct ls_listing *)arg)->range;
    bool has_prefix =
        key.len >= range->prefix.len &&
        (range->prefix.len == 0 || memcmp(key.data, range->prefix.data, range->prefix.len) == 0);
    bool wanted = has_prefix && (range->from.len == 0 || compare_keys(key, range->from) >= 0) &&
                  (range->to.len == 0 || compare_keys(key, range->to) < 0);
    if (wanted) {
        return print_object(arg, key, info);
    }
    return 0;
}

static int parse_range(struct ls_listing *listing, struct goblin_error *error)
{
    const struct ls_settings *settings = listing->settings;
    struct goblin_range *range = &listing->range;
    const char *const texts[] = {settings->prefix, settings->from, settings->to};
    struct goblin_slice *const bounds[] = {&range->prefix, &range->from, &range->to};
    int result = GOBLIN_OK;
    for (unsigned i = 0; i < 3 && result == GOBLIN_OK; i++) {
        if (texts[i] != NULL) {
            result =
                gb_text_parse_key(texts[i], settings->hex, listing->bytes[i], bounds[i], error);
        }
    }
    range->reverse = settings->reverse;
    range->limit = settings->limit;
    return result;
}

static enum gb_exit list_store(struct gb_session *session, struct ls_listing *listing)
{
    int result;
    if (listing->settings->unsorted) {
        uint64_t cursor = 0;
        result = goblin_iterate(session->store, &cursor, 0, print_if_in_range, listing);
    } else {
        result = goblin_scan(session->store, &listing->range, print_object, listing);
    }
    if (result < 0) {
        return gb_session_print_error(session, "list", NULL, result);
    }
    return GB_EXIT_OK;
}

static enum gb_exit run_ls(const struct gb_verb_call *call)
{
    struct ls_listing listing = {.settings = call->settings};
    struct goblin_error error = {};
    if (listing.settings->unsorted && listing.settings->reverse) {
        return gb_print_error(GB_EXIT_USAGE, "ls: --reverse cannot be used with --unsorted");
    }
    if (parse_range(&listing, &error) != GOBLIN_OK) {
        return gb_print_error(GB_EXIT_USAGE, "ls: %s", error.text);
    }
    if (call->remote->address != NULL) {
        return list_server(call, &listing);
    }
    struct gb_session session;
    enum gb_exit code = gb_session_open(&session, call->operands[0], call->store,
                                        &(struct goblin_options){.read_only = true});
    if (code != GB_EXIT_OK) {
        return code;
    }
    return gb_session_close(&session, list_store(&session, &listing));
}

const struct gb_verb gb_verbs_ls = {
    .name = "ls",
    .operands = "DIR",
    .summary = "Lists the keys of a store in order, or a range of them",
    .details = "Keys are sorted bytewise. In plain output, backslashes and bytes that are not\n"
               "printable UTF-8 are shown as \\xNN, so each line is exactly one key.",
    .options = ls_options,
    .settings_bytes = sizeof(struct ls_settings),
    .operands_min = 1,
    .operands_max = 1,
    .opens_store = true,
    .supports_remote = true,
    .run = run_ls,
};
