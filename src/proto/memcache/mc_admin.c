/*
 * Parses memcached's administrative commands, and chooses the fixed responses to those that have no
 * effect in Goblin.
 */
#include "proto/memcache/mc_admin.h"

#include <errno.h>

#include "base/macros.h"

/* memcached's slab class ids are below CLASSES. Goblin reports every object as being in class 1. */
#define CLASSES       64
#define MEGABYTES_MIN 8
#define MEGABYTES_MAX 1000000000

static struct gb_mc_text verbosity_response(struct gb_mc_text rest)
{
    uint32_t level;
    return gb_mc_read_unsigned32(gb_mc_next_word(&rest), &level) == 0
               ? GB_MC_LITERAL("OK")
               : GB_MC_LITERAL("CLIENT_ERROR bad command line format");
}

/* Rejects every cache_memlimit, because memory is fixed when the server starts. The argument only
 * selects the error text. */
static struct gb_mc_text memlimit_response(struct gb_mc_text rest)
{
    uint32_t megabytes;
    if (gb_mc_read_unsigned32(gb_mc_next_word(&rest), &megabytes) < 0) {
        return GB_MC_LITERAL("ERROR");
    }
    if (megabytes < MEGABYTES_MIN) {
        return GB_MC_LITERAL("MEMLIMIT_TOO_SMALL cannot set maxbytes to less than 8m");
    }
    if (megabytes > MEGABYTES_MAX) {
        return GB_MC_LITERAL("MEMLIMIT_ADJUST_FAILED input value is megabytes not bytes");
    }
    return GB_MC_LITERAL("MEMLIMIT_ADJUST_FAILED out of bounds or unable to adjust");
}

static struct gb_mc_text automove_response(struct gb_mc_text rest)
{
    struct gb_mc_text level = gb_mc_next_word(&rest);
    uint32_t value;
    if (gb_mc_is(level, "ratio")) {
        return gb_mc_next_word(&rest).len > 0 ? GB_MC_LITERAL("OK") : GB_MC_LITERAL("ERROR");
    }
    if (gb_mc_read_unsigned32(level, &value) < 0) {
        return GB_MC_LITERAL("CLIENT_ERROR bad command line format");
    }
    return value <= 2 ? GB_MC_LITERAL("OK") : GB_MC_LITERAL("ERROR");
}

static struct gb_mc_text slabs_response(const struct gb_mc_request *request)
{
    struct gb_mc_text rest = request->rest;
    struct gb_mc_text subcommand = gb_mc_next_word(&rest);
    if (request->word_count == 4 && gb_mc_is(subcommand, "reassign")) {
        return GB_MC_LITERAL("CLIENT_ERROR slab reassignment disabled");
    }
    if (request->word_count >= 3 && gb_mc_is(subcommand, "automove")) {
        return automove_response(rest);
    }
    return GB_MC_LITERAL("ERROR");
}

/* Validates the number of `lru_crawler sleep` or `lru_crawler tocrawl`, which is then ignored. */
static struct gb_mc_text crawler_setting_response(struct gb_mc_text rest, uint64_t max)
{
    uint32_t value;
    if (gb_mc_read_unsigned32(gb_mc_next_word(&rest), &value) < 0) {
        return GB_MC_LITERAL("CLIENT_ERROR bad command line format");
    }
    return value <= max ? GB_MC_LITERAL("OK")
                        : GB_MC_LITERAL("CLIENT_ERROR sleep must be one second or less");
}

/* Parses "all", "hash" or a comma-separated list of slab classes. Returns 1 if the list includes
 * class 1, which holds all objects, 0 if it does not, and -EINVAL for an invalid class. */
static int includes_object_class(struct gb_mc_text list)
{
    if (gb_mc_is(list, "all") || gb_mc_is(list, "hash")) {
        return 1;
    }
    int included = 0;
    for (size_t at = 0, end = 0; at < list.len; at = end + 1) {
        for (end = at; end < list.len && list.data[end] != ','; end++) {
        }
        uint32_t class = 0;
        if (end > at &&
            (gb_mc_read_unsigned32((struct gb_mc_text){list.data + at, end - at}, &class) < 0 ||
             class < 1 || class >= CLASSES)) {
            return -EINVAL;
        }
        if (class == 1) {
            included = true;
        }
    }
    return included;
}

