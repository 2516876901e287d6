/*
 * The bytes of checkpoints, and of the note that says which batches are settled. A part of
 * format.h, which includes it.
 */
#ifndef GB_ENGINE_FORMAT_CHECKPOINT_H
#define GB_ENGINE_FORMAT_CHECKPOINT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* ---- settled batches: the file BATCHES in each drive's directory, the same block twice ------- */

#define GB_BATCHES_NAME "BATCHES"

struct gb_settled {
    unsigned char store_id[16];
    uint64_t settled; /* batches up to this one count, unless there is a VOID */
};

void gb_settled_encode(const struct gb_settled *settled, unsigned char *block);
int gb_settled_decode(struct gb_settled *settled, const unsigned char *block);

/* ---- checkpoints --------------------------------------------------------------------------- */

/* A checkpoint file is a head block, then chunks, then nothing. The segments it covers come first,
 * then the objects. It counts only if the last chunk is the end chunk and every sum holds. */
struct gb_checkpoint_head {
    unsigned char store_id[16];
    uint64_t sequence; /* every record up to it is covered by entries or lies in a segment that
                             the checkpoint does not name */
    uint64_t salt;     /* seeds the chunks' sums */
    uint64_t epoch;
    uint64_t settled; /* batches up to this one count, unless there is a VOID */
    bool clean;       /* written by close: nothing came after it */
    bool heads;       /* a file of resident bytes goes with it */
};

void gb_checkpoint_head_encode(const struct gb_checkpoint_head *head, unsigned char *block);
int gb_checkpoint_head_decode(struct gb_checkpoint_head *head, const unsigned char *block);

enum gb_chunk_kind { GB_CHUNK_SEGMENTS = 1, GB_CHUNK_OBJECTS = 2, GB_CHUNK_END = 3 };

#define GB_CHUNK_HEADER 32u

struct gb_chunk_header {
    enum gb_chunk_kind kind;
    uint32_t len;    /* bytes that follow this header; at most GB_CHUNK_MAX */
    uint64_t count;  /* elements in it; END: chunks before it */
    uint64_t number; /* 0, 1, 2 ... */
    uint64_t sum;    /* of the bytes that follow */
};

#define GB_CHUNK_MAX 1048576u

/* The sum also covers kind, len, count and number. */
void gb_chunk_encode(struct gb_chunk_header *header, const unsigned char *body, uint64_t salt,
                     unsigned char *out);
/* Decodes the 32 bytes alone. */
int gb_chunk_decode(struct gb_chunk_header *header, const unsigned char *in);
/* Whether `body` (header->len bytes) is what was written. */
bool gb_chunk_verify(const struct gb_chunk_header *header, const unsigned char *body,
                     uint64_t salt);

#define GB_SEGMENT_STATE_SIZE 32u

/* What a checkpoint says of a sealed segment. */
struct gb_segment_state {
    uint32_t slot;
    uint64_t generation;
    uint64_t live_bytes;
    uint64_t used_bytes;
};

void gb_segment_state_encode(const struct gb_segment_state *state, unsigned char *out);
int gb_segment_state_decode(struct gb_segment_state *state, const unsigned char *in);

#endif
