/* What the files of a node call of each other. */
#ifndef GB_CLUSTER_NODE_INTERNAL_H
#define GB_CLUSTER_NODE_INTERNAL_H

#include "cluster/node_state.h"

/* ---- node.c -------------------------------------------------------------------------------- */

__attribute__((format(printf, 3, 4))) void gb_node_log(struct gb_node *node,
                                                       enum goblin_log_level level,
                                                       const char *format, ...);
/* Ends the node if `rc` is an error. Returns whether it goes on. */
bool gb_node_check(struct gb_node *node, int rc, const char *what);
void gb_node_send(struct gb_node *node, uint64_t to, const struct gb_message *message);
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

/* ---- route.c ------------------------------------------------------------------------------- */

void gb_route_push(struct gb_calls *calls, struct gb_call *call);
struct gb_call *gb_route_pop(struct gb_calls *calls);
/* Hands the call back with the answer it has, or with a status alone. */
void gb_route_answer(struct gb_node *node, struct gb_call *call);
void gb_route_refuse(struct gb_node *node, struct gb_call *call, int status);
void gb_route_explain(struct gb_node *node, struct gb_call *call, int status, const char *why);
/* Another node leads and has been heard of lately. */
bool gb_route_has_leader(struct gb_node *node);
void gb_route_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Decides or forwards what waits, and answers what is settled. */
void gb_route_turn(struct gb_node *node);
void gb_route_settle(struct gb_node *node);
/* Refuses the calls whose deadline is not after `now_ms`. */
void gb_route_expire(struct gb_node *node, int64_t now_ms);

/* ---- read.c -------------------------------------------------------------------------------- */

void gb_read_init(struct gb_node *node);
void gb_read_call(struct gb_node *node, struct gb_call *call);
/* A ticket that is issued after this call. */
uint64_t gb_read_ticket(struct gb_node *node);
void gb_read_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
void gb_read_turn(struct gb_node *node);
void gb_read_revoke_lease(struct gb_node *node);
/* The latest wall clock that a majority has reached. */
int64_t gb_read_majority_wall_ms(struct gb_node *node);
bool gb_read_is_live(const struct gb_node *node, const struct gb_peer *peer);

/* ---- propose.c, parts.c, decide.c, members.c ------------------------------------------------ */

/* Whether this node leads and can decide another request now. */
bool gb_propose_can_decide(struct gb_node *node);
void gb_propose_call(struct gb_node *node, struct gb_call *call);
/* Logs an effect that changes no object, and closes the entry. */
void gb_propose_effect(struct gb_node *node, const struct gb_effect *effect);
void gb_propose_close(struct gb_node *node);
void gb_propose_turn(struct gb_node *node);

/* The longest value of a write, whole or in parts. */
uint64_t gb_parts_max_value(const struct gb_node *node);
void gb_parts_call(struct gb_node *node, struct gb_call *call);
/* Gives the next upload its turn. */
void gb_parts_admit(struct gb_node *node);
/* Aborts a value that has stalled or fills the journal. The leader must be deciding. */
void gb_parts_watch(struct gb_node *node);

/* Fills the answer of a read from the applied state. */
void gb_decide_read(struct gb_node *node, struct gb_call *call);
/* Fills the answer of a write and adds its effects to the open entry. An error adds none.
 * False: the answer says nothing about the data, and need not wait. */
bool gb_decide_write(struct gb_node *node, struct gb_call *call);
/* Adds the delete of a key to the open entry if it has expired. */
void gb_decide_sweep(struct gb_node *node, struct goblin_slice key);

/* False: it is for the leader. */
bool gb_members_call_locally(struct gb_node *node, struct gb_call *call);
void gb_members_call(struct gb_node *node, struct gb_call *call);
void gb_members_turn(struct gb_node *node);

/* ---- apply.c, copy.c, repair.c, backup_source.c, replicate.c ------------------------------- */

/* True: more can be applied at once. */
bool gb_apply_turn(struct gb_node *node);
void gb_apply_synced(struct gb_node *node);
void gb_apply_set_ready(struct gb_node *node, bool ready);
void gb_apply_damaged(struct gb_node *node, const char *why);
/* The node is not ready until it has checked its store at a new read index. */
void gb_apply_doubt(struct gb_node *node);
/* The last applied state that is not inside a long value: replaying can start after it. */
const struct gb_floor *gb_apply_boundary(const struct gb_node *node);
/* Applying continues after the journal's floor. */
void gb_apply_rewind(struct gb_node *node);
/* Whether the journal holds `percent` of what a leader lets it take. */
bool gb_apply_journal_is_at(const struct gb_node *node, unsigned percent);

/* Whether the store can continue from a floor that the log does not reach. If not, a copy is
 * asked for. */
bool gb_copy_covers(struct gb_node *node, const struct gb_floor *floor);
void gb_copy_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
void gb_copy_synced(struct gb_node *node);
/* True: more can be sent at once. */
bool gb_copy_turn(struct gb_node *node);

void gb_repair_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
void gb_repair_turn(struct gb_node *node);
/* The store has been cleared. */
void gb_repair_forget(struct gb_node *node);

/* Answers a GB_KV_ADMIN_BACKUP from the applied state. */
void gb_backup_source_serve(struct gb_node *node, struct gb_call *call);

void gb_replicate_order(struct gb_node *node, uint64_t to, const struct gb_message *append,
                        uint64_t count);
/* True: more can be sent at once. */
bool gb_replicate_turn(struct gb_node *node);

#endif
