/*
 * Parses the addresses of memcached's -l with their prefixes, and builds the final list of
 * listeners. memcached allows a protocol and a TLS mode per address, but Goblin has one of each for
 * all addresses, so differences are merged with a warning. See memcached_parse.h.
 */
#include <string.h>
#include <sysexits.h>

#include "base/explain.h"
#include "base/macros.h"
#include "cli/memcached/memcached_parse.h"

/* ---- parsing -------------------------------------------------------------------------------- */

static const struct {
    const char *text;
    enum gb_memcached_tls tls;
    enum gb_memcache_binding binding;
} prefixes[] = {
    {"notls:", .tls = GB_MEMCACHED_TLS_OFF},
    {"btls:", .tls = GB_MEMCACHED_TLS_BASIC},
    {"mtls:", .tls = GB_MEMCACHED_TLS_MUTUAL},
    {"proto[negotiating]:", .binding = GB_MEMCACHE_AUTO},
    {"proto[ascii]:", .binding = GB_MEMCACHE_ASCII},
    {"proto[binary]:", .binding = GB_MEMCACHE_BINARY},
};

/* Applies one prefix of listen->text and advances the text past it. Returns false if there is no
 * prefix. */
static bool consume_prefix(const struct gb_memcached_settings *settings,
                           struct gb_memcached_listen *listen)
{
    for (size_t i = 0; i < GB_ARRAY_LEN(prefixes); i++) {
        if (!gb_has_prefix(listen->text, prefixes[i].text)) {
            continue;
        }
        if (prefixes[i].tls != GB_MEMCACHED_TLS_UNSET) {
            listen->tls = prefixes[i].tls;
        } else {
            listen->binding = prefixes[i].binding;
            listen->binding_given = true;
        }
        listen->text += strlen(prefixes[i].text);
        return true;
    }
    const char *end = gb_has_prefix(listen->text, "tag[") ? strstr(listen->text, "]:") : NULL;
    if (end != NULL) {
        gb_memcached_warn(settings, "-l %.*s is ignored: only memcached's proxy uses tags",
                          (int)(end + 1 - listen->text), listen->text);
        listen->text = end + 2;
    }
    return end != NULL;
}

int gb_memcached_listen_parse(struct gb_memcached_settings *settings, char *text,
                              struct goblin_error *error)
{
    for (char *rest = text, *item = NULL; (item = strsep(&rest, ",; ")) != NULL;) {
        struct gb_memcached_listen listen = {.text = item};
        if (item[0] == '\0') {
            continue;
        }
        while (consume_prefix(settings, &listen)) {
        }
        settings->exit_code = EX_OSERR;
        if (listen.text[0] == '\0' || gb_has_prefix(listen.text, "proto[")) {
            return gb_explain_option(
                error, "-l %s: expected an address, after any of %s", item,
                "notls: btls: mtls: tag[NAME]: proto[ascii|binary|negotiating]:");
        }
        if (settings->listen_count == GB_MEMCACHED_LISTEN_MAX) {
            return gb_explain_option(error, "-l: at most %u addresses", GB_MEMCACHED_LISTEN_MAX);
        }
        settings->listen[settings->listen_count++] = listen;
    }
    return GOBLIN_OK;
}

/* ---- addresses ----------------------------------------------------------------------------- */

/* Writes listen->address from listen->text, which is "HOST", "HOST:PORT", "::1", "[::1]" or
 * "[::1]:PORT". The hosts "*" and "INADDR_ANY" mean all addresses, and port -1 means any free port.
 * Returns false if the result is too long. */
static bool format_address(struct gb_memcached_listen *listen, int default_port)
{
    const char *text = listen->text;
    const char *colon = strrchr(text, ':');
    bool bare_ipv6 = text[0] != '[' && strchr(text, ':') != colon;
    bool has_port = colon != NULL && (text[0] == '[' ? colon[-1] == ']' : !bare_ipv6);
    int host_len = (int)(has_port ? (size_t)(colon - text) : strlen(text));
    if ((host_len == 1 && text[0] == '*') ||
        (host_len == 10 && gb_has_prefix(text, "INADDR_ANY"))) {
        host_len = 0;
    }
    char number[16];
    (void)snprintf(number, sizeof(number), "%d", default_port);
    const char *port = has_port ? colon + 1 : number;
    return snprintf(listen->address, sizeof(listen->address), "%s%.*s%s:%s", bare_ipv6 ? "[" : "",
                    host_len, text, bare_ipv6 ? "]" : "",
                    strcmp(port, "-1") == 0 ? "0" : port) < (int)sizeof(listen->address);
}

/* Returns whether `listen` duplicates one of the first `count` entries of `list`. An address with
 * port 0 is never a duplicate, because each use gets a different port. */
static bool is_repeated(const struct gb_memcached_listen *list, unsigned count,
                        const struct gb_memcached_listen *listen)
{
    for (unsigned i = 0; i < count; i++) {
        if (strcmp(list[i].address, listen->address) == 0 && list[i].tls == listen->tls &&
            list[i].binding == listen->binding) {
            return strcmp(strrchr(listen->address, ':'), ":0") != 0;
        }
    }
    return false;
}

