/* The functions that handle calls. Include it through node_internal.h. */
#ifndef GB_CLUSTER_NODE_CALLS_H
#define GB_CLUSTER_NODE_CALLS_H

#include "cluster/node/node_state.h"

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

#endif
