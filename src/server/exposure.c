/* Refuses or restricts the listeners that would give keys to strangers. exposure.h has the rule. */
#include "server/exposure.h"

#include <netinet/in.h>
#include <stdio.h>
#include <string.h>

#include "base/explain.h"
#include "server/loop/listen.h"
#include "server/server.h"

static bool is_loopback(const struct sockaddr_storage *address)
{
    if (address->ss_family == AF_INET) {
        const struct sockaddr_in *v4 = (const void *)address;
        return ntohl(v4->sin_addr.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    }
    const struct sockaddr_in6 *v6 = (const void *)address;
    return IN6_IS_ADDR_LOOPBACK(&v6->sin6_addr) ||
           (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr) && v6->sin6_addr.s6_addr[12] == IN_LOOPBACKNET);
}

/* Returns 1 if only this host can reach a TCP address, 0 if others can, or an error of
 * gb_listen_resolve. */
static int is_local(const char *address, struct goblin_error *error)
{
    struct sockaddr_storage resolved[GB_LISTEN_PLACES_MAX];
    const int count = gb_listen_resolve(resolved, address, error);
    if (count < 0) {
        return count;
    }
    for (int i = 0; i < count; i++) {
        if (!is_loopback(&resolved[i])) {
            return 0;
        }
    }
    return 1;
}

/* Returns the first listener that asks for a credential, or nullptr. */
static const struct gb_server_listen *find_protected(const struct gb_server_listen *listen,
                                                     size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const enum gb_key_access access = listen[i].exposure.access;
        if (access == GB_KEYS_WITH_LOGIN || access == GB_KEYS_WITH_TOKEN) {
            return &listen[i];
        }
    }
    return nullptr;
}

static int apply_beside_credential(struct gb_server_listen *listen,
                                   const struct gb_server_listen *protected,
                                   struct goblin_error *error)
{
    if (listen->admin || listen->exposure.is_default) {
        listen->exposure.anonymous = GB_ANONYMOUS_REFUSED;
        return GOBLIN_OK;
    }
    return gb_explain_option(error,
                             "--%s %.150s: its clients could reach every key without the "
                             "credential that --%s asks for; protect it with %s or a unix socket, "
                             "or allow that with --open %s",
                             listen->option, listen->address, protected->option,
                             listen->exposure.protection, listen->option);
}

static int apply_without_credential(struct gb_server_listen *listen, struct goblin_error *error)
{
    /* A web page cannot make a browser accept the certificate for the page's own name. */
    listen->exposure.anonymous = listen->tls ? GB_ANONYMOUS_ALLOWED : GB_ANONYMOUS_LOCAL;
    const int local = is_local(listen->address, error);
    if (local == 1 || local == GOBLIN_EOPTION) {
        return local;
    }
    if (listen->exposure.is_default) {
        (void)snprintf(listen->own_address, sizeof(listen->own_address), "127.0.0.1%s",
                       strrchr(listen->address, ':'));
        listen->address = listen->own_address;
        listen->exposure.is_confined = true;
        return GOBLIN_OK;
    }
    if (local < 0) {
        return local;
    }
    return gb_explain_option(error,
                             "--%s %.150s: other hosts could reach every key without a credential; "
                             "protect it with %s, or allow that with --open %s",
                             listen->option, listen->address, listen->exposure.protection,
                             listen->option);
}

int gb_exposure_apply(struct gb_server_listen *listen, size_t count, struct goblin_error *error)
{
    const struct gb_server_listen *protected = find_protected(listen, count);
    int rc = GOBLIN_OK;
    for (size_t i = 0; rc >= 0 && i < count; i++) {
        struct gb_exposure *exposure = &listen[i].exposure;
        if (exposure->access == GB_KEYS_NOT_REACHED || exposure->access == GB_KEYS_WITH_LOGIN ||
            gb_listen_unix_path(listen[i].address) != nullptr) {
            exposure->anonymous = GB_ANONYMOUS_ALLOWED;
        } else if (exposure->is_open) {
            exposure->anonymous = GB_ANONYMOUS_ALLOWED;
            exposure->is_exposed =
                exposure->access == GB_KEYS_FOR_ANYONE &&
                (protected != nullptr || is_local(listen[i].address, nullptr) == 0);
        } else if (exposure->access == GB_KEYS_WITH_TOKEN) {
            /* So that `write anonymous` in a reloaded token file does not get around the rule. */
            exposure->anonymous = GB_ANONYMOUS_REFUSED;
        } else if (protected != nullptr) {
            rc = apply_beside_credential(&listen[i], protected, error);
        } else {
            rc = apply_without_credential(&listen[i], error);
        }
    }
    return rc;
}

bool gb_exposure_describe(const struct gb_server_listen *listen, struct goblin_error *out)
{
    const struct gb_exposure *exposure = &listen->exposure;
    if (exposure->is_confined) {
        gb_explain_set(out,
                       "listens only on loopback; to serve other hosts, protect it with %s, or "
                       "give --open %s",
                       exposure->protection, listen->option);
        return true;
    }
    if (exposure->access == GB_KEYS_FOR_ANYONE && exposure->anonymous == GB_ANONYMOUS_REFUSED) {
        gb_explain_set(out,
                       "serves no keys, because another listener asks for a credential; to serve "
                       "them, protect it with %s, or give --open %s",
                       exposure->protection, listen->option);
        return true;
    }
    return false;
}
