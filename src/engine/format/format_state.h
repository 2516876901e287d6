/* The file STATE of docs/internals/format.md: what the last opening that could write left about
 * itself. */
#ifndef GB_ENGINE_FORMAT_STATE_H
#define GB_ENGINE_FORMAT_STATE_H

#include "engine/format/format.h"

#define GB_STATE_NAME      "STATE"
#define GB_STATE_TIME_MAX  (UINT64_C(1) << 62)
#define GB_STATE_CLOCK_MAX (UINT64_C(1) << 44)

#define GB_STATE_SKEWS 32u

/* A step of the clock during an opening. It moved every expiry written until that ended. */
struct gb_state_skew {
    uint64_t last; /* sequence; UINT64_MAX: no later opening has written yet */
    int64_t skew_ms;
};

struct gb_state_skews {
    uint32_t count;
    struct gb_state_skew runs[GB_STATE_SKEWS]; /* oldest first */
};

/* The clock by which the expiries stand, once the skews are applied. */
struct gb_state_clock {
    int64_t last_ms;     /* its latest known reading; 0: unknown */
    int64_t set_back_ms; /* how far opens have found it set back, unless it was corrected since */
};

struct gb_state_block {
    unsigned char store_id[16];
    bool open;
    bool copied;
    bool restoring;
    uint64_t memory_bytes;
    uint64_t inode; /* of the superblock's file */
    uint64_t born_ns;
    uint64_t running_ms;
    struct gb_state_skews skews;
    struct gb_state_clock clock;
};

#define GB_STATE_FILES_BYTES 4048u
#define GB_STATE_FILES_MAX   (UINT64_C(8) * GB_STATE_FILES_BYTES)

/* The second block: a bit for each of the drive's slots whose file must exist. */
struct gb_state_files {
    unsigned char store_id[16];
    uint64_t epoch;
    unsigned char bits[GB_STATE_FILES_BYTES];
};

/* `block` is GB_BLOCK bytes. Decoding returns 0, or what is wrong as for any sealed block. */
void gb_state_block_encode(const struct gb_state_block *state, unsigned char *block);
int gb_state_block_decode(struct gb_state_block *state, const unsigned char *block);
void gb_state_files_encode(const struct gb_state_files *files, unsigned char *block);
int gb_state_files_decode(struct gb_state_files *files, const unsigned char *block);

#endif
