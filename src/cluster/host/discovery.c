/*
 * Decides, before a node is created, whether it should found a cluster or join one (ADR 48).
 *
 * Problem: a host with an empty directory does not know whether its cluster exists already. If a
 * majority of such hosts founded a cluster, an empty cluster would run next to the real one.
 *
 * Method: the host dials the other listed hosts and reads their greetings. It joins if one of them
 * is a member of a cluster of this name. It founds if all of them are new and propose the same
 * cluster id. Otherwise it waits. The list may be older than the cluster's membership, so the host
 * also listens for a while before it founds: members keep dialling every address that their cluster
 * has recorded.
 *
 * Invariants: the host greets as GB_PHASE_BLANK, which every node refuses after sending its own
 * greeting. The hosts therefore learn of each other, but no node records anything about this host.
 * The host neither founds nor joins under a node id that it learns has run in that cluster before.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/explain.h"
#include "cluster/host/directory.h"
#include "cluster/host/setup.h"
#include "cluster/peer/peers.h"
#include "cluster/peer/warning.h"

#define POLL_MS          20
/* The minimum time to listen before founding, in election timeouts. After this long, a member gives
 * up a silent connection and dials again. */
#define LISTEN_ELECTIONS 3

enum host_state { HOST_UNTRIED, HOST_UNREACHED, HOST_RESPONDED };

/* Another host, with the result of the latest attempt to reach it. */
struct host {
    const struct gb_kv_member *member; /* NULL: the host is not listed, but has dialled this host */
    enum host_state state;
    struct gb_greeting greeting;
    char why[160]; /* in HOST_UNREACHED: why the attempt failed */
};

struct discovery {
    /* The greeting that this host sends. */
    struct gb_greeting own;
    const struct gb_kv_members *listed;
    unsigned count;
    /* The other listed hosts, then at most one unlisted host. */
    struct host hosts[GB_KV_MEMBERS_MAX];
};

enum discovery_choice { CHOICE_WAIT, CHOICE_FOUND, CHOICE_JOIN };

/* ---- choosing between founding and joining -------------------------------------------------- */

/* Returns whether the greeting shows that a node with this id has been created or has run. */
static bool knows_id(const struct gb_greeting *greeting, uint64_t id)
{
    bool used = greeting->phase != GB_PHASE_BLANK && greeting->sender.id == id;
    for (unsigned i = 0; i < greeting->used_count; i++) {
        if (greeting->used_ids[i] == id) {
            used = true;
        }
    }
    return used;
}

/* Returns why this listed host prevents founding, or NULL if it agrees on the cluster to found. */
static const char *find_obstacle(const struct discovery *discovery, const struct host *host)
{
    const struct gb_greeting *greeting = &host->greeting;
    if (host->state == HOST_UNREACHED) {
        return host->why;
    }
    if (!gb_greeting_name_may_match(greeting, discovery->own.name_hash)) {
        return "it was given another --name";
    }
    if (greeting->phase == GB_PHASE_UNKNOWN) {
        return GB_GREETING_TOO_OLD;
    }
    if (greeting->phase == GB_PHASE_JOINING) {
        return "it waits to join a cluster, of which no member answers";
    }
    uint64_t id = greeting->phase == GB_PHASE_BLANK ? greeting->proposed_id : greeting->cluster_id;
    if (id != discovery->own.proposed_id) {
        return greeting->phase == GB_PHASE_BLANK
                   ? "it was given other hosts, ports or sizes"
                   : "its node was created with other hosts, ports or sizes; give this host the "
                     "same, or, if no host was ever ready, empty that node's directory";
    }
    return greeting->sender.id != host->member->id ? "it has another id than expected" : NULL;
}

/* Returns whether the host is a member of an existing cluster that may have this cluster's name. */
static bool is_member(const struct discovery *discovery, const struct host *host)
{
    return host->state == HOST_RESPONDED && host->greeting.phase == GB_PHASE_MEMBER &&
           gb_greeting_name_may_match(&host->greeting, discovery->own.name_hash);
}

