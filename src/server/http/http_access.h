/* How connections come by a certificate (http_tls.c). */
#ifndef GB_SERVER_HTTP_ACCESS_H
#define GB_SERVER_HTTP_ACCESS_H

#include "server/http/http.h"
#include "server/util/tokens.h"

/* For MHD_OPTION_HTTPS_CERT_CALLBACK; a gnutls_certificate_retrieve_function2. */
void *gb_http_tls_callback(void);

#endif
