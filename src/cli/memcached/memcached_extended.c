/* The list of memcached's -o: see memcached_parse.h. */
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"
#include "cli/memcached/memcached_parse.h"

#define STORE_MOST (UINT64_C(1) << 50)

/* One NAME[=VALUE] of the list. */
struct item {
    struct gb_memcached_settings *settings;
    const char *name;
    char *value; /* NULL: there is none */
    struct goblin_error *error;
};

/* The place of `word` among the blank-separated `words`, or -1. */
static int find_word(const char *words, const char *word)
{
    for (int place = 0; word != NULL && *words != '\0'; place++) {
        size_t len = strcspn(words, " ");
        if (len == strlen(word) && strncmp(words, word, len) == 0) {
            return place;
        }
        words += len + (words[len] == ' ');
    }
    return -1;
}

static int expected(const struct item *item, const char *what)
{
    return gb_explain_option(item->error, "-o %s: expected %s", item->name, what);
}

/* ---- the store ----------------------------------------------------------------------------- */

/* "PATH:SIZE" or "PATH:SIZE:BUCKET". */
static int take_path(const struct item *item)
{
    struct gb_memcached_settings *settings = item->settings;
    char *colon = item->value == NULL ? NULL : strrchr(item->value, ':');
    if (colon == NULL) {
        return expected(item, "ext_path=DIR:SIZE");
    }
    int bucket = find_word("default compact chunked lowttl coldcompact old", colon + 1);
    if (bucket > 0) {
        gb_memcached_warn(settings, "-o ext_path: the bucket %s is ignored: all drives are alike",
                          colon + 1);
    }
    if (bucket >= 0) {
        *colon = '\0';
        colon = strrchr(item->value, ':');
    }
    if (colon == NULL || colon == item->value || colon[1] < '0' || colon[1] > '9') {
        return expected(item, "ext_path=DIR:SIZE");
    }
    if (settings->store_count == GB_MEMCACHED_STORES_MAX) {
        return gb_explain_option(item->error, "-o ext_path: may be given at most %u times",
                                 GB_MEMCACHED_STORES_MAX);
    }
    uint64_t bytes = gb_memcached_read_size(settings, "-o ext_path", colon + 1);
    if (bytes < GB_MEMCACHED_STORE_LEAST) {
        gb_memcached_warn(settings, "-o ext_path: %s is below the minimum; using 16m", colon + 1);
        bytes = GB_MEMCACHED_STORE_LEAST;
    }
    *colon = '\0';
    settings->stores[settings->store_count++] = item->value;
    settings->store_bytes = gb_min(settings->store_bytes + gb_min(bytes, STORE_MOST), STORE_MOST);
    return GOBLIN_OK;
}

static int take_no_create(const struct item *item)
{
    item->settings->no_create = true;
    return GOBLIN_OK;
}

static int take_durability(const struct item *item)
{
    static const enum goblin_durability levels[] = {
        GOBLIN_DURABILITY_NONE, GOBLIN_DURABILITY_WRITTEN, GOBLIN_DURABILITY_SYNCED};
    int place = find_word("none written synced", item->value);
    if (place < 0) {
        return expected(item, "none, written or synced");
    }
    item->settings->durability = levels[place];
    return GOBLIN_OK;
}

/* Not read loosely like memcached's numbers: "5m" taken as 5 seconds would empty caches. */
static int take_downtime(const struct item *item)
{
    const char *text = item->value == NULL ? "" : item->value;
    uint64_t ns = 0;
    if (gb_units_parse_duration(text, &ns) != 0) {
        return expected(item, "a number of seconds, or a time such as 5m");
    }
    item->settings->max_downtime_ms = ns < 1000000 ? -1 : (int64_t)(ns / 1000000);
    return GOBLIN_OK;
}

/* ---- connections --------------------------------------------------------------------------- */

static int take_idle(const struct item *item)
{
    if (item->value == NULL) {
        return expected(item, "a number of seconds");
    }
    int seconds = gb_memcached_read_number(item->settings, "-o idle_timeout", item->value, 10);
    item->settings->idle_ms = seconds <= 0 ? -1 : (int64_t)seconds * 1000;
    return GOBLIN_OK;
}

static int take_excess(const struct item *item)
{
    item->settings->reject_excess = strcmp(item->name, "maxconns_fast") == 0;
    return GOBLIN_OK;
}

/* The routes may be all that keeps clients from each other's keys. */
static int refuse_proxy(const struct item *item)
{
    return gb_explain_option(item->error, "-o %s: Goblin is not a proxy and cannot apply its rules",
                             item->name);
}

/* ---- TLS ----------------------------------------------------------------------------------- */

static int take_file(const struct item *item, const char **out)
{
    *out = item->value;
    return item->value != NULL ? GOBLIN_OK
                               : gb_explain_option(item->error, "-o %s: needs a file", item->name);
}

static int take_chain(const struct item *item)
{
    return take_file(item, &item->settings->tls_files.chain);
}

static int take_key(const struct item *item)
{
    return take_file(item, &item->settings->tls_files.key);
}

static int take_authorities(const struct item *item)
{
    return take_file(item, &item->settings->tls_options.ca_file);
}

