/*
 * Damaged values are fetched from other nodes, one at a time, while the node serves and applies.
 *
 * An attempt first reads the value again. If that fails, it asks the other members in turn for each
 * piece, and takes only the version that the store has. So a repair changes bytes and nothing else,
 * and one that fails leaves the key as it was. A put or delete of the key ends the attempt.
 *
 * A peer that is replaying its log may hold later bytes under an earlier version. After a piece
 * from a peer that is not ready, this node therefore catches up with the log before it serves.
 */
#include "base/bits.h"
#include "cluster/node/node_internal.h"

#define PIECE_BATCHES    4u /* of batch_bytes */
#define ROUNDS           2u /* over the members for a piece: a peer may lag at the first question */
/* Failed attempts, which are half an election timeout apart, */
#define LOST_AFTER       5u  /* until a damaged value counts as lost although a member is silent */
#define BAD_SECTOR_AFTER 60u /* until a value that the device cannot read is fetched too */

#define LOST_BYTES         (128 * GB_KIB) /* fetched for lost values per election timeout */
#define LOST_ELECTIONS_MAX 20u            /* between two of them */

#define LOST_TEXT                                                                                  \
    ", and no other node supplies it: reads of it fail until one does, or until the key is put "   \
    "again or deleted"

static struct goblin_slice key_of(const struct gb_repair *repair)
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

static void stop(struct gb_node *node)
{
    if (node->repair.phase == GB_REPAIR_FETCHING) {
        gb_data_abort(&node->data.pieces);
    }
    node->repair.phase = GB_REPAIR_IDLE;
}

static void succeed(struct gb_node *node)
{
    gb_repair_queue_remove(&node->view->repairs, key_of(&node->repair));
    stop(node);
}

static void log_key(struct gb_node *node, enum goblin_log_level level, const char *what)
{
    const struct gb_repair_item *item = &node->repair.item;
    char key[81] = "";
    for (size_t i = 0; i < gb_min(item->key_len, sizeof(key) - 1); i++) {
        key[i] = (char)(item->key[i] >= ' ' && item->key[i] <= '~' ? item->key[i] : '?');
    }
    gb_node_log(node, level, "the value of '%s' %s", key, what);
}

/* `everywhere`: all other members have said that theirs is damaged too. */
static void fail(struct gb_node *node, bool everywhere)
{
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
        /* Each attempt at a long value reads and writes its intact start again. */
        uint64_t elections = gb_min(node->repair.offset / LOST_BYTES, LOST_ELECTIONS_MAX);
        node->repair.lost_at_ms = node->now_ms + (int64_t)(elections * node->options.election_ms);
    }
    gb_repair_queue_defer(&node->view->repairs, item);
    stop(node);
}

void gb_repair_changed(struct gb_node *node, const struct gb_effect *effect)
{
    if (effect->kind == GB_EFFECT_AMEND) {
        return;
    }
    gb_repair_queue_remove(&node->view->repairs, effect->key);
    if (node->repair.phase != GB_REPAIR_IDLE &&
        gb_codec_equal(effect->key, key_of(&node->repair))) {
        stop(node);
    }
}

void gb_repair_forget(struct gb_node *node)
{
    gb_repair_queue_clear(&node->view->repairs);
    stop(node);
}

/* ---- asking -------------------------------------------------------------------------------- */

static void ask(struct gb_node *node, uint64_t source)
{
    struct gb_repair *repair = &node->repair;
    repair->id = node->next_id++;
    repair->source = source;
    repair->asked_ms = node->now_ms;
    const struct gb_message message = {
        .type = GB_MESSAGE_FETCH,
        .flags = GB_MESSAGE_DAMAGE,
        .id = repair->id,
        .step = repair->offset,
        .hint = repair->index,
        .body = key_of(repair),
    };
    gb_node_send(node, source, &message);
}

static void ask_another(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    const struct gb_kv_members *members = &node->members;
    struct gb_repair *repair = &node->repair;
    while (repair->tries++ < ROUNDS * members->count) {
        repair->member = (repair->member + 1) % members->count;
        uint64_t id = members->list[repair->member].id;
        if (id == node->id) {
            repair->lacking |= 1u << repair->member;
        } else if ((repair->lacking >> repair->member & 1) == 0 &&
                   host->is_connected(host->arg, id)) {
            ask(node, id);
            return;
        }
    }
    fail(node, repair->lacking == (1u << members->count) - 1);
}

static void begin_piece(struct gb_repair *repair, uint64_t offset)
{
    repair->offset = offset;
    repair->tries = 0;
    repair->lacking = 0;
}

/* Watchers are not told: the object stays the same. */
static bool store_piece(struct gb_node *node, const struct gb_effect *piece)
{
    void (*on_change)(void *, const struct gb_effect *) = node->data.on_change;
    node->data.on_change = NULL;
    int rc = gb_data_apply_one(&node->data, piece);
    node->data.on_change = on_change;
    return gb_node_check(node, rc, "repairing a value");
}

/* Whether the answer is the next piece of the stored version. It then gets the stored expiry, flags
 * and marks, which the peer may have changed already. */
