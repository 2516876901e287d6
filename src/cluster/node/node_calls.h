/*
 * The functions that take a *call*, a client's request with its response, through a node of a Raft
 * cluster. They are grouped by the file that defines them. node_internal.h includes this file.
 *
 * - A write goes to the leader; a follower *forwards* it. The leader *evaluates* it: it checks the
 *   request against the current data, which yields *effects*, the resulting puts, deletes and
 *   metadata updates. The effects of several writes collect in the *open entry*, the next entry of
 *   the Raft log. The response is sent once that entry is committed and *applied* to the node's
 *   store.
 * - A read waits for a *read index*: the leader's commit index, confirmed by a majority after the
 *   read has arrived. The leader gets that confirmation in a *round* of messages, and a follower
 *   sends its leader a *query*. The read is served once the node has applied that index. For a
 *   short time after a round, a leader may have a *lease*, during which it needs no further round.
 * - A value that is too long for one entry is logged in *parts*, by a series of calls: an *upload*.
 *
 * The *journal* is the node's Raft log on disk, and the *host* is the server that runs the node.
 * Each gb_*_tick function does the pending work of its file, once in each pass of the node's
 * thread.
 *
 * A function that takes a call takes ownership of it: it queues the call or responds to it. The
 * exceptions are gb_range_*, gb_evaluate_read and gb_evaluate_write, which only fill in the
 * response.
 */
#ifndef GB_CLUSTER_NODE_CALLS_H
#define GB_CLUSTER_NODE_CALLS_H

#include "cluster/node/node_state.h"

/* ---- route.c ------------------------------------------------------------------------------- */

/* Appends a call to a queue. */
void gb_route_push(struct gb_calls *calls, struct gb_call *call);
/* Removes and returns the first call of a queue, or NULL. */
struct gb_call *gb_route_pop(struct gb_calls *calls);
/* Removes and returns a call that is in the queue. */
struct gb_call *gb_route_remove(struct gb_calls *calls, struct gb_call *call);
/* Queues a call to be evaluated here or forwarded to the leader. */
void gb_route_enqueue(struct gb_node *node, struct gb_call *call);
/* Delivers the call's response to the host, or to the node that forwarded the call. The call must
 * not be used afterwards. */
void gb_route_respond(struct gb_node *node, struct gb_call *call);
/* Responds with only a status, which may be GOBLIN_OK. */
void gb_route_respond_status(struct gb_node *node, struct gb_call *call, int status);
/* Responds with an error and a text that explains it. */
void gb_route_respond_error(struct gb_node *node, struct gb_call *call, int status,
                            const char *why);
/* Responds to the call. If its status is GB_FETCH_INTERRUPTED, it needs values from disk, and is
 * instead postponed until they have been read (fetch.h). */
void gb_route_end_attempt(struct gb_node *node, struct gb_call *call);
/* Returns whether another node leads, is connected, and has been heard from recently. */
bool gb_route_reaches_leader(struct gb_node *node);
/* Handles a forwarded call, or the response to a call that this node has forwarded. */
void gb_route_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Evaluates the queued calls at a leader, or forwards them at a follower. Returns true if more work
 * can be done at once. */
bool gb_route_tick(struct gb_node *node);
/* Returns whether a write must wait, because a group of Redis transactions that is being committed
 * holds one of its keys (txn/node/committer.h). */
bool gb_route_is_held(struct gb_node *node, const struct gb_call *call);
/* Responds to the writes whose entries have been applied, and requeues those whose entries another
 * leader has replaced. */
void gb_route_complete_writes(struct gb_node *node);
/* Responds with an error to all calls whose deadline is at or before `now_ms`. */
void gb_route_expire(struct gb_node *node, int64_t now_ms);

/* ---- read.c, serve.c, range.c -------------------------------------------------------------- */

void gb_read_init(struct gb_node *node);
/* Queues a read until it has a read index and the node has applied that index. */
void gb_read_call(struct gb_node *node, struct gb_call *call);
/* Requests a new round or query, and returns the *read id*, the number that it will have. It is
 * sent after this function returns. */
uint64_t gb_read_request_id(struct gb_node *node);
/* Handles a peer's round or query, or the response to one. */
void gb_read_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Sends rounds or queries, and gives out read indexes. */
void gb_read_tick(struct gb_node *node);
/* Ends the lease. Only a round that is sent later can start a new one. */
void gb_read_revoke_lease(struct gb_node *node);
/* Keeps this node from voting and campaigning until at least `until_ms`. A leader's lease relies on
 * that promise. */
void gb_read_extend_promise(struct gb_node *node, int64_t until_ms);
/* Returns the highest value that a majority of the voters has reached. `own` is this node's value,
 * and `of_peer` returns a peer's. For leaders only. */
