/*
 * The internals of a reader. Each request in progress has a *get* (struct gb_get). A get reads the
 * object's tail in *pieces*, one device read each, and verifies them with checksums that arrive
 * with the piece or in a separately read *window*. reader.c has the public calls and the buffers;
 * get_small.c serves small resident hits; get.c runs all other requests; tail.c plans and verifies
 * their reads. get_many.c and scan_values.c start many requests, and shared_read.c merges the reads
 * of a scan.
 *
 * Positions in a request are offsets in the payload: the metadata, followed by the value.
 */
#ifndef GB_ENGINE_READER_INTERNAL_H
#define GB_ENGINE_READER_INTERNAL_H

#include <goblin/reader.h>

#include "engine/core/store.h"
#include "engine/index/arena_pins.h"
#include "engine/read/ahead.h"
#include "engine/read/shared_read.h"

#define GB_SMALL_MAX    2048u /* resident payloads up to this are copied rather than pinned */
#define GB_WINDOW_BYTES 8192u /* bytes of checksums in one window */
#define GB_DEPTH_MAX    64u
#define GB_NO_BUFFER    UINT32_MAX

/* A callback may *hold* a chunk to keep its bytes until goblin_release. The chunk's token encodes
 * the kind of memory and a value: an arena place, a buffer's number, or a get's number. */
#define GB_HOLD_KINDS 4u
enum gb_hold_kind { GB_HOLD_BLOCK, GB_HOLD_BUFFER, GB_HOLD_SMALL };

static inline uint64_t gb_hold_token(enum gb_hold_kind kind, uint64_t value)
{
    return value * GB_HOLD_KINDS + kind;
}

struct gb_get;

/* The checksums of the checksum units [first, first + count) of one extent, read from disk. */
struct gb_window {
    struct gb_get *get;
    unsigned char *data;            /* aligned read buffer; NULL until first used */
    const unsigned char *checksums; /* in `data`: the checksum of unit `first` */
    uint32_t extent;
    uint32_t refs; /* pieces that still need these checksums */
    uint64_t first;
    uint64_t count;
    uint64_t offset; /* of the read, in the segment */
    uint32_t len;
    int32_t result;
    bool used;
    bool reading;
};

enum gb_piece_state { GB_PIECE_READING, GB_PIECE_READY };

/* A range of the payload that one device read fetches. */
struct gb_piece {
    struct gb_get *get;
    struct gb_window *window;           /* NULL: the checksums are in `data`, or not needed */
    struct gb_shared_read *shared_read; /* supplies the bytes; NULL: the piece has its own read */
    struct gb_segment *segment;
    uint64_t from; /* the piece covers payload positions [from, to) */
    uint64_t to;
    uint64_t at;           /* offset of `from` in the segment */
    uint64_t queued_ns;    /* start time, if the read is timed for the cover; else 0 */
    uint32_t skew;         /* offset of `from` in `data`, due to alignment */
    uint32_t checksums_at; /* offset of its checksums in `data`, if window is NULL */
    uint32_t len;          /* length of the aligned read */
    uint32_t buffer;       /* chunk buffer; GB_NO_BUFFER: in a shared read or `load` */
    unsigned char *data;   /* destination of the read */
    int32_t result;
    uint8_t state;
    uint8_t retries;
    bool trusted; /* copied from write blocks; needs no further check */
};

/* Where a get's item comes from. */
enum gb_item_source {
    GB_SOURCE_ARENA, /* it is pinned there */
    GB_SOURCE_STUB,  /* it is a clone of an unpacked item (catalog.h) */
    GB_SOURCE_COPY,  /* it is a clone of an item that could not be pinned, or of a pin's item */
};

struct gb_get {
    struct gb_get *next;  /* in the reader's active list or free list */
    struct gb_get **link; /* the active list's pointer to this get, or NULL */
    uint32_t pass;        /* the last reader->pass that visited this get */
    bool free;            /* on the reader's free list */
    bool dormant;         /* polls skip it until one of its own reads completes */
    struct goblin_reader *reader;
    struct goblin_request *request; /* NULL: ended, but reads may still be in flight */
    int *result;                    /* a blocking call's result; NULL if submitted */
    struct goblin_buffer *load;     /* goblin_load's buffer, for tail reads; else NULL */
    unsigned char *abandoned;       /* memory of a failed load, freed when its reads are done */
    struct goblin_info info;
    struct goblin_slice key; /* points into `item` */

