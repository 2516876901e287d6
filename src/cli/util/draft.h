/*
 * A draft is a temporary file that holds the new contents of a file until they are complete.
 *
 * Where the file system supports O_TMPFILE, a draft has no name until it is complete, so a killed
 * process leaves nothing behind. Otherwise it has its temporary name, .goblin-RANDOM.partial, from
 * the start.
 *
 * Errors: the functions that return int return 0 or a negative errno.
 */
#ifndef GB_CLI_DRAFT_H
#define GB_CLI_DRAFT_H

#include <sys/types.h>

#include "base/tempfile.h"

struct gb_draft {
    int fd; /* -1: no draft is open */
    int dir_fd;
    char name[GB_TEMPFILE_NAME_BYTES]; /* temporary name in `dir_fd`; empty: the draft has none */
};

/* Creates a draft in `dir`, which is relative to `at_fd` as for openat. */
int gb_draft_open(struct gb_draft *draft, int at_fd, const char *dir, mode_t mode);

/* Gives the draft the owner, mode and extended attributes of `old_fd`. Returns false if that is not
 * permitted; the draft then has mode 0600. */
bool gb_draft_copy_metadata(const struct gb_draft *draft, int old_fd);

/* Gives the draft its temporary name, unless it has one. */
int gb_draft_link(struct gb_draft *draft);

/* Renames the draft to `name` within its directory. The draft must have its temporary name. */
int gb_draft_rename(struct gb_draft *draft, const char *name);

/* Overwrites `fd` with the contents of the draft. Sets *modified to whether `fd` may have changed,
 * so that after an error the caller knows whether the old contents are intact. */
int gb_draft_copy(const struct gb_draft *draft, int fd, bool *modified);

/* Closes the draft, and removes its temporary name unless `keep` is set. Does nothing if no draft
 * is open. */
void gb_draft_close(struct gb_draft *draft, bool keep);

#endif