/* Returns whether a host of the cluster `cluster_id` knows an earlier node with this host's id. */
static bool is_id_used(const struct discovery *discovery, uint64_t cluster_id)
{
    for (const struct host *host = discovery->hosts; host < discovery->hosts + discovery->count;
         host++) {
        if (host->state == HOST_RESPONDED && host->greeting.cluster_id == cluster_id &&
            knows_id(&host->greeting, discovery->own.sender.id)) {
            return true;
        }
    }
    return false;
}

/* Sets *running to the id of the cluster that the hosts are members of, or to 0 if none is a
 * member. Returns false if they are members of different clusters. */
static bool find_running_cluster(const struct discovery *discovery, uint64_t *running)
{
    *running = 0;
    for (const struct host *host = discovery->hosts; host < discovery->hosts + discovery->count;
         host++) {
        if (is_member(discovery, host)) {
            if (*running != 0 && *running != host->greeting.cluster_id) {
                return false;
            }
            *running = host->greeting.cluster_id;
        }
    }
    return true;
}

/* Chooses from the greetings received so far. For CHOICE_JOIN, *running is the cluster to join. For
 * CHOICE_WAIT, `why` receives the reason, unless the first attempt to reach some host is still in
 * progress. */
static enum discovery_choice choose_action(const struct discovery *discovery, uint64_t *running,
                                           struct goblin_error *why)
{
    const struct host *end = discovery->hosts + discovery->count;
    for (const struct host *host = discovery->hosts; host < end; host++) {
        if (host->state == HOST_UNTRIED) {
            return CHOICE_WAIT;
        }
    }
    if (!find_running_cluster(discovery, running)) {
        gb_explain_set(why, "waiting: the hosts belong to different clusters of this name");
        return CHOICE_WAIT;
    }
    if (is_id_used(discovery, *running != 0 ? *running : discovery->own.proposed_id)) {
        gb_explain_set(why,
                       "waiting: node %" PRIu64 " has run before, and its directory is gone. Put "
                       "that back, or remove the member and list this host under an unused id, "
                       "as ID=HOST",
                       discovery->own.sender.id);
        return CHOICE_WAIT;
    }
    /* No host is known to be a member. Founding needs the agreement of every host. */
    for (const struct host *host = discovery->hosts; *running == 0 && host < end; host++) {
        /* An unlisted host that does not count as a member runs a release that is too old. */
        if (host->member == NULL) {
            gb_explain_set(why,
                           "waiting: node %" PRIu64
                           " counts this host as a member, but " GB_GREETING_TOO_OLD,
                           host->greeting.sender.id);
            return CHOICE_WAIT;
        }
        const char *obstacle = find_obstacle(discovery, host);
        if (obstacle != NULL) {
            gb_explain_set(why, "waiting for node %" PRIu64 " at %.200s: %s", host->member->id,
                           host->member->peer, obstacle);
            return CHOICE_WAIT;
        }
    }
    return *running != 0 ? CHOICE_JOIN : CHOICE_FOUND;
}

/* ---- contacting the hosts ------------------------------------------------------------------- */

static void fill_greeting(void *arg, struct gb_greeting *greeting)
{
    *greeting = ((const struct discovery *)arg)->own;
}

/* Records the result of dialling host `id`. Every greeting counts as a response, although the
 * connection is then refused. */
static void on_dial_result(void *arg, uint64_t id, const struct gb_greeting *greeting,
                           const char *why)
{
    struct discovery *discovery = arg;
    for (struct host *host = discovery->hosts; host < discovery->hosts + discovery->count; host++) {
        bool dialled = host->member != NULL && host->member->id == id;
        if (dialled && greeting != NULL) {
            host->state = HOST_RESPONDED;
            host->greeting = *greeting;
        } else if (dialled) {
            host->state = HOST_UNREACHED;
            (void)snprintf(host->why, sizeof(host->why), "%s", why);
        }
    }
}

/* Records an unlisted node that has dialled this host and may be a member of its cluster. The
 * record stays even if that node stops dialling. Listed hosts are ignored here, because this host
 * dials them itself. */