    const struct gb_item *item; /* the pinned item in the arena, or `clone` */
    uint64_t pinned;            /* arena place of the pinned item; 0: not pinned */
    struct gb_item *clone;      /* heap copy of the item, if it is not pinned */
    enum gb_item_source source;
    uint64_t place; /* on disk; read consistently with `sequence` */
    uint64_t sequence;
    uint64_t generation; /* of the segment at `place` */
    uint64_t size;       /* payload bytes */
    uint32_t resident;
    uint32_t meta_len;
    uint32_t extent_count; /* 1 for GB_FORM_DIRECT */
    uint32_t first_extent; /* segments are held from this extent on */
    bool holds_segments;

    uint64_t start; /* the requested payload range is [start, end) */
    uint64_t end;
    uint64_t limit;      /* at most `end`; see limit.h */
    uint64_t deliver_at; /* next payload position to deliver */
    uint64_t plan_at;    /* next payload position to read */
    bool delivered;      /* a chunk has been delivered */
    bool paused;         /* in a scan: may read, but not deliver yet */
    bool reads_ahead;    /* it had a tail to read while paused */
    bool deferred;       /* GOBLIN_GET_LATER: the next poll plans its reads */
    bool in_callback;    /* on_chunk is running */
    unsigned accesses;   /* the object's access count, including this get */

    unsigned char *meta; /* collects the metadata for GOBLIN_GET_META */
    bool want_meta;

    /* A ring of the planned pieces, in payload order. */
    struct gb_piece pieces[GB_DEPTH_MAX];
    unsigned piece_head;
    unsigned piece_count;
    unsigned in_flight;    /* its own device reads, including windows */
    unsigned held_buffers; /* whole chunk buffers that the caller holds */
    struct gb_ahead ahead;
    bool first_planned;
    bool tail_delivered; /* the first piece has been delivered */
    struct gb_window windows[2];
    struct gb_shared_read *shared_read; /* planned for its first piece; NULL: none */

    struct gb_promotion promotion;

    uint32_t number;      /* index in reader->gets */
    uint32_t small_holds; /* held chunks in `small` or `clone` */
    unsigned char small[GB_SMALL_MAX];
};

/* A read buffer. Either one read uses all of it, or several short reads use a *slice* each. */
struct gb_chunk_buffer {
    unsigned char *data;
    struct gb_get *holder; /* the get whose held_buffers counts it, or NULL */
    uint32_t slices;       /* slices in use; 0: used whole, or free */
    bool used;
};

struct goblin_reader {
    struct goblin_reader *next; /* in the store's list of readers */
    struct goblin *store;
    struct gb_queue *queue;
    struct gb_pin_slots *pin_slots; /* NULL: it takes only shared pins */
    unsigned char *memory;          /* one mapping for all chunk buffers */
    size_t memory_bytes;
    struct gb_chunk_buffer *buffers;
    unsigned buffer_count;
    unsigned buffers_free;
    uint32_t buffer_bytes;
    uint32_t slice_buffer; /* source of new slices; GB_NO_BUFFER: none */
    uint32_t slice_fill;   /* bytes allocated from that buffer */
    unsigned depth;
    struct gb_get *gets;
    unsigned get_count;
    struct gb_get *free_gets;
    struct gb_get *active; /* newest first */
    unsigned active_count;
    uint64_t budget_bytes;
    struct gb_counters counters;
    _Atomic uint64_t small_hits; /* hits in get_small.c; added up by goblin_stats */
    _Atomic uint64_t small_bytes;
    struct gb_hot_sampler hot;
    uint32_t ticks;
    uint32_t pass;
    bool starved;                         /* a get could not read for lack of a buffer */
    bool batching;                        /* goblin_get_many will submit the prepared reads */
    bool has_deferred;                    /* some get is `deferred` */
    struct gb_value_scan *value_scan;     /* NULL until the first scan of values */
    struct gb_shared_reads *shared_reads; /* part of `value_scan` */
};

/* ---- tail.c -------------------------------------------------------------------------------- */

/* Prepares as many reads as the depth and the buffers allow; the queue's next submit sends them to
 * the device. Returns 0, or an error with which the caller must end the request. */
int gb_tail_plan(struct gb_get *get);

/* Starts a fast transfer's next reads if none is in flight, before the last ones are verified. */
void gb_tail_keep_drive_busy(struct gb_get *get);

/* Keep the segments of the get's value from being reused, and release them if they are held. */
void gb_tail_hold_segments(struct gb_get *get);
void gb_tail_release_segments(struct gb_get *get);

/* Verifies a completed piece. Returns 0, GOBLIN_ECORRUPT, or the error of a failed read. */
int gb_tail_verify(const struct gb_get *get, const struct gb_piece *piece);

/* Repeats the failed reads of a piece. Returns false if it has no tries left or cannot be
 * queued. */
bool gb_tail_retry(struct gb_get *get, struct gb_piece *piece);

