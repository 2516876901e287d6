/* What the files of a node call of each other. */
#ifndef GB_CLUSTER_NODE_INTERNAL_H
#define GB_CLUSTER_NODE_INTERNAL_H

#include "cluster/node/node_calls.h"
#include "cluster/node/node_data.h"
#include "cluster/node/node_state.h"

#define GB_NODE_JOURNAL_DAMAGED                                                                    \
    "the journal is damaged: remove this member from the cluster and add the node again under a "  \
    "new id"

/* ---- node.c -------------------------------------------------------------------------------- */

__attribute__((format(printf, 3, 4))) void gb_node_log(struct gb_node *node,
                                                       enum goblin_log_level level,
                                                       const char *format, ...);
/* Ends the node if `rc` is an error. Returns whether it goes on. */
bool gb_node_check(struct gb_node *node, int rc, const char *what);
void gb_node_send(struct gb_node *node, uint64_t to, const struct gb_message *message);
/* Whether a majority follows a leader that this node is, or hears. */
bool gb_node_is_led(const struct gb_node *node);
struct gb_peer *gb_node_peer(struct gb_node *node, uint64_t id);
/* The role, the term or the members may have changed. */
void gb_node_observe(struct gb_node *node);

static inline int64_t gb_node_heartbeat_ms(const struct gb_node *node)
{
    return node->options.election_ms / 10;
}

static inline bool gb_node_leads(const struct gb_node *node)
{
    return node->leading.term != 0;
}

/* ---- journal_outage.c ---------------------------------------------------------------------- */

/* As gb_journal_read. False: try again later, unless the node has ended. */
bool gb_journal_outage_read(struct gb_node *node, uint64_t index, struct gb_message_entry *entry);
/* Whether that would fail at once. */
bool gb_journal_outage_blocks(const struct gb_node *node, uint64_t index);
/* Whether reads have been failing for an election timeout. */
bool gb_journal_outage_persists(const struct gb_node *node);
void gb_journal_outage_turn(struct gb_node *node);

/* ---- data_outage.c ------------------------------------------------------------------------- */

void gb_data_outage_turn(struct gb_node *node);
/* Applying the entry has failed. True: that was for failed reads, and it is to be repeated. */
bool gb_data_outage_defers(struct gb_node *node, uint64_t index, int error);

static inline bool gb_data_outage_blocks(const struct gb_node *node)
{
    return node->data_outage.blocked_index != 0 && node->now_ms < node->data_outage.retry_at_ms;
}

/* Whether reads of either store have been failing for an election timeout. */
static inline bool gb_node_cannot_read(const struct gb_node *node)
{
    return gb_journal_outage_persists(node) || node->data_outage.state == GB_DATA_UNREADABLE;
}

/* ---- clock.c ------------------------------------------------------------------------------- */

void gb_clock_init(struct gb_node *node);
/* Cluster time at a leader that decides; else an estimate that is not ahead of it. */
int64_t gb_clock_time_ms(const struct gb_node *node);
/* The estimate, if it comes from the leader of `term` or a later one; else 1. */
int64_t gb_clock_vouch(const struct gb_node *node, uint64_t term);
/* Of the journal's last entry that tells the time, or a later one. */
uint64_t gb_clock_last_term(const struct gb_node *node);
void gb_clock_publish(struct gb_node *node);
/* Whether a restart would take a step of the wall clock for downtime. */
bool gb_clock_has_stepped(const struct gb_node *node);
/* Before a sync of the journal. */
void gb_clock_save(struct gb_node *node);
/* From the present term's leader: the time of an entry, and the times of a round. */
void gb_clock_take_stamp(struct gb_node *node, int64_t time_ms);
void gb_clock_take_round(struct gb_node *node, int64_t time_ms, int64_t wall_ms);
/* Sets the time of a leader that has applied its log. False: a majority has not told theirs. */
bool gb_clock_lead(struct gb_node *node);
bool gb_clock_is_leading(const struct gb_node *node);
/* A leader compares cluster time with the wall clocks. */
void gb_clock_compare(struct gb_node *node);

/* ---- contacts.c, evidence.c, health.c ------------------------------------------------------ */

void gb_contacts_init(struct gb_node *node);
/* For every greeting and message. False: the sender is not the node known under its id. */
bool gb_contacts_admit(struct gb_node *node, const struct gb_sender *sender);
void gb_contacts_receive(struct gb_node *node, const struct gb_sender *sender,
                         const struct gb_message *roster);
void gb_contacts_turn(struct gb_node *node);
/* The entry at `index` has removed the member. */
void gb_contacts_forget(struct gb_node *node, uint64_t id, uint64_t index);
unsigned gb_contacts_format(const struct gb_node *node, uint64_t id);
bool gb_contacts_is_excluded(const struct gb_node *node, uint64_t id);
/* Why this node must take no part, with the remedy; or NULL. */
const char *gb_contacts_exclusion(const struct gb_node *node);
bool gb_contacts_is_removed(const struct gb_node *node);

void gb_evidence_init(struct gb_node *node);
/* The end of the journal has changed. */
void gb_evidence_follow_log(struct gb_node *node);
/* The latest version as of the journal's last entry. False: it is a lower bound. */
bool gb_evidence_logged_version(struct gb_node *node, uint64_t *version);
/* Whether the store has committed writes that the journal lacks. */
bool gb_evidence_lacks_entries(const struct gb_node *node);
/* False: the candidate lacks them too. */
bool gb_evidence_allows(const struct gb_node *node, const struct gb_message *vote);

void gb_health_turn(struct gb_node *node);
/* How long the disk has kept the node waiting. */
int64_t gb_health_stalled_ms(const struct gb_node *node);
void gb_health_members_applied(struct gb_node *node, const struct gb_kv_members *before);

/* Waiting will not make the node serve. */
static inline bool gb_health_is_out(const struct gb_node *node)
{
    return node->health.state >= GB_HEALTH_REMOVED;
}

/* ---- reports.c, quota.c -------------------------------------------------------------------- */

/* The peer has connected, and may have been resized. */
void gb_reports_greeted(struct gb_node *node, uint64_t id);
void gb_reports_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
void gb_reports_turn(struct gb_node *node);
/* NULL unless the member is connected and has reported lately. */
const struct gb_report *gb_reports_current(const struct gb_node *node, uint64_t id);
/* Fills in the sightings of a status that is otherwise complete. */
void gb_reports_describe(const struct gb_node *node, struct gb_kv_status *status);

void gb_quota_turn(struct gb_node *node);
/* Ends the node if it cannot hold the quota. Returns whether it goes on. */
bool gb_quota_check(struct gb_node *node, const struct gb_quota *quota);

#endif
