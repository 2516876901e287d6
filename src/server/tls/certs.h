/*
 * A set of server certificates, from which each handshake selects one by the host name that the
 * client requests (SNI).
 *
 * The set is loaded at startup and again on SIGHUP. GnuTLS only borrows the certificates, so an old
 * set lives until the last connection that used it closes (tls.c).
 *
 * Threads: a set belongs to one event loop.
 */
#ifndef GB_SERVER_CERTS_H
#define GB_SERVER_CERTS_H

#include <stddef.h>
#include <stdint.h>

#include <gnutls/abstract.h>
#include <gnutls/gnutls.h>

#include <goblin/error.h>

/* The GnuTLS priority string of every TLS port: TLS 1.2 and 1.3, with ephemeral key exchange
 * (forward secrecy) and authenticated ciphers only. */
#define GB_CERTS_PRIORITIES                                                                        \
    "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2:-RSA:-CIPHER-ALL:+AES-256-GCM:+AES-128-GCM:"       \
    "+CHACHA20-POLY1305:%SERVER_PRECEDENCE"

/* The paths of a certificate chain in PEM and of its key in PEM or DER. If both are PEM, they may
 * be the same file. */
struct gb_certs_files {
    const char *chain;
    const char *key;
};

struct gb_certs;

/*
 * Loads `count` certificates into a new set. The first is the default, for clients
 * that request no name or one that no certificate matches.
 *
 * Errors: -ENOENT or -EINVAL, with a text in `error`; -ENOMEM.
 */
int gb_certs_load(struct gb_certs **out, const struct gb_certs_files *files, size_t count,
                  struct goblin_error *error);
void gb_certs_destroy(struct gb_certs *certs); /* accepts NULL */

/* Returns the earliest expiry of any certificate in any chain, in seconds since 1970. Returns 0 for
 * NULL. */
uint64_t gb_certs_expiry_s(const struct gb_certs *certs);

/* Returns whether a client that connects to `host` gets a certificate that names it. A client
 * requests no name for an IP address, so it gets the default certificate. */
bool gb_certs_cover_host(const struct gb_certs *certs, const char *host, bool is_ip_address);

/* Selects the chain and key for a handshake, and sets the output arguments of a
 * gnutls_certificate_retrieve_function2. */
void gb_certs_choose(struct gb_certs *certs, gnutls_session_t session, gnutls_pcert_st **chain,
                     unsigned *chain_len, gnutls_privkey_t *key);

#endif
