/*
 * Lets the pipelined writes of one connection to a cluster node share a commit (docs/adr/0057).
 *
 * Problem: A session runs one command at a time, and a write takes a round trip and a sync. Writes
 * that were in flight separately could overtake each other when the cluster retries one of them.
 *
 * Method: Before a write runs, a copy of the session scans the commands that have arrived. It runs
 * the handler of each write up to the backend call, and collects the operations in a *draft*. These
 * are sent as one request, the *batch*. Once that has committed, the session runs the same commands
 * as usual, but each write takes its result from the batch. If the batch is refused, nothing has
 * been written, and its writes run one by one. A command is identified by its *position*, the
 * number of input bytes up to the end of its line.
 *
 * Invariants: A connection has at most one write request in flight. A batch holds consecutive
 * writes, with only plain reads between them, and no write to a key that an earlier command has yet
 * to read. Only its last executed write can need a further request.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"
#include "server/memcache/mc_auth.h"
#include "server/memcache/mc_command.h"

#define OPS_MAX     256u
#define READS_MAX   512u
#define TEXT_BYTES  8192u
#define BATCH_BYTES GB_MIB /* of input */
/* With this much input, the buffer's size may be all that keeps further writes out of a batch. */
#define BULK_BYTES  (16 * GB_KIB)

struct write {
    uint64_t position;
    uint16_t first_op;
    uint16_t op_count;
};

struct draft {
    uint64_t position; /* of the command that is being scanned */
    size_t write_count;
    size_t op_count;
    size_t read_count;
    size_t text_len;
    struct write writes[OPS_MAX];
    struct gb_kv_op ops[OPS_MAX];
    struct goblin_slice reads[READS_MAX];
    char text[TEXT_BYTES]; /* keys and numbers that are not part of the input */
};

/* A write, with copies of its results. */
struct mc_batch_entry {
    struct write write;
    struct gb_kv_result results[GB_REPLICATED_EDIT_OPS];
    char old_number[GB_MC_COUNTER_BYTES];
};

struct gb_mc_batch {
    struct draft *draft; /* only in the scanning copy of a session, which uses no other field */
    struct gb_transaction transaction;
    size_t charged_bytes;
    uint64_t begun_ns;
    int64_t sent_ms;
    int status;
    const struct mc_batch_entry
        *current; /* of the current command, until that has taken its result */
    size_t next;
    size_t count;
    struct mc_batch_entry entries[];
};

/* ---- drafting ------------------------------------------------------------------------------- */

/* Returns whether the command writes without first reading the store, whatever the result. */
static bool is_plain_write(const struct gb_mc_request *request)
{
    switch (request->verb) {
    case GB_MC_MS:
        return !gb_mc_has(request, 'I');
    case GB_MC_MD:
        return !gb_mc_has(request, 'x');
    case GB_MC_DELETE:
    case GB_MC_TOUCH:
    case GB_MC_INCR:
    case GB_MC_DECR:
    case GB_MC_MA:
        return true;
    default:
        return gb_mc_stores(request->verb);
    }
}

static bool is_plain_read(const struct gb_mc_request *request)
{
    enum gb_mc_verb verb = request->verb;
    return (verb == GB_MC_GET || verb == GB_MC_GETS || verb == GB_MC_MG || verb == GB_MC_MN) &&
           !gb_mc_session_may_change(request);
}

static char *take_text(struct draft *draft, size_t len)
{
    GB_ASSERT(draft->text_len + len <= TEXT_BYTES);
    draft->text_len += len;
    return draft->text + draft->text_len - len;
}

static bool has_space(const struct draft *draft)
{
    return draft->op_count + GB_REPLICATED_EDIT_OPS <= OPS_MAX && draft->read_count < READS_MAX &&
           draft->text_len + GB_MC_KEY_MAX + GB_MC_NUMBER_MAX + sizeof(uint64_t) <= TEXT_BYTES;
}

/* Makes a write of the next `op_count` operations, which the caller has filled in. */
static void add_write(struct draft *draft, size_t op_count)
{
    draft->ops[draft->op_count].options |= GB_KV_NEXT_WRITE;
    draft->writes[draft->write_count++] =
        (struct write){draft->position, (uint16_t)draft->op_count, (uint16_t)op_count};
    draft->op_count += op_count;
}

