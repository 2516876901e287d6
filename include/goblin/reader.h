/*
 * Reading objects as ordered chunks, the head first.
 *
 * A reader owns an I/O ring and aligned chunk buffers, which count against the store's memory
 * budget. The chunks of a request arrive in order. goblin_submit delivers the resident head
 * directly from the store's RAM, before it submits any I/O. goblin_poll delivers the tail as the
 * device returns it. Every byte from the device is verified against its checksum before a callback
 * sees it.
 *
 * In store mode a failed read is never a miss, and removes nothing. A value that fails its checksum
 * gives GOBLIN_ECORRUPT, and its key stays until a put, a delete or a repair. A read that the
 * device fails is retried briefly, and then gives that negative errno. A cache reports a miss for
 * either, unless chunks were already delivered, and drops only a damaged object.
 *
 * Callbacks run on the reader's thread without any lock. They may call into the store. On the same
 * reader they may call only goblin_submit, goblin_cancel, goblin_release, goblin_read_until and
 * goblin_pin.
 *
 * Threads: one thread at a time for each reader.
 */
#ifndef GOBLIN_READER_H
#define GOBLIN_READER_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

struct goblin_reader;

struct goblin_reader_options {
    unsigned buffers;  /* chunk buffers; more let more requests progress. 0: the store's `depth` */
    unsigned requests; /* the most in flight; beyond that goblin_submit returns -EAGAIN. 0: 64 */
    unsigned threads;  /* on the synchronous I/O path, the reader's own threads that wait for the
                          device, at most 16. 0: goblin_submit and goblin_poll wait themselves */
};

/* Creates a reader of `store`. `options` may be NULL, for all zero.
 * Returns: GOBLIN_OK.
 * Owns:    the caller owns *out until goblin_reader_destroy, which must precede goblin_close.
 * Errors:  -ENOMEM, also if all readers together would take more than half of `memory_bytes`. A
 *          reader takes a little more than `chunk_bytes` for each buffer, and 9 KiB for each
 *          request: about 1.75 MiB with the defaults. If that does not fit, it gets 1 buffer and
 *          8 requests for the options that are 0. Such readers may go on to five eighths. */
GOBLIN_NODISCARD int goblin_reader_create(struct goblin_reader **out, struct goblin *store,
                                          const struct goblin_reader_options *options);

/* Cancels the requests in flight, waits for the device, and frees the reader. It may be NULL. */
void goblin_reader_destroy(struct goblin_reader *reader);

/* A piece of a value. The bytes are valid until the callback returns, unless it holds them. */
struct goblin_chunk {
    const void *data;
    size_t len;
    uint64_t offset;                /* of data[0] in the value */
    const struct goblin_info *info; /* of the object; valid until the callback returns */
    struct goblin_slice meta;       /* in a request's first chunk, with GOBLIN_GET_META */
    bool resident;                  /* it came from RAM */
    bool last;                      /* no chunk of this request follows */
    uint64_t hold;                  /* the handle for goblin_release */
};

/* What a goblin_chunk_fn returns. */
enum goblin_chunk_answer {
    GOBLIN_CHUNK_DONE = 0,  /* the bytes are no longer needed */
    GOBLIN_CHUNK_HOLD = 1,  /* the bytes stay valid until goblin_release(chunk->hold). A held tail
                               chunk keeps one buffer from being used for read-ahead */
    GOBLIN_CHUNK_STOP = -1, /* cancel the request; on_done gets GOBLIN_ECANCELED */
};

/* Receives one chunk. An object of size 0, or an empty range, gives one chunk of length 0. */
typedef int (*goblin_chunk_fn)(void *arg, const struct goblin_chunk *chunk);

/* Called once, when the request ends. `result` is GOBLIN_OK, GOBLIN_MISS, GOBLIN_ECANCELED,
 * GOBLIN_ECORRUPT or a negative errno. `info` is valid only with GOBLIN_OK, until the callback
 * returns. The struct goblin_request may be reused from this call on. */
typedef void (*goblin_done_fn)(void *arg, int result, const struct goblin_info *info);

