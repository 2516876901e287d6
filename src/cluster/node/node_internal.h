/* What the files of a node call of each other. */
#ifndef GB_CLUSTER_NODE_INTERNAL_H
#define GB_CLUSTER_NODE_INTERNAL_H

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

/* ---- route.c ------------------------------------------------------------------------------- */

void gb_route_push(struct gb_calls *calls, struct gb_call *call);
struct gb_call *gb_route_pop(struct gb_calls *calls);
/* The call waits to be decided or forwarded. */
void gb_route_wait(struct gb_node *node, struct gb_call *call);
/* Hands the call back with the answer it has, or with a status alone. */
void gb_route_answer(struct gb_node *node, struct gb_call *call);
void gb_route_refuse(struct gb_node *node, struct gb_call *call, int status);
void gb_route_explain(struct gb_node *node, struct gb_call *call, int status, const char *why);
/* Answers the call, or postpones it if its attempt was interrupted. */
void gb_route_end_attempt(struct gb_node *node, struct gb_call *call);
/* Another node leads, is connected, and has been heard of lately. */
bool gb_route_has_leader(struct gb_node *node);
void gb_route_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Decides or forwards what waits. True: there is more to do at once. */
bool gb_route_turn(struct gb_node *node);
void gb_route_settle(struct gb_node *node);
/* Refuses the calls whose deadline is not after `now_ms`. */
void gb_route_expire(struct gb_node *node, int64_t now_ms);

/* ---- read.c, range.c ----------------------------------------------------------------------- */

void gb_read_init(struct gb_node *node);
void gb_read_call(struct gb_node *node, struct gb_call *call);
/* A ticket that is issued after this call. */
uint64_t gb_read_ticket(struct gb_node *node);
void gb_read_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* True: more can be served at once. */
bool gb_read_turn(struct gb_node *node);
void gb_read_revoke_lease(struct gb_node *node);
/* Of a leader: the highest value that a majority of the voters has reached. */
uint64_t gb_read_majority(struct gb_node *node, uint64_t own,
                          uint64_t (*of_peer)(const struct gb_node *, const struct gb_peer *));
/* Of a leader: whether a majority of the voters is live, not counting `without`. */
bool gb_read_has_majority(struct gb_node *node, uint64_t without);
bool gb_read_is_live(const struct gb_node *node, const struct gb_peer *peer);

/* Fills the answer of a GB_CALL_RANGE from the applied state. Its status is -EAGAIN if too many
 * expired keys are in the way. */
void gb_range_read(struct gb_node *node, struct gb_call *call);

/* ---- propose.c, parts.c, evaluate.c, members.c ---------------------------------------------- */

/* Whether this node leads and knows the state after its whole log, */
bool gb_propose_is_deciding(struct gb_node *node);
/* and whether it has room for another request now. */
bool gb_propose_can_decide(struct gb_node *node);
void gb_propose_call(struct gb_node *node, struct gb_call *call);
/* Logs an effect that changes no object, and closes the entry. */
void gb_propose_effect(struct gb_node *node, const struct gb_effect *effect);
void gb_propose_close(struct gb_node *node);
void gb_propose_turn(struct gb_node *node);

/* The longest value of a write, whole or in parts. */
uint64_t gb_parts_max_value(const struct gb_node *node);
void gb_parts_call(struct gb_node *node, struct gb_call *call);
/* Whether another write of so many bytes leaves the long value its share of the journal. */
bool gb_parts_has_room(const struct gb_node *node, uint64_t bytes);
bool gb_parts_can_go_on(const struct gb_node *node);
/* Gives the next upload its turn. */
void gb_parts_admit(struct gb_node *node);
/* Aborts a value that has stalled or fills the journal. The leader must be deciding. */
void gb_parts_watch(struct gb_node *node);

/* Fills the answer of a read from the applied state. */
void gb_evaluate_read(struct gb_node *node, struct gb_call *call);
/* Fills the answer of a write and adds its effects to the open entry. An error adds none.
 * False: the answer says nothing about the data, and need not wait. */
