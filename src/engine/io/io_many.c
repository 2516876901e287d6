/* Several operations at once. */
#include "engine/io/io_many.h"

#include <errno.h>
#include <stdbool.h>

#include "base/assert.h"

enum { UNTOLD = 1 };

static int carry_out(const struct gb_operation *operation)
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

static int take_results(struct gb_queue *queue)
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
    bool alone = *queue == NULL || count < 2;
    int rc = 0;
    for (unsigned i = 0; i < count; i++) {
        if (results[i] == 0 && alone) {
            results[i] = carry_out(&operations[i]);
        } else if (results[i] == 0) {
            struct gb_operation one = operations[i];
            one.tag = &results[i];
            results[i] = UNTOLD;
            rc = rc < 0 ? rc : (*queue)->io->ops->queue_prepare(*queue, &one);
        }
    }
    int taken = alone ? 0 : take_results(*queue);
    rc = rc < 0 ? rc : taken;
    if (rc < 0) {
        gb_io_many_end(queue); /* waits for what is still under way */
    }
    for (unsigned i = 0; i < count; i++) {
        results[i] = results[i] == UNTOLD ? rc : results[i];
    }
}
