/*
 * Parses the comma-separated suboptions of memcached's -o. Each known suboption has either a
 * handler or a reason why it is ignored. See memcached_parse.h.
 */
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/units.h"
#include "cli/memcached/memcached_parse.h"

/* Bounds each ext_path size and the total. */
#define STORE_MAX_BYTES (UINT64_C(1) << 50)

/* One suboption, NAME[=VALUE], with the context needed to apply it. */
struct item {
    struct gb_memcached_settings *settings;
    const char *name;
    char *value; /* NULL: no value was given */
    struct goblin_error *error;
};

/* Returns the index of `word` among the space-separated `words`, or -1. `word` may be NULL. */
static int find_word(const char *words, const char *word)
{
    for (int index = 0; word != NULL && *words != '\0'; index++) {
        size_t len = strcspn(words, " ");
        if (len == strlen(word) && strncmp(words, word, len) == 0) {
            return index;
        }
        words += len;
        if (*words == ' ') {
            words++;
        }
    }
    return -1;
}

static int reject_value(const struct item *item, const char *what)
{
    return gb_explain_option(item->error, "-o %s: expected %s", item->name, what);
}

/* ---- the store ----------------------------------------------------------------------------- */

/* Applies ext_path, whose value is "PATH:SIZE" or "PATH:SIZE:BUCKET". Each use adds one drive. The
 * bucket is ignored, with a warning unless it is "default". */
static int apply_ext_path(const struct item *item)
{
    struct gb_memcached_settings *settings = item->settings;
    char *colon = item->value == NULL ? NULL : strrchr(item->value, ':');
    if (colon == NULL) {
        return reject_value(item, "ext_path=DIR:SIZE");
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
        return reject_value(item, "ext_path=DIR:SIZE");
    }
    if (settings->store_count == GB_MEMCACHED_STORES_MAX) {
        return gb_explain_option(item->error, "-o ext_path: may be given at most %u times",
                                 GB_MEMCACHED_STORES_MAX);
    }
    uint64_t bytes = gb_memcached_parse_size(settings, "-o ext_path", colon + 1);
    if (bytes < GB_MEMCACHED_STORE_MIN_BYTES) {
        gb_memcached_warn(settings, "-o ext_path: %s is below the minimum; using 16m", colon + 1);
        bytes = GB_MEMCACHED_STORE_MIN_BYTES;
    }
    *colon = '\0';
    settings->drive_bytes[settings->store_count] = gb_min(bytes, STORE_MAX_BYTES);
    settings->stores[settings->store_count++] = item->value;
    settings->store_bytes =
        gb_min(settings->store_bytes + gb_min(bytes, STORE_MAX_BYTES), STORE_MAX_BYTES);
    return GOBLIN_OK;
}

static int apply_no_create(const struct item *item)
{
    item->settings->no_create = true;
    return GOBLIN_OK;
}

static int apply_durability(const struct item *item)
{
    static const enum goblin_durability levels[] = {
        GOBLIN_DURABILITY_NONE, GOBLIN_DURABILITY_WRITTEN, GOBLIN_DURABILITY_SYNCED};
    int index = find_word("none written synced", item->value);
    if (index < 0) {
        return reject_value(item, "none, written or synced");
    }
    item->settings->durability = levels[index];
    return GOBLIN_OK;
}

static int apply_index(const struct item *item)
{
    int position = find_word("hashed packed", item->value);
    if (position < 0) {
        return reject_value(item, "hashed or packed");
    }
    item->settings->index = position == 0 ? GOBLIN_INDEX_HASHED : GOBLIN_INDEX_PACKED;
    return GOBLIN_OK;
}

/* Applies max_downtime. Unlike memcached's own numbers, it is parsed strictly: reading "5m" as 5
 * seconds would empty caches. */
static int apply_max_downtime(const struct item *item)
{
    const char *text = item->value == NULL ? "" : item->value;
    uint64_t ns = 0;
    if (gb_units_parse_duration(text, &ns) != 0) {
        return reject_value(item, "a number of seconds, or a time such as 5m");
    }
    /* A limit of 0 means "always start empty", which the library expresses as -1. */
    item->settings->max_downtime_ms = ns < 1000000 ? -1 : (int64_t)(ns / 1000000);
    return GOBLIN_OK;
}

/* ---- connections --------------------------------------------------------------------------- */

static int apply_admin(const struct item *item)
{
    item->settings->admin = item->value;
    if (item->value != NULL) {
        return GOBLIN_OK;
    }
    return reject_value(item, "admin=PORT or admin=HOST:PORT");
}

