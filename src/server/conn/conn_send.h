/*
 * Sends: stored objects that a connection reads and sends for its session. Included by conn.h.
 *
 * A send takes its position in the output when it is requested. The objects of a connection are
 * read concurrently and sent in order, large ones directly from the store reader's buffers and at
 * the socket's pace (conn_download.h). A long value may therefore take several reads. If one
 * finds another version of the object, the connection is closed (GB_CONN_END_changed).
 *
 * Threads: the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_SEND_H
#define GB_SERVER_CONN_SEND_H

#include <stddef.h>
#include <stdint.h>

#include <goblin/reader.h>

struct gb_conn;
struct gb_send;

/* The result of on_head. */
enum gb_send_answer {
    GB_SEND_BODY = 0,    /* send the object's bytes */
    GB_SEND_NO_BODY = 1, /* the response is complete; read nothing more */
};

struct gb_send_request {
    struct goblin_slice key; /* needs to be valid only during gb_conn_send */
    struct goblin_pin *pin; /* the value to send, which the send then owns; NULL: the current one */
    uint64_t offset;
    uint64_t length; /* 0: to the end */
    unsigned flags;  /* enum goblin_get_flags */
    /* The object continues a response that the client cannot use without it, so a short earlier
     * part is not sent separately while the object is being read. */
    bool continues;
    /* A value up to this size is sent only after all of it has been read, if memory allows. If that
     * read fails, on_head is called a second time, with the error. */
    uint64_t withhold_bytes;

    /* Reports the result of the lookup. This is the first callback, and may run during
     * gb_conn_send. With GOBLIN_OK it gets `info` and, if requested, the metadata; with GOBLIN_MISS
     * or an error it gets neither. Use gb_send_append to write the text that precedes or replaces
     * the body. Not called if the connection closes first. */
    enum gb_send_answer (*on_head)(struct gb_send *send, int result, const struct goblin_info *info,
                                   struct goblin_slice meta);

    /* Called once, when the object's last byte is in the output (not yet at the client); text
     * appended here follows that byte. Also called after a miss, an error or GB_SEND_NO_BODY, but
     * not if the connection closes first. May be NULL. */
    void (*on_body)(struct gb_send *send, bool from_ram);
    /* Called after on_body, in the order of the sends. Text appended here follows that of on_body.
     * May be NULL. */
    void (*on_sent)(struct gb_send *send);

    uint64_t tag[5]; /* the session's data for these callbacks; see gb_send_tag */
};

/* Reserves the next position in the output for an object, and starts reading the object. A session
 * can always start one send from on_bytes, which is not called while limits.sends are in progress.
 * Aborts the connection if malloc fails. */
void gb_conn_send(struct gb_conn *conn, const struct gb_send_request *request);

/* Keeps a change from overtaking earlier reads. Call from on_bytes before a command changes `key`
 * (empty: every key). Returns true if a send of that key may still read from the store. on_bytes
 * must then return 0, and gets the same bytes again when that send has finished. */
bool gb_conn_await_sends(struct gb_conn *conn, struct goblin_slice key);
/* Returns whether gb_conn_await_sends would wait for this key, which is not empty. */
bool gb_conn_is_sending(const struct gb_conn *conn, struct goblin_slice key);

struct gb_send *gb_conn_last_send(const struct gb_conn *conn); /* NULL: none is in progress */
struct gb_conn *gb_send_conn(const struct gb_send *send);
struct goblin_slice gb_send_key(const struct gb_send *send); /* valid in on_head and on_body */
uint64_t *gb_send_tag(struct gb_send *send);
/* Appends bytes at the send's position in the output. Call from the send's callbacks. */
void gb_send_append(struct gb_send *send, const void *data, size_t len);

#endif
