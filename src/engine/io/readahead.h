/*
 * Read-ahead for the cleaner: while it moves the records in one chunk of a segment, the device
 * reads the next chunks. readahead.c describes the algorithm.
 *
 * Read-ahead is only an optimization. If it cannot supply some bytes, for any reason, the caller
 * reads them itself.
 *
 * Threads: the cleaner. Blocks: on the device.
 */
#ifndef GB_ENGINE_READAHEAD_H
#define GB_ENGINE_READAHEAD_H

#include "engine/io/io_many.h"

/* Larger reads would delay client requests more. */
#define GB_READAHEAD_CHUNK  (UINT64_C(128) << 10)
#define GB_READAHEAD_CHUNKS GB_IO_MANY_MAX

struct gb_counters;

struct gb_readahead {
    /* The owner sets these four, and does not change them between begin and end. */
    struct gb_queue **queue;      /* as in gb_io_many */
    struct gb_counters *counters; /* the counters to which device reads are added */
    unsigned char *memory;        /* aligned buffer for `count` chunks */
    unsigned count;               /* 1 to GB_READAHEAD_CHUNKS */

    /* Read only the chunk that is needed, none ahead; the owner may change it at any time. */
    bool gentle;

    struct gb_file *file;
    uint64_t end;   /* offset at which reading must stop */
    uint64_t last;  /* number of the chunk that was requested last */
    unsigned depth; /* how many chunks after `last` are read ahead */
    struct gb_readahead_chunk {
        uint64_t number; /* offset in the file, in chunks; its index here is number % count */
        int32_t len;     /* bytes read, or a negative errno */
        bool in_flight;
    } chunks[GB_READAHEAD_CHUNKS];
};

/* Starts read-ahead for the bytes [0, end) of a file, which must not change until gb_readahead_end.
 * `end` must be aligned for direct I/O. */
void gb_readahead_begin(struct gb_readahead *ahead, struct gb_file *file, uint64_t end);

/* Copies `len` bytes at `offset` to `to`, waiting for their chunks if necessary. Returns false if
 * they are unavailable; the contents of `to` are then undefined. */
bool gb_readahead_copy(struct gb_readahead *ahead, uint64_t offset, uint32_t len, void *to);

/* Waits for the reads in flight. Afterwards the owner may use the queue and the memory again. */
void gb_readahead_end(struct gb_readahead *ahead);

#endif
