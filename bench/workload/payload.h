/*
 * Generates values that are incompressible, differ for every object, can be verified at any offset,
 * and cost almost nothing to produce.
 *
 * Problem: a benchmark needs far more value bytes than it can keep or copy cheaply, yet it must
 * notice when an engine returns bytes of another object or offset.
 *
 * Method: a pool of random bytes is made once and shared read-only. The value of an object is the
 * part of the pool that starts at a 64 KiB boundary chosen by a hash of the object's number, and
 * wraps at the pool's end. A stamp replaces the first 32 bytes of every 64 KiB (a stride) of the
 * value:
 *
 *     0        8        16       24       32
 *     | object | size   | offset | check  |      little-endian; cut short if the value ends
 *
 * Each thread has a window: a copy-on-write mapping that holds the pool twice in a row, so that a
 * value that wraps is still contiguous. Preparing a value writes only its stamps into the window.
 *
 * Invariants: a window differs from the pool only in the stamps of the last prepared value; the
 * next call removes them. All stamps are at multiples of 64 KiB, so at most one page in sixteen is
 * ever copied. Pool pages are shared memory: they count as RssShmem, not RssAnon.
 */
#ifndef GB_BENCH_PAYLOAD_H
#define GB_BENCH_PAYLOAD_H

#include <stddef.h>
#include <stdint.h>

#define GB_PAYLOAD_POOL_BYTES   (UINT64_C(64) << 20) /* the default pool size */
#define GB_PAYLOAD_WHOLE_BYTES  (UINT64_C(1) << 30)  /* the largest value made in one piece */
#define GB_PAYLOAD_STRIDE_BYTES (UINT64_C(64) << 10)
#define GB_PAYLOAD_STAMP_BYTES  UINT64_C(32)

struct gb_payload {
    const uint8_t *pool; /* read-only */
    uint64_t pool_bytes;
    uint64_t seed;
    int fd; /* the pool's memfd */
};

/* Returns a pool size from which values of up to `max_bytes` can be made in one piece, for engines
 * that can only put whole values. Returns the default size if `max_bytes` exceeds
 * GB_PAYLOAD_WHOLE_BYTES. */
uint64_t gb_payload_pool_bytes(uint64_t max_bytes);

/*
 * Creates the pool and fills it with random bytes. `pool_bytes` is a nonzero multiple of 64 KiB.
 * The descriptor is close-on-exec; a forked child can still use the payload.
 *
 * Errors: -EINVAL, -ENOMEM, or the errno of memfd_create or mmap.
 */
[[nodiscard]] int gb_payload_init(struct gb_payload *payload, uint64_t seed, uint64_t pool_bytes);
void gb_payload_fini(struct gb_payload *payload);

/* One thread's view of the pool. Threads: one at a time. Windows share no writable memory. */
struct gb_payload_window {
    const struct gb_payload *payload;
    uint8_t *mapping;        /* 2 x pool_bytes */
    uint64_t stamped_offset; /* where the last prepared range starts in `mapping` */
    uint64_t stamped_bytes;  /* its length; 0 if the window holds no stamps */
};

/* Maps a window onto `payload`, which must outlive it. Errors: the errno of mmap. */
[[nodiscard]] int gb_payload_window_open(struct gb_payload_window *window,
                                         const struct gb_payload *payload);
void gb_payload_window_close(struct gb_payload_window *window);

/* Returns bytes [offset, offset + len) of the value of `object`, which has `size` bytes, as one
 * contiguous range. The range is valid until the next call on this window. `len` is at most
 * pool_bytes, so the caller requests larger values piece by piece. If `offset` is a multiple of 64
 * KiB, the result is page-aligned: it is a multiple of 64 KiB into the window's mapping. */
const void *gb_payload_window_prepare(struct gb_payload_window *window, uint64_t object,
                                      uint64_t size, uint64_t offset, uint64_t len);

/* Returns true if `data` equals bytes [offset, offset + len) of the value of `object`. Returns
 * false if the range extends beyond `size`. Threads: any. */
bool gb_payload_verify(const struct gb_payload *payload, uint64_t object, uint64_t size,
                       uint64_t offset, const void *data, uint64_t len);

/* Returns the object number in the stamp of a value, given the value's first
 * GB_PAYLOAD_STAMP_BYTES. It does not check the stamp; gb_payload_verify does. */
uint64_t gb_payload_stamped_object(const void *first);

#endif
