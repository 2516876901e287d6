/*
 * Requests and receives a full copy of the data, at a node that is new, damaged or behind the
 * leader's journal. copy_send.c describes the method.
 *
 * The first chunk clears the store, unless it resumes an interrupted copy. Chunks are numbered;
 * after a lost chunk, the copy stalls and is requested again. After the last chunk the store is
 * synced, and the node can install the leader's snapshot or continue from its own.
 *
 * Each request names the copy's progress: the complete sections and the last entry whose effects
 * have arrived. The journal records both after each sync of the store, so any source can continue,
 * also after a crash. While a sync runs, struct gb_copy_in holds three such points:
 *
 *     start              saved                syncing                reached               end
 *       |---- durable -----|-- being synced -----|-- not yet synced ----|---- to arrive ----|
 *
 *     a chunk is stored    reached = the chunk's progress   the next request resumes here
 *     a sync begins        syncing = reached
 *     the sync ends        saved = syncing                  a restart resumes here
 *     the last sync ends   valid_through = the last chunk's index
 *
 * `valid_through` is 0 while chunks arrive. After that, a snapshot up to this index can be
 * installed without another copy. Applying an entry resets it, `reached` and `saved`
 * (gb_copy_forget), since the next snapshot on offer may be beyond the copy.
 *
 * Each key arrives with the value that it had at the last chunk's index or at some later moment.
 * Replaying the log from any snapshot up to that index makes the store consistent.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"

/* A copy has stalled after this many election timeouts without progress. */
#define STALL_ELECTIONS    5
/* A damaged leader tries to transfer leadership for this many election timeouts. */
#define TRANSFER_ELECTIONS 3
/* The store is synced after this many times batch_bytes, so that the final sync is short. */
#define SYNC_BATCHES       256u

void gb_copy_receive_init(struct gb_node *node)
{
    struct gb_copy_in *copy = &node->copy_in;
    copy->saved = gb_journal_get_copy(&node->journal);
    /* An empty store may have been deleted since. */
    if (node->data.totals.keys > 0) {
        copy->reached = copy->saved;
        copy->valid_through = node->journal.head.data_is_empty ? 0 : copy->saved.index;
    }
}

bool gb_copy_has_stalled(const struct gb_node *node, int64_t progress_ms)
{
    return node->now_ms - progress_ms >= STALL_ELECTIONS * (int64_t)node->options.election_ms;
}

bool gb_copy_covers_snapshot(struct gb_node *node, const struct gb_snapshot *snapshot)
{
    struct gb_copy_in *copy = &node->copy_in;
    if (!gb_quota_check(node, &snapshot->quota)) {
        return false;
    }
    bool covers = !node->damaged && snapshot->index <= copy->valid_through;
    /* Record an offer that cannot be installed yet, so that needs_copy sees it. */
    copy->offered_until_ms = covers ? 0 : node->now_ms + 2 * (int64_t)node->options.election_ms;
    copy->offered_index = snapshot->index;
    return covers;
}

/* Returns whether the store is damaged, or the leader has recently offered a snapshot that neither
 * the log nor a fresh copy reaches. */
static bool needs_copy(const struct gb_node *node)
{
    const struct gb_copy_in *copy = &node->copy_in;
    return node->damaged || (node->now_ms < copy->offered_until_ms &&
                             copy->offered_index > gb_max(copy->valid_through, node->commit));
}

/* Returns the member that a damaged leader asks in this attempt, or 0 if there is none. The ready
 * ones come first, and then the others whose logs reach the leader's snapshot. */
static uint64_t choose_member(const struct gb_node *node, uint64_t attempt)
{
    const struct gb_leading *leading = &node->leading;
    uint64_t ids[GB_KV_MEMBERS_MAX];
    unsigned count = 0;
    for (unsigned pass = 0; pass < 2; pass++) {
        for (unsigned i = 0; i < leading->peer_count; i++) {
            const struct gb_follower_state *peer = &leading->peers[i];
            if (peer->ready == (pass == 0) &&
                gb_consensus_match(node, peer->id) >= node->journal.head.snapshot.index) {
                ids[count++] = peer->id;
            }
        }
    }
    return count > 0 ? ids[attempt % count] : 0;
}

