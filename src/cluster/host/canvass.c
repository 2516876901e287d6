/*
 * Before a node is created: asks the listed hosts whether to found a cluster or to join one.
 *
 * The host greets as GB_PHASE_BLANK, which every node refuses after sending its own greeting. So
 * the hosts learn of each other, and no node records anything about this one.
 *
 * The list may be older than the cluster. So the host also listens for a while before it founds:
 * the members of a cluster keep dialling every address that it has recorded.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/explain.h"
#include "cluster/host/directory.h"
#include "cluster/host/setup.h"
#include "cluster/peer/complaint.h"
#include "cluster/peer/peers.h"

#define POLL_MS          20
#define LISTEN_ELECTIONS 3 /* after which a member gives up a silent connection and dials again */

enum host_state { HOST_UNTRIED, HOST_SILENT, HOST_ANSWERED };

/* With the result of the latest attempt to reach it. */
struct host {
    const struct gb_kv_member *member; /* NULL: it is not listed, and has dialled this host */
    enum host_state state;
    struct gb_greeting greeting;
    char why[160]; /* of a silent one */
};

struct canvass {
    struct gb_greeting own;
    const struct gb_kv_members *listed;
    unsigned count;
    struct host hosts[GB_KV_MEMBERS_MAX]; /* the other listed ones, and at most one caller */
};

enum choice { CHOICE_WAIT, CHOICE_FOUND, CHOICE_JOIN };

/* ---- choosing ------------------------------------------------------------------------------ */

static bool has_used(const struct gb_greeting *greeting, uint64_t id)
{
    bool used = greeting->phase != GB_PHASE_BLANK && greeting->sender.id == id;
    for (unsigned i = 0; i < greeting->used_count; i++) {
        used |= greeting->used_ids[i] == id;
    }
    return used;
}

/* Why this host stands in the way of founding, or NULL. */
static const char *find_obstacle(const struct canvass *canvass, const struct host *host)
{
    const struct gb_greeting *greeting = &host->greeting;
    if (host->state == HOST_SILENT) {
        return host->why;
    }
    if (!gb_greeting_may_be_named(greeting, canvass->own.name_hash)) {
        return "it was given another --name";
    }
    if (greeting->phase == GB_PHASE_UNTOLD) {
        return "it runs an older release; upgrade it first";
    }
    if (greeting->phase == GB_PHASE_JOINING) {
        return "it waits to join a cluster, of which no member answers";
    }
    uint64_t id = greeting->phase == GB_PHASE_BLANK ? greeting->proposed_id : greeting->cluster_id;
    if (id != canvass->own.proposed_id) {
        return greeting->phase == GB_PHASE_BLANK
                   ? "it was given other hosts, ports or sizes"
                   : "its node was created with other hosts, ports or sizes; give this host the "
                     "same, or, if no host was ever ready, empty that node's directory";
    }
    return greeting->sender.id != host->member->id ? "it has another id than expected" : NULL;
}

static bool is_member(const struct canvass *canvass, const struct host *host)
{
    return host->state == HOST_ANSWERED && host->greeting.phase == GB_PHASE_MEMBER &&
           gb_greeting_may_be_named(&host->greeting, canvass->own.name_hash);
}

static bool is_id_used(const struct canvass *canvass, uint64_t cluster_id)
{
    bool used = false;
    for (const struct host *host = canvass->hosts; host < canvass->hosts + canvass->count; host++) {
        used |= host->state == HOST_ANSWERED && host->greeting.cluster_id == cluster_id &&
                has_used(&host->greeting, canvass->own.sender.id);
    }
    return used;
}

/* Sets *running to the cluster that the hosts are members of, or 0. False: there are several. */
static bool find_running(const struct canvass *canvass, uint64_t *running)
{
    *running = 0;
    for (const struct host *host = canvass->hosts; host < canvass->hosts + canvass->count; host++) {
        if (is_member(canvass, host)) {
            if (*running != 0 && *running != host->greeting.cluster_id) {
                return false;
            }
            *running = host->greeting.cluster_id;
        }
    }
    return true;
}

/* `why` gets the reason to wait, unless a first attempt is still under way. */
static enum choice choose(const struct canvass *canvass, uint64_t *running,
                          struct goblin_error *why)
{
    const struct host *end = canvass->hosts + canvass->count;
    for (const struct host *host = canvass->hosts; host < end; host++) {
        if (host->state == HOST_UNTRIED) {
            return CHOICE_WAIT;
        }
    }
    if (!find_running(canvass, running)) {
        gb_explain_set(why, "waiting: the hosts belong to different clusters of this name");
        return CHOICE_WAIT;
    }
    if (is_id_used(canvass, *running != 0 ? *running : canvass->own.proposed_id)) {
        gb_explain_set(why,
                       "waiting: node %" PRIu64 " has run before, and its directory is gone. Put "
                       "that back, or remove the member and list this host under an unused id, "
                       "as ID=HOST",
                       canvass->own.sender.id);
        return CHOICE_WAIT;
    }
    for (const struct host *host = canvass->hosts; *running == 0 && host < end; host++) {
        if (host->member == NULL) {
            gb_explain_set(why,
                           "waiting: node %" PRIu64 " of an older release counts this host as a "
                           "member of its cluster; upgrade it first",
                           host->greeting.sender.id);
            return CHOICE_WAIT;
        }
        const char *obstacle = find_obstacle(canvass, host);
        if (obstacle != NULL) {
            gb_explain_set(why, "waiting for node %" PRIu64 " at %.200s: %s", host->member->id,
                           host->member->peer, obstacle);
            return CHOICE_WAIT;
        }
    }
    return *running != 0 ? CHOICE_JOIN : CHOICE_FOUND;
}

