/* A file in memory: see memfile.h. */
#include "lib/memfile.h"

#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/assert.h"

void gb_memfile_open(struct gb_memfile *file, const void *data, size_t len)
{
    file->fd = memfd_create("memfile", MFD_CLOEXEC);
    GB_ASSERT(file->fd >= 0);
    GB_ASSERT(len == 0 || write(file->fd, data, len) == (ssize_t)len);
    (void)snprintf(file->path, sizeof(file->path), "/proc/self/fd/%d", file->fd);
}

void gb_memfile_close(struct gb_memfile *file)
{
    (void)close(file->fd);
}
