/* Copies from a file descriptor into the store, with a single put or a streaming writer. */
#include "cli/util/stream.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"

uint64_t gb_stream_size(int fd)
{
    struct stat st;
    off_t offset = lseek(fd, 0, SEEK_CUR);
    /* Files that the kernel generates (procfs) report size 0, so 0 counts as unknown. */
    if (offset < 0 || fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) || st.st_size <= offset) {
        return GOBLIN_SIZE_UNKNOWN;
    }
    return (uint64_t)(st.st_size - offset);
}

/* Fills the buffer from the source; *got is less than its size only at the end of the input.
 * Returns 0 or a negative errno. */
static int fill_buffer(struct gb_stream_source *source, size_t *got)
{
    source->read_error = gb_read_all(source->fd, source->buffer, GB_STREAM_BUFFER, got);
    source->bytes += *got;
    if (source->progress != NULL) {
        gb_progress_add(source->progress, *got);
    }
    return source->read_error;
}

/* Streams a value whose first GB_STREAM_BUFFER bytes are already in the buffer. */
static int put_large(struct goblin *store, struct goblin_slice key, struct gb_stream_source *source,
                     const struct goblin_put_options *options, uint64_t *version)
{
    struct goblin_writer *writer;
    int result = goblin_writer_begin(&writer, store, key, source->size, options);
    if (result < 0) {
        return result;
    }
    size_t got = GB_STREAM_BUFFER;
    while (got > 0) {
        result = goblin_writer_write(writer, source->buffer, got);
        if (result >= 0) {
            result = fill_buffer(source, &got);
        }
        if (result < 0) {
            goblin_writer_abort(writer);
            return result;
        }
    }
    return goblin_writer_commit(writer, version);
}

int gb_stream_put(struct goblin *store, struct goblin_slice key, struct gb_stream_source *source,
                  const struct goblin_put_options *options, uint64_t *version)
{
    size_t got;
    source->bytes = 0;
    int result = fill_buffer(source, &got);
    if (result < 0) {
        return result;
    }
    if (got == GB_STREAM_BUFFER) {
        return put_large(store, key, source, options, version);
    }
    if (source->size != GOBLIN_SIZE_UNKNOWN && source->size != got) {
        return GOBLIN_ESIZE;
    }
    return goblin_put(store, key, (struct goblin_slice){source->buffer, got}, options, version);
}
