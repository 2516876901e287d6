/*
 * A replicated backend without a cluster, for tests of the gRPC transport. It stores nothing: every
 * operation succeeds with version 7, and a read gives its key as the value.
 */
#ifndef GB_TESTS_KVMOCK_H
#define GB_TESTS_KVMOCK_H

#include "lib/serve.h"

/* Makes the next start of `serve` a gRPC server over the mock, with one loop. */
void gb_kvmock_use(struct gb_serve *serve);
/* Sets the longest request for which the mock reports space. It accepts the others too. */
void gb_kvmock_set_space(uint64_t bytes);
/* Makes the next transaction return this value for its first operation, and lends for it. */
void gb_kvmock_return_once(const struct goblin_slice *value);
uint64_t gb_kvmock_lent_bytes(void);
unsigned gb_kvmock_watch_count(void);

/* ---- a client that writes frames by hand --------------------------------------------------- */

enum { GB_H2_DATA = 0, GB_H2_HEADERS = 1, GB_H2_RESET = 3, GB_H2_SETTINGS = 4, GB_H2_GOAWAY = 7 };
enum { GB_H2_END_STREAM = 1, GB_H2_END_HEADERS = 4, GB_H2_PAYLOAD_MAX = 16384 };

struct gb_h2_frame {
    uint8_t type;
    uint8_t flags;
    uint32_t stream;
    size_t len;
    const unsigned char *payload;
};

/* These four return false if the server has closed the connection. */
bool gb_h2_greet(int fd);
bool gb_h2_send(int fd, const struct gb_h2_frame *frame);
bool gb_h2_begin_call(int fd, uint32_t stream, const char *path);
/* With grpc-encoding, unless that is NULL. */
bool gb_h2_begin_encoded_call(int fd, uint32_t stream, const char *path, const char *encoding);

/* The payload lives until the next call. False at the end of the connection. */
bool gb_h2_receive(int fd, struct gb_h2_frame *frame);

#endif