/* Accepts the known settings of memcached's LRU and extstore, without effect. */
static struct gb_mc_text tuning_response(const struct gb_mc_request *request)
{
    static const struct {
        enum gb_mc_verb verb;
        /* The minimum number of words in the line. */
        unsigned words;
        const char *name;
    } known[] = {
        {GB_MC_LRU, 6, "tune"},
        {GB_MC_LRU, 3, "mode"},
        {GB_MC_LRU, 3, "temp_ttl"},
        {GB_MC_EXTSTORE, 4, "free_memchunks"},
        {GB_MC_EXTSTORE, 3, "item_size"},
        {GB_MC_EXTSTORE, 3, "item_age"},
        {GB_MC_EXTSTORE, 3, "low_ttl"},
        {GB_MC_EXTSTORE, 3, "recache_rate"},
        {GB_MC_EXTSTORE, 3, "compact_under"},
        {GB_MC_EXTSTORE, 3, "drop_under"},
        {GB_MC_EXTSTORE, 3, "max_sleep"},
        {GB_MC_EXTSTORE, 3, "max_frag"},
        {GB_MC_EXTSTORE, 3, "drop_unread"},
    };
    struct gb_mc_text rest = request->rest;
    struct gb_mc_text name = gb_mc_next_word(&rest);
    for (size_t i = 0; i < GB_ARRAY_LEN(known); i++) {
        if (known[i].verb == request->verb && request->word_count >= known[i].words &&
            gb_mc_is(name, known[i].name)) {
            return GB_MC_LITERAL("OK");
        }
    }
    return GB_MC_LITERAL("ERROR");
}

static struct gb_mc_text crawler_response(const struct gb_mc_request *request)
{
    struct gb_mc_text rest = request->rest;
    struct gb_mc_text subcommand = gb_mc_next_word(&rest);
    if (request->word_count == 2 &&
        (gb_mc_is(subcommand, "enable") || gb_mc_is(subcommand, "disable"))) {
        return GB_MC_LITERAL("OK");
    }
    if (request->word_count != 3) {
        return GB_MC_LITERAL("ERROR");
    }
    if (gb_mc_is(subcommand,
                 "crawl")) { /* nothing to start: expired objects are removed continuously */
        return includes_object_class(gb_mc_next_word(&rest)) >= 0
                   ? GB_MC_LITERAL("OK")
                   : GB_MC_LITERAL("BADCLASS invalid class id");
    }
    if (gb_mc_is(subcommand, "sleep")) {
        return crawler_setting_response(rest, 1000000);
    }
    if (gb_mc_is(subcommand, "tocrawl")) {
        return crawler_setting_response(rest, UINT32_MAX);
    }
    return GB_MC_LITERAL("ERROR");
}

bool gb_mc_admin_dumps(const struct gb_mc_request *request, bool *mgdump,
                       struct gb_mc_text *response)
{
    struct gb_mc_text rest = request->rest;
    struct gb_mc_text subcommand = gb_mc_next_word(&rest);
    *mgdump = gb_mc_is(subcommand, "mgdump");
    if (request->verb != GB_MC_LRU_CRAWLER || request->word_count != 3 ||
        (!*mgdump && !gb_mc_is(subcommand, "metadump"))) {
        return false;
    }
    int included = includes_object_class(gb_mc_next_word(&rest));
    struct gb_mc_text end = *mgdump ? GB_MC_LITERAL("EN") : GB_MC_LITERAL("END");
    if (included < 0) {
        *response = GB_MC_LITERAL("BADCLASS invalid class id");
    } else {
        *response = included > 0 ? (struct gb_mc_text){NULL, 0} : end;
    }
    return true;
}

struct gb_mc_text gb_mc_admin_answer(const struct gb_mc_request *request)
{
    bool mgdump;
    struct gb_mc_text response = {NULL, 0};
    switch (request->verb) {
    case GB_MC_VERBOSITY:
        return verbosity_response(request->rest);
    case GB_MC_CACHE_MEMLIMIT:
        return memlimit_response(request->rest);
    case GB_MC_SLABS:
        return slabs_response(request);
    case GB_MC_LRU:
    case GB_MC_EXTSTORE:
        return tuning_response(request);
    case GB_MC_SHUTDOWN:
        return GB_MC_LITERAL("ERROR: shutdown not enabled");
    case GB_MC_LRU_CRAWLER:
        return gb_mc_admin_dumps(request, &mgdump, &response) ? response
                                                              : crawler_response(request);
    default:
        return response;
    }
}

static void refuse_stats(struct gb_mc_stats_request *stats, struct gb_mc_text response)
{
    stats->what = GB_MC_STATS_REFUSED;
    stats->answer = response;
}

static void accept_stats(struct gb_mc_stats_request *stats, struct gb_mc_text response)
{
    stats->what = GB_MC_STATS_EMPTY;
    stats->answer = response;
}

