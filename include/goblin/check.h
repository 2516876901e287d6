/*
 * Checking and repairing a store that is not open.
 *
 * goblin_check examines every structure on the drives, reads every byte of every object, and
 * explains each finding. With `repair` it then repairs what it can, so that a second check does not
 * find it again. Good objects are unchanged, byte for byte. Damaged objects are removed
 * permanently: no older value of their keys reappears. An object that cannot be read is reported
 * and kept.
 */
#ifndef GOBLIN_CHECK_H
#define GOBLIN_CHECK_H

#include <goblin/goblin.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The structure that a finding is about. */
enum goblin_part {
    GOBLIN_PART_DRIVE = 0,
    GOBLIN_PART_FILE = 1,
    GOBLIN_PART_IDENTITY = 2,
    GOBLIN_PART_CHECKPOINT = 3,
    GOBLIN_PART_HEADER = 4,  /* a segment's header */
    GOBLIN_PART_SUMMARY = 5, /* a segment's footer, or the list of records that it points to */
    GOBLIN_PART_RECORD = 6,  /* a record's header */
    GOBLIN_PART_OBJECT = 7,
};

enum goblin_finding_state {
    GOBLIN_FINDING_FOUND = 0,
    GOBLIN_FINDING_REPAIRED = 1,
    GOBLIN_FINDING_UNREPAIRED = 2, /* `fault` is the error; 0 if there is no repair for it, or that
                                      repair was not requested */
};

struct goblin_finding {
    enum goblin_part part;
    enum goblin_finding_state state;
    bool harmless;           /* not damage: left by a crash, or a file that is not the store's */
    const char *path;        /* of the file or directory */
    uint64_t offset;         /* in that file */
    struct goblin_slice key; /* of an object or record; `data` is NULL if there is none */
    const char *what;        /* what is wrong */
    const char *means;       /* its effect on the stored data */
    const char *remedy;      /* what a repair does; NULL: nothing */
    int fault;
};

/* Called for each finding when it is found, and with `repair` again when it has been handled.
 * Owns: `finding` and what it points to are valid until the callback returns. */
typedef void (*goblin_finding_fn)(void *arg, const struct goblin_finding *finding);

struct goblin_check_options {
    /* The directories and the memory limit. Of the other fields, io, caching, log, clock and
     * readd_drives apply. With readd_drives, a repair may erase stale drives, use empty
     * directories in place of lost ones, and give up segments and drives that cannot be read. */
    const struct goblin_options *store;
    bool repair;
    unsigned reads;               /* objects to read in parallel, 1 to 64; 0: 4 */
    goblin_finding_fn on_finding; /* may be NULL */
    void (*on_progress)(void *arg, uint64_t done_bytes, uint64_t total_bytes); /* may be NULL */
    void *arg;
};

struct goblin_check_result {
    uint64_t objects; /* objects read, good or bad */
    uint64_t bytes;
    uint64_t expired;  /* objects skipped because they have expired */
    uint64_t segments; /* segments that hold records */
    uint64_t unsealed; /* those of them without a footer, which is normal after a crash */
    uint64_t damaged;  /* findings that are not harmless, bad objects included */
    uint64_t harmless;
    uint64_t bad_objects;
    uint64_t repaired; /* findings of any kind */
    uint64_t unrepaired;
    uint64_t removed; /* bad objects */
    uint64_t checksum_errors;
    uint64_t read_errors;
};

/* Returns the name of a part, such as "segment header". The text is static. */
const char *goblin_part_name(enum goblin_part part);

/* Checks the store that `options` names, repairs it if asked to, and fills in `result`.
 * Returns: GOBLIN_OK if everything was examined, whatever was found.
 * Threads: any; the callbacks run on the calling one.
 * Blocks:  until the whole store has been read.
 * Errors:  those of goblin_open, in which case no repair is possible; -ENOMEM; the error of a
 *          drive that fails all reads; an error that stopped a repair. All are explained in
 *          `error`. */
GOBLIN_NODISCARD int goblin_check(const struct goblin_check_options *options,
                                  struct goblin_check_result *result, struct goblin_error *error);

/* ---- for bindings that are written by hand: see <goblin/version.h> -------------------------- */

GOBLIN_NODISCARD int goblin_check_sized(const struct goblin_check_options *options,
                                        struct goblin_check_result *result,
                                        struct goblin_error *error, size_t options_size,
                                        size_t store_size, size_t result_size);

#ifdef __cplusplus
}
#endif

#endif