/* A read's tag is a pointer to its owner, with the owner's type in the two lowest bits. */
enum gb_tag { GB_TAG_PIECE, GB_TAG_WINDOW, GB_TAG_SHARED_READ, GB_TAGS = 4 };

static inline void *gb_tail_tag(void *owner, enum gb_tag tag)
{
    return (unsigned char *)owner + tag;
}

/* Records the completion of the read with this tag. */
void gb_tail_complete(void *tag, int32_t result);

/* Removes the get's oldest piece. With `keep_buffer`, the caller of the request holds its
 * buffer. */
void gb_tail_release(struct gb_get *get, struct gb_piece *piece, bool keep_buffer);

/* ---- reader.c ------------------------------------------------------------------------------ */

/* Ensures capacity for a value of `bytes`, plus the extra bytes that a direct read may write after
 * it. Does not preserve the contents. Returns 0 or -ENOMEM. */
int gb_buffer_reserve(struct goblin_buffer *buffer, uint64_t bytes);

/* Allocates a whole chunk buffer and sets *number. Returns NULL if none is free. */
unsigned char *gb_reader_alloc_buffer(struct goblin_reader *reader, uint32_t *number);
/* Allocates a slice of a chunk buffer instead, so that many short reads can be in flight. */
unsigned char *gb_reader_alloc_slice(struct goblin_reader *reader, uint32_t bytes,
                                     uint32_t *number);
/* Frees a buffer or one slice of it. A sliced buffer becomes free with its last slice. */
void gb_reader_free_buffer(struct goblin_reader *reader, unsigned number);
/* Polls once for a blocking call. Returns 0, an error of the ring, or -EAGAIN if no read was in
 * flight before or after: any unfinished requests then wait for chunks that the caller holds. */
int gb_reader_wait(struct goblin_reader *reader);

/* ---- get.c --------------------------------------------------------------------------------- */

/* Delivers the completed pieces and plans further reads. Returns true if the request has ended. */
bool gb_get_advance(struct gb_get *get);
/* Tries to promote the objects of deferred gets that have not delivered a piece yet. Called once
 * their reads are submitted, so that the work overlaps with the I/O. */
void gb_get_promote_deferred(struct goblin_reader *reader);

/* Ends the request with `result` and calls on_done, once. The get must be recycled separately. */
void gb_get_end(struct gb_get *get, int result);

/* Frees an ended get, unless a read, a running callback or a held chunk still uses it. */
void gb_get_recycle(struct gb_get *get);

void gb_get_release_hold(struct goblin_reader *reader, uint64_t hold);

/* Starts a request, for which a get must be free. `hash` is the key's hash. A blocking call passes
 * `result` to receive the result, and goblin_load passes its buffer; both may be NULL. */
void gb_get_start(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash,
                  int *result, struct goblin_buffer *load);

/* Starts a request for the value of `pin`. */
void gb_get_start_pinned(struct goblin_reader *reader, struct goblin_request *request,
                         const struct goblin_pin *pin);

/* Starts a paused request for a scan: it prepares its reads for the queue's next submit, but
 * delivers nothing before gb_get_start_delivery. `shared` is its planned shared read, or NULL. */
void gb_get_start_ahead(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash,
                        struct gb_shared_read *shared);

/* The next three functions require a request that has not ended. */

/* Returns whether all of the request's reads have been prepared. */
bool gb_get_is_planned(const struct goblin_request *request);

/* Lets a paused request deliver its chunks. */
void gb_get_start_delivery(struct goblin_request *request);

/* Returns whether the request has bytes to read, but no piece in progress and no free buffer. */
bool gb_get_is_starved(const struct goblin_request *request);

/* ---- scan_values.c ------------------------------------------------------------------------- */

/* Frees the scan state that the reader keeps between scans. */
void gb_value_scan_free(struct goblin_reader *reader);

/* ---- get_small.c --------------------------------------------------------------------------- */

#define GB_GET_NOT_SMALL INT32_MAX

/* Serves a hit on a small resident object. Every request tries this first, and is counted towards
 * the ageing of access counts. Returns the request's result, or GB_GET_NOT_SMALL if nothing was
 * delivered and the caller must use gb_get_start. */
int gb_get_small(struct goblin_reader *reader, struct goblin_request *request, uint64_t hash);

/* Serves such a hit for goblin_load: copies the value to into[0] and the metadata to into[1], which
 * may be NULL. Returns false if it is no such hit, or a buffer is too small. */
bool gb_get_small_load(struct goblin_reader *reader, struct goblin_slice key, uint64_t hash,
                       struct goblin_buffer *const into[2], struct goblin_info *info);

#endif
