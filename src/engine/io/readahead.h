/*
 * Read-ahead for the cleaner: while it moves what one chunk of a segment holds, the device brings
 * the next ones. As in the page cache, more is asked for the longer reading has gone forward, and
 * nothing after a leap, so that what is dead or lies in RAM is not read for nothing.
 *
 * It is a help and no more: what it cannot give, for whatever reason, its caller reads himself.
 *
 * Threads: the cleaner. Blocks: on the device.
 */
#ifndef GB_ENGINE_READAHEAD_H
#define GB_ENGINE_READAHEAD_H

#include "engine/io/io_many.h"

#define GB_READAHEAD_CHUNK  (UINT64_C(128) << 10) /* requests wait longer behind larger reads */
#define GB_READAHEAD_CHUNKS GB_IO_MANY_MAX

struct gb_tally;

struct gb_readahead {
    /* Set by the owner, and left as they are between begin and end. */
    struct gb_queue **queue; /* as in gb_io_many */
    struct gb_tally *tally;  /* where reads are counted */
    unsigned char *memory;   /* aligned, for `count` chunks */
    unsigned count;          /* 1 to GB_READAHEAD_CHUNKS */

    bool gentle; /* the owner's, at any time: nothing is read before it is asked for */

    struct gb_file *file;
    uint64_t end;   /* of what may be read */
    uint64_t last;  /* number of the chunk that was asked for last */
    unsigned depth; /* chunks behind that one which are read too */
    struct gb_readahead_chunk {
        uint64_t number; /* in the file; modulo `count` it is its place here */
        int32_t len;     /* that it has, or a fault */
        bool in_flight;
    } chunks[GB_READAHEAD_CHUNKS];
};

/* For the bytes [0, end) of a file that does not change meanwhile; `end` is aligned. */
void gb_readahead_begin(struct gb_readahead *ahead, struct gb_file *file, uint64_t end);

/* False: they are not to be had here, and `to` holds anything. */
bool gb_readahead_copy(struct gb_readahead *ahead, uint64_t offset, uint32_t len, void *to);

/* Waits for what is in flight: queue and memory are the owner's again. */
void gb_readahead_end(struct gb_readahead *ahead);

#endif
