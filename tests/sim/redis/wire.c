/*
 * Speaks the Redis protocol (RESP) for the clients of the Redis simulator (sim.h).
 *
 * sim_wire_send encodes a transaction of the model (model.h) into its connection's input: as plain
 * commands, between MULTI and EXEC, or as a Lua script. sim_wire_receive parses the server's
 * output, and reduces each reply to a *digest*, the hash that the model compares with its own
 * prediction.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "sim/disk/simpages.h"
#include "sim/redis/sim.h"

#define MEMBER_MAX_BYTES 200u

/* Runs the commands in its arguments, and returns their replies. Each command is preceded by the
 * number of its words. */
static const char script[] = "local replies, i = {}, 1 "
                             "while i <= #ARGV do "
                             "  local last = i + ARGV[i] "
                             "  replies[#replies + 1] = redis.pcall(unpack(ARGV, i + 1, last)) "
                             "  i = last + 1 "
                             "end "
                             "return replies";

static char member_names[MODEL_MEMBERS][MEMBER_MAX_BYTES];

void sim_bytes_append(struct sim_bytes *bytes, const void *data, size_t len)
{
    if (bytes->len + len >= bytes->capacity) {
        bytes->capacity = 2 * (bytes->len + len) + 1;
        bytes->data = sim_realloc(bytes->data, bytes->capacity);
    }
    if (len > 0) {
        memcpy(bytes->data + bytes->len, data, len);
    }
    bytes->len += len;
}

static void draw_bytes(char *to, size_t len)
{
    uint64_t state = gb_rng_next(&sim.rng);
    for (size_t at = 0; at < len; at += sizeof(uint64_t)) {
        const uint64_t word = gb_rng_split(&state);
        memcpy(to + at, &word, gb_min(sizeof(word), len - at));
    }
}

void sim_wire_name_members(void)
{
    const size_t len = sim.model.member_bytes;
    GB_ASSERT(len <= MEMBER_MAX_BYTES);
    for (unsigned i = 0; i < MODEL_MEMBERS; i++) {
        draw_bytes(member_names[i], len);
        sim.model.member_digests[i] = model_digest('$', model_text_of(member_names[i], len).hash);
    }
}

/* ---- commands ------------------------------------------------------------------------------- */

struct words {
    struct sim_bytes bytes;
    unsigned count;
};

static void add_header(struct sim_bytes *bytes, char type, size_t number)
{
    char text[32];
    const int len = snprintf(text, sizeof(text), "%c%zu\r\n", type, number);
    sim_bytes_append(bytes, text, (size_t)len);
}

static void add_bytes(struct words *words, const char *data, size_t len)
{
    add_header(&words->bytes, '$', len);
    sim_bytes_append(&words->bytes, data, len);
    sim_bytes_append(&words->bytes, "\r\n", 2);
    words->count++;
}

static void add_word(struct words *words, const char *word)
{
    add_bytes(words, word, strlen(word));
}

static void add_number(struct words *words, int64_t number)
{
    char text[32];
    (void)snprintf(text, sizeof(text), "%" PRId64, number);
    add_word(words, text);
}

static void add_string(struct words *words, struct model_op *op)
{
    char *data = sim_alloc(op->text.len + 1);
    draw_bytes(data, op->text.len);
    op->text = model_text_of(data, op->text.len);
    add_bytes(words, data, op->text.len);
    free(data);
}

static void add_members(struct words *words, const struct model_op *op)
{
    for (unsigned i = op->first; i < op->first + op->count; i++) {
        if (op->kind == MODEL_ADD && op->type == MODEL_ZSET) {
            add_number(words, model_member_value(i, op->version));
        }
        add_bytes(words, member_names[i], sim.model.member_bytes);
        if (op->kind == MODEL_ADD && op->type == MODEL_HASH) {
            add_number(words, model_member_value(i, op->version));
        }
    }
}

