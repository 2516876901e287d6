/*
 * The structures that hold a connection's unsent output: pieces, lists of pieces, and sends.
 * conn_output.c and conn_send.c describe how they are used.
 */
#ifndef GB_SERVER_CONN_PIECES_H
#define GB_SERVER_CONN_PIECES_H

#include <stddef.h>
#include <stdint.h>

#include "server/conn/conn_send.h"
#include "server/loop/loop.h"

enum gb_piece_kind {
    GB_PIECE_OWNED,     /* a block or a copy: the data is in `bytes`, charged to the budget */
    GB_PIECE_ACCOUNTED, /* the same, but charged to the connection's account */
    GB_PIECE_HELD,      /* a chunk of the first send, which may be dropped and read again */
};

/* A piece: one contiguous run of output bytes. */
struct gb_piece_out {
    struct gb_piece_out *next;
    const unsigned char *data; /* the first unsent byte */
    size_t len;
    /* Held pieces only: the handle for goblin_release. */
    uint64_t hold;
    uint64_t offset; /* held pieces only: the position of `data` in the value */
    size_t space;    /* blocks only: free bytes after the data */
    uint64_t charge; /* bytes charged to the network budget */
    uint8_t kind;
    uint8_t place; /* held pieces only: enum gb_download_place */
    unsigned char bytes[];
};

struct gb_pieces {
    struct gb_piece_out *first;
    struct gb_piece_out *last;
};

/* GB_SEND_BUFFERING: the send's output stays in `own` even if it is the first send, so that it can
 * be discarded after a read error. See gb_send_request.withhold_bytes. */
enum gb_send_flow { GB_SEND_STREAMING, GB_SEND_BUFFERING };

/* One object being read from the store and sent to the client. */
struct gb_send {
    struct gb_send *next;
    struct gb_conn *conn;
    struct gb_send_request params;
    struct goblin_request request;
    struct gb_waiter waiter; /* in the loop's reader_queue or reread_queue */
    struct goblin_pin *pin;  /* keeps the value readable for a reread; NULL: reread by key */
    unsigned char *key;      /* a copy of the key, if the send outlives gb_conn_send */

    uint64_t next_offset; /* offset in the value of the next byte to deliver */
    uint64_t end_offset;  /* offset after the last byte; valid once head_called is set */
    uint64_t version;     /* the version that was reported to on_head */

    struct gb_pieces own; /* output collected while this send may not write to `main` */
    /* Text appended by the callbacks while held pieces of the body are unsent. */
    struct gb_pieces trailer;
    /* Output that the session appended after this send and before the next. */
    struct gb_pieces after;
    enum gb_send_flow flow;
    unsigned holds; /* its held pieces in `main` */

    bool head_called; /* on_head has been called */
    bool body_called; /* on_body has been called */
    /* submit_read is on the stack, and cancels the read if the connection closes. */
    bool submitting;
    bool rereading; /* counted by gb_loop_begin_reread */
    bool reading;   /* `request` has been submitted and has not ended */
    bool parked;    /* reading stopped; it resumes at next_offset when `main` is empty */
    bool done;      /* all bytes have been delivered to the output */
    bool from_disk; /* at least one chunk was read from disk */

    uint32_t reserved_bytes; /* taken from the pool for copies of what `request` will deliver */
};

#endif
