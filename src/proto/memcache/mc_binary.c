/* Parses request packets and writes response headers of memcached's binary protocol. */
#include "proto/memcache/mc_binary.h"

#include <endian.h>
#include <string.h>

#include "base/macros.h"
#include "proto/memcache/mc_write.h"

enum { RESPONSE_MAGIC = 0x81 };

/* Bits that describe an opcode: the parts that its packet has, and how it modifies its verb. */
enum mc_opcode_shape {
    KNOWN = 1u << 0,
    KEY = 1u << 1, /* the packet must have a key */
    /* The packet may have a key, which is an argument and not an object's key. */
    ARGUMENT = 1u << 2,
    VALUE = 1u << 3,           /* the packet may have a value */
    QUIET = 1u << 4,           /* the quiet variant of the command */
    ECHO_KEY = 1u << 5,        /* the response repeats the key */
    OPTIONAL_EXTRAS = 1u << 6, /* the extras may be omitted */
};

struct opcode {
    enum gb_mc_verb verb;
    /* The required length of the extras, and the bits of enum mc_opcode_shape. */
    unsigned char extras;
    unsigned char shape;
};

static const struct opcode opcodes[] = {
    [0x00] = {GB_MC_GET, 0, KNOWN | KEY},
    [0x01] = {GB_MC_SET, 8, KNOWN | KEY | VALUE},
    [0x02] = {GB_MC_ADD, 8, KNOWN | KEY | VALUE},
    [0x03] = {GB_MC_REPLACE, 8, KNOWN | KEY | VALUE},
    [0x04] = {GB_MC_DELETE, 0, KNOWN | KEY},
    [0x05] = {GB_MC_INCR, 20, KNOWN | KEY},
    [0x06] = {GB_MC_DECR, 20, KNOWN | KEY},
    [0x07] = {GB_MC_QUIT, 0, KNOWN},
    [0x08] = {GB_MC_FLUSH_ALL, 4, KNOWN | OPTIONAL_EXTRAS},
    [0x09] = {GB_MC_GET, 0, KNOWN | KEY | QUIET},
    [0x0a] = {GB_MC_MN, 0, KNOWN},
    [0x0b] = {GB_MC_VERSION, 0, KNOWN},
    [0x0c] = {GB_MC_GET, 0, KNOWN | KEY | ECHO_KEY},
    [0x0d] = {GB_MC_GET, 0, KNOWN | KEY | ECHO_KEY | QUIET},
    [0x0e] = {GB_MC_APPEND, 0, KNOWN | KEY | VALUE},
    [0x0f] = {GB_MC_PREPEND, 0, KNOWN | KEY | VALUE},
    [0x10] = {GB_MC_STATS, 0, KNOWN | ARGUMENT},
    [0x11] = {GB_MC_SET, 8, KNOWN | KEY | VALUE | QUIET},
    [0x12] = {GB_MC_ADD, 8, KNOWN | KEY | VALUE | QUIET},
    [0x13] = {GB_MC_REPLACE, 8, KNOWN | KEY | VALUE | QUIET},
    [0x14] = {GB_MC_DELETE, 0, KNOWN | KEY | QUIET},
    [0x15] = {GB_MC_INCR, 20, KNOWN | KEY | QUIET},
    [0x16] = {GB_MC_DECR, 20, KNOWN | KEY | QUIET},
    [0x17] = {GB_MC_QUIT, 0, KNOWN | QUIET},
    [0x18] = {GB_MC_FLUSH_ALL, 4, KNOWN | OPTIONAL_EXTRAS | QUIET},
    [0x19] = {GB_MC_APPEND, 0, KNOWN | KEY | VALUE | QUIET},
    [0x1a] = {GB_MC_PREPEND, 0, KNOWN | KEY | VALUE | QUIET},
    [0x1b] = {GB_MC_VERBOSITY, 4, KNOWN},
    [0x1c] = {GB_MC_TOUCH, 4, KNOWN | KEY},
    [0x1d] = {GB_MC_GAT, 4, KNOWN | KEY},
    [0x1e] = {GB_MC_GAT, 4, KNOWN | KEY | QUIET},
    [0x20] = {GB_MC_SASL_MECHS, 0, KNOWN},
    [0x21] = {GB_MC_SASL_AUTH, 0, KNOWN | KEY | ARGUMENT | VALUE},
    [0x22] = {GB_MC_SASL_STEP, 0, KNOWN | KEY | ARGUMENT | VALUE},
    [0x23] = {GB_MC_GAT, 4, KNOWN | KEY | ECHO_KEY},
    [0x24] = {GB_MC_GAT, 4, KNOWN | KEY | ECHO_KEY | QUIET},
};