static const char *name_of(const struct model_op *op)
{
    /* A command for collections has a name for hashes, one for sets, and one for sorted sets. */
    static const char *const names[][3] = {
        [MODEL_GET] = {"GET"},
        [MODEL_EXPIRETIME] = {"PEXPIRETIME"},
        [MODEL_COUNT] = {"HLEN", "SCARD", "ZCARD"},
        [MODEL_LIST] = {"HGETALL", "SMEMBERS", "ZRANGE"},
        [MODEL_KEYS_NONE] = {"KEYS"},
        [MODEL_SET_STRING] = {"SET"},
        [MODEL_APPEND] = {"APPEND"},
        [MODEL_ADD] = {"HSET", "SADD", "ZADD"},
        [MODEL_COPY] = {"COPY"},
        [MODEL_RENAME] = {"RENAME"},
        [MODEL_DEL] = {"DEL"},
        [MODEL_REMOVE] = {"HDEL", "SREM", "ZREM"},
        [MODEL_EXPIRE] = {"PEXPIREAT"},
        [MODEL_PERSIST] = {"PERSIST"},
        [MODEL_FLUSH] = {"FLUSHALL"},
    };
    if (op->type < MODEL_HASH) {
        return names[op->kind][0];
    }
    return names[op->kind][op->type - MODEL_HASH];
}

/* The name of a key is its number. */
static struct words encode(struct model_op *op)
{
    struct words words = {};
    add_word(&words, name_of(op));
    if (op->kind == MODEL_KEYS_NONE) {
        add_word(&words, "none*");
    } else if (op->kind != MODEL_FLUSH) {
        add_number(&words, op->key);
    }
    if (op->kind == MODEL_SET_STRING || op->kind == MODEL_APPEND) {
        add_string(&words, op);
    } else if (op->kind == MODEL_COPY || op->kind == MODEL_RENAME) {
        add_number(&words, op->target);
    }
    add_members(&words, op);
    if (op->kind == MODEL_COPY) {
        add_word(&words, "REPLACE");
    } else if (op->kind == MODEL_LIST && op->type == MODEL_ZSET) {
        add_word(&words, "0");
        add_word(&words, "-1");
        add_word(&words, "WITHSCORES");
    } else if (op->kind == MODEL_SET_STRING && op->expires_ms != 0) {
        add_word(&words, "PXAT");
    }
    if (op->expires_ms != 0) {
        add_number(&words, op->expires_ms);
    }
    return words;
}

/* Owns: the words. */
static void send_words(struct sim_bytes *input, struct words words)
{
    add_header(input, '*', words.count);
    sim_bytes_append(input, words.bytes.data, words.bytes.len);
    free(words.bytes.data);
}

static void send_word(struct sim_bytes *input, const char *word)
{
    struct words words = {};
    add_word(&words, word);
    send_words(input, words);
}

static void send_script(struct sim_bytes *input, struct model_txn *txn)
{
    struct words all = {};
    add_word(&all, "EVAL");
    add_word(&all, script);
    add_word(&all, "0");
    for (unsigned i = 0; i < txn->op_count; i++) {
        const struct words words = encode(&txn->ops[i]);
        add_number(&all, words.count);
        sim_bytes_append(&all.bytes, words.bytes.data, words.bytes.len);
        all.count += words.count;
        free(words.bytes.data);
    }
    send_words(input, all);
}

static void trace_txn(const struct model_txn *txn)
{
    static const char *const forms[] = {"alone", "in MULTI", "in a script"};
    sim_trace("client %u sends %s:", txn->client, forms[txn->form]);
    for (const struct model_op *op = txn->ops; op < txn->ops + txn->op_count; op++) {
        sim_trace("    %s %u: target %u, %" PRIu64 " bytes, %u members from %u, expiry %" PRId64,
                  name_of(op), op->key, op->target, op->text.len, op->count, op->first,
                  op->expires_ms);
    }
}

void sim_wire_send(struct model_txn *txn)
{
    struct sim_bytes *input = &sim.conns[txn->client].input;
    if (txn != &sim.trial.read_back) {
        trace_txn(txn);
    }
    if (txn->form == MODEL_SCRIPT) {
        send_script(input, txn);
        return;
    }
    if (txn->form == MODEL_MULTI) {
        send_word(input, "MULTI");
    }
    for (unsigned i = 0; i < txn->op_count; i++) {
        send_words(input, encode(&txn->ops[i]));
    }
    if (txn->form == MODEL_MULTI) {
        send_word(input, "EXEC");
    }
}

/* ---- replies -------------------------------------------------------------------------------- */

struct reader {
    const char *at;
    const char *end;
    bool is_cut; /* the replies that the client has received ended too early */
    char line[512];
};

