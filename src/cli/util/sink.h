/*
 * A sink is the destination of a value or a backup: standard output or a file.
 *
 * A file is treated as cp treats it: symbolic links are followed, and an existing file keeps its
 * mode, owner, extended attributes and hard links. Only its owner can read a new file. The data for
 * a regular file goes to a temporary file (a draft, see draft.h), which is renamed into place at
 * the end. If a rename cannot preserve those properties, the complete draft is copied over the file
 * instead. Either way, an error or a kill does not leave the user without a complete copy. Nothing
 * is opened before gb_sink_open.
 */
#ifndef GB_CLI_SINK_H
#define GB_CLI_SINK_H

#include <stddef.h>

#include "cli/util/draft.h"

enum gb_sink_method {
    GB_SINK_DIRECT,    /* no draft: a pipe, a device, or an empty file that cannot be replaced */
    GB_SINK_RENAME,    /* the draft is renamed over the file */
    GB_SINK_OVERWRITE, /* the draft is copied into the file */
};

struct gb_sink {
    const char *path; /* NULL: standard output */
    bool durable;     /* set after init: sync the file */
    enum gb_sink_method method;
    char *target; /* `path` with symbolic links resolved; NULL if they lead to an open descriptor */
    struct gb_draft draft;
    int old_fd; /* the existing file, while there is a draft; else -1 */
    int fd;     /* the descriptor that gb_sink_write writes to; -1: not open */
};

/* Initializes the sink without opening it. A `path` of NULL or "-" means standard output. The sink
 * borrows `path` until gb_sink_close. */
void gb_sink_init(struct gb_sink *sink, const char *path);

/* Opens the sink. Returns 0 or a negative errno, as do the other int functions here; -EPERM if the
 * path names one of a store's own files. */
int gb_sink_open(struct gb_sink *sink);

/* Like gb_sink_open, but the path is a file name in `dir_fd` and symbolic links are not followed.
 * An existing file must be a regular file. Afterwards only its owner has access to the file. */
int gb_sink_open_in(struct gb_sink *sink, int dir_fd);

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len);

/* Closes the sink. With `keep`, puts the written data in place; otherwise discards the draft and
 * leaves the file as it was. Safe on a sink that was never opened. */
int gb_sink_close(struct gb_sink *sink, bool keep);

/* Closes a sink whose data is known to be incomplete. If the file exists and is not empty, it is
 * left unchanged and the data is saved as FILE.incomplete. */
int gb_sink_close_incomplete(struct gb_sink *sink);

/* Returns whether `path` is "-" or another name of standard output, such as /dev/stdout. */
bool gb_sink_is_stdout(const char *path);
/* Returns whether the reader of standard output has closed it, as `| head` does. */
bool gb_sink_stdout_is_closed(void);

/* Returns the path, or "standard output", for use in messages. */
const char *gb_sink_name(const struct gb_sink *sink);

#endif
