/* Builds replies: see redis_reply.h. */
#include "server/redis/core/redis_reply.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"

#define SHORT_VALUE_BYTES 2048u         /* from RAM, a copy is cheaper than a pin */
#define SHORT_TEXT_BYTES  (32 * GB_KIB) /* beyond it, pins save memory */
#define PIN_BYTES         256u          /* of a pin and its gb_reply_value, without their keys */
#define WINDOW_BYTES      (64 * GB_KIB)

void gb_reply_truncate(struct gb_redis_reply *reply, struct gb_reply_mark mark)
{
    gb_spoolbuf_truncate(&reply->text, mark.text_len);
    struct gb_reply_value *value = mark.last != NULL ? mark.last->next : reply->first;
    for (; value != NULL; value = value->next) {
        value->text_offset = mark.text_len;
        value->range.len = 0;
    }
}

void gb_reply_drop_value(struct gb_redis_reply *reply)
{
    struct gb_reply_value *value = reply->first;
    reply->first = value->next;
    reply->last = value->next != NULL ? reply->last : NULL;
    goblin_unpin(reply->text.loop->reader, value->pin);
    gb_loop_give_bytes(reply->text.loop, value->charge);
    free(value);
}

void gb_reply_clear(struct gb_redis_reply *reply)
{
    while (reply->first != NULL) {
        gb_reply_drop_value(reply);
    }
    while (reply->first_miss != NULL) {
        struct gb_reply_miss *miss = reply->first_miss;
        reply->first_miss = miss->next;
        gb_loop_give_bytes(reply->text.loop, sizeof(*miss) + miss->key_len);
        free(miss);
    }
    reply->last_miss = NULL;
    gb_spoolbuf_clear(&reply->text);
    reply->reads = (struct gb_reply_reads){};
}

const char *gb_reply_explain(int error)
{
    switch (error) {
    case -ENOSPC:
        return "OOM command not allowed when the store has no space for it";
    case -ENOMEM:
        return "OOM command not allowed when used memory > 'maxmemory'.";
    case -EDQUOT:
        return "OOM command not allowed when the write budget is spent";
    case GB_SPOOLBUF_EFULL:
        return "OOM the command or its reply does not fit the free space of the server's spool (on "
               "tmpfs, that is a part of --memory)";
    case GB_TXN_ETOOLARGE:
        return "OOM the command needs more memory than one command may have; split it";
    case GB_TXN_EBUSY:
        return "TRYAGAIN the server is short of memory, or other writers changed the keys";
    case GOBLIN_ETOOBIG:
        return "ERR value is too large for --max-value or for the store";
    case GB_REDIS_EPATTERN:
        return "ERR the pattern takes too many steps to match";
    case GB_TXN_ETIME:
        return "ERR Script stopped: it exceeded its time limit of 5 seconds";
    case GB_SCRIPT_EMEMORY:
        return "ERR Script stopped: it exceeded its memory limit";
    case GB_TXN_EREQUEST:
        return "ERR a transaction on a cluster writes at most 9 to 16 MiB, depending on the nodes' "
               "size, and one value above 8 MiB; split it";
    case GB_TXN_ECLEAR:
        return "ERR a cluster cannot flush keys within MULTI or a script";
    case GB_KV_EUNAVAILABLE:
        return GB_REDIS_CLUSTER_DOWN;
    case GB_KV_EUNKNOWN:
        return "ERR the node lost its quorum; the command may or may not have taken effect";
    default:
        break;
    }
    return NULL;
}

/* ---- elements ------------------------------------------------------------------------------- */

static bool is_resp3(const struct gb_redis_call *call)
{
    return call->client->protocol == 3;
}

void gb_reply_raw(struct gb_redis_call *call, struct goblin_slice bytes)
{
    gb_txn_append(call->txn, &call->reply->text, bytes.data, bytes.len);
}

void gb_reply_move(struct gb_redis_call *call, struct gb_redis_reply *from)
{
    GB_ASSERT(from->first == NULL);
    const struct gb_bytes text = {
        .kind = GB_BYTES_SPOOLED, .buffer = &from->text, .len = gb_spoolbuf_len(&from->text)};
    char window[8192];
    for (uint64_t at = 0; at < text.len; at += sizeof(window)) {
        size_t len = gb_min(text.len - at, sizeof(window));
        gb_txn_copy(call->txn, &text, at, window, len);
        gb_reply_raw(call, (struct goblin_slice){window, len});
    }
    gb_reply_clear(from);
}