/* Reads one line, and returns the number in it. */
static int64_t read_line(struct reader *reader)
{
    const char *end = NULL;
    if (reader->at < reader->end) {
        end = memmem(reader->at, (size_t)(reader->end - reader->at), "\r\n", 2);
    }
    if (end == NULL) {
        reader->is_cut = true;
        reader->line[0] = '\0';
        return 0;
    }
    (void)snprintf(reader->line, sizeof(reader->line), "%.*s", (int)(end - reader->at), reader->at);
    reader->at = end + 2;
    return strtoll(reader->line + 1, NULL, 10);
}

/* Returns the digest of a reply that is no array, after its line has been read. */
static uint64_t read_scalar(struct reader *reader, int64_t number)
{
    const char type = reader->line[0];
    if (type == '$' && number >= 0) {
        if (number + 2 > reader->end - reader->at) {
            reader->is_cut = true;
            reader->at = reader->end;
            return 0;
        }
        reader->at += number + 2;
        return model_digest('$', model_text_of(reader->at - number - 2, (size_t)number).hash);
    }
    if (type == '$') {
        return model_digest('_', 0);
    }
    if (type == ':') {
        return model_digest(':', (uint64_t)number);
    }
    if (gb_has_prefix(reader->line, "-WRONGTYPE")) {
        return model_digest_text('-', "WRONGTYPE");
    }
    return model_digest_text(type, reader->line + 1);
}

static uint64_t read_reply(struct reader *reader)
{
    const int64_t number = read_line(reader);
    if (reader->line[0] != '*') {
        return read_scalar(reader, number);
    }
    uint64_t sum = 0;
    for (int64_t i = 0; i < number; i++) {
        sum += read_scalar(reader, read_line(reader));
    }
    return model_digest('*', sum);
}

/* Returns whether a reply is an error other than the two that the model predicts. */
static bool is_failure(const char *line)
{
    return line[0] == '-' && !gb_has_prefix(line, "-WRONGTYPE") &&
           strcmp(line, "-ERR no such key") != 0;
}

/* Reads what precedes the commands' replies. Returns false if one error stands for all of them. */
static bool read_preamble(struct reader *reader, const struct model_txn *txn)
{
    for (unsigned i = 0; txn->form == MODEL_MULTI && i <= txn->op_count; i++) {
        read_line(reader);
    }
    if (txn->form == MODEL_ALONE) {
        return true;
    }
    const int64_t count = read_line(reader);
    return reader->line[0] == '*' && count == txn->op_count;
}

const char *sim_wire_receive(struct model_txn *txn, size_t *offset)
{
    static char failure[512];
    const struct gb_conn *conn = &sim.conns[txn->client];
    const char *output = conn->output.data != NULL ? conn->output.data : "";
    struct reader reader = {.at = output + *offset, .end = output + conn->delivered};
    const bool has_each = read_preamble(&reader, txn);
    failure[0] = '\0';
    txn->outcome = MODEL_ENDED;
    for (struct model_op *op = txn->ops; op < txn->ops + txn->op_count; op++) {
        if (has_each) {
            op->reply = read_reply(&reader);
        }
        op->status = MODEL_ANSWERED;
        if (is_failure(reader.line)) {
            op->status = MODEL_REFUSED;
            memcpy(failure, reader.line, sizeof(failure));
        }
        if (txn != &sim.trial.read_back || !gb_has_prefix(reader.line, "-WRONGTYPE")) {
            sim_trace("client %u: %s %u ends in %s", txn->client, name_of(op), op->key,
                      reader.line);
        }
    }
    *offset = (size_t)(reader.at - output);
    if (reader.is_cut) {
        (void)snprintf(failure, sizeof(failure), "no reply");
    }
    if (strstr(failure, "(some of its writes were made)") != NULL) {
        txn->outcome = MODEL_PARTLY_MADE;
    } else if (failure[0] != '\0' && !gb_has_prefix(failure, "-OOM")) {
        txn->outcome = MODEL_UNKNOWN;
    }
    for (unsigned i = 0; txn->outcome != MODEL_ENDED && i < txn->op_count; i++) {
        txn->ops[i].status = MODEL_UNANSWERED;
    }
    return failure[0] != '\0' ? failure : NULL;
}
