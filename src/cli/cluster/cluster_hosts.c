/* Converts a list of hosts to cluster members. See cluster_hosts.h. */
#include "cli/cluster/cluster_hosts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/address.h"
#include "base/explain.h"

#define SEPARATORS " ,\t\r\n"

/* Parses the `len` bytes at `entry` into the next free element of `members`, without counting it.
 * Expands [ID=]HOST to ID=HOST:PEER_PORT,HOST:GRPC_PORT for gb_kv_member_parse. Returns false if
 * the entry is malformed or has its own port. */
static bool parse_entry(struct gb_kv_members *members, const char *entry, int len,
                        const char *peer_port, const char *grpc_port)
{
    char id[16];
    char text[GB_KV_MEMBER_TEXT];
    const char *equals = memchr(entry, '=', (size_t)len);
    const char *host = equals != NULL ? equals + 1 : entry;
    int host_len = len - (int)(host - entry);
    bool has_port =
        host_len > 0 && host[host_len - 1] != ']' && memchr(host, ':', (size_t)host_len) != NULL;
    (void)snprintf(id, sizeof(id), "%u=", members->count + 1);
    int written = snprintf(text, sizeof(text), "%s%.*s%s,%.*s%s", equals != NULL ? "" : id, len,
                           entry, peer_port, host_len, host, grpc_port);
    return !has_port && written < (int)sizeof(text) &&
           gb_kv_member_parse(&members->list[members->count], text) == GOBLIN_OK;
}

int gb_cluster_hosts_parse(struct gb_kv_members *members, const char *text, const char *peer_port,
                           const char *grpc_port, struct goblin_error *error)
{
    members->count = 0;
    for (text += strspn(text, SEPARATORS); *text != '\0'; text += strspn(text, SEPARATORS)) {
        int len = (int)strcspn(text, SEPARATORS);
        if (members->count == GB_KV_MEMBERS_MAX) {
            return gb_explain_option(error, "--hosts: a cluster has at most %u members",
                                     GB_KV_MEMBERS_MAX);
        }
        if (!parse_entry(members, text, len, peer_port, grpc_port)) {
            return gb_explain_option(error,
                                     "--hosts: expected HOST or ID=HOST, without a port and with "
                                     "an IPv6 address in brackets, not %.*s",
                                     len, text);
        }
        const struct gb_kv_member *member = &members->list[members->count];
        const char *conflict = gb_kv_member_conflict(member, members);
        for (unsigned i = 0; i < members->count; i++) {
            if (members->list[i].id == member->id) {
                return gb_explain_option(error,
                                         "--hosts: %.*s: another host has this id, %llu. An entry "
                                         "without ID= has its position as its id; list the new "
                                         "host as ID=HOST, with an id that was never used",
                                         len, text, (unsigned long long)member->id);
            }
        }
        if (conflict != NULL) {
            return gb_explain_option(error, "--hosts: %.*s: %s", len, text, conflict);
        }
        members->count++;
        text += len;
    }
    if (members->count > 0) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "--hosts lists no host");
}

int gb_cluster_hosts_position(const char *host_name)
{
    const char *end = host_name + strcspn(host_name, ".");
    const char *dash = memrchr(host_name, '-', (size_t)(end - host_name));
    size_t digits = dash != NULL ? strspn(dash + 1, "0123456789") : 0;
    return digits > 0 && digits <= 6 && dash + 1 + digits == end ? (int)strtol(dash + 1, NULL, 10)
                                                                 : -1;
}

void gb_cluster_hosts_name(char host[GB_KV_ADDRESS_MAX], const struct gb_kv_member *member)
{
    struct gb_address parts = {.host = ""};
    (void)gb_address_split(&parts, member->peer, strlen(member->peer));
    (void)snprintf(host, GB_KV_ADDRESS_MAX, "%.*s", parts.host_len, parts.host);
}

/* How closely two host names agree, in ascending order. */
enum likeness { UNLIKE, SAME_FIRST_LABEL, ABBREVIATED, SAME_NAME };

static enum likeness compare_names(const char *a, const char *b)
{
    bool is_numeric = a[strspn(a, "0123456789.")] == '\0';
    enum likeness likeness = UNLIKE;
    while (*a != '\0' && *b != '\0') {
        size_t len = strcspn(a, ".");
        if (len != strcspn(b, ".") || strncasecmp(a, b, len) != 0) {
            return likeness;
        }
        likeness = is_numeric ? UNLIKE : SAME_FIRST_LABEL;
        a += len;
        b += len;
        if (*a == '.') {
            a++;
        }
        if (*b == '.') {
            b++;
        }
    }
    if (*a == *b) {
        return SAME_NAME;
    }
    return likeness == UNLIKE ? UNLIKE : ABBREVIATED;
}

/* Returns whether the first labels differ only in their final numbers, as db-1 and db-2 do.
 * `numbered` has such a number. */
static bool is_sibling(const char *numbered, const char *other)
{
    const char *dash = memrchr(numbered, '-', strcspn(numbered, "."));
    int position = gb_cluster_hosts_position(other);
    size_t stem = (size_t)(dash + 1 - numbered);
    return position >= 0 && position != gb_cluster_hosts_position(numbered) &&
           strncasecmp(numbered, other, stem) == 0 &&
           stem + strspn(other + stem, "0123456789") == strcspn(other, ".");
}

int gb_cluster_hosts_find(const struct gb_kv_members *members, const char *host_name,
                          struct goblin_error *error)
{
    char host[GB_KV_ADDRESS_MAX];
    enum likeness best = UNLIKE;
    unsigned ties = 0;
    int position = gb_cluster_hosts_position(host_name);
    for (unsigned i = 0; i < members->count; i++) {
        gb_cluster_hosts_name(host, &members->list[i]);
        enum likeness likeness = compare_names(host, host_name);
        if (likeness == best) {
            ties++;
        } else if (likeness > best) {
            best = likeness;
            position = (int)i;
            ties = 0;
        }
    }
    if (best != UNLIKE) {
        if (ties == 0) {
            return position;
        }
        return gb_explain_option(
            error, "the host name %.200s matches several entries of --hosts: give --id", host_name);
    }
    if (position < 0 || position >= (int)members->count) {
        return gb_explain_option(error,
                                 "the host name %.200s is not listed, and does not end in a "
                                 "position in --hosts, from -0 to -%u: give --id",
                                 host_name, members->count - 1);
    }
    gb_cluster_hosts_name(host, &members->list[position]);
    if (is_sibling(host_name, host)) {
        return gb_explain_option(error,
                                 "the host name %.200s is not in --hosts, and its position there "
                                 "belongs to %.200s: list it, or give --id",
                                 host_name, host);
    }
    return position;
}
