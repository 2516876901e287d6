/*
 * Small files that other processes wait for, such as port and pid files.
 *
 * The text is renamed into place, so a reader never sees part of it. The new file takes the mode
 * and, if permitted, the owner of the old one. Only a regular file that no other user can have
 * planted passes those on; a link is replaced, never followed.
 */
#ifndef GB_BASE_PUBLISH_H
#define GB_BASE_PUBLISH_H

#include <limits.h>
#include <stdio.h>

struct gb_publish {
    FILE *file; /* for the text */
    const char *path;
    char temporary[PATH_MAX];
};

/* Both return 0 or a negative errno. `path` is borrowed until gb_publish_close. */
int gb_publish_open(struct gb_publish *publish, const char *path);
int gb_publish_close(struct gb_publish *publish);

#endif
