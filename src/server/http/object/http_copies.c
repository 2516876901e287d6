/* Stores copies of values in memory files. See http_copies.h. */
#include "server/http/object/http_copies.h"

#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/mapping.h"
#include "base/page_size.h"

#define COPY_ALIGNMENT 4096u

/* Moves a file into huge pages, if it consists of whole ones. For that it must be mapped at a huge
 * page boundary. */
static void use_huge_pages(int fd, size_t bytes)
{
    size_t huge = gb_huge_page_bytes();
    void *start = NULL;
    if (bytes % huge == 0) {
        start = gb_mapping_create(bytes, huge, PROT_NONE, 0);
    }
    if (start == NULL) {
        return;
    }
    if (ftruncate(fd, (off_t)bytes) == 0 &&
        mmap(start, bytes, PROT_READ, MAP_SHARED | MAP_FIXED, fd, 0) != MAP_FAILED) {
        gb_mapping_allow_huge(start, bytes, true);
        gb_mapping_collapse(start, bytes);
    }
    gb_mapping_destroy(start, bytes);
}

/* Reserves `size` bytes and a descriptor for a file, and returns whether it could. A file may take
 * at most half of the spare memory, because the buffers of other responses come from there too. */
static bool reserve_resources(struct gb_limits *limits, size_t size)
{
    if (size > gb_limits_share(limits, GB_SHARE_HOT_COPY) || !gb_limits_take_descriptor(limits)) {
        return false;
    }
    if (!gb_limits_take_spare(limits, size, GB_LIMITS_FOR_SPEED)) {
        gb_limits_give_descriptor(limits);
        return false;
    }
    return true;
}

static void release_resources(struct gb_loop *loop, size_t size)
{
    gb_limits_give_descriptor(loop->limits);
    gb_loop_give_bytes(loop, size);
}

/* Returns an empty file that may grow to `bytes`, or NULL. */
static struct gb_http_copy_file *open_file(struct gb_loop *loop, size_t bytes)
{
    struct rlimit limit;
    /* Writing beyond that limit would raise SIGXFSZ. */
    if (getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur < bytes ||
        !reserve_resources(loop->limits, bytes)) {
        return NULL;
    }
    struct gb_http_copy_file *file = malloc(sizeof(*file));
    int fd = -1;
    if (file != NULL) {
        fd = memfd_create("goblin-hot", MFD_CLOEXEC);
    }
    if (fd < 0) {
        free(file);
        release_resources(loop, bytes);
        return NULL;
    }
    *file = (struct gb_http_copy_file){.fd = fd, .bytes = bytes};
    return file;
}

static size_t space_in(const struct gb_http_copy_file *file)
{
    return file != NULL ? file->bytes - file->used : 0;
}

struct gb_http_copy gb_http_copies_add(struct gb_http_copies *copies, struct gb_loop *loop,
                                       struct goblin_slice value)
{
    struct gb_http_copy_file *file = copies->open;
    if (file == NULL || space_in(file) < value.len) {
        file = open_file(loop, gb_align_up(value.len, gb_buffer_page_bytes()));
        if (file == NULL) {
            file = open_file(loop, gb_whole_pages(value.len));
        }
    }
    if (file == NULL) {
        return (struct gb_http_copy){.file = NULL};
    }
    struct gb_http_copy copy = {file, file->used};
    file->copies++;
    if (pwrite(file->fd, value.data, value.len, (off_t)copy.offset) != (ssize_t)value.len) {
        gb_http_copies_drop(copies, loop, &copy);
        return copy;
    }
    if (copy.offset == 0) {
        use_huge_pages(file->fd, file->bytes);
    }
    file->used = gb_min(gb_align_up(copy.offset + value.len, COPY_ALIGNMENT), file->bytes);
    copies->open = space_in(file) > space_in(copies->open) ? file : copies->open;
    return copy;
}

void gb_http_copies_drop(struct gb_http_copies *copies, struct gb_loop *loop,
                         struct gb_http_copy *copy)
{
    struct gb_http_copy_file *file = copy->file;
    copy->file = NULL;
    if (file == NULL) {
        return;
    }
    file->copies--;
    if (file->copies == 0) {
        copies->open = copies->open == file ? NULL : copies->open;
        (void)close(file->fd);
        release_resources(loop, file->bytes);
        free(file);
    }
}