/* ---- asking -------------------------------------------------------------------------------- */

static void introduce(void *arg, struct gb_greeting *greeting)
{
    *greeting = ((const struct canvass *)arg)->own;
}

static void attempted(void *arg, uint64_t id, const struct gb_greeting *greeting, const char *why)
{
    struct canvass *canvass = arg;
    for (struct host *host = canvass->hosts; host < canvass->hosts + canvass->count; host++) {
        bool dialled = host->member != NULL && host->member->id == id;
        if (dialled && greeting != NULL) {
            host->state = HOST_ANSWERED;
            host->greeting = *greeting;
        } else if (dialled) {
            host->state = HOST_SILENT;
            (void)snprintf(host->why, sizeof(host->why), "%s", why);
        }
    }
}

/* A caller is remembered when it falls silent. Listed hosts are asked instead. */
static void turned_away(void *arg, const struct gb_greeting *greeting)
{
    struct canvass *canvass = arg;
    unsigned slot = canvass->listed->count - 1;
    if ((greeting->phase == GB_PHASE_MEMBER || greeting->phase == GB_PHASE_UNTOLD) &&
        gb_greeting_may_be_named(greeting, canvass->own.name_hash) &&
        gb_effect_find_member(canvass->listed, greeting->sender.id) == NULL) {
        canvass->hosts[slot] = (struct host){.state = HOST_ANSWERED, .greeting = *greeting};
        canvass->count = slot + 1;
    }
}

/* Refusals are the normal case here, and `choose` explains those that matter. */
static void ignore_line(void *arg, enum goblin_log_level level, const char *text)
{
    (void)arg;
    (void)level;
    (void)text;
}

static int ask(struct canvass *canvass, struct gb_peers *peers, int64_t listen_ms,
               struct gb_cluster_init_options *options, void (*say)(const char *text))
{
    struct gb_complaint complaint = {.state = GB_COMPLAINT_NONE};
    int64_t found_at_ms = gb_clock_read_ms(CLOCK_BOOTTIME) + listen_ms;
    while (options->interrupted == NULL || *options->interrupted == 0) {
        struct pollfd fds[GB_PEERS_FDS];
        struct goblin_error why = {{0}};
        uint64_t running = 0;
        gb_peers_watch(peers, fds);
        (void)poll(fds, GB_PEERS_FDS, POLL_MS);
        int64_t now_ms = gb_clock_read_ms(CLOCK_BOOTTIME);
        gb_peers_read(peers, fds, now_ms);
        gb_peers_deliver(peers);
        (void)gb_peers_flush(peers);
        enum choice choice = choose(canvass, &running, &why);
        if (choice == CHOICE_JOIN || (choice == CHOICE_FOUND && now_ms >= found_at_ms)) {
            options->join = running;
            options->await_all = choice == CHOICE_FOUND;
            return GOBLIN_OK;
        }
        if (why.text[0] != '\0' && gb_complaint_raise(&complaint, why.text, now_ms)) {
            say(why.text);
        }
    }
    return -EINTR;
}

int gb_cluster_canvass(struct gb_cluster_init_options *options,
                       const struct gb_cluster_options *node, void (*say)(const char *text),
                       struct goblin_error *error)
{
    struct canvass canvass = {.listed = &options->members};
    struct gb_cluster_options settings = *node;
    int rc = gb_directory_check_vacant(options->dir, error);
    if (rc == -EEXIST) {
        return GOBLIN_EXISTS;
    }
    rc = rc < 0 ? rc : gb_directory_check_no_store(options->dir, error);
    rc = rc < 0 ? rc : gb_setup_propose(&canvass.own, options, error);
    rc = rc < 0 ? rc : gb_peers_settle_options(&settings, error);
    const struct gb_peers_options how = {.settings = &settings,
                                         .listen = settings.peer_listen,
                                         .id = options->id,
                                         .arg = &canvass,
                                         .introduce = introduce,
                                         .attempted = attempted,
                                         .turned_away = turned_away,
                                         .log = ignore_line};
    struct gb_peers *peers = NULL;
    rc = rc < 0 ? rc : gb_peers_create(&peers, &how, error);
    if (rc < 0) {
        return rc;
    }
    for (unsigned i = 0; i < options->members.count; i++) {
        if (options->members.list[i].id != options->id) {
            canvass.hosts[canvass.count++].member = &options->members.list[i];
        }
    }
    gb_peers_set_members(peers, &options->members);
    rc = ask(&canvass, peers, LISTEN_ELECTIONS * (int64_t)settings.election_ms, options, say);
    gb_peers_destroy(peers);
    return rc < 0 ? gb_explain_fail(error, rc, "interrupted") : GOBLIN_OK;
}