uint64_t gb_read_majority_value(struct gb_node *node, uint64_t own,
                                uint64_t (*of_peer)(const struct gb_node *,
                                                    const struct gb_follower_state *));
/* Returns whether a majority of the voters is live, without counting the member `without` (0: count
 * all). For leaders only. */
bool gb_read_has_majority(struct gb_node *node, uint64_t without);
/* Returns whether the peer has confirmed a round within half an election timeout. */
bool gb_read_is_live(const struct gb_node *node, const struct gb_follower_state *peer);

/* Serves the reads whose index is applied. Returns true if more can be served at once. */
bool gb_serve_tick(struct gb_node *node);
/* Fills in the response to a GB_CALL_RANGE from the applied state. Its status is -EAGAIN if the
 * scan would have to skip too many expired keys. */
void gb_range_read(struct gb_node *node, struct gb_call *call);
/* Calls `visit` for the objects whose values gb_range_read would read, until it returns false. */
typedef bool (*gb_range_visit_fn)(void *arg, struct goblin_slice key,
                                  const struct goblin_info *info);
void gb_range_list_values(struct gb_node *node, struct gb_call *call, gb_range_visit_fn visit,
                          void *arg);
/* Returns whether a range must wait until the keys are sorted, and starts that job if need be. */
bool gb_range_awaits_sort(struct gb_node *node);
/* Sorts the store's keys, which range reads need. Threads: the helper thread of that job. */
void gb_range_sort(struct goblin *store);

/* ---- propose.c, parts.c, evaluate.c, members.c ---------------------------------------------- */

/* Returns whether this node leads and knows the state at the end of its log, so that it may
 * evaluate requests. When that becomes true, it initializes the leader's state. */
bool gb_propose_is_evaluating(struct gb_node *node);
/* Like gb_propose_is_evaluating, but also requires space in the journal and in the *window*, which
 * limits the memory of the effects that are not applied yet. */
bool gb_propose_can_evaluate(struct gb_node *node);
/* Evaluates a write into the open entry, and queues the call until that entry is applied. */
void gb_propose_call(struct gb_node *node, struct gb_call *call);
/* Logs an effect that changes no object (a part or an abort), and closes the entry. */
void gb_propose_effect(struct gb_node *node, const struct gb_effect *effect);
/* Submits the open entry to the log, if there is one. */
void gb_propose_close_entry(struct gb_node *node);
void gb_propose_tick(struct gb_node *node);

/* Returns the maximum size of a value, whether it is written whole or in parts. */
uint64_t gb_parts_max_value(const struct gb_node *node);
/* Returns the bytes that a request may add to an entry. */
uint64_t gb_parts_max_effects(const struct gb_node *node);
/* Handles one call of an upload, at a leader that can evaluate. */
void gb_parts_call(struct gb_node *node, struct gb_call *call);
/* Returns whether another write of `bytes` leaves the current upload its share of the journal. */
bool gb_parts_has_space(const struct gb_node *node, uint64_t bytes);
/* Returns whether enough of the earlier parts are committed to log another part. */
bool gb_parts_can_continue(const struct gb_node *node);
/* Lets the next waiting upload start, if none is in progress. */
void gb_parts_admit(struct gb_node *node);
/* Aborts a long value that has stalled or fills the journal. The leader must be evaluating. */
void gb_parts_abort_if_stuck(struct gb_node *node);

/* Fills in the response to a read from the applied state. */
void gb_evaluate_read(struct gb_node *node, struct gb_call *call);
/* Fills in the response to a write and adds its effects to the open entry. After an error, no
 * effects are added. Returns true if the response must wait until the entry is committed, or false
 * if it is an error that reveals nothing about the data. */
bool gb_evaluate_write(struct gb_node *node, struct gb_call *call);
/* Adds a delete to the open entry if the key has expired. The key may hold a *stored response*,
 * which the cluster keeps for a retry of a write. If that has not expired, it is trimmed when space
 * is short. */
void gb_evaluate_sweep(struct gb_node *node, struct goblin_slice key);
/* Returns whether stored responses take most of the space that they are allowed. */
bool gb_evaluate_needs_trim(const struct gb_node *node);

/* Takes an administrative call that does not need the leader. Returns false, and leaves the call to
 * the caller, if the leader must handle it. */
bool gb_members_call_locally(struct gb_node *node, struct gb_call *call);
/* Handles a membership change or a leadership transfer, at a leader that is evaluating. */
void gb_members_call(struct gb_node *node, struct gb_call *call);
/* Responds to the pending administrative calls that have taken effect. */
void gb_members_tick(struct gb_node *node);

#endif