/* Returns whether an earlier command has yet to read the key of the scanned one. */
static bool is_being_read(const struct gb_mc_session *scan)
{
    const struct draft *draft = scan->batch->draft;
    const struct goblin_slice key = gb_mc_slice(scan->event.request.key);
    bool found = gb_conn_is_sending(scan->conn, key);
    for (size_t i = 0; i < draft->read_count && !found; i++) {
        found = gb_codec_equal(draft->reads[i], key);
    }
    return found;
}

enum scan_result { SCAN_CONTINUES, SCAN_ENDS, SCAN_NEEDS_INPUT };

/* Drafts a storage command whose value starts at data[*at], and advances *at past that. */
static enum scan_result scan_value(struct gb_mc_session *scan, const char *data, size_t len,
                                   size_t *at)
{
    const struct gb_mc_request *request = &scan->event.request;
    if (gb_mc_session_too_large(scan, request->client_flags, request->size) ||
        request->size > scan->mc_loop->loop->limits->set.whole_bytes) {
        return SCAN_ENDS;
    }
    const char *value = data + *at;
    size_t size = (size_t)request->size;
    *at += size + gb_mc_parser_terminator_len(&scan->parser);
    if (*at > len) {
        return SCAN_NEEDS_INPUT;
    }
    gb_mc_parser_taken(&scan->parser);
    if (!gb_mc_parser_finish_value(&scan->parser, value + size)) {
        return SCAN_ENDS;
    }
    gb_mc_session_store(scan, (struct goblin_slice){value, size});
    return SCAN_CONTINUES;
}

/* Drafts the event that was parsed from the bytes before data[*at]. */
static enum scan_result scan_event(struct gb_mc_session *scan, const char *data, size_t len,
                                   size_t *at)
{
    struct draft *draft = scan->batch->draft;
    struct gb_mc_request *request = &scan->event.request;
    if (scan->event.kind == GB_MC_KEYS_END) {
        return SCAN_CONTINUES;
    }
    if (scan->event.kind != GB_MC_REQUEST) {
        return scan->event.kind == GB_MC_MORE ? SCAN_NEEDS_INPUT : SCAN_ENDS;
    }
    if (!has_space(draft) || gb_mc_auth_intercepts(scan) || gb_mc_has(request, 'E')) {
        return SCAN_ENDS;
    }
    if (request->key.data == scan->event.decoded) {
        gb_mc_session_copy_text(&request->key, take_text(draft, request->key.len));
    }
    if (is_plain_read(request)) {
        draft->reads[draft->read_count++] = gb_mc_slice(request->key);
        return SCAN_CONTINUES;
    }
    if (!is_plain_write(request) || is_being_read(scan)) {
        return SCAN_ENDS;
    }
    if (gb_mc_stores(request->verb)) {
        return scan_value(scan, data, len, at);
    }
    gb_mc_session_run(scan);
    return SCAN_CONTINUES;
}

/* Drafts the current command, whose line ends at data[at] and at `position`, and those after it. */
static enum scan_result scan_input(const struct gb_mc_session *session, struct draft *draft,
                                   struct gb_mc_text input, size_t at, uint64_t position)
{
    const uint64_t start = position - at;
    struct gb_mc_batch drafting = {.draft = draft};
    struct gb_mc_session scan = *session;
    scan.batch = &drafting;
    draft->write_count = draft->op_count = draft->read_count = draft->text_len = 0;
    for (;;) {
        draft->position = start + at;
        enum scan_result result = scan_event(&scan, input.data, input.len, &at);
        if (result != SCAN_CONTINUES || at == input.len) {
            return result == SCAN_ENDS ? SCAN_ENDS : SCAN_NEEDS_INPUT;
        }
        at += gb_mc_parse(&scan.parser, input.data + at, input.len - at, &scan.event);
    }
}

/* Requests a larger buffer for input that is already in the socket, so that long values share
 * commits too. Returns whether it did. With TLS, the length of that input is unknown. */
