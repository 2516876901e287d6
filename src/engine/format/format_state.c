/*
 * Encodes and decodes the blocks of the file STATE: the run state, the list of segment files and
 * the boot.
 */
#include "engine/format/format_state.h"

#include <goblin/error.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/format/format_seal.h"

#define MAGIC          "GOBLINST"
#define FILES_MAGIC    "GOBLINSF"
#define BOOT_MAGIC     "GOBLINSB"
#define FLAG_OPEN      1u
#define FLAG_COPIED    2u
#define FLAG_RESTORING 4u
#define FLAG_PACKED    8u
#define MEMORY_MAX     (UINT64_C(1) << 40)

/* Byte offsets of the fields of the blocks; see docs/internals/format.md. */
enum state_offset {
    STATE_FLAGS = 12,
    STATE_STORE_ID = 16,
    STATE_MEMORY = 32,
    STATE_INODE = 40,
    STATE_BIRTH = 48,
    STATE_RUNNING = 56,
    STATE_SKEW_COUNT = 64,
    STATE_SKEWS = 72,
    SKEW_SIZE = 16,
    STATE_CLOCK_LAST = 584,
    STATE_CLOCK_SET_BACK = 592,
    STATE_END = 600,
    FILES_RESERVED = 12,
    FILES_STORE_ID = 16,
    FILES_EPOCH = 32,
    FILES_BITS = 40,
    BOOT_RESERVED = 12,
    BOOT_STORE_ID = 16,
    BOOT_ID = 32,
    BOOT_SEQUENCE = 40,
    BOOT_END = 48,
};

static_assert(STATE_SKEWS + GB_STATE_SKEWS * SKEW_SIZE == STATE_CLOCK_LAST, "the skews fit");
static_assert(FILES_BITS + GB_STATE_FILES_BYTES == GB_SEAL_SUM_AT, "the bits fill the block");

static void encode_skews(const struct gb_state_skews *skews, unsigned char *block)
{
    GB_DEV_ASSERT(skews->count <= GB_STATE_SKEWS);
    gb_store_le64(block + STATE_SKEW_COUNT, skews->count);
    for (size_t i = 0; i < skews->count; i++) {
        unsigned char *at = block + STATE_SKEWS + i * SKEW_SIZE;
        gb_store_le64(at, skews->runs[i].last_sequence);
        gb_store_le64(at + 8, (uint64_t)skews->runs[i].skew_ms);
    }
}

/* Decodes the skews into `skews`, whose count must be 0. Returns false if the count or a skew is
 * out of range, or if an unused element is not zero. */
static bool decode_skews(struct gb_state_skews *skews, const unsigned char *block)
{
    GB_DEV_ASSERT(skews->count == 0);
    uint64_t count = gb_load_le64(block + STATE_SKEW_COUNT);
    bool valid = count <= GB_STATE_SKEWS;
    for (; valid && skews->count < count; skews->count++) {
        const unsigned char *at = block + STATE_SKEWS + (size_t)skews->count * SKEW_SIZE;
        int64_t skew_ms = (int64_t)gb_load_le64(at + 8);
        skews->runs[skews->count] = (struct gb_state_skew){gb_load_le64(at), skew_ms};
        valid = skew_ms >= -(int64_t)GB_STATE_TIME_MAX && skew_ms <= (int64_t)GB_STATE_TIME_MAX;
    }
    for (size_t at = STATE_SKEWS + skews->count * SKEW_SIZE; valid && at < STATE_CLOCK_LAST; at++) {
        valid = block[at] == 0;
    }
    return valid;
}

static bool decode_clock(struct gb_state_clock *clock, const unsigned char *block)
{
    uint64_t last_ms = gb_load_le64(block + STATE_CLOCK_LAST);
    uint64_t set_back_ms = gb_load_le64(block + STATE_CLOCK_SET_BACK);
    *clock = (struct gb_state_clock){(int64_t)last_ms, (int64_t)set_back_ms};
    return last_ms <= GB_STATE_CLOCK_MAX && set_back_ms <= GB_STATE_CLOCK_MAX;
}

/* Limits a time to the range that decode_clock accepts. */
static uint64_t clamp_clock(int64_t ms)
{
    return ms > 0 ? gb_min((uint64_t)ms, GB_STATE_CLOCK_MAX) : 0;
}