/* Handles `stats detail`. Goblin keeps no counters per key prefix, so the dump is always empty. */
static void parse_detail(struct gb_mc_text subcommand, struct gb_mc_stats_request *stats)
{
    if (gb_mc_is(subcommand, "on") || gb_mc_is(subcommand, "off")) {
        accept_stats(stats, GB_MC_LITERAL("OK"));
    } else if (gb_mc_is(subcommand, "dump")) {
        accept_stats(stats, GB_MC_LITERAL("END"));
    } else {
        refuse_stats(stats, GB_MC_LITERAL("CLIENT_ERROR usage: stats detail on|off|dump"));
    }
}

/* Parses `stats cachedump CLASS LIMIT`. Only class 1 has objects to list. */
static void parse_cachedump(unsigned words, struct gb_mc_text rest,
                            struct gb_mc_stats_request *stats)
{
    uint64_t class;
    struct gb_mc_text first = gb_mc_next_word(&rest);
    struct gb_mc_text second = gb_mc_next_word(&rest);
    if (words < 4) {
        refuse_stats(stats, GB_MC_LITERAL("CLIENT_ERROR bad command line"));
    } else if (gb_mc_read_unsigned(first, UINT32_MAX, &class) < 0 ||
               gb_mc_read_unsigned(second, UINT32_MAX, &stats->limit) < 0) {
        refuse_stats(stats, GB_MC_LITERAL("CLIENT_ERROR bad command line format"));
    } else if (class >= CLASSES) {
        refuse_stats(stats, GB_MC_LITERAL("CLIENT_ERROR Illegal slab id"));
    } else if (class != 1) {
        accept_stats(stats, GB_MC_LITERAL("END"));
    } else {
        stats->what = GB_MC_STATS_CACHEDUMP;
    }
}

void gb_mc_admin_stats(const struct gb_mc_request *request, struct gb_mc_stats_request *stats)
{
    static const struct {
        const char *word;
        enum gb_mc_stats what;
    } plain[] = {
        {"settings", GB_MC_STATS_SETTINGS},
        {"items", GB_MC_STATS_ITEMS},
        {"slabs", GB_MC_STATS_SLABS},
        {"sizes", GB_MC_STATS_SIZES},
        {"sizes_enable", GB_MC_STATS_SIZES_ENABLE},
        {"sizes_disable", GB_MC_STATS_SIZES_DISABLE},
        {"reset", GB_MC_STATS_RESET},
    };
    *stats = (struct gb_mc_stats_request){.what = GB_MC_STATS_GENERAL};
    struct gb_mc_text rest = request->rest;
    struct gb_mc_text word = gb_mc_next_word(&rest);
    if (word.len == 0) {
        return;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(plain); i++) {
        if (gb_mc_is(word, plain[i].word)) {
            stats->what = plain[i].what;
            return;
        }
    }
    /* Of the remaining subcommands, the binary protocol has only `detail`. */
    bool text = !request->binary;
    if (gb_mc_is(word, "detail")) {
        parse_detail(gb_mc_next_word(&rest), stats);
    } else if (text && gb_mc_is(word, "conns")) {
        stats->what = GB_MC_STATS_CONNS;
    } else if (text && gb_mc_is(word, "extstore")) {
        accept_stats(stats, GB_MC_LITERAL("END"));
    } else if (text && gb_mc_is(word, "cachedump")) {
        parse_cachedump(request->word_count, rest, stats);
    } else {
        refuse_stats(stats, GB_MC_LITERAL("ERROR"));
    }
}

int gb_mc_admin_topics(const struct gb_mc_request *request, unsigned *topics)
{
    static const struct {
        const char *word;
        unsigned topic;
    } known[] = {
        {"fetchers", GB_MC_WATCH_FETCHERS},
        {"mutations", GB_MC_WATCH_MUTATIONS},
        {"evictions", GB_MC_WATCH_EVICTIONS},
        {"connevents", GB_MC_WATCH_CONNECTIONS},
        {"deletions", GB_MC_WATCH_DELETIONS},
        {"rawcmds", 0},
        {"sysevents", 0},
        {"proxyreqs", 0},
        {"proxyevents", 0},
        {"proxyuser", 0},
    };
    enum { KNOWN = GB_ARRAY_LEN(known) };
    struct gb_mc_text rest = request->rest;
    *topics = request->word_count == 1 ? GB_MC_WATCH_FETCHERS : 0;
    for (unsigned word_at = 1; word_at < request->word_count; word_at++) {
        struct gb_mc_text word = gb_mc_next_word(&rest);
        size_t i = 0;
        while (i < KNOWN && !gb_mc_is(word, known[i].word)) {
            i++;
        }
        if (i == KNOWN) {
            return -EINVAL;
        }
        *topics |= known[i].topic;
    }
    return 0;
}
