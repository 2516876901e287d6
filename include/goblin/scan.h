/*
 * Scanning keys in order: between bounds or by prefix, forward or in reverse.
 *
 * Keys are compared as unsigned bytes, and a key sorts before every longer key that starts with it.
 * By default a store keeps its keys in order from the first scan on (goblin_options.ordered). That
 * scan first reads the whole index. Afterwards, adding or removing a key costs a little more. The
 * packed index always has its keys in order.
 */
#ifndef GOBLIN_SCAN_H
#define GOBLIN_SCAN_H

#include <goblin/goblin.h>
#include <goblin/reader.h>

#ifdef __cplusplus
extern "C" {
#endif

/* A key must satisfy every field that is set. An empty slice is not set. */
struct goblin_range {
    struct goblin_slice from;   /* keys greater than or equal to this */
    struct goblin_slice to;     /* keys less than this */
    struct goblin_slice prefix; /* keys that start with this */
    struct goblin_slice after;  /* keys after this one in the direction of the scan; pass the last
                                   key seen to continue a scan */
    size_t limit;               /* the most objects to visit; 0: no limit */
    bool reverse;               /* greatest key first */
};

/* Calls `visit` for each object in `range`, in key order. `range` may be NULL, for all objects.
 * Expired objects are skipped. Writes continue during the scan: an object that exists throughout is
 * visited exactly once, and one that is added or removed meanwhile at most once. `info` describes
 * the object at the time of the visit. The callback runs without any lock and may call the store.
 * Returns: GOBLIN_OK, or the callback's nonzero result.
 * Threads: any; the callback runs on the calling one.
 * Blocks:  a store's first scan sorts its keys, at several hundred thousand to a million a second.
 *          While the order does not fit in memory, every scan reads the whole index instead, once
 *          for each page of keys, which takes up to 1/32 of the memory. Prefer long scans then.
 * Errors:  GOBLIN_EUNORDERED if the store was opened with `ordered` off;
 *          -ENOMEM if the system is out of memory;
 *          GOBLIN_EKEY if a bound is longer than GOBLIN_KEY_MAX.
 *          A scan can also fail after it has visited some objects. */
GOBLIN_NODISCARD int goblin_scan(struct goblin *store, const struct goblin_range *range,
                                 goblin_iterate_fn visit, void *arg);

/* Puts the keys in order as a first scan does, unless they are. Use it to find out whether short
 * scans are cheap.
 * Returns: GOBLIN_OK.
 * Errors:  GOBLIN_EUNORDERED as goblin_scan; -ENOMEM if `memory_bytes` is too small for the order.
 *          Later calls then fail at once, until a quarter of the objects are gone, or a large
 *          loan has been returned. */
GOBLIN_NODISCARD int goblin_sort_keys(struct goblin *store);

/* Receives one chunk (<goblin/reader.h>) of the value of `key`. The chunks of an object arrive
 * consecutively and in order, resident ones first, and the final one has `last` set. Most small
 * values arrive in one chunk. A nonzero result ends the scan.
 * Owns:    `key`, `chunk` and what they point to are valid until the callback returns. A chunk
 *          cannot be held.
 * Threads: as a reader's other callbacks. */
typedef int (*goblin_scan_fn)(void *arg, struct goblin_slice key, const struct goblin_chunk *chunk);

/* Like goblin_scan, but delivers the values too. Each value is the one that its key had at some
 * moment between the callbacks for its neighbours, or slightly earlier.
 *
 * The scan reads ahead while it delivers, further the longer it runs, and combines reads of
 * neighbours on disk. Keys that were written in order are read almost sequentially, in a few large
 * reads; others are read in parallel. The read-ahead uses the reader's buffers and requests, and
 * leaves a quarter of the requests for other use. Starting a scan is cheap, except that a reader's
 * first takes about 120 KiB of memory, which the reader keeps.
 *
 * `flags` is a combination of enum goblin_get_flags. With GOBLIN_GET_RESIDENT, an object that is
 * not wholly in RAM is skipped or cut short. A damaged or unreadable value is skipped, and counted
 * as in any read. If part of it was already delivered it is cut short: none of its chunks is
 * marked `last`. In store mode the scan then returns the error, after the other values.
 *
 * Returns: GOBLIN_OK, or the callback's nonzero result. No callback of the scan follows.
 * Threads: the reader's.
 * Blocks:  as goblin_scan, and on the device.
 * Errors:  those of goblin_scan;
 *          -ENOMEM also for the memory of a first scan, as in goblin_reader_create;
 *          GOBLIN_ECORRUPT or an error of the device, in store mode, if a value was skipped;
 *          -EBUSY if the reader is already in a scan;
 *          -EAGAIN if all its requests are in use, or the caller holds all its buffers;
 *          an error of the reader's I/O ring. */
GOBLIN_NODISCARD int goblin_scan_values(struct goblin_reader *reader,
                                        const struct goblin_range *range, unsigned flags,
                                        goblin_scan_fn visit, void *arg);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_scan_sized(struct goblin *store, const struct goblin_range *range,
                                       goblin_iterate_fn visit, void *arg, size_t range_size);
GOBLIN_NODISCARD int goblin_scan_values_sized(struct goblin_reader *reader,
                                              const struct goblin_range *range, unsigned flags,
                                              goblin_scan_fn visit, void *arg, size_t range_size);

#ifdef __cplusplus
}
#endif

#endif
