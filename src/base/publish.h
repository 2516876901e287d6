/*
 * Atomically writes small files that other processes wait for, such as port and pid files.
 *
 * The text is written to a temporary file and renamed into place, so a reader never sees part of
 * it. The new file inherits the mode of the old one and, if permitted, its owner. This happens only
 * if the old file is a regular file that no other user could have planted. A symbolic link is
 * replaced, never followed.
 */
#ifndef GB_BASE_PUBLISH_H
#define GB_BASE_PUBLISH_H

#include <limits.h>
#include <stdio.h>

struct gb_publish {
    FILE *file; /* the caller writes the text here */
    const char *path;
    char temporary[PATH_MAX];
};

/* Create the temporary file, and close and rename it. Both return 0 or a negative errno. `path` is
 * borrowed until gb_publish_close. */
int gb_publish_open(struct gb_publish *publish, const char *path);
int gb_publish_close(struct gb_publish *publish);

#endif
