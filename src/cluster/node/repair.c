/*
 * Repairs damaged values with bytes from other nodes, while the node keeps serving and applying
 * (ADR 45).
 *
 * Problem: A value may fail its checksum or be unreadable on this node, while other members have it
 * intact. A full copy would erase this node's other values, which may be the last intact ones.
 *
 * Method: Failed reads put their keys into the repair queue (repair_queue.h), and one key is
 * attempted at a time. An attempt first reads the value again. If that fails, it fetches the value
 * piece by piece, trying the other members one after another. A put or delete of the key ends the
 * attempt. A peer that is replaying its log may hold later bytes under an earlier version. So after
 * a piece from a peer that is not ready, this node catches up with the log before it serves again.
 *
 * Invariants: Only the version that the store already has is accepted. A repair therefore changes
 * the bytes and nothing else, and a failed repair leaves the key as it was.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/node_internal.h"

#define PIECE_BATCHES    4u /* the size of a piece, in units of batch_bytes */
/* How often each member is tried for a piece. A peer may still lag at the first request. */
#define TRIES_PER_MEMBER 2u
/* Numbers of failed attempts, which are half an election timeout apart. After LOST_AFTER, a damaged
 * value counts as lost even though some member has not responded. After BAD_SECTOR_AFTER, a value
 * that the device cannot read is fetched like a damaged one. */
#define LOST_AFTER       5u
#define BAD_SECTOR_AFTER 60u

/* Attempts at lost values are paced: they fetch about LOST_BYTES per election timeout, but are at
 * most LOST_ELECTIONS_MAX election timeouts apart. */
#define LOST_BYTES         (128 * GB_KIB)
#define LOST_ELECTIONS_MAX 20u

#define LOST_TEXT                                                                                  \
    ", and no other node supplies it: reads of it fail until one does, or until the key is put "   \
    "again or deleted"

static struct goblin_slice current_key(const struct gb_repair *repair)
{
    return (struct goblin_slice){repair->item.key, repair->item.key_len};
}

static int read_piece(struct gb_node *node, struct goblin_slice key, uint64_t offset,
                      struct gb_effect *piece)
{
    return gb_data_read_piece(&node->data, key, offset, PIECE_BATCHES * node->options.batch_bytes,
                              piece);
}

/* ---- the end of an attempt ----------------------------------------------------------------- */

/* Ends the attempt, and discards the pieces of an unfinished value. */
static void end_attempt(struct gb_node *node)
{
    if (node->repair.phase == GB_REPAIR_FETCHING) {
        gb_data_abort(&node->data.pieces);
    }
    node->repair.phase = GB_REPAIR_IDLE;
}

static void complete_attempt(struct gb_node *node)
{
    GB_DEV_ASSERT(node->repair.phase != GB_REPAIR_IDLE);
    gb_repair_queue_remove(&node->view->repairs, current_key(&node->repair));
    end_attempt(node);
}

/* Logs an event for the current key, which is truncated and made printable. */
static void log_key(struct gb_node *node, enum goblin_log_level level, const char *event)
{
    const struct gb_repair_item *item = &node->repair.item;
    char key[81] = "";
    for (size_t i = 0; i < gb_min(item->key_len, sizeof(key) - 1); i++) {
        key[i] = (char)(item->key[i] >= ' ' && item->key[i] <= '~' ? item->key[i] : '?');
    }
    gb_node_log(node, level, "the value of '%s' %s", key, event);
}

/* Ends a failed attempt, updates the key's state and moves it to the end of the queue. `everywhere`
 * means that all other members have reported their value as damaged too, so it is lost at once. */
static void fail_attempt(struct gb_node *node, bool everywhere)
{
    GB_DEV_ASSERT(node->repair.phase != GB_REPAIR_IDLE);
    struct gb_repair_item *item = &node->repair.item;
    item->failures = (uint8_t)gb_min(item->failures + 1u, UINT8_MAX);
    enum gb_repair_state before = item->state;
    if (before == GB_REPAIR_NEW || before == GB_REPAIR_FAILED) {
        item->state =
            everywhere || item->failures >= LOST_AFTER ? GB_REPAIR_LOST : GB_REPAIR_FAILED;
    } else if (item->failures >= BAD_SECTOR_AFTER + LOST_AFTER) {
        item->state = GB_REPAIR_LOST;
    }
    if (item->state == GB_REPAIR_LOST && before != GB_REPAIR_LOST) {
        log_key(node, GOBLIN_LOG_WARN,
                before == GB_REPAIR_UNREADABLE ? "cannot be read" LOST_TEXT
                                               : "is damaged" LOST_TEXT);
    }
    if (item->state == GB_REPAIR_LOST) {
        /* Each attempt at a long value reads and writes its intact start again, so pause in
         * proportion. */
        uint64_t elections = gb_min(node->repair.offset / LOST_BYTES, LOST_ELECTIONS_MAX);
        node->repair.lost_at_ms = node->now_ms + (int64_t)(elections * node->options.election_ms);
    }
    gb_repair_queue_requeue(&node->view->repairs, item);
    end_attempt(node);
}