bool gb_evaluate_write(struct gb_node *node, struct gb_call *call);
/* Adds the delete of a key to the open entry if it has expired, or trims a stored answer. */
void gb_evaluate_sweep(struct gb_node *node, struct goblin_slice key);
/* Whether stored answers take most of the room that they may have. */
bool gb_evaluate_is_crowded(const struct gb_node *node);

/* False: it is for the leader. */
bool gb_members_call_locally(struct gb_node *node, struct gb_call *call);
void gb_members_call(struct gb_node *node, struct gb_call *call);
void gb_members_turn(struct gb_node *node);

/* ---- apply.c, copy_*.c, repair.c, backup_source.c, replicate.c ----------------------------- */

/* True: more can be applied at once. */
bool gb_apply_turn(struct gb_node *node);
void gb_apply_sync(struct gb_node *node, enum gb_data_sync purpose);
void gb_apply_synced(struct gb_node *node);
void gb_apply_set_ready(struct gb_node *node, bool ready);
void gb_apply_damaged(struct gb_node *node, const char *why);
/* The node is not ready until it has checked its store at a new read index. */
void gb_apply_doubt(struct gb_node *node);
/* The last applied state that is not inside a long value: replaying can start after it. */
const struct gb_snapshot *gb_apply_boundary(const struct gb_node *node);
/* Applying continues after the journal's floor. */
void gb_apply_rewind(struct gb_node *node);
/* Whether the journal holds `percent` of what a leader lets it take. */
bool gb_apply_journal_is_at(const struct gb_node *node, unsigned percent);
/* Adds the effects of applied entries after *index to the node's body until that has `bytes`, and
 * moves *index on. 0, or GB_KV_EREAD if it has stopped at an entry that cannot be read. */
int gb_apply_add_effects(struct gb_node *node, uint64_t *index, size_t bytes);

/* Whether the store can continue from a floor that the log does not reach. If not, a copy is
 * asked for. */
bool gb_copy_covers(struct gb_node *node, const struct gb_snapshot *floor);
void gb_copy_take_chunk(struct gb_node *node, uint64_t from, const struct gb_message *chunk);
void gb_copy_synced(struct gb_node *node);
void gb_copy_receive_turn(struct gb_node *node);
bool gb_copy_has_stalled(const struct gb_node *node, int64_t progress_ms);

/* An ASK_COPY or a COPIED. */
void gb_copy_send_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* True: more can be sent at once. */
bool gb_copy_send_turn(struct gb_node *node);
/* What the copy being sent needs, as long as the journal has room: the present floor, and the
 * entries from this one on (UINT64_MAX: none). */
bool gb_copy_holds_floor(const struct gb_node *node);
uint64_t gb_copy_first_needed(const struct gb_node *node);
/* The peer gets the log with its copy, and no commit needs it to get entries as well. */
bool gb_copy_carries_log(struct gb_node *node, uint64_t to);

void gb_repair_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* True: there is more to do at once. */
bool gb_repair_turn(struct gb_node *node);
/* An object is about to change. */
void gb_repair_changed(struct gb_node *node, const struct gb_effect *effect);
/* The store has been cleared. */
void gb_repair_forget(struct gb_node *node);

/* Answers a GB_KV_ADMIN_BACKUP from the applied state, or lets it wait for a repair. */
void gb_backup_source_serve(struct gb_node *node, struct gb_call *call);
/* An object is about to change. */
void gb_backup_source_changed(struct gb_node *node, const struct gb_effect *effect);

void gb_replicate_order(struct gb_node *node, uint64_t to, const struct gb_message *append,
                        uint64_t count);
void gb_replicate_rejected(struct gb_node *node, uint64_t from);
/* True: more can be sent at once. */
bool gb_replicate_turn(struct gb_node *node);

#endif
