/* Passes a reply to the connection, a part at a time, and records the command. */
#include <stdio.h>

#include "base/clock.h"
#include "server/redis/session/redis_session.h"

#define WITHHOLD_BYTES GB_MIB /* in store mode, so that a failed read gets an error reply */

/* The tags of a send. It has a command if it is that command's whole reply. */
enum { TAG_LEN, TAG_COMMAND, TAG_BEGUN_NS, TAG_PROTOCOL, TAG_RESULT };

/* ---- records -------------------------------------------------------------------------------- */

void gb_redis_record_call(struct gb_redis_record *record, const struct gb_redis_call *call,
                          uint64_t queued)
{
    const struct gb_redis_command *command = record->command = call->command;
    size_t first = command != NULL ? (size_t)command->keys.first : 0;
    if (first > 0 && first + (size_t)command->keys.value < call->argc &&
        gb_redis_table_keys_end(call) > first) {
        record->key = gb_redis_arg(call, first);
        record->key.len = gb_min(record->key.len, GB_REDIS_LOGGED_KEY_BYTES);
        record->bytes_in =
            command->keys.value > 0 ? call->argv[first + (size_t)command->keys.value].len : 0;
    }
    record->outcome = call->client->multi.count > queued ? GB_REDIS_QUEUED : GB_REDIS_ANSWERED;
}

void gb_redis_record_reply(struct gb_redis_record *record, const struct gb_redis_reply *reply,
                           struct gb_reply_mark mark)
{
    const unsigned char *text = gb_spoolbuf_peek(&reply->text, mark.text_len);
    const struct gb_reply_value *value = mark.last != NULL ? mark.last->next : reply->first;
    const uint64_t end = value != NULL ? value->text_offset : gb_spoolbuf_len(&reply->text);
    if (text != NULL && end > mark.text_len && text[0] == '-') {
        record->outcome = GB_REDIS_REFUSED;
    }
    record->reads = reply->reads;
}

/* Returns the slowest tier from which a key was read. */
static enum gb_metrics_tier worst_tier(const struct gb_reply_reads *reads)
{
    for (unsigned tier = GB_METRICS_TIER_none; tier-- > 0;) {
        if (reads->keys[tier] > 0) {
            return (enum gb_metrics_tier)tier;
        }
    }
    return GB_METRICS_TIER_none;
}

/* For a command that has read no key. */
static enum gb_metrics_op operation_of(const struct gb_redis_record *record)
{
    const struct gb_redis_command *command = record->command;
    if (command == NULL || record->outcome == GB_REDIS_QUEUED || command->keys.first != 1) {
        return GB_METRICS_OP_other;
    }
    if ((command->flags & GB_REDIS_CREATES) == GB_REDIS_CREATES) {
        return command->keys.value != 0 ? GB_METRICS_OP_put : GB_METRICS_OP_edit;
    }
    bool deletes = (command->flags & GB_REDIS_WRITES) != 0 && command->keys.last < 0;
    return deletes ? GB_METRICS_OP_delete : GB_METRICS_OP_touch;
}

static void add(_Atomic uint64_t *counter, uint64_t amount)
{
    atomic_store_explicit(counter, atomic_load_explicit(counter, memory_order_relaxed) + amount,
                          memory_order_relaxed);
}

/* Each key that was read counts as one get, as with memcached, so that gets give the hit ratio. */
static void count_time(struct gb_metrics *metrics, const struct gb_redis_record *record,
                       uint64_t duration_ns)
{
    if (worst_tier(&record->reads) == GB_METRICS_TIER_none) {
        gb_metrics_time(metrics, operation_of(record), GB_METRICS_TIER_none, duration_ns);
        return;
    }
    for (enum gb_metrics_tier tier = 0; tier < GB_METRICS_TIER_none; tier++) {
        for (uint32_t i = 0; i < record->reads.keys[tier]; i++) {
            gb_metrics_time(metrics, GB_METRICS_OP_get, tier, duration_ns);
        }
    }
}

/* Writes a line for each key that missed, or else one for the command. Only the first line has the
 * bytes and the duration. */