static bool decode_piece(struct gb_node *node, const struct gb_message *answer,
                         struct gb_effect *piece)
{
    const struct gb_repair *repair = &node->repair;
    struct gb_inbuf in = gb_codec_reader(answer->body);
    struct goblin_info info;
    if (!gb_effect_next(&in, piece) || in.left > 0 || !gb_codec_equal(piece->key, key_of(repair)) ||
        goblin_stat(node->data.store, piece->key, &info) != GOBLIN_OK) {
        return false;
    }
    bool matches = piece->offset == repair->offset && piece->info.version == info.version &&
                   piece->info.size == info.size && piece->info.meta_len == info.meta_len;
    piece->info = info;
    return matches;
}

static void take_answer(struct gb_node *node, const struct gb_message *answer)
{
    struct gb_repair *repair = &node->repair;
    struct gb_effect piece;
    if (!decode_piece(node, answer, &piece)) {
        repair->lacking |= (answer->flags & GB_MESSAGE_DAMAGE) != 0 ? 1u << repair->member : 0;
        ask_another(node);
        return;
    }
    repair->unverified |= (answer->flags & GB_MESSAGE_READY) == 0;
    bool last = gb_effect_ends_value(&piece);
    if (last && repair->unverified) {
        gb_apply_doubt(node);
    }
    if (!store_piece(node, &piece)) {
        return;
    }
    if (last) {
        log_key(node, GOBLIN_LOG_INFO, "was repaired from another node");
        node->counts.repairs++;
        repair->unsynced = true;
        succeed(node);
    } else {
        begin_piece(repair, piece.offset + piece.value.len);
        ask(node, repair->source);
    }
}

/* ---- the steps of an attempt --------------------------------------------------------------- */

/* New damage comes first. A round then tries one lost key, and each of the others once. */
static bool choose(struct gb_node *node)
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
    repair->retries -= due;
    return due && gb_repair_queue_peek(queue, 1u << GB_REPAIR_UNREADABLE | 1u << GB_REPAIR_FAILED,
                                       &repair->item);
}

static void begin(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    if (choose(node)) {
        repair->phase = GB_REPAIR_READING;
        repair->index = node->applied.index;
        repair->unverified = false;
        begin_piece(repair, 0);
    }
}

/* One piece per call, so that a long value does not delay heartbeats. */
static void read_again(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    struct gb_repair_item *item = &repair->item;
    struct gb_effect piece;
    int rc = read_piece(node, key_of(repair), repair->offset, &piece);
    if (rc == GOBLIN_OK && !gb_effect_ends_value(&piece)) {
        repair->offset = piece.offset + piece.value.len;
        return;
    }
    if (rc >= 0) {
        succeed(node);
        return;
    }
    if (rc == GOBLIN_ECORRUPT && item->state == GB_REPAIR_UNREADABLE) {
        item->state = GB_REPAIR_NEW;
        item->failures = 0;
    }
    if (item->state == GB_REPAIR_UNREADABLE && item->failures < BAD_SECTOR_AFTER) {
        fail(node, false);
        return;
    }
    repair->phase = GB_REPAIR_FETCHING;
    begin_piece(repair, 0);
    ask_another(node);
}

bool gb_repair_turn(struct gb_node *node)
{
    struct gb_repair *repair = &node->repair;
    if (repair->unsynced && node->data_sync == GB_DATA_SYNC_NONE && !node->failed) {
        repair->unsynced = false; /* no replay of the journal would repeat the repair */
        gb_apply_sync(node, GB_DATA_SYNC_VOID);
    }
    if (!node->ready) {
        stop(node);
        return false;
    }
    if (repair->phase == GB_REPAIR_READING) {
        read_again(node);
    } else if (repair->phase == GB_REPAIR_FETCHING &&
               node->now_ms - repair->asked_ms >= 2 * gb_node_heartbeat_ms(node)) {
        ask_another(node);
    }
    if (repair->phase == GB_REPAIR_IDLE) {
        begin(node);
    }
    return repair->phase == GB_REPAIR_READING;
}

/* ---- answering ----------------------------------------------------------------------------- */

/* A read that the device fails gets no response: the value may be intact. */
static void answer(struct gb_node *node, uint64_t to, const struct gb_message *question)
{
    struct gb_effect piece;
    if (node->journal.head.data_is_empty || node->applied.index < question->hint) {
        return;
    }
    struct gb_message message = {.type = GB_MESSAGE_FETCHED,
                                 .flags = node->ready ? GB_MESSAGE_READY : 0u,
                                 .id = question->id,
                                 .step = question->step};
    int rc = read_piece(node, question->body, question->step, &piece);
    (void)gb_repair_queue_report(&node->view->repairs, question->body, rc);
    gb_codec_reset(&node->body);
    if (rc == GOBLIN_OK) {
        gb_effect_encode(&node->body, &piece);
    } else if (rc == GOBLIN_ECORRUPT && (question->flags & GB_MESSAGE_DAMAGE) != 0) {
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
        answer(node, from, message);
    } else if (repair->phase == GB_REPAIR_FETCHING && message->id == repair->id &&
               from == repair->source && node->ready) {
        take_answer(node, message);
    }
}
