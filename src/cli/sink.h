/*
 * Where a value goes: standard output, or a file, treated as cp treats it.
 *
 * Links are followed, and an existing file keeps its mode, owner and other names. Where that allows
 * it, the file is written under a temporary name and renamed at the end, so that a fault leaves an
 * older file as it was; otherwise it is written in place. Nothing is opened before gb_sink_open.
 */
#ifndef GB_CLI_SINK_H
#define GB_CLI_SINK_H

#include <stdbool.h>
#include <stddef.h>

struct gb_sink {
    const char *path; /* NULL: standard output */
    bool precious;    /* set after init: it is synced, and a new file is for its owner alone */
    char *target;     /* where the links lead */
    char *temporary;  /* NULL: written in place */
    int fd;           /* -1: not open */
};

/* `path` NULL or "-" is standard output. Borrowed until gb_sink_close. */
void gb_sink_init(struct gb_sink *sink, const char *path);

/* Returns 0 or a negative errno. */
int gb_sink_open(struct gb_sink *sink);

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len);

/* With `keep` gives the file its name, else removes it. Harmless when nothing was opened. */
int gb_sink_close(struct gb_sink *sink, bool keep);

/* Whether `path` is "-" or another name of standard output. */
bool gb_sink_is_standard(const char *path);

/* For messages. */
const char *gb_sink_name(const struct gb_sink *sink);

#endif
