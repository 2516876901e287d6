/*
 * TLS of who asks a server, over a connected socket that blocks; by GnuTLS. For programs of one
 * thread that wait for their answers; what the server itself fetches goes another way (origin.h).
 *
 * Blocks: in all calls but the close, for as long as the socket's own timeouts let it.
 * Threads: a session belongs to one.
 */
#ifndef GB_SERVER_TLS_CLIENT_H
#define GB_SERVER_TLS_CLIENT_H

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include <goblin/error.h>

struct gb_tls_client_options {
    const char *name;    /* whose certificate it must be: a host's name, or an IP address */
    const char *ca_file; /* PEM, of the authorities to trust; NULL: those that the system trusts */
    bool insecure;       /* any certificate will do, and so will any server */
};

struct gb_tls_client;

/* Comes to terms with the server. The socket must outlive the session. Owns: options are borrowed
 * for the call. Errors, explained: those of the file; -EKEYREJECTED, the certificate is not to be
 * trusted; -EPROTO, the two do not come together; -EAGAIN, the server is silent; -ENOMEM. */
int gb_tls_client_open(struct gb_tls_client **out, int fd,
                       const struct gb_tls_client_options *options, struct goblin_error *error);

/* Says goodbye, if the socket takes it. NULL is nothing. */
void gb_tls_client_close(struct gb_tls_client *client);

/* Sends all of it. Errors: -EAGAIN, -EPIPE. */
int gb_tls_client_send(struct gb_tls_client *client, const void *bytes, size_t len);

/* How many bytes came; 0: the end, as the server wanted it. Errors: -EAGAIN, the server is silent;
 * -EPROTO, among others for an end that the server did not announce. */
ssize_t gb_tls_client_receive(struct gb_tls_client *client, void *to, size_t room);

#endif