void gb_state_block_encode(const struct gb_state_block *state, unsigned char *block)
{
    gb_format_seal_begin(block, MAGIC, GB_FORMAT_VERSION);
    gb_store_le32(block + STATE_FLAGS,
                  (state->open ? FLAG_OPEN : 0) | (state->copied ? FLAG_COPIED : 0) |
                      (state->restoring ? FLAG_RESTORING : 0) | (state->packed ? FLAG_PACKED : 0));
    memcpy(block + STATE_STORE_ID, state->store_id, sizeof(state->store_id));
    gb_store_le64(block + STATE_MEMORY, state->memory_bytes);
    gb_store_le64(block + STATE_INODE, state->inode);
    gb_store_le64(block + STATE_BIRTH, state->birth_ns);
    gb_store_le64(block + STATE_RUNNING, state->running_ms);
    encode_skews(&state->skews, block);
    gb_store_le64(block + STATE_CLOCK_LAST, clamp_clock(state->clock.last_ms));
    gb_store_le64(block + STATE_CLOCK_SET_BACK, clamp_clock(state->clock.set_back_ms));
    gb_format_seal_end(block, 0);
}

int gb_state_block_decode(struct gb_state_block *state, const unsigned char *block)
{
    int rc = gb_format_seal_check(block, MAGIC, 0);
    if (rc != 0) {
        return rc;
    }
    uint32_t flags = gb_load_le32(block + STATE_FLAGS);
    *state = (struct gb_state_block){
        .open = (flags & FLAG_OPEN) != 0,
        .copied = (flags & FLAG_COPIED) != 0,
        .restoring = (flags & FLAG_RESTORING) != 0,
        .packed = (flags & FLAG_PACKED) != 0,
        .memory_bytes = gb_load_le64(block + STATE_MEMORY),
        .inode = gb_load_le64(block + STATE_INODE),
        .birth_ns = gb_load_le64(block + STATE_BIRTH),
        .running_ms = gb_load_le64(block + STATE_RUNNING),
    };
    memcpy(state->store_id, block + STATE_STORE_ID, sizeof(state->store_id));
    bool valid = flags <= (FLAG_OPEN | FLAG_COPIED | FLAG_RESTORING | FLAG_PACKED) &&
                 state->memory_bytes <= MEMORY_MAX &&
                 (state->memory_bytes == 0 || state->memory_bytes >= 8 * GB_MIB) &&
                 state->running_ms <= GB_STATE_TIME_MAX && decode_skews(&state->skews, block) &&
                 decode_clock(&state->clock, block) && gb_format_seal_is_zero(block, STATE_END);
    return valid ? 0 : GOBLIN_ECORRUPT;
}

void gb_state_files_encode(const struct gb_state_files *files, unsigned char *block)
{
    gb_format_seal_begin(block, FILES_MAGIC, GB_FORMAT_VERSION);
    memcpy(block + FILES_STORE_ID, files->store_id, sizeof(files->store_id));
    gb_store_le64(block + FILES_EPOCH, files->epoch);
    memcpy(block + FILES_BITS, files->bits, sizeof(files->bits));
    gb_format_seal_end(block, 0);
}

int gb_state_files_decode(struct gb_state_files *files, const unsigned char *block)
{
    int rc = gb_format_seal_check(block, FILES_MAGIC, 0);
    if (rc != 0) {
        return rc;
    }
    memcpy(files->store_id, block + FILES_STORE_ID, sizeof(files->store_id));
    files->epoch = gb_load_le64(block + FILES_EPOCH);
    memcpy(files->bits, block + FILES_BITS, sizeof(files->bits));
    return gb_load_le32(block + FILES_RESERVED) == 0 ? 0 : GOBLIN_ECORRUPT;
}

void gb_state_boot_encode(const struct gb_state_boot *boot, unsigned char *block)
{
    gb_format_seal_begin(block, BOOT_MAGIC, GB_FORMAT_VERSION);
    memcpy(block + BOOT_STORE_ID, boot->store_id, sizeof(boot->store_id));
    gb_store_le64(block + BOOT_ID, boot->id);
    gb_store_le64(block + BOOT_SEQUENCE, boot->first_sequence);
    gb_format_seal_end(block, 0);
}

int gb_state_boot_decode(struct gb_state_boot *boot, const unsigned char *block)
{
    int rc = gb_format_seal_check(block, BOOT_MAGIC, 0);
    if (rc != 0) {
        return rc;
    }
    memcpy(boot->store_id, block + BOOT_STORE_ID, sizeof(boot->store_id));
    boot->id = gb_load_le64(block + BOOT_ID);
    boot->first_sequence = gb_load_le64(block + BOOT_SEQUENCE);
    bool valid = gb_load_le32(block + BOOT_RESERVED) == 0;
    for (size_t at = BOOT_END; valid && at < GB_SEAL_SUM_AT; at++) {
        valid = block[at] == 0;
    }
    return valid ? 0 : GOBLIN_ECORRUPT;
}
