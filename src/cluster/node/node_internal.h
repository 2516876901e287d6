/*
 * The functions that the files of a node share. Those for calls are in node_calls.h, and those for
 * applying and copying data in node_data.h. Functions named *_tick run once in each gb_node_tick.
 */
#ifndef GB_CLUSTER_NODE_INTERNAL_H
#define GB_CLUSTER_NODE_INTERNAL_H

#include "cluster/node/node_calls.h"
#include "cluster/node/node_data.h"
#include "cluster/node/node_state.h"

#define GB_NODE_JOURNAL_DAMAGED                                                                    \
    "the journal is damaged: remove this member from the cluster and add the node again under a "  \
    "new id"

/* ---- node.c -------------------------------------------------------------------------------- */

[[gnu::format(printf, 3, 4)]] void gb_node_log(struct gb_node *node, enum goblin_log_level level,
                                               const char *format, ...);
/* Fails the node if `rc` is negative: logs that `what` failed, and stops all further work
 * permanently. Returns false if the node has failed, now or earlier. */
bool gb_node_check(struct gb_node *node, int rc, const char *what);
/* Sends a message to another node, unless this node has failed. */
void gb_node_send(struct gb_node *node, uint64_t to, const struct gb_message *message);
/* Returns whether this node is healthy, and either leads a majority or is connected to a leader
 * that it has heard from within an election timeout. */
bool gb_node_has_live_leader(const struct gb_node *node);
/* Returns the leader's state for another member. Returns NULL for this node's own id, for a
 * non-member, and if this node does not lead. */
struct gb_follower_state *gb_node_peer(struct gb_node *node, uint64_t id);
/* Updates `leading` after libraft may have changed the role, the term or the members. */
void gb_node_update_role(struct gb_node *node);

#define GB_NODE_HEARTBEATS 10 /* in an election timeout */

/* Returns the interval between heartbeats, which suits the member with the shortest timeout. */
static inline int64_t gb_node_heartbeat_ms(const struct gb_node *node)
{
    return node->timeouts.shortest_ms / GB_NODE_HEARTBEATS;
}

static inline bool gb_node_leads(const struct gb_node *node)
{
    return node->leading.term != 0;
}

/* ---- timeouts.c ---------------------------------------------------------------------------- */

/* Takes over the promise of the previous process. An error fails the node. */
void gb_timeouts_init(struct gb_node *node);
/* Call after a change of the members, or of a contact's timeout. */
void gb_timeouts_update(struct gb_node *node);
void gb_timeouts_tick(struct gb_node *node);
bool gb_timeouts_differ(const struct gb_node *node);

/* ---- jobs.c -------------------------------------------------------------------------------- */

void gb_jobs_init(struct gb_node *node);
/* Frees all that jobs and their modules hold. The host runs none any more. */
void gb_jobs_fini(struct gb_node *node);
void gb_jobs_start(struct gb_node *node, enum gb_node_job kind);

/* ---- journal_outage.c ---------------------------------------------------------------------- */

/* Reads an entry like gb_journal_read, and tracks failures. Returns false if the read failed; the
 * caller tries again later, unless the node has failed. */
bool gb_journal_outage_read(struct gb_node *node, uint64_t index, struct gb_message_entry *entry);
/* Returns whether a read of the entry would be refused at once, because of a recent failure. */
bool gb_journal_outage_blocks(const struct gb_node *node, uint64_t index);
/* Returns whether reads of the journal have been failing for an election timeout. */
bool gb_journal_outage_persists(const struct gb_node *node);
void gb_journal_outage_tick(struct gb_node *node);

/* ---- data_outage.c ------------------------------------------------------------------------- */

void gb_data_outage_tick(struct gb_node *node);
/* Handles the error with which applying entry `index` has failed. Returns true if failing reads
 * caused it; the entry is then to be applied again later. */
bool gb_data_outage_defers(struct gb_node *node, uint64_t index, int error);

/* Returns whether applying must still wait before it retries a deferred entry. */
static inline bool gb_data_outage_blocks(const struct gb_node *node)
{
    return node->data_outage.blocked_index != 0 && node->now_ms < node->data_outage.retry_at_ms;
}

/* Returns whether reads of either store have been failing for an election timeout. */
static inline bool gb_node_cannot_read(const struct gb_node *node)
{
    return gb_journal_outage_persists(node) || node->data_outage.state == GB_DATA_UNREADABLE;
}

/* ---- clock.c ------------------------------------------------------------------------------- */

void gb_clock_init(struct gb_node *node);
/* Returns cluster time, at a leader that is evaluating requests. Other nodes return an estimate
 * that is not ahead of cluster time. */
int64_t gb_clock_time_ms(const struct gb_node *node);
/* Returns the estimate if it derives from the leader of `term` or a later one. Otherwise returns 1,
 * the earliest possible time. */
int64_t gb_clock_estimate_since(const struct gb_node *node, uint64_t term);
/* Returns the term of the last entry that has a timestamp (an entry of effects). If the journal has
 * none, returns the snapshot's term, which may be later. */
uint64_t gb_clock_last_term(const struct gb_node *node);
/* Publishes the offset from cluster time to this node's wall clock in the view. */
void gb_clock_publish(struct gb_node *node);
/* Returns whether the wall clock has jumped forward since the offset was saved. A restart would
 * mistake that jump for downtime. */