static int apply_idle_timeout(const struct item *item)
{
    if (item->value == NULL) {
        return reject_value(item, "a number of seconds");
    }
    int seconds = gb_memcached_parse_number(item->settings, "-o idle_timeout", item->value, 10);
    item->settings->idle_ms = seconds <= 0 ? -1 : (int64_t)seconds * 1000;
    return GOBLIN_OK;
}

static int apply_maxconns_fast(const struct item *item)
{
    item->settings->reject_excess = strcmp(item->name, "maxconns_fast") == 0;
    return GOBLIN_OK;
}

/* Rejects proxy_config instead of ignoring it, because its routes may be the only thing that keeps
 * clients from each other's keys. */
static int reject_proxy(const struct item *item)
{
    return gb_explain_option(item->error, "-o %s: Goblin is not a proxy and cannot apply its rules",
                             item->name);
}

/* ---- TLS ----------------------------------------------------------------------------------- */

static int set_file(const struct item *item, const char **out)
{
    *out = item->value;
    if (item->value != NULL) {
        return GOBLIN_OK;
    }
    return gb_explain_option(item->error, "-o %s: needs a file", item->name);
}

static int apply_chain_cert(const struct item *item)
{
    return set_file(item, &item->settings->tls_files.chain);
}

static int apply_key(const struct item *item)
{
    return set_file(item, &item->settings->tls_files.key);
}

static int apply_ca_cert(const struct item *item)
{
    return set_file(item, &item->settings->tls_options.ca_file);
}

/* Returns the value as a number from 0 to 3, or GOBLIN_EOPTION. */
static int parse_choice(const struct item *item)
{
    char *end = NULL;
    long number = item->value == NULL ? -1 : strtol(item->value, &end, 10);
    bool good = number >= 0 && number <= 3 && end != item->value && *end == '\0';
    if (good) {
        return (int)number;
    }
    return reject_value(item, "a number from 0 to 3");
}

static int apply_verify_mode(const struct item *item)
{
    int mode = parse_choice(item);
    enum gb_tls_clients clients = GB_TLS_CLIENTS_REQUIRED;
    if (mode == 0) {
        clients = GB_TLS_CLIENTS_ANY;
    } else if (mode == 1) {
        clients = GB_TLS_CLIENTS_OPTIONAL;
    }
    item->settings->tls_options.clients = clients;
    return mode < 0 ? mode : GOBLIN_OK;
}

static int apply_min_version(const struct item *item)
{
    int version = parse_choice(item);
    if (version == 0 || version == 1) {
        gb_memcached_warn(item->settings, "-o ssl_min_version=%d: the oldest version is TLS 1.2",
                          version);
    }
    item->settings->tls_options.tls13_only = version == 3;
    return version < 0 ? version : GOBLIN_OK;
}

/* Validates ssl_keyformat. The value is not needed, because the format is detected from the key
 * file. */
static int check_key_format(const struct item *item)
{
    if (find_word("PEM DER ENGINE", item->value) >= 0 || parse_choice(item) >= 0) {
        return GOBLIN_OK;
    }
    return reject_value(item, "1 (PEM) or 2 (DER)");
}

/* ---- the list ------------------------------------------------------------------------------ */

static const struct {
    const char *names;
    int (*apply)(const struct item *item);
} handlers[] = {
    {"ext_path", apply_ext_path},
    {"no_create", apply_no_create},
    {"durability", apply_durability},
    {"index", apply_index},
    {"max_downtime", apply_max_downtime},
    {"admin", apply_admin},
    {"idle_timeout", apply_idle_timeout},
    {"maxconns_fast no_maxconns_fast", apply_maxconns_fast},
    {"proxy_config", reject_proxy},
    {"ssl_chain_cert", apply_chain_cert},
    {"ssl_key", apply_key},
    {"ssl_ca_cert", apply_ca_cert},
    {"ssl_verify_mode", apply_verify_mode},
    {"ssl_min_version", apply_min_version},
    {"ssl_keyformat", check_key_format},
};

/* The suboptions that are ignored with a warning, with any value or none. Some exist only in
 * certain releases or builds of memcached 1.6. */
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

static int apply_suboption(const struct item *item)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(handlers); i++) {
        if (find_word(handlers[i].names, item->name) >= 0) {
            return handlers[i].apply(item);
        }
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(ignored); i++) {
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
    for (char *rest = text; result >= 0 && rest != NULL;) {
        char *value = strsep(&rest, ",");
        struct item item = {.settings = settings, .error = error};
        item.name = gb_memcached_trim(strsep(&value, "="));
        if (value != NULL) {
            item.value = gb_memcached_trim(value);
        }
        if (item.name[0] != '\0') {
            result = apply_suboption(&item);
        }
    }
    return result;
}
