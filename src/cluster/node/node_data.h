/* The functions that move data between the log, the data store and other nodes. */
#ifndef GB_CLUSTER_NODE_DATA_H
#define GB_CLUSTER_NODE_DATA_H

#include "cluster/node/node_state.h"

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
