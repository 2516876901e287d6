/*
 * Writes to many sockets in one system call, through an io_uring ring (docs/adr/0068). Each event
 * loop has one, for the short replies of its connections (conn_outbox.h).
 *
 * No write waits for its socket, and each has its result when the call returns. So the kernel keeps
 * no pointer to the data, and the ring is empty between calls.
 *
 * Threads: one at a time. The ring may pass from one thread to another.
 */
#ifndef GB_SERVER_SEND_RING_H
#define GB_SERVER_SEND_RING_H

#include <stddef.h>

#define GB_SEND_RING_WRITES_MAX 32u
/* The kernel's memory for a ring: two mapped pages, the ring's state and its cache of requests. */
#define GB_SEND_RING_BYTES      32768u

struct gb_send_ring;

struct gb_send_ring_write {
    int fd;
    const void *data;
    size_t len;
    /* The result: how many bytes the socket has accepted. A write that has failed or has not run
     * has 0; repeat it with send(2) to learn why. */
    size_t sent_bytes;
};

/* Returns a new ring, or NULL if the kernel is older than Linux 5.18 or refuses one. */
struct gb_send_ring *gb_send_ring_open(void);
/* Accepts NULL. */
void gb_send_ring_close(struct gb_send_ring *ring);

/* Runs up to GB_SEND_RING_WRITES_MAX writes, each to a different socket. Returns false if the
 * kernel has not taken all of them. Close the ring then, because it would run the rest later. */
bool gb_send_ring_run(struct gb_send_ring *ring, struct gb_send_ring_write *writes, unsigned count);

#endif
