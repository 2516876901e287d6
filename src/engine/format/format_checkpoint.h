/*
 * The format of checkpoints, and of the file BATCHES, which records which batches are settled. This
 * header is a part of format.h, which includes it.
 */
#ifndef GB_ENGINE_FORMAT_CHECKPOINT_H
#define GB_ENGINE_FORMAT_CHECKPOINT_H

#include <stddef.h>
#include <stdint.h>

/* ---- the file BATCHES of each drive: the same block twice ----------------------------------- */

#define GB_BATCHES_NAME "BATCHES"

struct gb_settled {
    [[gnu::nonstring]] unsigned char store_id[16];
    uint64_t settled; /* batches up to this number are valid, unless a VOID cancels them */
};

void gb_settled_encode(const struct gb_settled *settled, unsigned char *block);
int gb_settled_decode(struct gb_settled *settled, const unsigned char *block);

/* ---- checkpoints --------------------------------------------------------------------------- */

/* The first block of a checkpoint file. Chunks follow it: first those that list the covered
 * segments, then those that list the objects, then an end chunk. A checkpoint is valid only if the
 * end chunk is last and every checksum matches. */
struct gb_checkpoint_head {
    [[gnu::nonstring]] unsigned char store_id[16];
    /* Every record up to this sequence is either covered by the checkpoint's entries or stored in a
     * segment that the checkpoint does not list. */
    uint64_t sequence;
    uint64_t salt; /* seeds the checksums of the chunks */
    uint64_t epoch;
    uint64_t settled; /* batches up to this number are valid, unless a VOID cancels them */
    bool clean;       /* written by a close; nothing was written afterwards */
    bool heads;       /* a HEADS file with the resident bytes accompanies it */
};

void gb_checkpoint_head_encode(const struct gb_checkpoint_head *head, unsigned char *block);
int gb_checkpoint_head_decode(struct gb_checkpoint_head *head, const unsigned char *block);

enum gb_chunk_kind { GB_CHUNK_SEGMENTS = 1, GB_CHUNK_OBJECTS = 2, GB_CHUNK_END = 3 };

#define GB_CHUNK_HEADER 32u

struct gb_chunk_header {
    enum gb_chunk_kind kind;
    uint32_t len;    /* bytes of the body, which follows; at most GB_CHUNK_MAX */
    uint64_t count;  /* elements in the body; for END, the number of preceding chunks */
    uint64_t number; /* position among the file's chunks, from 0 */
    uint64_t sum;    /* checksum of the body and the fields above */
};

#define GB_CHUNK_MAX 1048576u

/* Computes header->sum over `body` and the other fields, and writes the GB_CHUNK_HEADER bytes of
 * the header to `out`. The body is not copied. */
void gb_chunk_encode(struct gb_chunk_header *header, const unsigned char *body, uint64_t salt,
                     unsigned char *out);
/* Decodes a chunk header without verifying the checksum. Returns 0 or GOBLIN_ECORRUPT. */
int gb_chunk_decode(struct gb_chunk_header *header, const unsigned char *in);
/* Returns whether the header and its `body` of header->len bytes match the checksum. */
bool gb_chunk_verify(const struct gb_chunk_header *header, const unsigned char *body,
                     uint64_t salt);

#define GB_SEGMENT_STATE_SIZE 32u

/* A checkpoint's entry for one sealed segment. */
struct gb_segment_state {
    uint32_t slot;
    uint64_t generation;
    uint64_t live_bytes;
    uint64_t used_bytes;
};

void gb_segment_state_encode(const struct gb_segment_state *state, unsigned char *out);
int gb_segment_state_decode(struct gb_segment_state *state, const unsigned char *in);

#endif