/* Returns the source for a copy, or 0. That is the leader, unless this node leads and has found no
 * successor: the voters with intact data may all be behind its journal. It then tries the other
 * members, standbys too, each until its request has stalled. */
static uint64_t choose_source(struct gb_node *node)
{
    if (!gb_node_leads(node)) {
        return gb_route_reaches_leader(node) ? node->leader : 0;
    }
    const struct gb_copy_in *copy = &node->copy_in;
    int64_t elections = (node->now_ms - copy->damaged_leader_ms) / node->options.election_ms;
    if (elections < TRANSFER_ELECTIONS) {
        return 0;
    }
    if (copy->id != 0 && !gb_copy_has_stalled(node, copy->requested_ms)) {
        return copy->source;
    }
    return choose_member(node, (uint64_t)(elections - TRANSFER_ELECTIONS) / STALL_ELECTIONS);
}

/* Requests a copy if one is needed and none is making progress. The request is
 * repeated once per heartbeat interval until the first chunk arrives. */
static void request_copy(struct gb_node *node)
{
    struct gb_copy_in *copy = &node->copy_in;
    if (copy->complete) {
        return;
    }
    bool is_deposed =
        copy->chunks > 0 && gb_route_reaches_leader(node) && copy->source != node->leader;
    if (copy->chunks > 0 && !is_deposed && !gb_copy_has_stalled(node, copy->progress_ms)) {
        return;
    }
    /* Abandon a copy that has stalled or lost its source, or a request that is no longer needed. */
    if (copy->chunks > 0 || !needs_copy(node)) {
        copy->id = 0;
        copy->chunks = 0;
    }
    uint64_t source = needs_copy(node) ? choose_source(node) : 0;
    if (source == 0 || node->now_ms - copy->progress_ms < gb_node_heartbeat_ms(node)) {
        return;
    }
    /* The source ignores repeated requests with the same id. If its first chunk was lost, only a
     * new id makes it start again. */
    if (copy->id == 0 || copy->source != source || gb_copy_has_stalled(node, copy->requested_ms)) {
        copy->id = node->next_id++;
        copy->source = source;
        copy->requested_ms = node->now_ms;
    }
    copy->progress_ms = node->now_ms;
    unsigned intact = node->damaged ? 0u : GB_MESSAGE_INTACT;
    const struct gb_message message = {
        .type = GB_MESSAGE_ASK_COPY,
        .flags = GB_MESSAGE_LOGGED | GB_MESSAGE_DAMAGE | GB_MESSAGE_RESUME | intact,
        .id = copy->id,
        .resume_index = copy->reached.index,
        .sections =
            copy->reached.index >= node->journal.head.snapshot.index ? copy->reached.sections : 0,
        .snapshot_index = node->journal.head.snapshot.index,
    };
    gb_node_send(node, copy->source, &message);
}

/* Saves the journal's head, and deletes its record of the copy's progress. Returns 0 or an
 * error. */
static int save_without_progress(struct gb_node *node)
{
    node->copy_in.saved = (struct gb_journal_copy){.sections = 0};
    int rc = gb_journal_put_copy(&node->journal, node->copy_in.saved);
    if (rc < 0) {
        return rc;
    }
    return gb_journal_save(&node->journal);
}

bool gb_copy_forget(struct gb_node *node)
{
    struct gb_copy_in *copy = &node->copy_in;
    copy->valid_through = 0;
    copy->reached = (struct gb_journal_copy){.sections = 0};
    return gb_node_check(node, copy->saved.sections > 0 ? save_without_progress(node) : 0,
                         "writing the journal");
}