static void log_command(struct gb_redis_session *session, const struct gb_redis_record *record,
                        uint64_t duration_ns)
{
    static const char *const outcomes[] = {"OK", "QUEUED", "ERROR"};
    struct gb_log_access access = {
        .protocol = gb_redis_protocol.name,
        .peer = gb_conn_peer(session->peer.conn),
        .command = record->command != NULL ? record->command->name : "unknown",
        .status = outcomes[record->outcome],
        .key = record->key,
        .bytes_in = record->bytes_in,
        .bytes_out = record->reads.bytes,
        .tier = worst_tier(&record->reads),
        .duration_ns = duration_ns,
    };
    if (record->reads.miss_count == 0) {
        gb_log_access(session->txn.loop, &access);
    }
    const struct gb_reply_miss *miss = record->reads.misses;
    for (uint32_t i = 0; i < record->reads.miss_count; i++, miss = miss->next) {
        access.key = (struct goblin_slice){miss->key, miss->key_len};
        gb_log_access(session->txn.loop, &access);
        access.bytes_in = access.bytes_out = access.duration_ns = 0;
    }
}

void gb_redis_record_count(struct gb_redis_session *session, const struct gb_redis_record *record)
{
    struct gb_loop *loop = session->txn.loop;
    session->ended_ns = gb_clock_ns();
    const uint64_t duration_ns = session->ended_ns - record->begun_ns;
    gb_metrics_add(loop->metrics, GB_METRICS_requests, 1);
    gb_metrics_add(loop->metrics, GB_METRICS_bad_requests, record->outcome == GB_REDIS_REFUSED);
    count_time(loop->metrics, record, duration_ns);
    if (record->command != NULL) {
        struct gb_redis_stats *stats =
            &session->redis_loop->stats[record->command - session->redis_loop->redis->commands];
        add(&stats->calls, 1);
        add(&stats->failed, record->outcome == GB_REDIS_REFUSED);
        add(&stats->total_ns, duration_ns);
    }
    if (gb_log_wants_access(loop->log, duration_ns)) {
        log_command(session, record, duration_ns);
    }
}

/* ---- pinned values -------------------------------------------------------------------------- */

/* Returns whether a pinned value that cannot be sent any more is a miss. A cache reports any
 * unreadable value so, and a volatile store one whose key has left. */
static bool may_be_evicted(const struct gb_loop *loop, struct goblin_slice key)
{
    struct goblin_info info;
    return loop->context->mode == GOBLIN_MODE_CACHE ||
           (loop->context->mode == GOBLIN_MODE_VOLATILE &&
            goblin_stat(loop->store, key, &info) == GOBLIN_MISS);
}

static enum gb_send_answer on_head(struct gb_send *send, int result, const struct goblin_info *info,
                                   struct goblin_slice meta)
{
    (void)info;
    (void)meta;
    const struct gb_loop *loop = gb_conn_loop(gb_send_conn(send));
    char text[GB_BACKEND_TEXT_MAX + 16];
    char reason[GB_BACKEND_TEXT_MAX];
    gb_send_tag(send)[TAG_RESULT] = (uint64_t)result;
    if (result == GOBLIN_OK) {
        gb_send_append(send, text,
                       gb_reply_format_header(text, '$', (int64_t)gb_send_tag(send)[TAG_LEN]));
        return GB_SEND_BODY;
    }
    if (result == GOBLIN_MISS && may_be_evicted(loop, gb_send_key(send))) {
        bool is_resp3 = gb_send_tag(send)[TAG_PROTOCOL] == 3;
        (void)snprintf(text, sizeof(text), is_resp3 ? "_\r\n" : "$-1\r\n");
    } else if (result == GOBLIN_MISS) {
        /* A client would repeat the writes of any other command. */
        const struct gb_redis_command *command = (void *)(uintptr_t)gb_send_tag(send)[TAG_COMMAND];
        (void)snprintf(text, sizeof(text), "-%s the value was replaced before it was sent\r\n",
                       command != NULL && command->flags == GB_REDIS_READS ? "TRYAGAIN" : "ERR");
    } else {
        (void)snprintf(text, sizeof(text), "-ERR %s\r\n",
                       gb_backend_explain_read(loop->backend, result, reason));
    }
    gb_send_append(send, text, strlen(text));
    return GB_SEND_NO_BODY;
}