static bool want_queued_input(struct gb_mc_session *session, size_t len)
{
    struct gb_conn *conn = session->conn;
    uint64_t max_bytes = gb_min(session->mc_loop->loop->limits->set.whole_bytes, BATCH_BYTES);
    int queued = 0;
    if (len < BULK_BYTES || 2 * len > max_bytes || gb_conn_should_stream(conn) ||
        gb_conn_listener(conn)->tls || ioctl(gb_conn_fd(conn), FIONREAD, &queued) != 0 ||
        queued < (int)BULK_BYTES) {
        return false;
    }
    gb_conn_want(conn, (size_t)gb_min(len + (size_t)queued, max_bytes));
    return true;
}

/* ---- committing ----------------------------------------------------------------------------- */

void gb_mc_batch_free(struct gb_mc_session *session)
{
    if (session->batch != NULL) {
        gb_loop_give_bytes(session->mc_loop->loop, session->batch->charged_bytes);
        free(session->batch);
        session->batch = NULL;
    }
}

/* Copies the results, and drops the writes that the leader has left for a later request. */
static void keep_results(struct gb_mc_batch *batch, const struct gb_kv_response *response)
{
    for (size_t i = 0; i < batch->count; i++) {
        struct mc_batch_entry *entry = &batch->entries[i];
        if ((size_t)entry->write.first_op + entry->write.op_count > response->result_count) {
            batch->count = i;
            return;
        }
        memcpy(entry->results, &response->results[entry->write.first_op],
               entry->write.op_count * sizeof(entry->results[0]));
        struct goblin_slice *old = &entry->results[0].value;
        old->len = (size_t)gb_min(old->len, sizeof(entry->old_number));
        if (old->len > 0) {
            old->data = memcpy(entry->old_number, old->data, old->len);
        } else {
            old->data = NULL;
        }
    }
}

/* A write with an unknown outcome must not be repeated, and after a timeout each write would wait
 * as long again. Any other error may be the fault of a single write. */
static void on_batch_done(struct gb_transaction *transaction, const struct gb_kv_response *response)
{
    struct gb_mc_session *session = transaction->arg;
    struct gb_mc_batch *batch = session->batch;
    int64_t waited_ms = session->mc_loop->loop->now_ms - batch->sent_ms;
    bool timed_out = (response->status == GB_KV_EUNAVAILABLE || response->status == -EBUSY) &&
                     waited_ms >= GB_REPLICATED_TIMEOUT_MS / 2;
    batch->status = response->status;
    session->fenced_bytes = 0;
    if (response->status == GOBLIN_OK) {
        keep_results(batch, response);
        session->scanned_bytes = batch->entries[gb_max(batch->count, 1) - 1].write.position;
    } else if (response->status != GB_KV_EUNKNOWN && !timed_out) {
        gb_mc_batch_free(session);
    }
    gb_conn_resume(session->conn);
}

/* Sends the draft and pauses the connection. Returns false if there is no memory to spare, or the
 * backend refuses. */
static bool send_batch(struct gb_mc_session *session, const struct draft *draft)
{
    struct gb_loop *loop = session->mc_loop->loop;
    size_t bytes = sizeof(struct gb_mc_batch) + draft->write_count * sizeof(struct mc_batch_entry);
    struct gb_mc_batch *batch = calloc(1, bytes);
    if (batch == NULL || !gb_limits_take_spare(loop->limits, bytes, GB_LIMITS_FOR_COPY)) {
        free(batch);
        return false;
    }
    *batch = (struct gb_mc_batch){
        .transaction = {.request = {.ops = draft->ops, .op_count = draft->op_count},
                        .done = on_batch_done,
                        .arg = session},
        .charged_bytes = bytes,
        .begun_ns = session->begun_ns,
        .sent_ms = loop->now_ms,
        .count = draft->write_count,
    };
    for (size_t i = 0; i < batch->count; i++) {
        batch->entries[i].write = draft->writes[i];
    }
    session->batch = batch;
    if (session->replicated->transact(loop, &batch->transaction) != GB_PENDING) {
        gb_mc_batch_free(session);
        return false;
    }
    batch->transaction.request.ops = NULL;
    gb_conn_pause(session->conn);
    return true;
}

