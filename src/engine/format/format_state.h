/*
 * The format of the file STATE (docs/internals/format.md). Its first block holds the run state that
 * the last writable run left for the next. Its second block lists the segment files that must
 * exist, and its third names the system's boot.
 */
#ifndef GB_ENGINE_FORMAT_STATE_H
#define GB_ENGINE_FORMAT_STATE_H

#include "engine/format/format.h"

#define GB_STATE_NAME      "STATE"
#define GB_STATE_TIME_MAX  (UINT64_C(1) << 62)
#define GB_STATE_CLOCK_MAX (UINT64_C(1) << 44)

#define GB_STATE_SKEWS 32u

/* A step of the wall clock during one run. It shifts every expiry that was written up to the end of
 * that run. */
struct gb_state_skew {
    uint64_t last_sequence; /* of that run; UINT64_MAX: no later run has written yet */
    int64_t skew_ms;
};

struct gb_state_skews {
    uint32_t count;
    struct gb_state_skew runs[GB_STATE_SKEWS]; /* oldest first */
};

/* The clock to which stored expiries refer, once the skews are applied. */
struct gb_state_clock {
    int64_t last_ms;     /* its latest known reading; 0: unknown */
    int64_t set_back_ms; /* how far opens found it set back, unless it was corrected since */
};

/* The first block: the run state. */
struct gb_state_block {
    [[gnu::nonstring]] unsigned char store_id[16];
    bool open;             /* a process may be writing to the store */
    bool copied;           /* the directory was copied while the store was open */
    bool restoring;        /* a restore has begun and not finished */
    bool packed;           /* the store last had the packed index */
    uint64_t memory_bytes; /* the store's last memory limit; 0: unknown */
    /* Inode number and birth time (0: unknown) of the superblock's file. They reveal a copy. */
    uint64_t inode;
    uint64_t birth_ns;
    uint64_t running_ms; /* when a cache was last known to run; 0: unknown */
    struct gb_state_skews skews;
    struct gb_state_clock clock;
};

#define GB_STATE_FILES_BYTES 4048u
#define GB_STATE_FILES_MAX   (UINT64_C(8) * GB_STATE_FILES_BYTES)

/* The second block: a bit for each of the drive's slots whose file must exist. */
struct gb_state_files {
    [[gnu::nonstring]] unsigned char store_id[16];
    uint64_t epoch;
    unsigned char bits[GB_STATE_FILES_BYTES];
};

/* The third block: the boot of the system in which the store was last opened for writing. */
struct gb_state_boot {
    [[gnu::nonstring]] unsigned char store_id[16];
    uint64_t id;
    uint64_t first_sequence; /* records below it were written in an earlier boot */
};

/* Encode and decode the three blocks. `block` is GB_BLOCK bytes. The decoders return 0,
 * GOBLIN_ENOTSTORE, GOBLIN_EFORMAT or GOBLIN_ECORRUPT, like those of format.h. */
void gb_state_block_encode(const struct gb_state_block *state, unsigned char *block);
int gb_state_block_decode(struct gb_state_block *state, const unsigned char *block);
void gb_state_files_encode(const struct gb_state_files *files, unsigned char *block);
int gb_state_files_decode(struct gb_state_files *files, const unsigned char *block);
void gb_state_boot_encode(const struct gb_state_boot *boot, unsigned char *block);
int gb_state_boot_decode(struct gb_state_boot *boot, const unsigned char *block);

#endif
