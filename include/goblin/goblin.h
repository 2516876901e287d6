/*
 * libgoblin: an object store and cache for hosts with little RAM and a fast local SSD.
 *
 * The first bytes of every object (its head) stay in RAM, and the rest (its tail) is on the SSD. A
 * read delivers ordered chunks as they become ready. This header opens stores, puts and gets.
 *
 *   <goblin/reader.h>    reading in chunks         <goblin/stats.h>     statistics
 *   <goblin/writer.h>    streaming large values    <goblin/eviction.h>  a callback for evictions
 *   <goblin/batch.h>     atomic batches            <goblin/backup.h>    backup and restore
 *   <goblin/scan.h>      keys in order             <goblin/check.h>     checking and repairing
 *   <goblin/hit_ratio.h> why gets miss             <goblin/groups.h>    counts by key space
 *   <goblin/capacity.h>  how many objects fit
 *
 * Visibility. A value is visible to every thread when the call that stores it returns. From
 * then on it also survives a kill of the process. Its durability decides how soon it is safe from a
 * power loss.
 *
 * Processes. A store is open either once for writing or any number of times with `read_only`. Any
 * other open, also in the same process, waits a second, in case the first process was killed and is
 * still exiting, and then returns -EBUSY. After fork(), a store and its readers and writers belong
 * to the parent. In the child their calls return GOBLIN_EFORKED or do nothing, and the child does
 * not hold the lock; it may open stores of its own. The library calls liburcu-bp's fork handlers,
 * so the program must not.
 *
 * Admission. A cache can reduce the wear on its drives. With `admit`, a new value is written only
 * once it has been read. With a write budget, no new value is written while the budget is spent; it
 * refills continuously, and holds at most ten minutes' worth. Until it is written, a value is in
 * RAM only: it is served like any other, is lost at a close or a crash, and is evicted first when
 * RAM is short. This applies to puts with GOBLIN_DURABILITY_NONE of up to an eighth of a RAM block
 * (16 KiB with 8 MiB of memory, 128 KiB with 256 MiB, at most 1 MiB). A larger value is written, or
 * refused with -EDQUOT while the budget is spent; the key then keeps its old value. A key that is
 * already on disk is written again, unless the budget is spent. Durable puts and values with
 * `admitted_marks` are always written, and can overdraw the budget.
 *
 * Non-blocking writes. For event loops, a put, delete or metadata update with `nowait` returns
 * -EAGAIN, and changes nothing, if it would have to wait for:
 * - the device, a free write block, a free segment, or RAM that others must release;
 * - a thread that is waiting for one of these, or its turn during garbage collection;
 * - a step that needs the device at once: a new segment, the first write after a pause, a large
 *   value (see the option `lose_writes_on_kill`), or, on the synchronous I/O path, any full write
 *   block.
 *
 * After -EAGAIN, repeat the call without `nowait` on another thread. Retrying with `nowait` may
 * never succeed. `nowait` requires GOBLIN_DURABILITY_NONE; any other durability, given or the
 * store's default, is -EINVAL. Such a call can still wait for a frozen file system,
 * unless `defer_listing` is set.
 *
 * Unless a call says otherwise:
 *   Returns: GOBLIN_OK, or a negative error (<goblin/error.h>).
 *   Owns:    arguments are borrowed until the call returns.
 *   Threads: any number of threads at once, without registration. Readers are protected by
 *            liburcu's urcu-bp flavour, which registers a thread at its first use. No call may be
 *            cancelled (pthread_cancel) or left by longjmp or an exception: its locks stay held.
 *   Blocks:  on the device, only when the buffers are full or the durability requires it.
 *   Errors:  GOBLIN_EKEY, GOBLIN_EMETA, GOBLIN_ETOOBIG or -EINVAL for arguments; -EIO if every
 *            drive has failed; -ENOSPC in store mode, or for a value above half the store's size;
 *            -EDQUOT if a cache's write budget is spent; -EROFS if the store is read-only.
 *   Units:   bytes. An expiry is in milliseconds since 1970-01-01 UTC, and 0 means never. Any is
 *            accepted: a past one hides the object, and one after the year 2527 is clamped.
 */
