/* The certificate authorities that libcurl trusts unless the user names others. */
#ifndef GB_SERVER_SYSTEM_TRUST_H
#define GB_SERVER_SYSTEM_TRUST_H

#include <curl/curl.h>

#include "base/ca_bundle.h"

/* Returns libcurl's default file, or the host's if that is missing. Returns NULL if libcurl reports
 * no default file, and its settings are to be left alone. */
static inline const char *gb_system_trust_file(CURL *easy)
{
    char *built_in = NULL;
#if CURL_AT_LEAST_VERSION(7, 84, 0)
    (void)curl_easy_getinfo(easy, CURLINFO_CAINFO, &built_in);
#else
    (void)easy;
#endif
    const char *found =
        built_in != NULL && access(built_in, R_OK) != 0 ? gb_ca_bundle_find() : NULL;
    return found != NULL ? found : built_in;
}

#endif
