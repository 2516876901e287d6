/*
 * gRPC messages, for the server and its clients: framing, status codes, and protobuf decoding in
 * bounded memory.
 *
 * On a stream, each message follows a prefix:
 *
 *     0                1                        5
 *     compressed flag  length (4, big-endian)   protobuf ...
 *
 * The C code for the .proto files in this folder is generated with every `string` as `bytes`, so
 * that a zero byte does not truncate a value. No message type that a peer sends is recursive, so
 * the schema bounds the depth of decoding. Unknown fields are skipped without being parsed.
 *
 * Threads: any, but each arena is used by one thread.
 */
#ifndef GB_RPC_MESSAGE_H
#define GB_RPC_MESSAGE_H

#include <string.h>

#include <protobuf-c/protobuf-c.h>

#include <goblin/goblin.h>

#define GB_RPC_PREFIX_BYTES 5u
#define GB_RPC_REQUEST_MAX  (4u << 20)
#define GB_RPC_RESPONSE_MAX (5u << 20) /* 4 MiB of keys and values, plus encoding overhead */

#define GB_RPC_NO_WATCH "watches have used up their share of this node's " /* and the resource */

/* The texts of temporary refusals for load, by which clients tell them from an outage. */
#define GB_RPC_OVERLOADED           "the node is overloaded"
#define GB_RPC_NO_MEMORY            "the node is out of network memory"
#define GB_RPC_NO_CONNECTION_MEMORY "the node has no network memory for another connection"
#define GB_RPC_NO_CONNECTION        "the node has too many connections"

enum gb_rpc_status {
    GB_RPC_OK = 0,
    GB_RPC_INVALID_ARGUMENT = 3,
    GB_RPC_DEADLINE_EXCEEDED = 4,
    GB_RPC_NOT_FOUND = 5,
    GB_RPC_PERMISSION_DENIED = 7,
    GB_RPC_RESOURCE_EXHAUSTED = 8,
    GB_RPC_UNIMPLEMENTED = 12,
    GB_RPC_INTERNAL = 13,
    GB_RPC_UNAVAILABLE = 14,
    GB_RPC_DATA_LOSS = 15,
    GB_RPC_UNAUTHENTICATED = 16,
};

/* A bump allocator with a size limit, whose memory is freed all at once. It starts with the
 * embedded buffer `first`, so the struct must not be moved after gb_rpc_arena_init. */
struct gb_rpc_arena {
    struct gb_rpc_block *blocks;
    unsigned char *next;
    size_t free_bytes;  /* available at `next` */
    size_t limit_bytes; /* bytes that further blocks may still take */
    bool exhausted;     /* an allocation has failed */
    alignas(8) unsigned char first[4096];
};

/* Initializes an arena whose limit suffices to decode and translate any valid message of
 * `message_bytes`. */
void gb_rpc_arena_init(struct gb_rpc_arena *arena, size_t message_bytes);
void gb_rpc_arena_fini(struct gb_rpc_arena *arena);
/* Allocates uninitialized memory for `count` items, aligned to 8 bytes. Returns NULL and sets
 * `exhausted` on failure. */
void *gb_rpc_alloc(struct gb_rpc_arena *arena, size_t count, size_t item_bytes);

/* Decodes a message of that type into the arena. Returns NULL if the message is malformed or the
 * arena is exhausted. */
void *gb_rpc_decode(struct gb_rpc_arena *arena, const ProtobufCMessageDescriptor *type,
                    struct goblin_slice bytes);

/* Returns the length of the encoded message, including its prefix. */
size_t gb_rpc_encoded_bytes(const ProtobufCMessage *message);
/* Writes the prefix and the message to `out`, which must hold gb_rpc_encoded_bytes. */
void gb_rpc_encode(const ProtobufCMessage *message, unsigned char *out);
/* Returns the message length that a prefix announces. */
uint32_t gb_rpc_prefix_length(const unsigned char prefix[GB_RPC_PREFIX_BYTES]);

/* Parses the value of a grpc-timeout header. Returns milliseconds, rounded up, or -1 if it is
 * malformed. */
int64_t gb_rpc_parse_timeout_ms(struct goblin_slice text);

static inline struct goblin_slice gb_rpc_slice(ProtobufCBinaryData bytes)
{
    return (struct goblin_slice){bytes.data, bytes.len};
}

static inline ProtobufCBinaryData gb_rpc_bytes(struct goblin_slice slice)
{
    return (ProtobufCBinaryData){slice.len, (uint8_t *)(uintptr_t)slice.data};
}

static inline ProtobufCBinaryData gb_rpc_text(const char *text)
{
    return (ProtobufCBinaryData){strlen(text), (uint8_t *)(uintptr_t)text};
}

static inline bool gb_rpc_equal(ProtobufCBinaryData a, ProtobufCBinaryData b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

#endif
