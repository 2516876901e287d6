/*
 * The functions that move data between the log, the data store and other nodes. node_internal.h
 * includes this file.
 */
#ifndef GB_CLUSTER_NODE_DATA_H
#define GB_CLUSTER_NODE_DATA_H

#include "cluster/node/node_state.h"

/* ---- apply.c, retain.c, copy_*.c, repair.c, backup_source.c, replicate.c ------------------- */

/* Applies committed entries and takes snapshots. Returns true if more can be applied at once. */
bool gb_apply_tick(struct gb_node *node);
/* Starts a sync of the data store. No other sync of that store may be running. */
void gb_apply_sync(struct gb_node *node, enum gb_data_sync purpose);
void gb_apply_synced(struct gb_node *node);
void gb_apply_set_ready(struct gb_node *node, bool ready);
/* Stops serving and applying until the node has received a full copy. Logs `why` the first time. */
void gb_apply_mark_damaged(struct gb_node *node, const char *why);
/* Makes the node not ready until it has checked its store at a new read index. */
void gb_apply_require_check(struct gb_node *node);
/* Returns the last applied state at which no long value was unfinished. A replay can start after
 * it. */
const struct gb_snapshot *gb_apply_boundary(const struct gb_node *node);
/* Resets the applied state to the journal's snapshot, so that the entries after it are applied
 * again. The node is not ready until it has checked its store. */
void gb_apply_rewind(struct gb_node *node);
/* Publishes what is left of the quota; no limit, until an entry of this term has been applied. */
void gb_apply_publish_quota(struct gb_node *node);
/* Returns whether the journal holds at least `percent` of a leader's limit, in bytes or entries. */
bool gb_apply_journal_is_at(const struct gb_node *node, unsigned percent);

void gb_retain_init(struct gb_node *node);
/* Returns the first entry that a lagging member or the outgoing copy needs, or UINT64_MAX. */
uint64_t gb_retain_first_needed(const struct gb_node *node);
/* Extends and shortens the archive. Returns true if more work can be done at once. */
bool gb_retain_tick(struct gb_node *node);

/* Returns whether the store can continue from an offered snapshot that the log does not reach. If
 * it cannot, the node will request a full copy. */
bool gb_copy_covers_snapshot(struct gb_node *node, const struct gb_snapshot *snapshot);
void gb_copy_on_chunk(struct gb_node *node, uint64_t from, const struct gb_message *chunk);
void gb_copy_receive_init(struct gb_node *node);
/* Records the progress of a received copy, after the data store has been synced. */
void gb_copy_save_progress(struct gb_node *node);
/* Ends the use of the last copy to skip to a snapshot or to resume from. It must precede any other
 * change of the store. Returns false if the node has failed. */
bool gb_copy_forget(struct gb_node *node);
/* Finishes a received copy, after the data store has been synced. */
void gb_copy_synced(struct gb_node *node);
void gb_copy_receive_tick(struct gb_node *node);
bool gb_copy_has_stalled(const struct gb_node *node, int64_t progress_ms);

/* Handles a request for a copy, or the acknowledgement of a chunk. */
void gb_copy_send_on_message(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Sends the next chunk, or ends the copy. Returns true if more can be sent at once. */
bool gb_copy_send_tick(struct gb_node *node);
/* Returns whether the outgoing copy needs the current snapshot to stay. This is honoured only while
 * the journal has space. */
bool gb_copy_holds_snapshot(const struct gb_node *node);
/* Returns the first entry that the outgoing copy needs, or UINT64_MAX if it needs none. This too is
 * honoured only while the journal has space. */
uint64_t gb_copy_first_needed(const struct gb_node *node);
/* Returns whether the peer receives the log's effects within its copy, and commits do not depend on
 * it. Entries need not be sent to such a peer. */
bool gb_copy_carries_log(struct gb_node *node, uint64_t to);

void gb_repair_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Advances the current repair, or starts one. Returns true if more work can be done at once. */
bool gb_repair_tick(struct gb_node *node);
/* Cancels the repair of an object that is about to be replaced or deleted. */
void gb_repair_changed(struct gb_node *node, const struct gb_effect *effect);
/* Cancels all repairs, because the store is being cleared. */
void gb_repair_reset(struct gb_node *node);

/* Responds to a GB_KV_ADMIN_BACKUP with a page from the applied state, or requeues the call to wait
 * for its objects or for a repair. */
void gb_backup_source_serve(struct gb_node *node, struct gb_call *call);
/* Stops counting an object as lost if it is about to be replaced or deleted. */
void gb_backup_source_changed(struct gb_node *node, const struct gb_effect *effect);

/* Schedules `count` entries after append->index to be sent to a peer; 0 entries is a heartbeat. */
void gb_replicate_schedule(struct gb_node *node, uint64_t to, const struct gb_message *append,
                           uint64_t count);
/* Handles a peer's rejection of an append, so that lost entries can be sent again. */
void gb_replicate_rejected(struct gb_node *node, uint64_t from);
/* Sends the scheduled entries. Returns true if more can be sent at once. */
bool gb_replicate_tick(struct gb_node *node);

#endif
