/* gRPC framing, and the arena for protobuf decoding: see message.h. */
#include "rpc/message.h"

#include <stdckdint.h>
#include <stdlib.h>

#include "base/bits.h"

#define BLOCK_BYTES     (64 * GB_KIB)
/* The memory limit for decoded structs: enough for 4,096 operations and as many conditions. */
#define STRUCTURE_BYTES (6 * GB_MIB)

struct gb_rpc_block {
    struct gb_rpc_block *next;
    alignas(8) unsigned char bytes[];
};

void gb_rpc_arena_init(struct gb_rpc_arena *arena, size_t message_bytes)
{
    arena->blocks = NULL;
    arena->next = arena->first;
    arena->free_bytes = sizeof(arena->first);
    arena->limit_bytes = message_bytes + STRUCTURE_BYTES;
    arena->exhausted = false;
}

void gb_rpc_arena_fini(struct gb_rpc_arena *arena)
{
    while (arena->blocks != NULL) {
        struct gb_rpc_block *block = arena->blocks;
        arena->blocks = block->next;
        free(block);
    }
}

static unsigned char *add_block(struct gb_rpc_arena *arena, size_t bytes)
{
    struct gb_rpc_block *block =
        bytes <= arena->limit_bytes ? malloc(sizeof(*block) + bytes) : NULL;
    if (block == NULL) {
        arena->exhausted = true;
        return NULL;
    }
    arena->limit_bytes -= bytes;
    block->next = arena->blocks;
    arena->blocks = block;
    return block->bytes;
}

void *gb_rpc_alloc(struct gb_rpc_arena *arena, size_t count, size_t item_bytes)
{
    size_t bytes = 0;
    if (ckd_mul(&bytes, count, item_bytes) || bytes > SIZE_MAX / 2) {
        arena->exhausted = true;
        return NULL;
    }
    bytes = gb_align_up(bytes, 8);
    if (bytes > arena->free_bytes) {
        /* A large allocation gets a block of its own, and the current block stays in use. */
        if (bytes > BLOCK_BYTES / 8) {
            return add_block(arena, bytes);
        }
        unsigned char *block = add_block(arena, BLOCK_BYTES);
        if (block == NULL) {
            return NULL;
        }
        arena->next = block;
        arena->free_bytes = BLOCK_BYTES;
    }
    void *memory = arena->next;
    arena->next += bytes;
    arena->free_bytes -= bytes;
    return memory;
}

static void *allocate(void *arena, size_t bytes)
{
    return gb_rpc_alloc(arena, 1, bytes);
}

/* The `free` callback for protobuf-c. Memory is freed only with the whole arena. */
static void free_nothing(void *arena, void *memory)
{
    (void)arena;
    (void)memory;
}

void *gb_rpc_decode(struct gb_rpc_arena *arena, const ProtobufCMessageDescriptor *type,
                    struct goblin_slice bytes)
{
    ProtobufCAllocator allocator = {
        .alloc = allocate, .free = free_nothing, .allocator_data = arena};
    return protobuf_c_message_unpack(type, &allocator, bytes.len, bytes.data);
}

size_t gb_rpc_encoded_bytes(const ProtobufCMessage *message)
{
    return GB_RPC_PREFIX_BYTES + protobuf_c_message_get_packed_size(message);
}

void gb_rpc_encode(const ProtobufCMessage *message, unsigned char *out)
{
    size_t len = protobuf_c_message_pack(message, out + GB_RPC_PREFIX_BYTES);
    out[0] = 0;
    for (unsigned i = 1; i < GB_RPC_PREFIX_BYTES; i++) {
        out[i] = (unsigned char)(len >> (32 - 8 * i));
    }
}

uint32_t gb_rpc_prefix_length(const unsigned char prefix[GB_RPC_PREFIX_BYTES])
{
    return __builtin_bswap32(gb_load_le32(prefix + 1));
}

int64_t gb_rpc_parse_timeout_ms(struct goblin_slice text)
{
    const char *at = text.data;
    int64_t number = 0;
    if (text.len < 2 || text.len > 9) {
        return -1;
    }
    for (size_t i = 0; i < text.len - 1; i++) {
        if (at[i] < '0' || at[i] > '9') {
            return -1;
        }
        number = number * 10 + (at[i] - '0');
    }
    switch (at[text.len - 1]) {
    case 'H':
        return number * 3600000;
    case 'M':
        return number * 60000;
    case 'S':
        return number * 1000;
    case 'm':
        return number;
    case 'u':
        return (number + 999) / 1000;
    case 'n':
        return (number + 999999) / 1000000;
    default:
        return -1;
    }
}
