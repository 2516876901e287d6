/*
 * Determines whether a node can serve (enum gb_health_state), and logs each change of that state
 * and of the members for the operator.
 */
#include <string.h>

#include "cluster/node/consensus.h"

/* A missing quorum, commit or sync counts as a failure after this many election timeouts. */
#define TIMEOUT_ELECTIONS 3

static int64_t timeout_ms(const struct gb_node *node)
{
    return TIMEOUT_ELECTIONS * (int64_t)node->options.election_ms;
}

/* A sync of the data store may take long. It holds the node up only once the journal is full. */
int64_t gb_health_stalled_ms(const struct gb_node *node)
{
    if (node->journal_syncing) {
        return node->now_ms - node->journal_sync_ms;
    }
    bool blocks = node->data_sync != GB_DATA_SYNC_NONE && gb_apply_journal_is_at(node, 100);
    return blocks ? node->now_ms - node->data_sync_ms : 0;
}

static bool has_quorum(struct gb_node *node)
{
    return gb_node_leads(node) ? gb_read_has_majority(node, 0) : gb_route_reaches_leader(node);
}

/* Returns whether an entry is waiting to be committed. This detects a majority that responds but
 * cannot sync. Only entries of the current term show that (Raft paper, section 5.4.2), and only at
 * a node that is keeping up with the log. */
static bool awaits_commit(const struct gb_node *node)
{
    const struct gb_journal *journal = &node->journal;
    return node->commit < journal->last && (node->ready || gb_node_leads(node)) &&
           gb_journal_term(journal, journal->last) == journal->head.term;
}

/* Updates the times of the last quorum and commit, and returns the most serious state that
 * applies. */
static enum gb_health_state find_state(struct gb_node *node)
{
    struct gb_health *health = &node->health;
    if (gb_contacts_exclusion(node) != NULL) {
        return GB_HEALTH_EXCLUDED;
    }
    if (gb_contacts_is_removed(node)) {
        return GB_HEALTH_REMOVED;
    }
    health->quorum_ms = has_quorum(node) ? node->now_ms : health->quorum_ms;
    if (node->commit != health->commit || !awaits_commit(node)) {
        health->commit = node->commit;
        health->commit_ms = node->now_ms;
    }
    if (gb_health_stalled_ms(node) >= timeout_ms(node)) {
        return GB_HEALTH_STALLED;
    }
    if (gb_node_cannot_read(node)) {
        return GB_HEALTH_UNREADABLE;
    }
    if (node->now_ms - health->quorum_ms >= timeout_ms(node)) {
        return GB_HEALTH_CUT_OFF;
    }
    return node->now_ms - health->commit_ms >= timeout_ms(node) ? GB_HEALTH_STUCK : GB_HEALTH_GOOD;
}

/* Logs the change from node->health.state to `state`. */
static void log_state(struct gb_node *node, enum gb_health_state state)
{
    switch (state) {
    case GB_HEALTH_GOOD:
        if (node->health.state != GB_HEALTH_STALLED && node->health.state != GB_HEALTH_UNREADABLE) {
            gb_node_log(node, GOBLIN_LOG_INFO, "quorum regained");
        }
        break;
    case GB_HEALTH_CUT_OFF:
        gb_node_log(node, GOBLIN_LOG_WARN, "%s",
                    node->members.count == 0
                        ? "no leader has contacted this node: add it with 'goblin cluster add'"
                        : "quorum lost: this node reaches no leader or majority, and cannot serve");
        break;
    case GB_HEALTH_STUCK:
        if (node->health.state != GB_HEALTH_CUT_OFF) {
            gb_node_log(node, GOBLIN_LOG_WARN,
                        "quorum lost: no majority has synced a write for three election timeouts; "
                        "check the other voters and their disks");
        }
        break;
    case GB_HEALTH_STALLED:    /* the host logs stalls, including those that only it can see */
    case GB_HEALTH_UNREADABLE: /* the first failed read was logged */
        break;
    case GB_HEALTH_REMOVED:
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "this node was removed from the cluster and serves nothing: stop it");
        break;
    case GB_HEALTH_EXCLUDED:
        gb_node_log(node, GOBLIN_LOG_WARN, "%s", gb_contacts_exclusion(node));
        break;
    }
}

/* node->leader does not serve here: libraft keeps the old leader when a vote raises the term. */
void gb_health_on_leader(struct gb_node *node, uint64_t leader, uint64_t term)
{
    if (node->health.term < term) {
        node->health.term = term;
        gb_node_log(node, GOBLIN_LOG_INFO, "node %llu is the leader of term %llu",
                    (unsigned long long)leader, (unsigned long long)term);
    }
}

void gb_health_tick(struct gb_node *node)
{
    struct gb_health *health = &node->health;
    enum gb_health_state state = find_state(node);
    if (state != health->state) {
        log_state(node, state);
        health->state = state;
        if (gb_health_is_withdrawn(node)) {
            gb_apply_require_check(node);
        }
    }
    /* End all watches in every tick, because a stale read may have started a new one. */
    if (state != GB_HEALTH_GOOD && node->ready) {
        node->options.host.changed(node->options.host.arg, NULL);
    }
}

/* ---- membership changes --------------------------------------------------------------------- */

static void log_member(struct gb_node *node, const struct gb_kv_member *member, const char *event)
{
    if (node->ready) { /* otherwise the entry is being replayed */
        gb_node_log(node, GOBLIN_LOG_INFO, "member %llu (%s) %s", (unsigned long long)member->id,
                    member->peer, event);
    }
}

void gb_health_members_applied(struct gb_node *node, const struct gb_kv_members *before)
{
    const struct gb_kv_members *after = &node->applied.members;
    for (unsigned i = 0; i < before->count; i++) {
        if (gb_effect_find_member(after, before->list[i].id) == NULL) {
            log_member(node, &before->list[i], "was removed");
            gb_contacts_record_removal(node, before->list[i].id, node->applied.index);
        }
    }
    for (unsigned i = 0; i < after->count; i++) {
        const struct gb_kv_member *member = &after->list[i];
        const struct gb_kv_member *old = gb_effect_find_member(before, member->id);
        if (old == NULL) {
            log_member(node, member, "was added as a standby");
        } else if (old->voter != member->voter) {
            log_member(node, member,
                       member->voter ? "was promoted to a voter" : "was demoted to a standby");
        } else if (strcmp(old->peer, member->peer) != 0 || strcmp(old->grpc, member->grpc) != 0) {
            log_member(node, member, "has new addresses");
        }
    }
}
