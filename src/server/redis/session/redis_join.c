/*
 * Runs the next commands of a Redis client's pipeline (commands sent without waiting for replies)
 * within the transaction of the current command. They are then *joined*: they commit as one atomic
 * batch, and share one wait for the drive or the cluster (server/txn/txn_join.h). For example, if
 * three SETs arrive together at a cluster's leader, the first one's transaction also runs the other
 * two.
 *
 * Method: After the current command has run, gb_redis_join_run parses and runs further commands
 * directly from the connection's input buffer. They stay there, and are later consumed together
 * with the current one. Their replies follow its reply. Each command has a *record*, its entry for
 * the metrics and the access log. The transaction may be discarded and repeated, so the records are
 * kept aside until its result is known, and gb_redis_join_end then counts each of them once.
 *
 * Invariants: Only whole transactions are joined, each a single command or a MULTI with its EXEC,
 * so no MULTI is open before or after. No WATCH is active either, because the versions that it
 * compares do not show uncommitted writes.
 */
#include <ctype.h>

#include "base/assert.h"
#include "server/redis/commands/commands.h"
#include "server/redis/session/redis_session.h"
#include "server/txn/txn_join.h"

static struct goblin_slice skip(struct goblin_slice input, size_t len)
{
    return (struct goblin_slice){(const char *)input.data + len, input.len - len};
}

/* Returns the length of the first command in `input`, or 0 if it is incomplete, and sets `*name`. A
 * command is normally an array of strings. An *inline* command is a plain line of text, and its
 * name ends at the first white space, as in gb_resp_next_word. A name with quotes is not decoded,
 * so it matches no command. */
static size_t scan_command(struct goblin_slice input, struct goblin_slice *name)
{
    struct gb_resp_scanner scanner = {};
    struct gb_resp_scan scan = {.bulk_max = input.len};
    if (input.len == 0 || gb_resp_scan(&scanner, input, &scan) != GB_RESP_DONE ||
        scanner.count == 0) {
        return 0;
    }
    *name = scanner.begun > 0 ? scan.words[0] : (struct goblin_slice){input.data, 0};
    while (scanner.begun == 0 && !isspace(((const unsigned char *)input.data)[name->len])) {
        name->len++;
    }
    return scan.used;
}

/* Returns the number of commands in the first transaction, or 0 if it is incomplete or cannot be
 * joined. Commands without keys cannot: they change the connection, or report on the store. */
static size_t count_commands(const struct gb_redis *redis, struct goblin_slice input)
{
    struct goblin_slice name;
    for (size_t count = 1, len = 0; (len = scan_command(input, &name)) > 0; count++) {
        const struct gb_redis_command *command = gb_redis_table_find(redis, name);
        if (command == NULL) {
            return 0;
        }
        const bool has_keys = command->keys.first > 0 && !(command->flags & GB_REDIS_NOT_QUEUED);
        if (count == 1) {
            if (has_keys) {
                return count;
            }
            if (strcmp(command->name, "multi") != 0) {
                return 0;
            }
        } else if (strcmp(command->name, "exec") == 0) {
            return count;
        } else if (!has_keys) {
            return 0;
        }
        input = skip(input, len);
    }
    return 0;
}

/* Runs the next command, and appends its record to the space that the caller has reserved. */
static void run_command(struct gb_redis_session *session)
{
    struct gb_redis_joined *joined = &session->joined;
    const struct gb_redis_multi before = session->client.multi;
    const struct goblin_slice input = skip(joined->input, joined->used_bytes);
    const size_t len = scan_command(input, &(struct goblin_slice){});
    /* EXEC expects the queued commands of its MULTI before it in the peer's input. They precede it
     * in the buffer too, so a temporary peer gets that range as its input. */
    const uintptr_t start = (uintptr_t)input.data - before.queued_bytes;
    struct gb_redis_peer peer = {
        .conn = session->peer.conn,
        .id = session->peer.id,
        .opened_ms = session->peer.opened_ms,
        .input = {.tail = (unsigned char *)start, .tail_len = before.queued_bytes + len}};
    struct gb_redis_call call = {.redis = session->redis_loop->redis,
                                 .peer = &peer,
                                 .client = &session->client,
                                 .txn = &session->txn,
                                 .reply = &session->reply};
    struct gb_redis_record record = {.begun_ns = session->record.begun_ns};
    const struct gb_reply_mark mark = gb_reply_mark(&session->reply);
    GB_ASSERT(len > 0 && before.queued_bytes <= joined->used_bytes);
    session->reply.reads = (struct gb_reply_reads){};
    if (gb_redis_load(&call, &(uint64_t){before.queued_bytes})) {
        gb_redis_multi_submit(&call);
        gb_redis_record_call(&record, &call, before.count);
        gb_redis_record_reply(&record, &session->reply, mark);
    }
    /* The arguments of an inline command are copies, which are freed now. */
    if (record.key.len > 0 && *(const char *)input.data != '*') {
        record.key.data = memmem(input.data, len, record.key.data, record.key.len);
        record.key.len = record.key.data != NULL ? record.key.len : 0;
    }
    gb_txn_free_heap(call.txn, &call.heap);
    const bool is_kept = gb_spoolbuf_try_append(&joined->records, &record, sizeof(record));
    GB_ASSERT(is_kept);
    joined->used_bytes += len;
}

/* Joins transactions from the input for as long as that is allowed. Each attempt to run the current
 * command calls this again, so it first forgets those of an earlier attempt. */
void gb_redis_join_run(struct gb_redis_session *session)
{
    struct gb_redis_joined *joined = &session->joined;
    struct gb_txn *txn = &session->txn;
    const struct gb_reply_reads own_reads = session->reply.reads;
    joined->used_bytes = joined->records.tail_len = 0;
    /* No reply is sent before the last joined command has run, so joining stops once the replies
     * overflow from RAM to the spool, a temporary file. */
    while (joined->used_bytes < joined->input.len && session->client.multi.watched_bytes == 0 &&
           session->reply.text.spooled.len == 0 && gb_txn_may_join(txn)) {
        GB_ASSERT(session->client.multi.state == GB_REDIS_MULTI_NONE);
        size_t count =
            count_commands(session->redis_loop->redis, skip(joined->input, joined->used_bytes));
        if (count == 0 ||
            gb_spoolbuf_reserve(&joined->records, count * sizeof(session->record)) == NULL) {
            break;
        }
        for (gb_txn_join(txn); count > 0 && gb_txn_is_running(txn); count--) {
            run_command(session);
        }
    }
    session->reply.reads = own_reads;
}

/* Adds the joined commands to the metrics and the access log, as refused if the transaction has
 * failed. Returns their number. */
size_t gb_redis_join_end(struct gb_redis_session *session)
{
    struct gb_redis_joined *joined = &session->joined;
    struct gb_redis_record record;
    const size_t count =
        session->txn.joined.count > 0 ? joined->records.tail_len / sizeof(record) : 0;
    for (size_t i = 0; i < count; i++) {
        memcpy(&record, joined->records.tail + i * sizeof(record), sizeof(record));
        if (!gb_txn_is_running(&session->txn)) {
            record.outcome = GB_REDIS_REFUSED;
            record.reads = (struct gb_reply_reads){}; /* its misses are freed with the reply */
        }
        gb_redis_record_count(session, &record);
    }
    joined->used_bytes = count > 0 ? joined->used_bytes : 0;
    if (joined->records.tail != NULL) {
        gb_spoolbuf_clear(&joined->records);
    }
    return count;
}