enum { OPCODES = GB_ARRAY_LEN(opcodes) };

struct gb_mc_text gb_mc_binary_status_text(enum gb_mc_status status)
{
    static const struct gb_mc_text texts[] = {
#define GB_X(name, code, text) [code] = {text, sizeof(text) - 1},
        GB_MC_STATUSES(GB_X)
#undef GB_X
    };
    return texts[status];
}

/* ---- requests ------------------------------------------------------------------------------ */

static uint32_t load32(const char *from)
{
    uint32_t value;
    memcpy(&value, from, sizeof(value));
    return be32toh(value);
}

static uint64_t load64(const char *from)
{
    return (uint64_t)load32(from) << 32 | load32(from + 4);
}

/* The length fields of a header. `body` is the total of extras, key and value. */
struct lengths {
    size_t extras;
    size_t key;
    uint32_t body;
};

static struct lengths load_lengths(const char *header)
{
    return (struct lengths){.extras = (unsigned char)header[4],
                            .key = load32(header) & 0xffff,
                            .body = load32(header + 8)};
}

/* Returns whether the packet has the extras, key and value that its opcode requires or allows. */
static bool has_valid_lengths(const struct opcode *opcode, struct lengths lengths)
{
    unsigned shape = opcode->shape;
    bool extras =
        lengths.extras == opcode->extras || (lengths.extras == 0 && (shape & OPTIONAL_EXTRAS));
    bool key = lengths.key > 0 ? (shape & (KEY | ARGUMENT)) != 0 : (shape & KEY) == 0;
    return extras && key && (lengths.body == lengths.extras + lengths.key || (shape & VALUE));
}

/* Parses the extras of set, add and replace. A nonzero cas turns the command into a `cas`; `mode`
 * still records the original verb. */
static void parse_store_extras(struct gb_mc_request *request, const char *extras)
{
    request->client_flags = load32(extras);
    request->exptime_s = load32(extras + 4);
    if (request->verb == GB_MC_SET) {
        request->mode = 'S';
    } else if (request->verb == GB_MC_ADD) {
        request->mode = 'E';
    } else {
        request->mode = 'R';
    }
    if (request->cas != 0) {
        request->verb = GB_MC_CAS;
    }
}

/* Parses the extras of increment and decrement: delta, initial value and expiry. An expiry of all
 * ones means that a missing counter is not created. */
static void parse_delta_extras(struct gb_mc_request *request, const char *extras)
{
    request->delta = load64(extras);
    if (load32(extras + 16) != UINT32_MAX) {
        request->initial = load64(extras + 8);
        request->vivify_s = load32(extras + 16);
        request->flag_bits |= GB_MC_FLAG('N');
        request->order[request->options++] = 'N';
    }
}

/* Fills in the request from a valid packet whose header, extras and key have arrived. */
static void fill_request(struct gb_mc_request *request, const struct opcode *opcode,
                         const char *header, struct lengths lengths)
{
    const char *extras = header + GB_MC_BINARY_HEADER;
    const struct gb_mc_text key = {extras + lengths.extras, lengths.key};
    request->verb = opcode->verb;
    request->noreply = (opcode->shape & QUIET) != 0;
    *((opcode->shape & ARGUMENT) != 0 ? &request->rest : &request->key) = key;
    request->size = lengths.body - lengths.extras - lengths.key;
    request->cas = load64(header + 16);
    request->flag_bits = (request->cas != 0 ? GB_MC_FLAG('C') : 0) |
                         ((opcode->shape & ECHO_KEY) != 0 ? GB_MC_FLAG('k') : 0);
    /* The length of the extras identifies their layout. */
    if (lengths.extras == 4) {
        request->exptime_s = load32(extras);
    } else if (lengths.extras == 8) {
        parse_store_extras(request, extras);
    } else if (lengths.extras == 20) {
        parse_delta_extras(request, extras);
    }
}

