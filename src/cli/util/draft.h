/*
 * The new contents of a file, while they are incomplete.
 *
 * Where the file system allows it a draft has no name until it is complete, so a kill leaves
 * nothing behind. Otherwise it is .goblin-RANDOM.partial. Errors are negative errnos.
 */
#ifndef GB_CLI_DRAFT_H
#define GB_CLI_DRAFT_H

#include <stdbool.h>
#include <sys/types.h>

struct gb_draft {
    int fd; /* -1: there is none */
    int dir_fd;
    char name[40]; /* empty: none yet */
};

/* Creates a draft in `dir`, which is relative to `at_fd` as for openat. */
int gb_draft_open(struct gb_draft *draft, int at_fd, const char *dir, mode_t mode);

/* Gives the draft the owner, mode and extended attributes of `old_fd`. False: that is not
 * permitted, and the draft is private. */
bool gb_draft_imitate(const struct gb_draft *draft, int old_fd);

/* Gives the draft its temporary name, unless it has one. */
int gb_draft_link(struct gb_draft *draft);

/* Renames the draft, which has its temporary name, within its directory. */
int gb_draft_rename(struct gb_draft *draft, const char *name);

/* Replaces the contents of `fd` with the draft's. *begun: whether `fd` has been changed. */
int gb_draft_copy(const struct gb_draft *draft, int fd, bool *begun);

/* Closes the draft, and removes its temporary name unless `keep`. Harmless when there is none. */
void gb_draft_close(struct gb_draft *draft, bool keep);

#endif