static void on_body(struct gb_send *send, bool from_ram)
{
    const uint64_t *tag = gb_send_tag(send);
    struct gb_redis_record record = {
        .command = (const struct gb_redis_command *)(uintptr_t)tag[TAG_COMMAND],
        .begun_ns = tag[TAG_BEGUN_NS],
        .key = gb_send_key(send)};
    if (tag[TAG_RESULT] == GOBLIN_OK) {
        record.reads.keys[from_ram ? GB_METRICS_TIER_ram : GB_METRICS_TIER_disk] = 1;
        record.reads.bytes = tag[TAG_LEN];
        gb_send_append(send, "\r\n", 2);
    } else {
        record.reads.keys[GB_METRICS_TIER_miss] = 1;
    }
    if (record.command != NULL) {
        (void)gb_redis_decode_key(&record.key);
        gb_redis_record_count(gb_conn_state(gb_send_conn(send)), &record);
    }
}

static void send_value(struct gb_redis_session *session, struct gb_reply_value *value)
{
    const struct gb_context *context = session->txn.loop->context;
    const bool is_whole_reply = gb_spoolbuf_len(&session->reply.text) == 0;
    struct gb_send_request request = {
        .key = {value->key, value->key_len},
        .pin = value->pin,
        .offset = value->range.offset,
        .length = value->range.len,
        .continues = !is_whole_reply,
        .withhold_bytes = context->mode != GOBLIN_MODE_CACHE ? WITHHOLD_BYTES : 0,
        .on_head = on_head,
        .on_body = on_body,
        .tag = {[TAG_LEN] = value->range.len,
                [TAG_COMMAND] = is_whole_reply ? (uintptr_t)session->record.command : 0,
                [TAG_BEGUN_NS] = session->record.begun_ns,
                [TAG_PROTOCOL] = session->client.protocol},
    };
    if (gb_suspects_find(context->suspects, request.key, &(uint64_t){})) {
        request.withhold_bytes = UINT64_MAX;
    }
    value->pin = NULL;
    gb_conn_send(session->peer.conn, &request);
}

/* ---- text ----------------------------------------------------------------------------------- */

static void on_filled(struct gb_spoolbuf_reader *reader)
{
    struct gb_conn *conn = GB_CONTAINER_OF(reader, struct gb_redis_session, reader)->peer.conn;
    if (reader->result < 0) {
        gb_conn_abort(conn, GB_CONN_END_broken);
    }
    gb_conn_resume(conn);
}

static void send_text(struct gb_redis_session *session, uint64_t len)
{
    struct gb_conn *conn = session->peer.conn;
    const struct goblin_slice next = gb_spoolbuf_next(&session->reader);
    if (next.len == 0) {
        gb_conn_pause(conn);
        gb_spoolbuf_fill(&session->reader);
        return;
    }
    len = gb_min(gb_min(len, next.len), GB_CONN_RESERVE_MAX);
    if (len > GB_CONN_REPLY_BYTES && gb_conn_is_short_of_memory(conn)) {
        len = GB_CONN_REPLY_BYTES;
    }
    gb_conn_append(conn, next.data, len);
    session->reader.offset += len;
}

void gb_redis_output_begin(struct gb_redis_session *session)
{
    struct gb_redis_record *record = &session->record;
    session->reader.buffer = &session->reply.text;
    session->reader.on_filled = on_filled;
    session->phase = GB_REDIS_REPLYING;
    if (gb_spoolbuf_len(&session->reply.text) == 0 && session->reply.first != NULL) {
        return; /* on_body records it */
    }
    gb_redis_record_reply(record, &session->reply, (struct gb_reply_mark){});
    gb_redis_record_count(session, record);
}

bool gb_redis_output_continue(struct gb_redis_session *session)
{
    struct gb_redis_reply *reply = &session->reply;
    uint64_t end = reply->first != NULL ? reply->first->text_offset : gb_spoolbuf_len(&reply->text);
    if (session->reader.offset < end) {
        send_text(session, end - session->reader.offset);
    } else if (reply->first != NULL) {
        if (reply->first->range.len > 0) {
            send_value(session, reply->first);
        }
        gb_reply_drop_value(reply);
    }
    if (session->repeats.count > 0 && session->reader.offset == end) {
        session->repeats.count--;
        session->reader.offset = session->repeats.offset;
    }
    return reply->first == NULL && session->reader.offset == gb_spoolbuf_len(&reply->text);
}
