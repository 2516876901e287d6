/* A file in memory with a path, for testing readers of files. */
#ifndef GB_TESTS_MEMFILE_H
#define GB_TESTS_MEMFILE_H

#include <stddef.h>

struct gb_memfile {
    int fd;
    char path[32];
};

void gb_memfile_open(struct gb_memfile *file, const void *data, size_t len);
void gb_memfile_close(struct gb_memfile *file);

#endif