/* Returns whether the batch has the result of the write at `position`, and makes it current. */
static bool find_entry(struct gb_mc_session *session, uint64_t position)
{
    struct gb_mc_batch *batch = session->batch;
    if (batch->next == batch->count) {
        gb_mc_batch_free(session);
        return false;
    }
    batch->current = &batch->entries[batch->next++];
    GB_ASSERT(batch->current->write.position == position);
    session->begun_ns = batch->begun_ns;
    return true;
}

enum gb_mc_batching gb_mc_batch_prepare(struct gb_mc_session *session, const char *data, size_t len,
                                        size_t used)
{
    uint64_t position = gb_conn_bytes_in(session->conn) - len + used;
    if (!is_plain_write(&session->event.request) || session->replicated->batch == NULL) {
        return GB_MC_BATCH_NONE;
    }
    if (session->batch != NULL && find_entry(session, position)) {
        return GB_MC_BATCH_FINISHED;
    }
    if (position <= session->scanned_bytes) {
        return GB_MC_BATCH_NONE;
    }
    struct draft draft;
    const struct gb_mc_text input = {data, (size_t)gb_min(len, used + BATCH_BYTES)};
    enum scan_result result = scan_input(session, &draft, input, used, position);
    if (result == SCAN_NEEDS_INPUT && draft.write_count > 0 && want_queued_input(session, len)) {
        return GB_MC_BATCH_PENDING;
    }
    if (draft.write_count < 2) {
        return GB_MC_BATCH_NONE;
    }
    session->scanned_bytes = draft.writes[draft.write_count - 1].position;
    return send_batch(session, &draft) ? GB_MC_BATCH_PENDING : GB_MC_BATCH_NONE;
}

/* ---- in place of the backend ---------------------------------------------------------------- */

static struct gb_kv_response current_response(const struct gb_mc_batch *batch)
{
    return (struct gb_kv_response){.status = batch->status,
                                   .results = batch->current->results,
                                   .result_count = batch->current->write.op_count};
}

/* Releases the current write's result, and continues its command. */
static void continue_command(struct gb_mc_session *session, int result)
{
    session->batch->current = NULL;
    if (session->batch->next == session->batch->count) {
        gb_mc_batch_free(session);
    }
    if (result == GB_PENDING) {
        gb_conn_pause(session->conn);
    } else {
        session->next_step(session, result);
    }
}

bool gb_mc_batch_change(struct gb_mc_session *session)
{
    const struct gb_batch_ops *ops = session->replicated->batch;
    struct gb_loop *loop = session->mc_loop->loop;
    struct draft *draft = session->batch->draft;
    if (draft != NULL) {
        draft->ops[draft->op_count] = ops->describe_change(loop, &session->change);
        add_write(draft, 1);
        return true;
    }
    if (session->batch->current == NULL) {
        return false;
    }
    const struct gb_kv_response response = current_response(session->batch);
    continue_command(session, ops->finish_change(loop, &session->change, &response));
    return true;
}

bool gb_mc_batch_edit(struct gb_mc_session *session)
{
    const struct gb_batch_ops *ops = session->replicated->batch;
    struct gb_loop *loop = session->mc_loop->loop;
    struct draft *draft = session->batch->draft;
    if (draft != NULL) {
        struct goblin_slice *piece = &session->rule.piece;
        if (piece->data == session->number) {
            piece->data = memcpy(take_text(draft, piece->len), piece->data, piece->len);
        }
        void *amount = take_text(draft, sizeof(uint64_t));
        add_write(draft,
                  ops->describe_edit(loop, &session->edit, &draft->ops[draft->op_count], amount));
        return true;
    }
    if (session->batch->current == NULL) {
        return false;
    }
    const struct gb_kv_response response = current_response(session->batch);
    if (response.results[0].result == GOBLIN_EXISTS) {
        session->fenced_bytes = 0; /* the leader has declined, so the write may be yet to come */
    }
    continue_command(session, ops->finish_edit(loop, &session->edit, &response));
    return true;
}
