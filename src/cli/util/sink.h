/*
 * Where a value goes: standard output, or a file, treated as cp treats it.
 *
 * Links are followed, and an existing file keeps its mode, owner, extended attributes and other
 * names. A regular file is written as a draft and renamed into place at the end. Where a rename
 * cannot keep all that, the file is overwritten from the complete draft. Either way an error or a
 * kill loses no older file. Nothing is opened before gb_sink_open.
 */
#ifndef GB_CLI_SINK_H
#define GB_CLI_SINK_H

#include <stdbool.h>
#include <stddef.h>

#include "cli/util/draft.h"

enum gb_sink_way {
    GB_SINK_DIRECT,    /* a pipe, a device, or an empty file that cannot be replaced */
    GB_SINK_RENAME,    /* the draft replaces the file */
    GB_SINK_OVERWRITE, /* the draft is copied into the file */
};

struct gb_sink {
    const char *path; /* NULL: standard output */
    bool precious;    /* set after init: it is synced, and a new file is for its owner alone */
    enum gb_sink_way way;
    char *target; /* where the links lead; NULL: to an open descriptor */
    struct gb_draft draft;
    int old_fd; /* the existing file, while there is a draft; else -1 */
    int fd;     /* what is written to; -1: not open */
};

/* `path` NULL or "-" is standard output. Borrowed until gb_sink_close. */
void gb_sink_init(struct gb_sink *sink, const char *path);

/* Both return 0 or a negative errno. */
int gb_sink_open(struct gb_sink *sink);

/* The path is a name in `dir_fd`, and must be a regular file if it exists: no link is followed. */
int gb_sink_open_in(struct gb_sink *sink, int dir_fd);

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len);

/* With `keep` completes the file, else leaves it as it was. Harmless when nothing was opened. */
int gb_sink_close(struct gb_sink *sink, bool keep);

/* For contents that lack something. They replace no older ones, but become FILE.incomplete. */
int gb_sink_close_incomplete(struct gb_sink *sink);

/* Whether `path` is "-" or another name of standard output. */
bool gb_sink_is_standard(const char *path);

/* For messages. */
const char *gb_sink_name(const struct gb_sink *sink);

#endif