/* Empties the store for the first chunk, unless that resumes a copy. The journal first records that
 * the store is incomplete, so that the node is still damaged after a crash. It also forgets the
 * progress until the next sync, because a source may start before that point. Returns 0 or an
 * error. */
static int prepare_store(struct gb_node *node, bool resumes)
{
    struct gb_copy_in *copy = &node->copy_in;
    if (resumes) {
        gb_node_log(
            node, GOBLIN_LOG_INFO, "continuing the copy of the data at %u%%, from node %llu",
            100 * copy->reached.sections / GB_MESSAGE_SECTIONS, (unsigned long long)copy->source);
    } else {
        gb_node_log(node, GOBLIN_LOG_INFO, "receiving a copy of the data from node %llu",
                    (unsigned long long)copy->source);
    }
    /* Setting the flag first keeps gb_apply_mark_damaged from logging an error. */
    node->damaged = true;
    gb_apply_mark_damaged(node, "a copy has begun");
    copy->valid_through = 0;
    node->log_gap.stored_version = 0;
    node->journal.head.data_is_empty = true;
    int rc = save_without_progress(node);
    gb_data_abort(&node->data.pieces);
    if (!resumes) {
        copy->reached = copy->saved;
        gb_repair_reset(node);
        if (rc >= 0) {
            rc = gb_data_clear(&node->data);
        }
    }
    gb_apply_rewind(node);
    return rc;
}

/* Stores an object whose value is damaged at the source, and queues it for repair. Does nothing if
 * the log's effects have already delivered that version. */
static int store_damaged(struct gb_node *node, const struct gb_effect *object)
{
    struct goblin_info info;
    if (goblin_stat(node->data.store, object->key, &info) == GOBLIN_OK &&
        info.version == object->info.version) {
        return 0;
    }
    gb_repair_queue_add_damaged(&node->view->repairs, object->key.data, object->key.len);
    return gb_data_put_damaged(&node->data, object->key, &object->info);
}

/* Applies a chunk's effects. With GB_MESSAGE_DAMAGE, the last one describes a damaged object. */
static int store_chunk(struct gb_node *node, const struct gb_message *chunk)
{
    GB_DEV_ASSERT(node->damaged && !node->ready);
    struct gb_inbuf in = gb_codec_reader(chunk->body);
    struct gb_effect effect;
    int rc = 0;
    while (rc == 0 && gb_effect_next(&in, &effect)) {
        if (in.left == 0 && (chunk->flags & GB_MESSAGE_DAMAGE) != 0 &&
            gb_effect_decode_damaged(&effect)) {
            rc = store_damaged(node, &effect);
        } else {
            rc = gb_data_apply_one(&node->data, &effect);
        }
    }
    return rc;
}

/* Returns whether the chunk belongs to a different walk than the earlier chunks. A delayed request
 * can make the source start another walk under the same id. */
static bool is_of_another_walk(const struct gb_copy_in *copy, const struct gb_message *chunk)
{
    return chunk->chunks > 0 && chunk->walk_id != copy->walk_id;
}

/* A copy cannot resume within the parts of a long value. The earlier point then stays, unless this
 * source has set keys back to before it. */
static void update_progress(struct gb_node *node, const struct gb_message *chunk)
{
    struct gb_journal_copy *reached = &node->copy_in.reached;
    if (node->data.parts.writer == NULL) {
        *reached = (struct gb_journal_copy){chunk->applied_index, chunk->sections};
    } else if (chunk->applied_index < reached->index) {
        *reached = (struct gb_journal_copy){.sections = 0};
    }
}

void gb_copy_save_progress(struct gb_node *node)
{
    node->copy_in.saved = node->copy_in.syncing;
    node->reports.send_at_ms = 0; /* so that the others keep the log from here on */
    (void)gb_node_check(node, gb_journal_put_copy(&node->journal, node->copy_in.saved),
                        "writing the journal");
}