/* Returns the number, or a fault. */
static int read_choice(const struct item *item)
{
    char *end = NULL;
    long number = item->value == NULL ? -1 : strtol(item->value, &end, 10);
    bool good = number >= 0 && number <= 3 && end != item->value && *end == '\0';
    return good ? (int)number : expected(item, "a number from 0 to 3");
}

static int take_verify_mode(const struct item *item)
{
    int mode = read_choice(item);
    item->settings->tls_options.clients = mode == 0   ? GB_TLS_CLIENTS_ANY
                                          : mode == 1 ? GB_TLS_CLIENTS_ASKED
                                                      : GB_TLS_CLIENTS_REQUIRED;
    return mode < 0 ? mode : GOBLIN_OK;
}

static int take_min_version(const struct item *item)
{
    int version = read_choice(item);
    if (version == 0 || version == 1) {
        gb_memcached_warn(item->settings, "-o ssl_min_version=%d: the oldest version is TLS 1.2",
                          version);
    }
    item->settings->tls_options.newest_only = version == 3;
    return version < 0 ? version : GOBLIN_OK;
}

/* The key's file shows its own format. */
static int take_key_format(const struct item *item)
{
    return find_word("PEM DER ENGINE", item->value) >= 0 || read_choice(item) >= 0
               ? GOBLIN_OK
               : expected(item, "1 (PEM) or 2 (DER)");
}

/* ---- the list ------------------------------------------------------------------------------ */

static const struct {
    const char *names;
    int (*take)(const struct item *item);
} honoured[] = {
    {"ext_path", take_path},
    {"no_create", take_no_create},
    {"durability", take_durability},
    {"max_downtime", take_downtime},
    {"idle_timeout", take_idle},
    {"maxconns_fast no_maxconns_fast", take_excess},
    {"proxy_config", refuse_proxy},
    {"ssl_chain_cert", take_chain},
    {"ssl_key", take_key},
    {"ssl_ca_cert", take_authorities},
    {"ssl_verify_mode", take_verify_mode},
    {"ssl_min_version", take_min_version},
    {"ssl_keyformat", take_key_format},
};

/* With any value or none. Some exist only in certain releases or builds of memcached 1.6. */
static const struct {
    const char *names;
    const char *why;
} ignored[] = {
    {"hashpower hash_algorithm no_hashexpand", "the index sizes itself"},
    {"lru_crawler no_lru_crawler lru_crawler_sleep lru_crawler_tocrawl lru_maintainer "
     "no_lru_maintainer hot_lru_pct warm_lru_pct hot_max_factor warm_max_factor temporary_ttl "
     "tail_repair_time",
     "there are no LRU queues"},
    {"slab_reassign no_slab_reassign slab_automove no_slab_automove slab_automove_ratio "
     "slab_automove_window slab_automove_freeratio slab_chunk_max slab_sizes no_chunked_items "
     "track_sizes",
     "there are no slab classes"},
    {"ext_page_size ext_wbuf_size ext_threads ext_io_depth ext_item_size ext_item_age ext_low_ttl "
     "ext_drop_unread ext_recache_rate ext_compact_under ext_drop_under ext_max_frag ext_max_sleep",
     "the store tunes itself"},
    {"read_buf_mem_limit resp_obj_mem_limit watcher_logbuf_size worker_logbuf_size ssl_wbuf_size",
     "all buffers share an eighth of -m"},
    {"modern no_modern inline_ascii_resp no_inline_ascii_resp", "there is one set of defaults"},
    {"meta_response_old", "meta commands answer HD, not OK"},
    {"drop_privileges no_drop_privileges relaxed_privileges",
     "no system call filter is installed; use the service manager's"},
    {"sock_cookie_id", "sockets carry no mark for firewall rules"},
    {"ssl_ciphers", "only AES-GCM and ChaCha20-Poly1305 with forward secrecy are offered"},
    {"ssl_session_cache", "sessions are not resumed"},
    {"ssl_kernel_tls", "the server encrypts, not the kernel"},
    {"proxy_arg proxy_uring proxy_memprofile", "Goblin is not a proxy"},
};

static int take_item(const struct item *item)
{
    for (size_t i = 0; i < sizeof(honoured) / sizeof(honoured[0]); i++) {
        if (find_word(honoured[i].names, item->name) >= 0) {
            return honoured[i].take(item);
        }
    }
    for (size_t i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++) {
        if (find_word(ignored[i].names, item->name) >= 0) {
            gb_memcached_warn(item->settings, "-o %s is ignored: %s", item->name, ignored[i].why);
            return GOBLIN_OK;
        }
    }
    return gb_explain_option(item->error, "-o: Illegal suboption \"%s\"", item->name);
}

int gb_memcached_extended_parse(struct gb_memcached_settings *settings, char *text,
                                struct goblin_error *error)
{
    int result = GOBLIN_OK;
    for (char *rest = text, *value = NULL; result >= 0 && (value = strsep(&rest, ",")) != NULL;) {
        struct item item = {.settings = settings, .error = error};
        item.name = gb_memcached_trim(strsep(&value, "="));
        item.value = value == NULL ? NULL : gb_memcached_trim(value);
        if (item.name[0] != '\0') {
            result = take_item(&item);
        }
    }
    return result;
}
