/*
 * Writes to many sockets in one system call: each write becomes a send on an io_uring ring, and all
 * are submitted together. conn_outbox.c uses this for short replies; send_ring.h gives the
 * contract.
 *
 * With MSG_DONTWAIT the kernel runs a send during the submit, and completes it with -EAGAIN instead
 * of waiting for a full socket. So all results are there when the submit returns.
 *
 * The ring does not use IORING_SETUP_SINGLE_ISSUER or a registered descriptor of its own, because
 * both tie it to one thread. A second thread runs the event loop, and submits to the ring, while
 * the loop's own thread is blocked on a file (loop/loop_save.c).
 */
#include "server/conn/send_ring.h"

#include <errno.h>
#include <liburing.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "base/low_fds.h"

struct gb_send_ring {
    struct io_uring uring;
};

struct gb_send_ring *gb_send_ring_open(void)
{
    struct gb_send_ring *ring = malloc(sizeof(*ring));
    if (ring == NULL) {
        return NULL;
    }
    /* If stdin, stdout or stderr is closed, keep the ring from getting its descriptor number. */
    const bool acquired = gb_low_fds_acquire();
    /* Without this flag, a submit would stop at the first write that the kernel rejects. */
    const int rc =
        io_uring_queue_init(GB_SEND_RING_WRITES_MAX, &ring->uring, IORING_SETUP_SUBMIT_ALL);
    gb_low_fds_release(acquired);
    if (rc < 0) {
        free(ring);
        return NULL;
    }
    return ring;
}

void gb_send_ring_close(struct gb_send_ring *ring)
{
    if (ring != NULL) {
        io_uring_queue_exit(&ring->uring);
        free(ring);
    }
}

/* Stores the next completion in its write. It has already arrived, so this makes no system call. */
static void reap_result(struct gb_send_ring *ring)
{
    struct io_uring_cqe *cqe = NULL;
    int rc = -EINTR;
    while (rc == -EINTR) {
        rc = io_uring_wait_cqe(&ring->uring, &cqe);
    }
    GB_ASSERT(rc == 0);
    struct gb_send_ring_write *write = io_uring_cqe_get_data(cqe);
    if (cqe->res > 0) {
        write->sent_bytes = (size_t)cqe->res;
    }
    GB_ASSERT(write->sent_bytes <= write->len);
    io_uring_cqe_seen(&ring->uring, cqe);
}

bool gb_send_ring_run(struct gb_send_ring *ring, struct gb_send_ring_write *writes, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        struct io_uring_sqe *sqe = io_uring_get_sqe(&ring->uring);
        GB_ASSERT(sqe != NULL);
        writes[i].sent_bytes = 0;
        io_uring_prep_send(sqe, writes[i].fd, writes[i].data, writes[i].len,
                           MSG_NOSIGNAL | MSG_DONTWAIT);
        io_uring_sqe_set_data(sqe, &writes[i]);
    }
    const int submitted = io_uring_submit(&ring->uring);
    for (int i = 0; i < submitted; i++) {
        reap_result(ring);
    }
    return submitted == (int)count;
}
