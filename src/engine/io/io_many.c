/* Runs several I/O operations concurrently and waits for all of them (see io_many.h). */
#include "engine/io/io_many.h"

#include <errno.h>

#include "base/assert.h"

/* Marks an element of `results` whose operation has not completed. Real results are 0 or
 * negative. */
enum { PENDING = 1 };

/* Executes one operation without a queue. Returns 0 or a negative errno. */
static int execute_blocking(const struct gb_operation *operation)
{
    const struct gb_io_ops *ops = operation->file->io->ops;
    int64_t rc = -EINVAL;
    switch (operation->op) {
    case GB_OP_READ:
        rc = ops->file_read(operation->file, operation->buffer, operation->len, operation->offset);
        break;
    case GB_OP_WRITE:
        rc = ops->file_write(operation->file, operation->buffer, operation->len, operation->offset);
        break;
    case GB_OP_SYNC:
        rc = ops->file_sync(operation->file);
        break;
    }
    return rc < 0 ? (int)rc : 0;
}

/* Reaps all operations in flight, and stores each result in the int that its tag points to. Returns
 * 0, or the error of the queue itself. */
static int reap_all(struct gb_queue *queue)
{
    const struct gb_io_ops *ops = queue->io->ops;
    while (ops->queue_in_flight(queue) > 0) {
        struct gb_event events[GB_IO_MANY_MAX];
        int count = ops->queue_reap(queue, events, GB_IO_MANY_MAX, -1);
        for (int i = 0; i < count; i++) {
            int *result = events[i].tag;
            *result = events[i].result < 0 ? events[i].result : 0;
        }
        if (count < 0) {
            return count;
        }
    }
    return 0;
}

void gb_io_many_end(struct gb_queue **queue)
{
    if (*queue != NULL) {
        (*queue)->io->ops->queue_destroy(*queue);
        *queue = NULL;
    }
}

void gb_io_many(struct gb_queue **queue, const struct gb_operation *operations, unsigned count,
                int *results)
{
    GB_ASSERT(count <= GB_IO_MANY_MAX);
    bool sequential = *queue == NULL || count < 2;
    int rc = 0;
    for (unsigned i = 0; i < count; i++) {
        if (results[i] == 0 && sequential) {
            results[i] = execute_blocking(&operations[i]);
        } else if (results[i] == 0) {
            struct gb_operation tagged = operations[i];
            tagged.tag = &results[i];
            results[i] = PENDING;
            if (rc >= 0) {
                rc = (*queue)->io->ops->queue_prepare(*queue, &tagged);
            }
        }
    }
    if (!sequential) {
        int reap_rc = reap_all(*queue);
        rc = rc < 0 ? rc : reap_rc;
    }
    if (rc < 0) {
        gb_io_many_end(queue); /* waits for the operations still in flight */
    }
    for (unsigned i = 0; i < count; i++) {
        /* Operations without an event get the error of the queue. */
        results[i] = results[i] == PENDING ? rc : results[i];
    }
}