enum goblin_get_flags {
    GOBLIN_GET_META = 1u << 0,     /* deliver the user metadata with the first chunk */
    GOBLIN_GET_RESIDENT = 1u << 1, /* deliver only what is in RAM; never read the device. A range
                                      that is cut short has no `last` chunk, and one without any
                                      byte in RAM is a miss */
    GOBLIN_GET_QUIET = 1u << 2,    /* count neither as an access of the object nor as a get; for
                                      scans and backups */
    GOBLIN_GET_LATER = 1u << 3,    /* start the device reads at the next goblin_poll, so that the
                                      caller can send the head first, or start the reads of many
                                      requests with one system call. The eventfd does not announce
                                      that poll */
    GOBLIN_GET_PIN = 1u << 4,      /* allow goblin_pin however small the result is */
    GOBLIN_GET_ADAPTIVE = 1u << 5, /* exceed `ahead`, up to GOBLIN_AHEAD_MAX, while the consumer
                                       keeps up and half of the reader's buffers are free */
    GOBLIN_GET_CONTINUES =
        1u << 6, /* the request continues a transfer that runs at full speed. While
                                       buffers are spare, it begins with full chunks and full
                                       read-ahead. It brings only a popular object into RAM */
    /* Count as an access of the object, but not as a get, hit or miss; for further reads
     * that serve one request of a client. */
    GOBLIN_GET_AUXILIARY = 1u << 7,
    /* Read the device only as far as goblin_read_until allows. */
    GOBLIN_GET_LIMITED = 1u << 8,
};

#define GOBLIN_AHEAD_MAX 12u

struct goblin_request {
    struct goblin_slice key; /* borrowed until goblin_submit returns */
    uint64_t offset;         /* of the range; at or past the end it gives an empty chunk */
    uint64_t length;         /* of the range, cut off at the end of the value; 0: to the end */
    unsigned flags;
    unsigned ahead; /* the most tail chunks that are being read or held at once, so that one slow
                       consumer leaves buffers for others; 0: as `depth` and the buffers allow */
    goblin_chunk_fn on_chunk;
    goblin_done_fn on_done; /* may be NULL for goblin_get */
    void *arg;
    void *internal; /* used by the library until on_done */
};

/* Starts a request. It delivers the head chunk before it returns. If nothing remains to be read,
 * as for a miss, it calls on_done too.
 * Returns: GOBLIN_OK: on_done has been called, or will be.
 * Owns:    the library owns *request until on_done.
 * Errors:  -EAGAIN if too many requests are in flight; GOBLIN_EKEY; -EINVAL. After an error the
 *          request has not started, and no callback is called. */
GOBLIN_NODISCARD int goblin_submit(struct goblin_reader *reader, struct goblin_request *request);

/* Delivers the chunks and results that are ready, waiting up to `timeout_ms` for one. With 0 it
 * returns at once, and with a negative value it waits for at least one event. It waits only for the
 * device, so not while every request waits for a held chunk's buffer.
 * Returns: the number of requests still in flight.
 * Errors:  an error of the I/O ring itself. Errors of requests go to their on_done. */
GOBLIN_NODISCARD int goblin_poll(struct goblin_reader *reader, int timeout_ms);

/* For event loops: an eventfd that is readable when a device read has ended. goblin_poll drains it.
 * Also poll after goblin_release, and after a request with GOBLIN_GET_LATER.
 * Returns: the descriptor.
 * Owns:    the reader owns it; do not close it.
 * Errors:  -ENOSYS on the synchronous I/O path without `threads`. There a request's device reads
 *          are already done, and goblin_poll delivers them without waiting. */
GOBLIN_NODISCARD int goblin_reader_eventfd(struct goblin_reader *reader);

/* Cancels a request. Unless it was already complete, on_done gets GOBLIN_ECANCELED, possibly during
 * this call. Cancelling a request that has ended does nothing. */
void goblin_cancel(struct goblin_reader *reader, struct goblin_request *request);

/* Raises the limit of a request with GOBLIN_GET_LIMITED to `offset` in the value. Before the end of
 * its range, that is rounded down by less than 16 KiB. A consumer can thus read only what it has
 * space for. Call it from on_chunk, or after goblin_submit and before a poll. It does nothing to
 * any other request, or to one that has ended.
 *
 * The limit starts after the first chunk; with GOBLIN_GET_CONTINUES, only if that is resident. A
 * request that reaches its limit ends with GOBLIN_OK, but without a `last` chunk. If it is bringing
 * the object into RAM, that goes on in further polls. With GOBLIN_GET_CONTINUES, a failed read is
 * an error in a cache too. */
void goblin_read_until(struct goblin_reader *reader, struct goblin_request *request,
                       uint64_t offset);

/* Releases a held chunk, once. Requests that wait for its buffer continue at the next poll. */
void goblin_release(struct goblin_reader *reader, uint64_t hold);

/* A pin lets several requests read the same value, even if its key is overwritten, deleted or
 * evicted in between, or expires.
 *
 * A pin holds no RAM blocks and no buffers. It keeps the value's disk space from being reused,
 * within a limit: if space is needed and pins hold more than a quarter of the store, or all that
 * could still be freed, they lose their oldest space. Nor do they keep a segment in which a write
 * has failed. A value that is in RAM only is copied; all
 * such copies together may take a sixteenth of the memory. */
