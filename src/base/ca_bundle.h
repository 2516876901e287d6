/*
 * Finds the file with the certificate authorities that the host trusts.
 *
 * A TLS library has the path of that file built in, and the path differs between Linux
 * distributions. The archive of `make dist` brings its own TLS library, whose path may not exist on
 * the host. The client and the server then fall back on this search.
 */
#ifndef GB_BASE_CA_BUNDLE_H
#define GB_BASE_CA_BUNDLE_H

#include <unistd.h>

#include "base/macros.h"

/* Returns the first of the usual files that is readable, or NULL. */
static inline const char *gb_ca_bundle_find(void)
{
    static const char *const files[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Alpine, Arch */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* their older name */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* LibreSSL */
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(files); i++) {
        if (access(files[i], R_OK) == 0) {
            return files[i];
        }
    }
    return NULL;
}

#endif
