/*
 * Declarations shared by check.c (the overall sequence), check_files.c (on-disk structures),
 * check_objects.c (values) and check_repair.c (repairs).
 */
#ifndef GB_ENGINE_CHECK_INTERNAL_H
#define GB_ENGINE_CHECK_INTERNAL_H

#include <goblin/check.h>

#include "engine/check/check.h"
#include "engine/core/store.h"

/* The kind of a finding, which determines its repair. Indexes the table of texts in check.c. */
enum gb_problem {
    GB_PROBLEM_DRIVE_MISSING,      /* a missing drive whose directory cannot be used */
    GB_PROBLEM_DRIVE_STALE,        /* a missing drive whose directory could be reused */
    GB_PROBLEM_COPIED,             /* the store was copied while it was open */
    GB_PROBLEM_RESTORING,          /* a restore did not finish */
    GB_PROBLEM_FOREIGN_FILE,       /* a file that does not belong to the store */
    GB_PROBLEM_SUPERBLOCK,         /* one of the two superblock copies is corrupt */
    GB_PROBLEM_CHECKPOINT,         /* the checkpoint fails verification */
    GB_PROBLEM_CHECKPOINT_PARTIAL, /* an unfinished checkpoint, left by a crash */
    GB_PROBLEM_CHECKPOINT_LOST,    /* the only record of an earlier loss is missing */
    GB_PROBLEM_DRIVE_UNREADABLE,
    GB_PROBLEM_UNREADABLE, /* a segment file, or both its headers, cannot be read */
    GB_PROBLEM_BAD_BLOCK,  /* a block of any other structure cannot be read */
    GB_PROBLEM_SHORT,      /* a segment file with records is too short */
    GB_PROBLEM_SHORT_FREE, /* the file of a free segment is too short */
    GB_PROBLEM_LONG,
    GB_PROBLEM_HEADER,       /* one of a segment's two headers is corrupt */
    GB_PROBLEM_HEADER_EMPTY, /* one header is valid; a crash left the other empty */
    GB_PROBLEM_HEADER_FREE,  /* a header of a free segment is not empty */
    GB_PROBLEM_HEADERS,      /* both headers are corrupt */
    GB_PROBLEM_EMPTIED,      /* a segment that held data is empty */
    GB_PROBLEM_FOOTER,
    GB_PROBLEM_SUMMARY,
    GB_PROBLEM_RECORD,
    GB_PROBLEM_DISCARDED,         /* a record is damaged, so an older value is visible */
    GB_PROBLEM_TORN,              /* the same, but a crash can explain the damage */
    GB_PROBLEM_OBJECT,            /* a value was read and is corrupt */
    GB_PROBLEM_OBJECT_UNREADABLE, /* a value cannot be read, but may be intact */
};

/* One finding, kept in a list until the repair. */
struct gb_finding {
    struct gb_finding *next;
    enum gb_problem problem;
    const char *description; /* a static string; NULL selects the table's text */
    char path[4096];
    uint32_t slot;       /* the segment's slot, or the drive's number for a missing drive */
    uint64_t generation; /* of the segment */
    uint64_t offset;
    uint64_t version; /* of the object */
    struct gb_record record;
    size_t key_len;
    unsigned char key[];
};

/* The state of one call of goblin_check. */
struct gb_check {
    const struct goblin_check_options *options;
    struct goblin_check_result *result;
    struct goblin *store; /* read-only during the check, writable during the repair */
    /* The findings in the order of discovery; `last` points to the final link. */
    struct gb_finding *first;
    struct gb_finding **last;
    uint64_t total_bytes; /* the size of all values, for progress reports */
    int error;            /* the error that ends the check; 0: none */
};

/* Adds a copy of `finding` and `key`, which may be empty, to the list. Counts the finding and
 * reports it to the caller's callback. A lack of memory ends the check with -ENOMEM. */
void gb_check_add_finding(struct gb_check *check, const struct gb_finding *finding,
                          struct goblin_slice key);

/* Classifies a failed read of the drive. Returns true if the error concerns only that location,
 * which is a finding. Returns false if the drive cannot be read at present; the check then ends
 * with the error. */
bool gb_check_is_bad_block(struct gb_check *check, unsigned drive, int error);

/* Counts and reports the outcome of a finding's repair. `error` is the repair's error, or 0. */
void gb_check_report_repair(struct gb_check *check, const struct gb_finding *finding, bool repaired,
                            int error);

/* Checks directories, superblocks, checkpoints and the structure of every segment. */
void gb_check_files(struct gb_check *check);

/* Reads and verifies the value of every object. */
void gb_check_objects(struct gb_check *check);

/* Repairs all findings that have a remedy. The store must be open for writing. */
void gb_check_repair(struct gb_check *check);

#endif