void gb_copy_on_chunk(struct gb_node *node, uint64_t from, const struct gb_message *chunk)
{
    struct gb_copy_in *copy = &node->copy_in;
    if (copy->id == 0 || chunk->id != copy->id || from != copy->source ||
        chunk->chunks != copy->chunks || copy->complete || is_of_another_walk(copy, chunk)) {
        return;
    }
    if (chunk->applied_index < node->journal.head.snapshot.index) {
        /* The snapshot has advanced past the copy since the request, so request a new copy. */
        copy->id = 0;
        return;
    }
    int rc = 0;
    if (chunk->chunks == 0) {
        rc = prepare_store(node, (chunk->flags & GB_MESSAGE_RESUME) != 0);
    }
    if (!gb_node_check(node, rc < 0 ? rc : store_chunk(node, chunk), "storing a copy")) {
        return;
    }
    copy->chunks++;
    copy->walk_id = chunk->walk_id;
    copy->index = chunk->applied_index;
    update_progress(node, chunk);
    copy->unsynced_bytes += chunk->body.len;
    copy->progress_ms = node->now_ms;
    copy->complete = (chunk->flags & GB_MESSAGE_LAST) != 0;
    node->counts.copy_received_bytes += chunk->body.len;
    const struct gb_message message = {
        .type = GB_MESSAGE_COPIED, .id = copy->id, .chunks = copy->chunks};
    gb_node_send(node, from, &message);
}

void gb_copy_synced(struct gb_node *node)
{
    GB_DEV_ASSERT(node->copy_in.complete && node->damaged);
    struct gb_copy_in *copy = &node->copy_in;
    gb_data_abort(&node->data.pieces);
    gb_copy_save_progress(node);
    node->journal.head.data_is_empty = node->failed;
    if (gb_node_check(node, gb_journal_save(&node->journal), "ending a copy")) {
        node->damaged = false;
        node->counts.copies++;
        gb_node_log(node, GOBLIN_LOG_INFO, "received a copy of the data, with %llu keys",
                    (unsigned long long)(node->data.totals.keys - node->data.internal.keys));
        copy->valid_through = copy->index;
        copy->complete = false;
        copy->id = 0;
        copy->chunks = 0;
        gb_apply_rewind(node);
    }
}

/* A node without data would replay all that it has missed before its totals show that it needs a
 * copy. It does so only while no leader can supply one, since the log may be enough. */
static void check_origin(struct gb_node *node)
{
    bool was_ready = node->view->epoch > 0;
    if (node->options.data_origin == GB_DATA_RECREATED && !was_ready && !node->damaged &&
        node->counts.copies == 0 && gb_route_reaches_leader(node)) {
        const struct gb_member_report *leader = gb_reports_current(node, node->leader);
        if (leader != NULL && leader->ready) {
            gb_apply_mark_damaged(node, "the data was deleted");
        }
    }
}

void gb_copy_receive_tick(struct gb_node *node)
{
    struct gb_copy_in *copy = &node->copy_in;
    check_origin(node);
    if (!gb_node_leads(node) || !node->damaged) {
        copy->damaged_leader_ms = node->now_ms;
    }
    request_copy(node);
    bool due = copy->complete || copy->unsynced_bytes >= SYNC_BATCHES * node->options.batch_bytes ||
               copy->reached.sections != copy->saved.sections ||
               (copy->reached.index != copy->saved.index &&
                node->now_ms - node->data_sync_ms >= (int64_t)node->options.election_ms);
    if (due && node->damaged && node->data_sync == GB_DATA_SYNC_NONE && !node->failed) {
        copy->unsynced_bytes = 0;
        copy->syncing = copy->reached;
        gb_apply_sync(node, copy->complete ? GB_DATA_SYNC_COPY : GB_DATA_SYNC_PROGRESS);
    }
}