bool gb_clock_has_stepped(const struct gb_node *node);
/* Writes the offset to the journal if it has changed. Call it before a sync of the journal. */
void gb_clock_save(struct gb_node *node);
/* Updates the estimate from a timestamp of the current term's leader. */
void gb_clock_follow_leader(struct gb_node *node, int64_t time_ms);
/* Updates the estimate from the times in a confirmation round of the current term's leader. */
void gb_clock_on_round(struct gb_node *node, int64_t time_ms, int64_t wall_ms);
/* Sets cluster time at a new leader that has applied its whole log. Returns false if no majority
 * has reported its estimate yet. */
bool gb_clock_start_leading(struct gb_node *node);
/* Returns whether this node leads and has set cluster time for its term. */
bool gb_clock_is_leading(const struct gb_node *node);
/* Compares cluster time with the voters' wall clocks, at a leader. Updates majority_offset_ms, and
 * lets cluster time catch up if no key has an expiry. */
void gb_clock_compare_wall(struct gb_node *node);

/* ---- contacts.c, log_gap.c, health.c -------------------------------------------------------- */

void gb_contacts_init(struct gb_node *node);
/* Records a greeting or message from `sender`. Returns false if the sender must be ignored, because
 * it is not the node that the cluster knows under its id. */
bool gb_contacts_admit(struct gb_node *node, const struct gb_sender *sender);
/* Handles a GB_MESSAGE_ROSTER, even from a sender that was not admitted. */
void gb_contacts_receive(struct gb_node *node, const struct gb_sender *sender,
                         const struct gb_message *roster);
void gb_contacts_tick(struct gb_node *node);
/* Records that the entry at `index` has removed the member, and forgets its incarnation. */
void gb_contacts_record_removal(struct gb_node *node, uint64_t id, uint64_t index);
/* Returns whether another node has been heard from since this node started. */
bool gb_contacts_has_met(const struct gb_node *node, uint64_t id);
/* Returns a node's election timeout, or this node's own if that is unknown. */
uint32_t gb_contacts_election_ms(struct gb_node *node, uint64_t id);
/* Returns whether another node is known to have lost its votes or entries. */
bool gb_contacts_is_excluded(const struct gb_node *node, uint64_t id);
/* Returns a text that explains why this node must not vote or serve, with the remedy. Returns NULL
 * if the node may take part. */
const char *gb_contacts_exclusion(const struct gb_node *node);
/* Returns whether a peer has shown that this node was removed from the cluster. */
bool gb_contacts_is_removed(const struct gb_node *node);

void gb_log_gap_init(struct gb_node *node);
/* Compares the store with the journal again, after the end of the journal has changed. */
void gb_log_gap_update(struct gb_node *node);
/* Sets *version to the latest object version as of the journal's last entry. Returns false if the
 * entry could not be read; *version is then a lower bound. */
bool gb_log_gap_logged_version(struct gb_node *node, uint64_t *version);
/* Returns whether the data store has committed writes that the journal lacks. */
bool gb_log_gap_exists(const struct gb_node *node);
/* Returns false if the candidate's log lacks those writes too, so that it must get no vote. */
bool gb_log_gap_allows_vote(const struct gb_node *node, const struct gb_message *vote);

void gb_health_tick(struct gb_node *node);
/* Logs, once for each term, the sender of a message that only the term's leader sends. */
void gb_health_on_leader(struct gb_node *node, uint64_t leader, uint64_t term);
/* Returns how long the node has been held up by a running sync, or 0. */
int64_t gb_health_stalled_ms(const struct gb_node *node);
/* Logs the differences and records removals, after a membership entry was applied. */
void gb_health_members_applied(struct gb_node *node, const struct gb_kv_members *before);

/* Returns whether the node was removed or excluded, so that waiting will not make it serve. */
static inline bool gb_health_is_withdrawn(const struct gb_node *node)
{
    return node->health.state >= GB_HEALTH_REMOVED;
}

/* ---- lag.c --------------------------------------------------------------------------------- */

/* Reports the read index of all read ids up to `read_id`. */
void gb_lag_resolve(struct gb_node *node, uint64_t read_id, uint64_t index);
void gb_lag_tick(struct gb_node *node);
/* Returns whether the node's data may be read, and is current. Only such a node calls itself
 * ready. */
bool gb_lag_can_serve(const struct gb_node *node);

/* ---- reports.c, quota.c -------------------------------------------------------------------- */

/* Forgets the capacity of a peer that has just connected, since it may have been resized. */
void gb_reports_on_greeting(struct gb_node *node, uint64_t id);
void gb_reports_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
void gb_reports_tick(struct gb_node *node);
/* Returns a member's last report, however old, or NULL. */
const struct gb_member_report *gb_reports_latest(const struct gb_node *node, uint64_t id);
/* Returns a member's report, or NULL unless the member is connected and has reported recently. */
const struct gb_member_report *gb_reports_current(const struct gb_node *node, uint64_t id);
/* Fills in the health, lag and capacity of each member, in a status that is otherwise complete. */
void gb_reports_describe(const struct gb_node *node, struct gb_kv_status *status);

void gb_quota_tick(struct gb_node *node);
/* Fails the node if it cannot hold the quota. Returns false if the node has failed. */
bool gb_quota_check(struct gb_node *node, const struct gb_quota *quota);

#endif