struct goblin_pin;

/* Pins the value that `request` is delivering. Call it from that request's on_chunk.
 * Returns: GOBLIN_OK.
 * Owns:    the caller owns *out until goblin_unpin, which must precede goblin_reader_destroy.
 * Errors:  -ENOMEM;
 *          -EINVAL outside that callback, or for a result of up to 2 KiB from RAM without
 *          GOBLIN_GET_PIN. */
GOBLIN_NODISCARD int goblin_pin(struct goblin_reader *reader, const struct goblin_request *request,
                                struct goblin_pin **out);

/* Frees a pin, which may be NULL, unless it has other owners (goblin_pin_share). Requests that have
 * already started through it continue. */
void goblin_unpin(struct goblin_reader *reader, struct goblin_pin *pin);

/* Like goblin_submit, for a range of the pinned value. The result is a miss only if the pin has
 * lost that range and the key no longer has the value.
 * Errors:  those of goblin_submit; -EINVAL if the request's key is not the pinned one. */
GOBLIN_NODISCARD int goblin_submit_pinned(struct goblin_reader *reader,
                                          struct goblin_request *request,
                                          const struct goblin_pin *pin);

/* Submits a request and polls until it ends. The reader's other requests progress meanwhile.
 * Returns: the result that on_done gets, or an error of goblin_submit or goblin_poll.
 * Blocks:  on the device.
 * Errors:  -EAGAIN also if the caller holds so many chunks that the request cannot continue; it
 *          then ends with GOBLIN_ECANCELED. */
GOBLIN_NODISCARD int goblin_get(struct goblin_reader *reader, struct goblin_request *request);

/* Runs `count` gets in one call. results[i] is what goblin_get would return for requests[i], and
 * on_done is called too unless it is NULL. A key that appears several times is read as often.
 *
 * It prefetches memory for many keys at once, like goblin_hint, and reads tails in parallel, up to
 * the reader's limits on buffers and requests; the rest start as those finish. The chunks of one
 * request arrive in order, but those of different requests may interleave.
 * Returns: GOBLIN_OK when every request has its result.
 * Threads: the reader's, but not from one of its callbacks.
 * Blocks:  on the device.
 * Errors:  GOBLIN_EKEY or -EINVAL for the arguments; no request is started.
 *          -EAGAIN if the caller holds so many chunks that no request can continue, or an error of
 *          the I/O ring; requests without a result then end with GOBLIN_ECANCELED. */
GOBLIN_NODISCARD int goblin_get_many(struct goblin_reader *reader, struct goblin_request *requests,
                                     size_t count, int *results);

/* Reads the whole value of `key` into `buffer`, its description into `info`, and its metadata into
 * `meta`. The last two may be NULL. Where alignment allows, the device writes the tail directly to
 * its place in the buffer.
 * Returns: GOBLIN_OK, or GOBLIN_MISS with buffer->len 0.
 * Blocks:  on the device.
 * Errors:  those of goblin_get, in store mode also GOBLIN_ECORRUPT; -ENOMEM. */
GOBLIN_NODISCARD int goblin_load(struct goblin_reader *reader, struct goblin_slice key,
                                 struct goblin_buffer *buffer, struct goblin_info *info,
                                 struct goblin_buffer *meta);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_reader_create_sized(struct goblin_reader **out, struct goblin *store,
                                                const struct goblin_reader_options *options,
                                                size_t options_size);
GOBLIN_NODISCARD int goblin_submit_sized(struct goblin_reader *reader,
                                         struct goblin_request *request, size_t request_size);
GOBLIN_NODISCARD int goblin_submit_pinned_sized(struct goblin_reader *reader,
                                                struct goblin_request *request,
                                                const struct goblin_pin *pin, size_t request_size);
GOBLIN_NODISCARD int goblin_get_sized(struct goblin_reader *reader, struct goblin_request *request,
                                      size_t request_size);
GOBLIN_NODISCARD int goblin_get_many_sized(struct goblin_reader *reader,
                                           struct goblin_request *requests, size_t count,
                                           int *results, size_t request_size);
GOBLIN_NODISCARD int goblin_load_sized(struct goblin_reader *reader, struct goblin_slice key,
                                       struct goblin_buffer *buffer, struct goblin_info *info,
                                       struct goblin_buffer *meta, size_t info_size);

#ifdef __cplusplus
}
#endif

#endif