void gb_repair_changed(struct gb_node *node, const struct gb_effect *effect)
{
    if (effect->kind == GB_EFFECT_AMEND) {
        return;
    }
    gb_repair_queue_remove(&node->view->repairs, effect->key);
    if (node->repair.phase != GB_REPAIR_IDLE &&
        gb_codec_equal(effect->key, current_key(&node->repair))) {
        end_attempt(node);
    }
}

void gb_repair_reset(struct gb_node *node)
{
    gb_repair_queue_clear(&node->view->repairs);
    end_attempt(node);
}

/* ---- fetching ------------------------------------------------------------------------------- */

/* Requests the current piece from one member. */
static void request_piece(struct gb_node *node, uint64_t source)
{
    GB_DEV_ASSERT(node->repair.phase == GB_REPAIR_FETCHING);
    struct gb_repair *repair = &node->repair;
    repair->id = node->next_id++;
    repair->source = source;
    repair->requested_ms = node->now_ms;
    const struct gb_message message = {
        .type = GB_MESSAGE_FETCH,
        .flags = GB_MESSAGE_DAMAGE,
        .id = repair->id,
        .step = repair->offset,
        .hint = repair->index,
        .body = current_key(repair),
    };
    gb_node_send(node, source, &message);
}

/* Requests the current piece from the next member that is connected and has not reported it as
 * damaged. Fails the attempt once every member has been tried TRIES_PER_MEMBER times. */
static void try_next_member(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    const struct gb_kv_members *members = &node->members;
    struct gb_repair *repair = &node->repair;
    while (repair->tries++ < TRIES_PER_MEMBER * members->count) {
        repair->member = (repair->member + 1) % members->count;
        uint64_t id = members->list[repair->member].id;
        if (id == node->id) {
            repair->damaged_at |= 1u << repair->member;
        } else if ((repair->damaged_at >> repair->member & 1) == 0 &&
                   host->is_connected(host->arg, id)) {
            request_piece(node, id);
            return;
        }
    }
    fail_attempt(node, repair->damaged_at == (1u << members->count) - 1);
}

static void begin_piece(struct gb_repair *repair, uint64_t offset)
{
    repair->offset = offset;
    repair->tries = 0;
    repair->damaged_at = 0;
}

/* Writes a piece to the store, and returns false if the node has failed. Watchers are not notified,
 * because the object stays the same. */
static bool store_piece(struct gb_node *node, const struct gb_effect *piece)
{
    GB_DEV_ASSERT(node->repair.phase == GB_REPAIR_FETCHING && !node->damaged);
    void (*on_change)(void *, const struct gb_effect *) = node->data.on_change;
    node->data.on_change = NULL;
    int rc = gb_data_apply_one(&node->data, piece);
    node->data.on_change = on_change;
    return gb_node_check(node, rc, "repairing a value");
}

/* Decodes a response, and returns whether it is the next piece of the stored version. The piece
 * gets the stored expiry, flags and marks, which the peer may already have changed. */
static bool decode_piece(struct gb_node *node, const struct gb_message *response,
                         struct gb_effect *piece)
{
    const struct gb_repair *repair = &node->repair;
    struct gb_inbuf in = gb_codec_reader(response->body);
    struct goblin_info info;
    if (!gb_effect_next(&in, piece) || in.left > 0 ||
        !gb_codec_equal(piece->key, current_key(repair)) ||
        goblin_stat(node->data.store, piece->key, &info) != GOBLIN_OK) {
        return false;
    }
    bool matches = piece->offset == repair->offset && piece->info.version == info.version &&
                   piece->info.size == info.size && piece->info.meta_len == info.meta_len;
    piece->info = info;
    return matches;
}

/* Stores a fetched piece, and requests the next one from the same peer. After an unusable response,
 * tries another member. */
static void receive_piece(struct gb_node *node, const struct gb_message *response)
{
    struct gb_repair *repair = &node->repair;
    struct gb_effect piece;
    if (!decode_piece(node, response, &piece)) {
        repair->damaged_at |= (response->flags & GB_MESSAGE_DAMAGE) != 0 ? 1u << repair->member : 0;
        try_next_member(node);
        return;
    }
    if ((response->flags & GB_MESSAGE_READY) == 0) {
        repair->unverified = true;
    }
    bool last = gb_effect_ends_value(&piece);
    /* Stop serving before bytes become visible that may be ahead of this node's applied state. */
    if (last && repair->unverified) {
        gb_apply_require_check(node);
    }
    if (!store_piece(node, &piece)) {
        return;
    }
    if (last) {
        log_key(node, GOBLIN_LOG_INFO, "was repaired from another node");
        node->counts.repairs++;
        repair->unsynced = true;
        complete_attempt(node);
    } else {
        begin_piece(repair, piece.offset + piece.value.len);
        request_piece(node, repair->source);
    }
}

/* ---- the steps of an attempt --------------------------------------------------------------- */

/* Chooses the next key to attempt, and returns false if none is due. Newly damaged keys go first.
 * The others are retried in rounds, half an election timeout apart, unless the whole drive is
 * failing. A round tries one lost key, and each failed or unreadable key once. */