size_t gb_reply_format_header(char to[GB_REPLY_HEADER_MAX], char type, int64_t number)
{
    size_t len = 1 + gb_resp_format_integer(to + 1, number);
    to[0] = type;
    to[len] = '\r';
    to[len + 1] = '\n';
    return len + 2;
}

static void write_header(struct gb_redis_call *call, char type, int64_t number)
{
    char line[GB_REPLY_HEADER_MAX];
    gb_reply_raw(call, (struct goblin_slice){line, gb_reply_format_header(line, type, number)});
}

void gb_reply_line(struct gb_redis_call *call, char type, struct goblin_slice text)
{
    const char *bytes = text.data;
    gb_reply_raw(call, (struct goblin_slice){&type, 1});
    for (size_t start = 0, i = 0; i <= text.len; i++) {
        if (i == text.len || bytes[i] == '\r' || bytes[i] == '\n') {
            gb_reply_raw(call, (struct goblin_slice){bytes + start, i - start});
            gb_reply_raw(call, i == text.len ? GOBLIN_LITERAL("\r\n") : GOBLIN_LITERAL(" "));
            start = i + 1;
        }
    }
}

bool gb_reply_error(struct gb_redis_call *call, const char *format, ...)
{
    char text[GB_REPLY_ERROR_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    gb_reply_line(call, '-', (struct goblin_slice){text, strlen(text)});
    return false;
}

bool gb_reply_wrong_arity(struct gb_redis_call *call)
{
    return gb_reply_error(call, "ERR wrong number of arguments for '%s' command",
                          call->command->name);
}

void gb_reply_status(struct gb_redis_call *call, const char *text)
{
    gb_reply_line(call, '+', (struct goblin_slice){text, strlen(text)});
}

void gb_reply_ok(struct gb_redis_call *call)
{
    gb_reply_raw(call, GOBLIN_LITERAL("+OK\r\n"));
}

void gb_reply_integer(struct gb_redis_call *call, int64_t number)
{
    write_header(call, ':', number);
}

void gb_reply_null(struct gb_redis_call *call)
{
    gb_reply_raw(call, is_resp3(call) ? GOBLIN_LITERAL("_\r\n") : GOBLIN_LITERAL("$-1\r\n"));
}

void gb_reply_null_array(struct gb_redis_call *call)
{
    gb_reply_raw(call, is_resp3(call) ? GOBLIN_LITERAL("_\r\n") : GOBLIN_LITERAL("*-1\r\n"));
}

void gb_reply_bulk(struct gb_redis_call *call, struct goblin_slice bytes)
{
    struct gb_spoolbuf *text = &call->reply->text;
    /* Listings write many short elements, and most fit the buffer as it is. */
    if (gb_txn_is_running(call->txn) && bytes.len > 0 &&
        text->tail_len + GB_REPLY_HEADER_MAX + bytes.len + 2 <= text->capacity) {
        char *to = (char *)text->tail + text->tail_len;
        to = mempcpy(to + gb_reply_format_header(to, '$', (int64_t)bytes.len), bytes.data,
                     bytes.len);
        text->tail_len = (size_t)((unsigned char *)mempcpy(to, "\r\n", 2) - text->tail);
        return;
    }
    write_header(call, '$', (int64_t)bytes.len);
    gb_reply_raw(call, bytes);
    gb_reply_raw(call, GOBLIN_LITERAL("\r\n"));
}

void gb_reply_text(struct gb_redis_call *call, const char *text)
{
    gb_reply_bulk(call, (struct goblin_slice){text, strlen(text)});
}

void gb_reply_digits(struct gb_redis_call *call, int64_t number)
{
    char text[GB_RESP_NUMBER_MAX];
    gb_reply_bulk(call, (struct goblin_slice){text, gb_resp_format_integer(text, number)});
}

void gb_reply_score(struct gb_redis_call *call, double score)
{
    char buffer[GB_RESP_NUMBER_MAX];
    const struct goblin_slice text = {buffer, gb_resp_format_score(buffer, score)};
    if (is_resp3(call)) {
        gb_reply_line(call, ',', text);
    } else {
        gb_reply_bulk(call, text);
    }
}

void gb_reply_verbatim(struct gb_redis_call *call, const char *format, struct goblin_slice text)
{
    char prefix[5];
    if (!is_resp3(call)) {
        gb_reply_bulk(call, text);
        return;
    }
    (void)snprintf(prefix, sizeof(prefix), "%-3.3s:", format);
    write_header(call, '=', (int64_t)text.len + 4);
    gb_reply_raw(call, (struct goblin_slice){prefix, 4});
    gb_reply_raw(call, text);
    gb_reply_raw(call, GOBLIN_LITERAL("\r\n"));
}

void gb_reply_array(struct gb_redis_call *call, uint64_t count)
{
    write_header(call, '*', (int64_t)count);
}

void gb_reply_set(struct gb_redis_call *call, uint64_t count)
{
    write_header(call, is_resp3(call) ? '~' : '*', (int64_t)count);
}

void gb_reply_map(struct gb_redis_call *call, uint64_t count)
{
    write_header(call, is_resp3(call) ? '%' : '*', (int64_t)(is_resp3(call) ? count : 2 * count));
}

/* ---- stored values -------------------------------------------------------------------------- */

static struct gb_redis_reply *counting_reply(const struct gb_redis_call *call)
{
    return call->outer_reply != NULL ? call->outer_reply : call->reply;
}

static void keep_miss(struct gb_redis_reply *reply, struct gb_loop *loop, struct goblin_slice key)
{
    (void)gb_redis_decode_key(&key);
    key.len = gb_min(key.len, GB_REDIS_LOGGED_KEY_BYTES);
    const size_t bytes = sizeof(struct gb_reply_miss) + key.len;
    if (!gb_limits_take_spare(loop->limits, bytes, GB_LIMITS_FOR_SPEED)) {
        return;
    }
    struct gb_reply_miss *miss = malloc(bytes);
    if (miss == NULL) {
        gb_loop_give_bytes(loop, bytes);
        return;
    }
    *miss = (struct gb_reply_miss){.key_len = key.len};
    memcpy(miss->key, key.data, key.len);
    if (reply->last_miss != NULL) {
        reply->last_miss->next = miss;
    } else {
        reply->first_miss = miss;
    }
    reply->last_miss = miss;
    if (reply->reads.miss_count == 0) {
        reply->reads.misses = miss;
    }
    reply->reads.miss_count++;
}

void gb_reply_note_read(struct gb_redis_call *call, const struct gb_redis_key *key, uint64_t bytes)
{
    struct gb_redis_reply *reply = counting_reply(call);
    struct gb_loop *loop = call->txn->loop;
    const struct gb_txn_object *object = &key->object;
    enum gb_metrics_tier tier = GB_METRICS_TIER_ram;
    if (!object->exists) {
        tier = GB_METRICS_TIER_miss;
    } else if (object->is_stored && object->resident < object->size) {
        tier = GB_METRICS_TIER_disk;
    }
    reply->reads.keys[tier]++;
    reply->reads.last_tier = tier;
    reply->reads.bytes += bytes;
    if (!object->exists && key->handle != NULL && gb_log_wants_access(loop->log, 0)) {
        keep_miss(reply, loop, gb_txn_name(key->handle));
    }
}

void gb_reply_note_lookup(struct gb_redis_call *call, const struct gb_redis_key *key)
{
    struct gb_redis_key described = *key;
    described.object.resident = key->object.size; /* the index is in RAM */
    gb_reply_note_read(call, &described, 0);
    if (!key->object.exists || key->object.is_stored) {
        gb_txn_count_get(call->txn, key->handle);
    }
}

void gb_reply_note_drive(struct gb_redis_call *call)
{
    struct gb_reply_reads *reads = &counting_reply(call)->reads;
    if (gb_redis_counts_reads(call) && reads->last_tier == GB_METRICS_TIER_ram &&
        reads->keys[GB_METRICS_TIER_ram] > 0) {
        reads->keys[GB_METRICS_TIER_ram]--;
        reads->keys[GB_METRICS_TIER_disk]++;
        reads->last_tier = GB_METRICS_TIER_disk;
    }
}

/* Returns false if the pool cannot spare a pin. The command's reservation covers the first. */
static bool pin_value(struct gb_redis_call *call, struct gb_txn_key *key, struct gb_txn_range range)
{
    struct gb_redis_reply *reply = call->reply;
    struct gb_loop *loop = call->txn->loop;
    const struct goblin_slice name = gb_txn_name(key);
    uint64_t charge = reply->first != NULL ? PIN_BYTES + 2 * name.len : 0;
    if (charge > 0 && !(range.len > WINDOW_BYTES
                            ? gb_loop_take_or_borrow(loop, charge)
                            : gb_limits_take_spare(loop->limits, charge, GB_LIMITS_FOR_COPY))) {
        return false;
    }
    struct gb_reply_value *value = malloc(sizeof(*value) + name.len);
    if (value == NULL) {
        gb_loop_give_bytes(loop, charge);
        return false;
    }
    *value = (struct gb_reply_value){.text_offset = gb_spoolbuf_len(&reply->text),
                                     .pin = gb_txn_pin(call->txn, key),
                                     .range = range,
                                     .charge = charge,
                                     .key_len = name.len};
    memcpy(value->key, name.data, name.len);
    *(reply->last != NULL ? &reply->last->next : &reply->first) = value;
    reply->last = value;
    return true;
}

static void copy_value(struct gb_redis_call *call, struct gb_txn_key *key,
                       struct gb_txn_range range)
{
    struct gb_spoolbuf *text = &call->reply->text;
    bool fits = gb_spoolbuf_reserve(text, GB_REPLY_HEADER_MAX + range.len) != NULL;
    write_header(call, '$', (int64_t)range.len);
    if (fits) {
        text->tail_len +=
            gb_txn_read(call->txn, key, range, text->tail + text->tail_len) ? range.len : 0;
    } else {
        void *window = gb_txn_alloc(call->txn, NULL, gb_min(range.len, WINDOW_BYTES));
        for (uint64_t at = 0; at < range.len && gb_txn_is_running(call->txn); at += WINDOW_BYTES) {
            const struct gb_txn_range part = {range.offset + at,
                                              gb_min(range.len - at, WINDOW_BYTES),
                                              at == 0 ? 0 : GOBLIN_GET_QUIET};
            gb_txn_read(call->txn, key, part, window);
            gb_reply_raw(call, (struct goblin_slice){window, part.len});
        }
        gb_txn_free(call->txn, window);
    }
    gb_reply_raw(call, GOBLIN_LITERAL("\r\n"));
}

void gb_reply_range(struct gb_redis_call *call, const struct gb_redis_key *key, uint64_t offset,
                    uint64_t len)
{
    const struct gb_txn_range range = {offset, len, 0};
    struct gb_spoolbuf *text = &call->reply->text;
    bool is_short =
        len <= (gb_spoolbuf_len(text) < SHORT_TEXT_BYTES ? SHORT_VALUE_BYTES : PIN_BYTES);
    bool copies = len == 0 || !key->object.is_stored || call->origin == GB_REDIS_FROM_SCRIPT ||
                  gb_txn_must_copy(call->txn, key->handle) ||
                  (is_short && offset + len <= key->object.resident &&
                   gb_spoolbuf_reserve(text, GB_REPLY_HEADER_MAX + len) != NULL);
    if (key->object.exists) {
        gb_reply_note_read(call, key, len);
    }
    if (len == 0 && key->object.is_stored) {
        gb_txn_count_get(call->txn, key->handle);
    }
    if (gb_txn_is_running(call->txn) && (copies || !pin_value(call, key->handle, range))) {
        copy_value(call, key->handle, range);
    }
}

void gb_reply_value(struct gb_redis_call *call, const struct gb_redis_key *key)
{
    if (key->object.exists) {
        gb_reply_range(call, key, 0, key->object.size);
        return;
    }
    if (!gb_redis_counts_reads(call)) { /* otherwise gb_redis_find_typed has counted it */
        gb_reply_note_lookup(call, key);
    }
    gb_reply_null(call);
}
