/*
 * Finds the arguments of a command in a connection's stored input, which the scanner has already
 * checked. Arguments in the spool are read into memory, except for values.
 */
#include "base/assert.h"
#include "proto/redis/resp.h"
#include "server/redis/core/redis_call.h"

/* Returns up to `len` bytes of input, copied to `buffer` unless they are in RAM; none on
 * failure. */
static struct goblin_slice view(struct gb_redis_call *call, uint64_t offset, void *buffer,
                                size_t len)
{
    const struct gb_bytes all = {.kind = GB_BYTES_SPOOLED, .buffer = &call->peer->input};
    const unsigned char *bytes = gb_spoolbuf_peek(all.buffer, offset);
    len = gb_min(len, gb_spoolbuf_len(all.buffer) - offset);
    if (bytes != NULL) {
        return (struct goblin_slice){bytes, len};
    }
    return (struct goblin_slice){buffer,
                                 gb_txn_copy(call->txn, &all, offset, buffer, len) ? len : 0};
}

static uint64_t read_number(struct gb_redis_call *call, uint64_t *offset)
{
    char buffer[GB_RESP_HEADER_MAX];
    int64_t number = 0;
    size_t len = 0;
    if (gb_resp_read_header(view(call, *offset, buffer, sizeof(buffer)), &number, &len) !=
        GB_RESP_DONE) {
        gb_txn_fail(call->txn, -EIO);
    }
    *offset += len;
    return (uint64_t)number;
}

static size_t line_len(struct gb_redis_call *call, uint64_t offset)
{
    for (size_t len = 0;;) {
        char buffer[256];
        struct goblin_slice part = view(call, offset + len, buffer, sizeof(buffer));
        const char *end = part.len > 0 ? memchr(part.data, '\n', part.len) : part.data;
        if (end != NULL) {
            return len + (size_t)(end - (const char *)part.data);
        }
        len += part.len;
    }
}

static void load_inline(struct gb_redis_call *call, uint64_t *offset)
{
    size_t len = line_len(call, *offset);
    unsigned char *words = gb_txn_alloc(call->txn, &call->heap, len);
    if (words == NULL) {
        return;
    }
    struct goblin_slice line = view(call, *offset, words, len);
    *offset += len + 1;
    call->argc = 0;
    for (struct goblin_slice rest = line; gb_resp_next_word(&rest, NULL, &len) == GB_RESP_MORE;) {
        call->argc++;
    }
    call->argv = gb_txn_alloc(call->txn, &call->heap, call->argc * sizeof(*call->argv));
    for (size_t i = 0; call->argv != NULL && i < call->argc; i++, words += len) {
        (void)gb_resp_next_word(&line, words, &len);
        call->argv[i] = (struct gb_bytes){.kind = GB_BYTES_TEMPORARY, .data = words, .len = len};
    }
}

static bool is_value(const struct gb_redis_command *command, size_t i)
{
    size_t first = (size_t)command->keys.first + (size_t)command->keys.value;
    return command->keys.value != 0 &&
           (i == first || (i > first && command->keys.last < 0 && (i - first) % 2 == 0));
}

/* Reads the arguments that are temporary, and so far have only an offset. */
static void read_arguments(struct gb_redis_call *call, uint64_t total)
{
    unsigned char *to = gb_txn_alloc(call->txn, &call->heap, total);
    for (size_t i = 0; to != NULL && i < call->argc; i++) {
        struct gb_bytes *arg = &call->argv[i];
        if (arg->kind == GB_BYTES_TEMPORARY) {
            arg->data = view(call, arg->offset, to, arg->len).data;
            arg->offset = 0;
            to += arg->len;
        }
    }
}

static void load_array(struct gb_redis_call *call, uint64_t *offset)
{
    struct gb_redis_peer *peer = call->peer;
    const struct gb_redis_command *command = NULL;
    uint64_t total = 0;
    call->argc = read_number(call, offset);
    call->argv = gb_txn_alloc(call->txn, &call->heap, call->argc * sizeof(*call->argv));
    for (size_t i = 0; i < call->argc && gb_txn_is_running(call->txn); i++) {
        struct gb_bytes arg = {.len = read_number(call, offset)};
        const uint64_t start = *offset;
        if (i == 0) {
            char name[32];
            command = gb_redis_table_find(call->redis,
                                          view(call, start, name, gb_min(arg.len, sizeof(name))));
        }
        bool stays = command != NULL && is_value(command, i);
        *offset += 2 + (stays && peer->upload != NULL ? 0 : arg.len);
        if (stays && peer->upload != NULL) {
            arg.kind = GB_BYTES_UPLOADED;
            arg.stream = peer->upload;
        } else if ((arg.data = gb_spoolbuf_peek(&peer->input, start)) == NULL) {
            arg.kind = stays ? GB_BYTES_SPOOLED : GB_BYTES_TEMPORARY;
            arg.buffer = &peer->input;
            arg.offset = start;
            arg.len = command != NULL ? arg.len : gb_min(arg.len, 128); /* only for the error */
            total += stays ? 0 : arg.len;
        }
        call->argv[i] = arg;
    }
    read_arguments(call, total);
}

bool gb_redis_load(struct gb_redis_call *call, uint64_t *offset)
{
    char buffer = 0;
    struct goblin_slice first = view(call, *offset, &buffer, 1);
    if (first.len > 0 && *(const char *)first.data == '*') {
        load_array(call, offset);
    } else if (first.len > 0) {
        load_inline(call, offset);
    }
    GB_ASSERT(!gb_txn_is_running(call->txn) || call->argc > 0);
    return gb_txn_is_running(call->txn);
}