static bool choose_key(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    struct gb_repair_queue *queue = &node->view->repairs;
    if (queue->fresh > 0) {
        return gb_repair_queue_peek(queue, 1u << GB_REPAIR_NEW, &repair->item);
    }
    if (queue->len == 0 || node->data_outage.state != GB_DATA_READABLE) {
        return false;
    }
    if (repair->retries == 0 && node->now_ms >= repair->retry_at_ms) {
        repair->retries = queue->waiting;
        repair->retry_at_ms = node->now_ms + node->options.election_ms / 2;
        if (node->now_ms >= repair->lost_at_ms &&
            gb_repair_queue_peek(queue, 1u << GB_REPAIR_LOST, &repair->item)) {
            return true;
        }
    }
    bool due = repair->retries > 0;
    if (due) {
        repair->retries--;
    }
    return due && gb_repair_queue_peek(queue, 1u << GB_REPAIR_UNREADABLE | 1u << GB_REPAIR_FAILED,
                                       &repair->item);
}

static void begin_attempt(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    if (choose_key(node)) {
        repair->phase = GB_REPAIR_READING;
        repair->index = node->applied.index;
        repair->unverified = false;
        begin_piece(repair, 0);
    }
}

/* Reads the local value again, and starts to fetch it if it is still damaged. Reads one piece per
 * call, so that a long value does not delay heartbeats. */
static void read_again(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    struct gb_repair_item *item = &repair->item;
    struct gb_effect piece;
    int rc = read_piece(node, current_key(repair), repair->offset, &piece);
    if (rc == GOBLIN_OK && !gb_effect_ends_value(&piece)) {
        repair->offset = piece.offset + piece.value.len;
        return;
    }
    if (rc >= 0) {
        complete_attempt(node);
        return;
    }
    /* The device now returns bytes, but wrong ones. Treat the key as newly damaged. */
    if (rc == GOBLIN_ECORRUPT && item->state == GB_REPAIR_UNREADABLE) {
        item->state = GB_REPAIR_NEW;
        item->failures = 0;
    }
    /* After a device error the bytes may be intact, so only retry the read at first. */
    if (item->state == GB_REPAIR_UNREADABLE && item->failures < BAD_SECTOR_AFTER) {
        fail_attempt(node, false);
        return;
    }
    repair->phase = GB_REPAIR_FETCHING;
    begin_piece(repair, 0);
    try_next_member(node);
}

bool gb_repair_tick(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    if (repair->unsynced && node->data_sync == GB_DATA_SYNC_NONE && !node->failed) {
        /* Sync a finished repair, because no replay of the journal would repeat it. */
        repair->unsynced = false;
        gb_apply_sync(node, GB_DATA_SYNC_PLAIN);
    }
    if (!node->ready) {
        end_attempt(node);
        return false;
    }
    if (repair->phase == GB_REPAIR_READING) {
        read_again(node);
    } else if (repair->phase == GB_REPAIR_FETCHING &&
               node->now_ms - repair->requested_ms >= 2 * gb_node_heartbeat_ms(node)) {
        try_next_member(node);
    }
    if (repair->phase == GB_REPAIR_IDLE) {
        begin_attempt(node);
    }
    return repair->phase == GB_REPAIR_READING;
}

/* ---- serving other nodes -------------------------------------------------------------------- */

/* Responds to a request for a piece. `step` is the offset, and `hint` the index that this node
 * must have applied. An empty body means that the key is absent, or with GB_MESSAGE_DAMAGE that
 * the value is damaged. A read that the device fails gets no response, because the value may be
 * intact. */
static void serve_fetch(struct gb_node *node, uint64_t to, const struct gb_message *request)
{
    struct gb_effect piece;
    if (node->journal.head.data_is_empty || node->applied.index < request->hint) {
        return;
    }
    struct gb_message message = {.type = GB_MESSAGE_FETCHED,
                                 .flags = node->ready ? GB_MESSAGE_READY : 0u,
                                 .id = request->id,
                                 .step = request->step};
    int rc = read_piece(node, request->body, request->step, &piece);
    (void)gb_repair_queue_report(&node->view->repairs, request->body, rc);
    gb_codec_reset(&node->body);
    if (rc == GOBLIN_OK) {
        gb_effect_encode(&node->body, &piece);
    } else if (rc == GOBLIN_ECORRUPT && (request->flags & GB_MESSAGE_DAMAGE) != 0) {
        message.flags |= GB_MESSAGE_DAMAGE;
    } else if (rc < 0 || node->damaged) {
        return;
    }
    message.body = gb_codec_slice(&node->body);
    if (!node->body.failed) {
        gb_node_send(node, to, &message);
    }
}

void gb_repair_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    const struct gb_repair *repair = &node->repair;
    if (message->type == GB_MESSAGE_FETCH) {
        serve_fetch(node, from, message);
    } else if (repair->phase == GB_REPAIR_FETCHING && message->id == repair->id &&
               from == repair->source && node->ready) {
        receive_piece(node, message);
    }
}
