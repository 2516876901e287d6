/*
 * A *stream* stores a value piece by piece as it arrives, so that a long upload need not fit in
 * memory. A protocol begins a stream, writes to it, and then commits or aborts it. Streams belong
 * to the *backend*, the protocols' interface to either a local store or a replicated cluster.
 *
 * The local backend passes the bytes to a *writer* (goblin_writer), the store's handle for writing
 * one value in pieces. The number of writers is limited by limits.streams and by the store's write
 * buffers. A stream without a writer is not refused: it collects its bytes in the *spool*, the
 * server's temporary file (spool.h), or waits in a queue.
 *
 * A caching proxy also reads a stream back, to serve clients while the value arrives. If the store
 * refuses the value, the proxy *spills* the rest to the spool, only to be read.
 *
 * All calls on a stream are asynchronous. Except for an abort, make the next call only after `done`
 * has reported the previous one. backend.h states the rules for ownership and threads.
 */
#ifndef GB_SERVER_BACKEND_STREAM_H
#define GB_SERVER_BACKEND_STREAM_H

#include <goblin/writer.h>

#include "server/backend/spool.h"
#include "server/loop/work.h"

struct gb_stream {
    struct goblin_slice key;
    uint64_t size; /* total length, or GOBLIN_SIZE_UNKNOWN */
    struct goblin_put_options options;
    unsigned keeps; /* GOBLIN_KEEP bits: attributes in `options` that come from the old object */
    /* What happens after a commit that does not return GOBLIN_OK: the stream ends, or it stays as
     * after a failed write, so that it can still be read. Only the local backend can keep it. */
    enum { GB_STREAM_ENDS, GB_STREAM_STAYS } if_refused;
    /* Reports that a call has finished, with its result in stream->result. Never runs from within
     * that call. */
    void (*done)(struct gb_stream *stream);
    /* Reports after an abort that the backend no longer uses the stream, which may now be freed.
     * May run from within gb_backend_stream_abort. */
    void (*gone)(struct gb_stream *stream);
    void *arg;

    int result;
    uint64_t version; /* of the new object, after a successful commit */

    struct gb_loop *loop;         /* This and the following members are private to the backend. */
    struct goblin_writer *writer; /* local backend; NULL while the stream has no writer */
    struct gb_spooled spooled;    /* local backend: the bytes in the spool */
    union {
        uint64_t writer_bytes; /* local backend: the bytes in the writer, which come first */
        void *spool;           /* replicated backend: its own spool state */
    };
    uint64_t dropped_bytes; /* local backend: dropped by spills, between writer and spool */
    struct gb_job job;
    struct gb_stream *next;
    struct gb_stream *prev;
    /* The arguments of the pending write (`data`, `len`) or read (`to`, `offset`, `len`). */
    union {
        const void *data;
        void *to;
    };
    uint64_t offset;
    size_t len;
    /* Local backend: the count of released writers and spool space (gb_local.ended) when the stream
     * last asked for either. A different count shows that another try may succeed. */
    unsigned ended_before;
    uint8_t state;
    /* This member and the next two are used only by the local backend. `usage` is an enum
     * stream_usage, `resume_state` the state of the call that waits for a writer, and `begun` is
     * set once a writer has been opened. */
    uint8_t usage;
    uint8_t resume_state;
    bool begun;
    bool aborted;
};

/* Begins a stream. Result: GOBLIN_OK, or an error, which ends the stream as a commit does. */
void gb_backend_stream_begin(struct gb_loop *loop, struct gb_stream *stream);
/* Appends `data`, which is borrowed until `done` runs. Result: GOBLIN_OK or an error. After an
 * error only an abort is valid, and with GB_STREAM_STAYS also a read or a spill. */
void gb_backend_stream_write(struct gb_stream *stream, const void *data, size_t len);
/* Reads back bytes that have been written. Local backend only. Result: as for a write. */
void gb_backend_stream_read(struct gb_stream *stream, uint64_t offset, void *to, size_t len);
/* Appends `data` to the spool instead of the store, for a stream that will only be read and
 * aborted. The bytes before the offset `needed_from` may be dropped, and cannot be read afterwards.
 * Local backend only. */
void gb_backend_stream_spill(struct gb_stream *stream, const void *data, size_t len,
                             uint64_t needed_from);
/* Begins a stream that takes only spills, the first of them at `offset`. It is ready at once. */
void gb_backend_stream_begin_spill(struct gb_loop *loop, struct gb_stream *stream, uint64_t offset);
/* Returns whether the spool has ample space for spills. Once it returns false, spill only what must
 * be read from an origin server to keep that server from timing out. */
bool gb_backend_stream_may_spill_freely(const struct gb_stream *stream);
/* Stores the value and ends the stream. Result: that of goblin_writer_commit. */
void gb_backend_stream_commit(struct gb_stream *stream);
/* Discards a stream, at any time before it has ended. `done` is not called for a pending call;
 * `gone` is called instead. */
void gb_backend_stream_abort(struct gb_stream *stream);

#endif