/* Formats the -l addresses and removes duplicates. Without -l, listens on all addresses. */
static int finish_tcp(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    if (settings->listen_count == 0) {
        settings->listen[settings->listen_count++] = (struct gb_memcached_listen){.text = "*"};
    }
    unsigned kept = 0;
    for (unsigned i = 0; i < settings->listen_count; i++) {
        struct gb_memcached_listen listen = settings->listen[i];
        if (!format_address(&listen, settings->port)) {
            return gb_explain_option(error, "-l %.100s: too long", listen.text);
        }
        if (!is_repeated(settings->listen, kept, &listen)) {
            settings->listen[kept++] = listen;
        }
    }
    settings->listen_count = kept;
    return GOBLIN_OK;
}

/* Replaces all listeners with the unix socket of -s. */
static int finish_unix(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    struct gb_memcached_listen *listen = &settings->listen[0];
    *listen = (struct gb_memcached_listen){.text = settings->unix_path};
    settings->listen_count = 1;
    int len = snprintf(listen->address, sizeof(listen->address), "unix:%s", listen->text);
    if (len < (int)sizeof(listen->address)) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "-s %.100s: too long", listen->text);
}

/* Chooses the one protocol setting that all addresses share. If their proto[...] prefixes disagree,
 * all protocols are allowed; every protocol requires the same login. With -S, the setting stays
 * binary. */
static void merge_bindings(struct gb_memcached_settings *settings)
{
    const enum gb_memcache_binding default_binding = settings->binding;
    bool differs = false;
    for (unsigned i = 0; i < settings->listen_count; i++) {
        const struct gb_memcached_listen *listen = &settings->listen[i];
        enum gb_memcache_binding wanted = listen->binding_given ? listen->binding : default_binding;
        if ((i > 0 || settings->sasl) && wanted != settings->binding) {
            differs = true;
        }
        if (!settings->sasl) {
            settings->binding = differs ? GB_MEMCACHE_AUTO : wanted;
        }
    }
    if (differs) {
        gb_memcached_warn(settings, "-l proto[...] is ignored: every address speaks %s",
                          settings->sasl ? "only the binary protocol" : "all protocols");
    }
}

/* ---- TLS ----------------------------------------------------------------------------------- */

/* Chooses the one rule for client certificates that all TLS addresses share: the strictest that any
 * of them requests. Warns about each address that requested a weaker rule. */
static void merge_client_rules(struct gb_memcached_settings *settings)
{
    const enum gb_tls_clients wanted[] = {
        [GB_MEMCACHED_TLS_UNSET] = settings->tls_options.clients,
        [GB_MEMCACHED_TLS_BASIC] = GB_TLS_CLIENTS_ANY,
        [GB_MEMCACHED_TLS_MUTUAL] = GB_TLS_CLIENTS_REQUIRED,
    };
    enum gb_tls_clients strictest = GB_TLS_CLIENTS_ANY;
    for (unsigned i = 0; i < settings->listen_count; i++) {
        enum gb_memcached_tls tls = settings->listen[i].tls;
        if (tls != GB_MEMCACHED_TLS_OFF && wanted[tls] > strictest) {
            strictest = wanted[tls];
        }
    }
    for (unsigned i = 0; i < settings->listen_count; i++) {
        enum gb_memcached_tls tls = settings->listen[i].tls;
        if (tls != GB_MEMCACHED_TLS_OFF && wanted[tls] != strictest) {
            gb_memcached_warn(
                settings, "-l %s: checks client certificates as strictly as the other addresses",
                settings->listen[i].text);
        }
    }
    settings->tls_options.clients = strictest;
}

/* Validates the options that -Z needs, and completes settings->tls_options. */
static int finish_tls(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    if (settings->port == 0 || settings->unix_path != NULL) {
        return gb_explain_option(error, "-Z: needs a TCP port");
    }
    if (settings->tls_files.chain == NULL) {
        return gb_explain_option(error, "-Z: needs -o ssl_chain_cert=FILE");
    }
    merge_client_rules(settings);
    if (settings->tls_options.clients != GB_TLS_CLIENTS_ANY &&
        settings->tls_options.ca_file == NULL) {
        return gb_explain_option(error, "checking client certificates needs -o ssl_ca_cert=FILE");
    }
    if (settings->tls_files.key == NULL) {
        settings->tls_files.key = settings->tls_files.chain;
    }
    settings->tls_options.certificates = &settings->tls_files;
    settings->tls_options.certificate_count = 1;
    return GOBLIN_OK;
}

int gb_memcached_listen_finish(struct gb_memcached_settings *settings, struct goblin_error *error)
{
    settings->exit_code = EX_USAGE;
    int result = GOBLIN_OK;
    if (settings->unix_path != NULL) {
        result = finish_unix(settings, error);
    } else if (settings->port != 0) {
        result = finish_tcp(settings, error);
    } else {
        gb_memcached_warn(settings, "-p 0 without -s: no client can connect");
        settings->listen_count = 0;
    }
    if (settings->admin != NULL && settings->listen_count == GB_MEMCACHED_LISTEN_MAX) {
        return gb_explain_option(error, "-l and --admin: at most %u addresses",
                                 GB_MEMCACHED_LISTEN_MAX);
    }
    merge_bindings(settings);
    for (unsigned i = 0; result >= 0 && !settings->tls && i < settings->listen_count; i++) {
        if (settings->listen[i].tls != GB_MEMCACHED_TLS_UNSET) {
            result = gb_explain_option(error, "-l %s: notls:, btls: and mtls: need -Z",
                                       settings->listen[i].text);
        }
    }
    if (result < 0 || !settings->tls) {
        return result;
    }
    return finish_tls(settings, error);
}