/* Makes the event close the connection, because the start of the next packet is unknown after a
 * malformed one. With GB_MC_STATUS_OK no response is sent. Returns 0, the bytes consumed. */
static size_t reject_and_close(struct gb_mc_event *event, enum gb_mc_status status)
{
    event->kind = GB_MC_CLOSE;
    event->status = (uint16_t)status;
    return 0;
}

size_t gb_mc_binary_parse(const char *data, size_t len, struct gb_mc_event *event)
{
    struct gb_mc_request *request = &event->request;
    if (len > 0 && (unsigned char)data[0] != GB_MC_BINARY_MAGIC) {
        return reject_and_close(event, GB_MC_STATUS_OK);
    }
    if (len < GB_MC_BINARY_HEADER) {
        return 0;
    }
    const struct lengths lengths = load_lengths(data);
    request->binary = true;
    request->opcode = (uint8_t)data[1];
    request->tag = load32(data + 12);
    if (lengths.extras + lengths.key > lengths.body) {
        return reject_and_close(event, GB_MC_STATUS_UNKNOWN);
    }
    if (lengths.key > GB_MC_KEY_MAX) {
        return reject_and_close(event, GB_MC_STATUS_INVALID);
    }
    /* An unknown opcode is not fatal: the lengths are consistent, so its body can be skipped. */
    if (request->opcode >= OPCODES || opcodes[request->opcode].shape == 0) {
        event->kind = GB_MC_REFUSED;
        event->status = GB_MC_STATUS_UNKNOWN;
        event->swallow = lengths.body;
        return GB_MC_BINARY_HEADER;
    }
    if (!has_valid_lengths(&opcodes[request->opcode], lengths)) {
        return reject_and_close(event, GB_MC_STATUS_INVALID);
    }
    size_t used = GB_MC_BINARY_HEADER + lengths.extras + lengths.key;
    if (len < used) {
        return 0;
    }
    event->kind = GB_MC_REQUEST;
    fill_request(request, &opcodes[request->opcode], data, lengths);
    return used;
}

size_t gb_mc_binary_peek(const char *data, size_t len, struct gb_mc_text *keys, size_t max_keys,
                         size_t *covered)
{
    size_t count = 0;
    size_t at = 0;
    while (count < max_keys && len - at >= GB_MC_BINARY_HEADER) {
        const struct lengths lengths = load_lengths(data + at);
        size_t body_at = at + GB_MC_BINARY_HEADER;
        /* Stop at a malformed or incomplete packet. */
        if (lengths.extras + lengths.key > lengths.body || lengths.body > len - body_at) {
            break;
        }
        if (lengths.key > 0) {
            keys[count++] = (struct gb_mc_text){data + body_at + lengths.extras, lengths.key};
        }
        at = body_at + lengths.body;
    }
    *covered = at > 0 ? at : 1;
    return count;
}

/* ---- responses ----------------------------------------------------------------------------- */

static char *store32(char *to, uint32_t value)
{
    value = htobe32(value);
    memcpy(to, &value, sizeof(value));
    return to + sizeof(value);
}

char *gb_mc_binary_write(char *to, const struct gb_mc_request *request,
                         const struct gb_mc_response *response)
{
    uint32_t extras = response->flags != NULL ? 4 : 0;
    uint32_t key = (uint32_t)response->key.len;
    to = store32(to, (uint32_t)RESPONSE_MAGIC << 24 | (uint32_t)request->opcode << 16 | key);
    to = store32(to, extras << 24 | (uint32_t)response->status);
    to = store32(to, extras + key + (uint32_t)response->value_len);
    to = store32(to, request->tag);
    to = store32(to, (uint32_t)(response->cas >> 32));
    to = store32(to, (uint32_t)response->cas);
    if (response->flags != NULL) {
        to = store32(to, *response->flags);
    }
    return gb_mc_write_text(to, response->key);
}