#ifndef GOBLIN_GOBLIN_H
#define GOBLIN_GOBLIN_H

#include <goblin/error.h>
#include <goblin/options.h>
#include <goblin/slice.h>

#ifdef __cplusplus
extern "C" {
#endif

#define GOBLIN_KEY_MAX  4096u
#define GOBLIN_META_MAX 4096u

#ifdef __GNUC__
#define GOBLIN_NODISCARD __attribute__((warn_unused_result))
#else
#define GOBLIN_NODISCARD
#endif

struct goblin;

/* A string literal or an array as a slice, without its last byte. A pointer does not compile,
 * because its size is not the text's: use goblin_string. */
#define GOBLIN_LITERAL(text) ((struct goblin_slice){(text), GOBLIN_ARRAY_SIZE(text) - 1})

#ifdef __cplusplus
extern "C++" {
template <typename T, size_t N>
char (&GOBLIN_LITERAL_NEEDS_AN_ARRAY(const T (&)[N]))[N * sizeof(T)];
}
#define GOBLIN_ARRAY_SIZE(text) sizeof(GOBLIN_LITERAL_NEEDS_AN_ARRAY(text))
/* NOLINTNEXTLINE(readability-use-concise-preprocessor-directives): C17 has no #elifdef */
#elif defined(__GNUC__)
#define GOBLIN_ARRAY_SIZE(text)                                                                    \
    (sizeof(text) + 0 * sizeof(struct {                                                            \
                        int goblin_literal_needs_an_array_so_use_goblin_string                     \
                            : __builtin_types_compatible_p(__typeof__(text),                       \
                                                           __typeof__((text) + 0))                 \
                              ? -1                                                                 \
                              : 1;                                                                 \
                    }))
#else
#define GOBLIN_ARRAY_SIZE(text) sizeof(text)
#endif

/* A string as a slice, without its terminator. NULL gives an empty one. */
struct goblin_slice goblin_string(const char *text);

/* Opens a store, and with options->create creates it if there is none. Every error is explained in
 * `error`, which may be NULL.
 * Owns:    the caller owns *out until goblin_close. The options are copied.
 * Blocks:  while it reads the checkpoint or the segments' summaries. Heads are read back into RAM
 *          in the background.
 * Errors:  GOBLIN_ENOTSTORE if a directory is neither empty nor a store; it is left untouched.
 *          GOBLIN_EDRIVE or GOBLIN_ESEGMENT if part of the store is missing; see `degraded`.
 *          -EBUSY if the store is open elsewhere; -ENOENT if there is none and `create` is not set.
 *          GOBLIN_EFORMAT, GOBLIN_EIDENTITY, GOBLIN_EOPTION, -ENOMEM, or any errno of the file
 *          system. */
GOBLIN_NODISCARD int goblin_open(struct goblin **out, const struct goblin_options *options,
                                 struct goblin_error *error);

/* Like goblin_open for one directory, with `create` unless `size_bytes` is 0.
 * It takes no struct, which suits bindings. */
GOBLIN_NODISCARD int goblin_open_directory(struct goblin **out, const char *dir,
                                           uint64_t size_bytes, uint64_t memory_bytes,
                                           enum goblin_mode mode, struct goblin_error *error);

/* Writes everything that is buffered, writes a checkpoint, and frees the store, which may be NULL.
 * No other thread may be in a call on the store. A program that ends without this call, however
 * it ends, loses no write either, unless it has set `lose_writes_on_kill`. Its next open takes
 * longer.
 * Returns: GOBLIN_OK, or the first error. The store is freed either way, except with -EBUSY.
 * Errors:  -EBUSY if a reader or a writer remains. The store is then synced, and stays open. */
int goblin_close(struct goblin *store);

/* ---- one object ---------------------------------------------------------------------------- */

/* The bits that an object's marks may use; any other is -EINVAL. Marks belong to the caller, for
 * states that change while the value stays the same, such as stale, being renewed or pinned. */
#define GOBLIN_MARKS 0x7fu

struct goblin_info {
    uint64_t size;      /* of the value, without metadata */
    uint64_t version;   /* of this write; a later write's is greater, unless the caller sets it */
    int64_t expires_ms; /* 0: never */
    uint64_t resident;  /* bytes of the value that are in RAM now */
    uint32_t flags;     /* for the caller's use */
    uint16_t meta_len;
    uint8_t marks;    /* for the caller's use */
    uint8_t accesses; /* earlier gets and touches, up to 15. It decays, so 0 need not be never */
};

enum goblin_condition {
    GOBLIN_ALWAYS = 0,
    GOBLIN_IF_ABSENT = 1,
    GOBLIN_IF_PRESENT = 2, /* else the result is GOBLIN_MISS */
    GOBLIN_IF_VERSION = 3, /* the version is `if_version`; else GOBLIN_MISS or GOBLIN_CHANGED */
};

/* For a value that was computed from the old one, OR these into GOBLIN_IF_VERSION. goblin_amend
 * need not change the version, so attributes that were read with the value may be out of date. The
 * KEEP bits take them from the object in the step that replaces it. A batch has only the first. */
#define GOBLIN_KEEP_EXPIRY  0x100u
#define GOBLIN_KEEP_FLAGS   0x200u
#define GOBLIN_KEEP_MARKS   0x400u /* the object's marks are added to the given ones */
#define GOBLIN_IF_NOT_EMPTY 0x800u /* GOBLIN_CHANGED if the object's value has no bytes */

/* For a delete, also in a batch, OR this alone into GOBLIN_IF_VERSION. An absent key is then
 * deleted as without a condition, so that a crash cannot bring it back. No object has the version
 * 0. */
#define GOBLIN_OR_ABSENT 0x1000u

/* OR this into any condition of a put, a writer or a delete. A crash then keeps the change only if
 * it keeps all earlier ones that have this bit, so no sync is needed between them. A batch is
 * ordered as a whole if any of its changes is. The change is written whatever admission says. With
 * a durability above `none` it waits for all lanes. A cache may still evict any object. */
#define GOBLIN_IN_ORDER 0x2000u

struct goblin_put_options {
    struct goblin_slice meta; /* up to GOBLIN_META_MAX bytes, stored with the value */
    int64_t expires_ms;       /* an absolute time; 0: never. With a past one the key is a miss */
    uint64_t if_version;
    uint64_t version; /* 0: the store assigns one */
    uint32_t flags;
    uint8_t marks; /* bits of GOBLIN_MARKS */
    enum goblin_condition condition;
    enum goblin_durability durability;
    bool nowait; /* see "Non-blocking writes" above */
};

/* Stores a value that is in memory. `options` may be NULL, for all zero. Unless `version` is NULL,
 * it receives the object's version afterwards, also with GOBLIN_EXISTS or GOBLIN_CHANGED.
 * Returns: GOBLIN_OK; or GOBLIN_MISS, GOBLIN_EXISTS or GOBLIN_CHANGED if the condition fails.
 * Errors:  the usual ones. If a flush or sync fails after the value has become visible, it stays
 *          visible, and the error means only that its durability was not reached. */
GOBLIN_NODISCARD int goblin_put(struct goblin *store, struct goblin_slice key,
                                struct goblin_slice value, const struct goblin_put_options *options,
                                uint64_t *version);

/* Deletes an object. Of `options`, which may be NULL, only condition, if_version, durability and
 * nowait apply. GOBLIN_IF_ABSENT is -EINVAL.
 * Returns: GOBLIN_OK or GOBLIN_MISS; with GOBLIN_IF_VERSION also GOBLIN_CHANGED. */
GOBLIN_NODISCARD int goblin_delete(struct goblin *store, struct goblin_slice key,
                                   const struct goblin_put_options *options);

enum goblin_amend_what {
    GOBLIN_AMEND_EXPIRES = 1u << 0,
    GOBLIN_AMEND_FLAGS = 1u << 1,
    GOBLIN_AMEND_VERSION = 1u << 2,
    GOBLIN_AMEND_ACCESS = 1u << 3, /* count an access, which delays eviction as a get does */
};

struct goblin_amendment {
    unsigned what; /* enum goblin_amend_what: which of the next three fields apply */
    uint32_t flags;
    int64_t expires_ms;
    uint64_t version;                /* 0: the store assigns a new one, as for a put */
    uint8_t marks_set;               /* marks to set */
    uint8_t marks_clear;             /* marks to clear, unless they are in marks_set too */
    enum goblin_condition condition; /* any but GOBLIN_IF_ABSENT */
    uint64_t if_version;
    enum goblin_durability durability;
    bool nowait; /* see "Non-blocking writes" above */
};

/* Atomically changes an object's expiry, flags, version or marks, and keeps its value. From then on
 * GOBLIN_IF_VERSION compares with the new version. An update that changes nothing writes nothing.
 *
 * `before` may be NULL. With GOBLIN_OK and GOBLIN_CHANGED it receives the object's previous state,
 * read in the same atomic step: of several callers that set a mark, exactly one finds it clear.
 * Returns: GOBLIN_OK or GOBLIN_MISS; with GOBLIN_IF_VERSION also GOBLIN_CHANGED.
 * Errors:  the usual ones; -ENOMEM, because an object's first expiry, flags or marks take some RAM.
 *          A full store has that for a few percent of its objects, or with `shrink_reserve` for an
 *          expiry on each. */
GOBLIN_NODISCARD int goblin_amend(struct goblin *store, struct goblin_slice key,
                                  const struct goblin_amendment *amendment,
                                  struct goblin_info *before);

/* Sets an object's expiry and counts an access, like goblin_amend.
 * Returns: GOBLIN_OK or GOBLIN_MISS. */
GOBLIN_NODISCARD int goblin_touch(struct goblin *store, struct goblin_slice key, int64_t expires_ms,
                                  enum goblin_durability durability);

/* Describes an object in `info`, which may be NULL, without reading its value. This does not count
 * as an access.
 * Returns: GOBLIN_OK or GOBLIN_MISS. */
GOBLIN_NODISCARD int goblin_stat(struct goblin *store, struct goblin_slice key,
                                 struct goblin_info *info);

/* A page-aligned buffer that only grows. Zero it before its first use, reuse it for any number of
 * gets, and free it with goblin_buffer_free. */
struct goblin_buffer {
    unsigned char *data;
    size_t len;
    size_t capacity;
};
void goblin_buffer_free(struct goblin_buffer *buffer);

/* Reads the whole value of `key` into `buffer`, its description into `info`, and its metadata into
 * `meta`. The last two may be NULL. It needs no reader: the store keeps some in up to a sixteenth
 * of its memory, and further threads wait. <goblin/reader.h> has faster calls.
 * Returns: GOBLIN_OK, or GOBLIN_MISS with buffer->len 0.
 * Errors:  those of goblin_load; -ENOMEM if the store has no memory even for one reader. */
GOBLIN_NODISCARD int goblin_fetch(struct goblin *store, struct goblin_slice key,
                                  struct goblin_buffer *buffer, struct goblin_info *info,
                                  struct goblin_buffer *meta);

/* Prefetches the memory that the next puts, stats or gets of these keys will need, for all of them
 * at once. If you know several keys in advance, as in a pipeline or a multi-key request, hint 8 to
 * 32 and then process them. A hint changes and counts nothing, and skips invalid keys.
 * Blocks:  never. */
void goblin_hint(const struct goblin *store, const struct goblin_slice *keys, size_t count);

/* ---- the whole store ----------------------------------------------------------------------- */

/* Raises every operation that returned before this call to GOBLIN_DURABILITY_SYNCED, except for
 * values that are in RAM only (see "Admission").
 * Errors:  the usual ones, if any such operation cannot be made durable. Operations that were
 *          refused earlier do not count. */
GOBLIN_NODISCARD int goblin_sync(struct goblin *store);
/* The same for GOBLIN_DURABILITY_WRITTEN. */
GOBLIN_NODISCARD int goblin_flush(struct goblin *store);

/* With the option `defer_listing`, protects the `nowait` changes that returned before this call
 * from the end of the process. Until then their keys' older values can come back, so acknowledge
 * them only afterwards. With `lose_writes_on_kill` it records only their keys, and only in a cache
 * or with `never_stale`. With `nowait` it records nothing.
 * Blocks:  only while the file system is frozen, or after a failed write.
 * Errors:  -EAGAIN with `nowait`, if there are changes to record;
 *          an error of the device if a change could be neither recorded nor written. A kill may
 *          then undo any of those changes. Calls fail until the device has taken them. */
GOBLIN_NODISCARD int goblin_list_changes(struct goblin *store, bool nowait);

/* Durably deletes every object: whatever was stored before the call is gone, also after a crash. A
 * concurrent operation takes effect either before the clear or after it. The call does not visit
 * the objects. Their space and memory are available at once, although the gauges `resident_bytes`
 * and `arena_live_bytes` of a large store take a moment to fall. */
GOBLIN_NODISCARD int goblin_clear(struct goblin *store);

/* Writes the index to disk, so that the next open reads it instead of the segments' summaries. */
GOBLIN_NODISCARD int goblin_checkpoint(struct goblin *store);

/* Lends part of the store's memory budget to the caller, so that both together stay within one
 * limit. The store keeps fewer bytes of values in RAM, and lends nothing that its keys need. The
 * call frees up to 8 MiB; the rest of a larger loan is freed in the background. A loan counts in
 * memory_other_bytes.
 * Blocks:  only while it frees memory, for a few milliseconds at most; never for the disk.
 * Errors:  -ENOMEM if the store cannot spare so much; -EROFS. */
GOBLIN_NODISCARD int goblin_borrow_memory(struct goblin *store, uint64_t bytes);
/* Like goblin_borrow_memory, for a caller that limits the number of keys itself: the store keeps no
 * margin for keys that may arrive during the loan. */
GOBLIN_NODISCARD int goblin_borrow_margin(struct goblin *store, uint64_t bytes);
/* Returns some or all of the borrowed memory. */
void goblin_return_memory(struct goblin *store, uint64_t bytes);

/* Called once for each object, and may call into the store. `key` and `info` are valid until it
 * returns. A nonzero result ends the iteration. To tell that from a complete one, use a value above
 * GOBLIN_OK, which is 1. */
typedef int (*goblin_iterate_fn)(void *arg, struct goblin_slice key,
                                 const struct goblin_info *info);

/* Visits objects in no particular order. Set *cursor to 0 to begin. The call advances it, and sets
 * it to 0 after the last object. It stops after `limit` objects (0: no limit), or a few more,
 * because it works in small groups. A cursor stays valid through any changes, until the store is
 * closed. After the callback has ended an iteration, the cursor continues with the next object.
 *
 * With the packed index, the store remembers only the latest cursor of each of the last 1,024
 * iterations, as far as their keys fit in 1/32 of the memory. Any other cursor starts from the
 * beginning, which repeats objects but skips none.
 *
 * An object that exists throughout an iteration is visited at least once, however the store moves
 * it, and exactly once if no key is added or deleted meanwhile. One that is added or removed
 * meanwhile may or may not be visited.
 * Returns: GOBLIN_OK, or the callback's nonzero result. */
GOBLIN_NODISCARD int goblin_iterate(struct goblin *store, uint64_t *cursor, size_t limit,
                                    goblin_iterate_fn visit, void *arg);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_open_sized(struct goblin **out, const struct goblin_options *options,
                                       struct goblin_error *error, size_t options_size);
GOBLIN_NODISCARD int goblin_put_sized(struct goblin *store, struct goblin_slice key,
                                      struct goblin_slice value,
                                      const struct goblin_put_options *options, uint64_t *version,
                                      size_t options_size);
GOBLIN_NODISCARD int goblin_delete_sized(struct goblin *store, struct goblin_slice key,
                                         const struct goblin_put_options *options,
                                         size_t options_size);
GOBLIN_NODISCARD int goblin_amend_sized(struct goblin *store, struct goblin_slice key,
                                        const struct goblin_amendment *amendment,
                                        struct goblin_info *before, size_t amendment_size,
                                        size_t info_size);
GOBLIN_NODISCARD int goblin_stat_sized(struct goblin *store, struct goblin_slice key,
                                       struct goblin_info *info, size_t info_size);
GOBLIN_NODISCARD int goblin_fetch_sized(struct goblin *store, struct goblin_slice key,
                                        struct goblin_buffer *buffer, struct goblin_info *info,
                                        struct goblin_buffer *meta, size_t info_size);

#ifdef __cplusplus
}
#endif

#endif
