/*
 * The spool is an unnamed temporary file that holds the bytes of uploads while they have no
 * goblin_writer (see backend_stream.c), and those of long buffers (spoolbuf.h).
 *
 * The file is divided into slots of equal size, and each upload has a list of slots, so any number
 * of uploads share one descriptor. A freed slot becomes a hole in the file again. Where there are
 * no holes, as on FUSE, the file is shortened instead.
 *
 * On tmpfs the file is memory, which the kernel cannot reclaim. The spool then borrows its bytes
 * from the store's memory budget. If the store cannot spare them, or they exceed a quarter of it,
 * a write fails as on a full file system.
 *
 * Threads: any, but only one at a time for each gb_spooled. Blocks: on file I/O.
 */
#ifndef GB_SERVER_SPOOL_H
#define GB_SERVER_SPOOL_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct goblin;

/* The uses of the spool. Each has its own limit, so that one long value leaves space to others. */
enum gb_spool_use : uint8_t {
    GB_SPOOL_WAITING,  /* up to max_bytes */
    GB_SPOOL_OVERFLOW, /* values that may be too long for the store; up to twice as much */
    GB_SPOOL_FINISHER, /* one of those, when they have used up their space; as much again */
    GB_SPOOL_RELAY,    /* refused values that are still being read; up to six times max_bytes */
    GB_SPOOL_PROXY,    /* what a proxy keeps for slow clients; up to four times max_bytes */
    GB_SPOOL_USES,
};

struct gb_spool {
    int fd; /* -1: there is no spool */
    /* A quarter of the store; 0 if there is no spool. */
    uint64_t max_bytes;
    struct goblin *lender; /* the store, if the file is in RAM; otherwise nullptr */
    uint64_t loan_max_bytes;
    _Atomic uint64_t loan_bytes; /* of all uploads; relaxed, because it guards no other data */
    _Atomic bool is_failing;     /* the last write has failed, as on a full file system */
    pthread_mutex_t lock;        /* guards the following members; a leaf lock */
    uint64_t used_bytes[GB_SPOOL_USES];
    uint32_t slot_count;
    uint32_t free_count;
    uint32_t *free; /* stack of free_count free slot numbers, with capacity for all slot_count */
};

/* The spooled bytes of one upload. A zeroed struct is empty. */
struct gb_spooled {
    /* The numbers of its `count` slots, in the order of the bytes. */
    uint32_t *slots;
    uint32_t count;
    enum gb_spool_use use;
    /* The memory borrowed for what was written to its slots, in steps (spool.c). It is so narrow
     * because this struct is part of every command's reservation. */
    uint32_t loan_steps : 24;
    uint64_t len;
};

/* Creates the file in `dir` for the spool of `store`. If `dir` is NULL or the file cannot be
 * created, the spool refuses all bytes. Returns 0, or the negative errno of the creation. */
int gb_spool_open(struct gb_spool *spool, const char *dir, struct goblin *store);
void gb_spool_close(struct gb_spool *spool);

/* Appends data to an upload. Returns false if there is no space or the write failed; the upload's
 * contents are then unchanged. */
bool gb_spool_append(struct gb_spool *spool, struct gb_spooled *bytes, const void *data,
                     size_t len);
/* The same, but counts the upload under `use` from now on. Returns 0, -ENOBUFS if the limit of that
 * use is reached, or -EIO. */
int gb_spool_append_as(struct gb_spool *spool, struct gb_spooled *bytes, enum gb_spool_use use,
                       const void *data, size_t len);
uint64_t gb_spool_used_bytes(struct gb_spool *spool, enum gb_spool_use use);
/* Returns how many more bytes the limit of that use allows. */
uint64_t gb_spool_space(struct gb_spool *spool, enum gb_spool_use use);
/* Reads a range of an upload. Returns 0 or a negative errno; -EINVAL if the range exceeds the
 * upload. */
int gb_spool_read(const struct gb_spool *spool, const struct gb_spooled *bytes, uint64_t offset,
                  void *to, size_t len);
/* Shortens an upload to `len` bytes, and keeps its slots. Does not block. */
void gb_spool_truncate(struct gb_spool *spool, struct gb_spooled *bytes, uint64_t len);
/* Removes up to `len` bytes from the start, in whole slots. Returns their number. */
uint64_t gb_spool_drop_front(struct gb_spool *spool, struct gb_spooled *bytes, uint64_t len);
/* Frees the slots of an upload and makes it empty. */
void gb_spool_drop(struct gb_spool *spool, struct gb_spooled *bytes);

#endif