static void on_refused(void *arg, const struct gb_greeting *greeting)
{
    struct discovery *discovery = arg;
    /* The listed hosts, less this one, fill the slots before this slot. */
    unsigned slot = discovery->listed->count - 1;
    if ((greeting->phase == GB_PHASE_MEMBER || greeting->phase == GB_PHASE_UNKNOWN) &&
        gb_greeting_name_may_match(greeting, discovery->own.name_hash) &&
        gb_effect_find_member(discovery->listed, greeting->sender.id) == NULL) {
        discovery->hosts[slot] = (struct host){.state = HOST_RESPONDED, .greeting = *greeting};
        discovery->count = slot + 1;
    }
}

/* Discards the log messages of peers.c. Refused connections are normal here, and choose_action
 * explains those that matter. */
static void ignore_log(void *arg, enum goblin_log_level level, const char *text)
{
    (void)arg;
    (void)level;
    (void)text;
}

/* Polls the peer connections until it is safe to join, or until it is safe to found and `listen_ms`
 * has passed. Stores the choice in `options`. Returns GOBLIN_OK or -EINTR. */
static int poll_until_decided(struct discovery *discovery, struct gb_peers *peers,
                              int64_t listen_ms, struct gb_cluster_init_options *options,
                              void (*report)(const char *text))
{
    struct gb_warning warning = {.state = GB_WARNING_NONE};
    int64_t found_at_ms = gb_clock_read_ms(CLOCK_BOOTTIME) + listen_ms;
    while (options->interrupted == NULL || *options->interrupted == 0) {
        struct pollfd fds[GB_PEERS_FDS];
        struct goblin_error why = {};
        uint64_t running = 0;
        gb_peers_fill_pollfds(peers, fds);
        (void)poll(fds, GB_PEERS_FDS, POLL_MS);
        int64_t now_ms = gb_clock_read_ms(CLOCK_BOOTTIME);
        gb_peers_read(peers, fds, now_ms);
        gb_peers_deliver(peers);
        (void)gb_peers_flush(peers);
        enum discovery_choice choice = choose_action(discovery, &running, &why);
        if (choice == CHOICE_JOIN || (choice == CHOICE_FOUND && now_ms >= found_at_ms)) {
            GB_DEV_ASSERT((choice == CHOICE_JOIN) == (running != 0));
            options->join = running;
            options->await_all = choice == CHOICE_FOUND;
            return GOBLIN_OK;
        }
        if (why.text[0] != '\0' && gb_warning_raise(&warning, why.text, now_ms)) {
            report(why.text);
        }
    }
    return -EINTR;
}

int gb_cluster_discover(struct gb_cluster_init_options *options,
                        const struct gb_cluster_options *node, void (*report)(const char *text),
                        struct goblin_error *error)
{
    struct discovery discovery = {.listed = &options->members};
    struct gb_cluster_options settings = *node;
    int rc = gb_directory_check_vacant(options->dir, error);
    if (rc == -EEXIST) {
        return GOBLIN_EXISTS;
    }
    if (rc >= 0) {
        rc = gb_directory_check_no_store(options->dir, error);
    }
    if (rc >= 0) {
        rc = gb_setup_make_greeting(&discovery.own, options, error);
    }
    if (rc >= 0) {
        rc = gb_peers_prepare_options(&settings, error);
    }
    /* The cluster id stays 0, so every connection is closed after the greetings. */
    const struct gb_peers_options peer_options = {.settings = &settings,
                                                  .listen = settings.peer_listen,
                                                  .id = options->id,
                                                  .arg = &discovery,
                                                  .fill_greeting = fill_greeting,
                                                  .on_dial_result = on_dial_result,
                                                  .on_refused = on_refused,
                                                  .log = ignore_log};
    struct gb_peers *peers = NULL;
    if (rc >= 0) {
        rc = gb_peers_create(&peers, &peer_options, error);
    }
    if (rc < 0) {
        return rc;
    }
    for (unsigned i = 0; i < options->members.count; i++) {
        if (options->members.list[i].id != options->id) {
            discovery.hosts[discovery.count++].member = &options->members.list[i];
        }
    }
    gb_peers_set_members(peers, &options->members);
    rc = poll_until_decided(&discovery, peers, LISTEN_ELECTIONS * (int64_t)settings.election_ms,
                            options, report);
    gb_peers_destroy(peers);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "interrupted");
    }
    return GOBLIN_OK;
}
