/*
 * Finds the file of certificate authorities that libcurl should trust if the user names none. The
 * proxy and the command line's HTTP client use it for HTTPS.
 *
 * libcurl has the path of such a file built in. If libcurl was built for another Linux
 * distribution, that file may not exist on this host.
 */
#ifndef GB_SERVER_SYSTEM_TRUST_H
#define GB_SERVER_SYSTEM_TRUST_H

#include <curl/curl.h>

#include "base/ca_bundle.h"

/* Returns libcurl's built-in path. If that file is unreadable and the host has one of the usual
 * files, returns the host's file instead. Returns NULL if libcurl reports no built-in path; the
 * caller then leaves libcurl's settings alone. */
static inline const char *gb_system_trust_file(CURL *easy)
{
    char *built_in = NULL;
    (void)curl_easy_getinfo(easy, CURLINFO_CAINFO, &built_in);
    if (built_in == NULL || access(built_in, R_OK) == 0) {
        return built_in;
    }
    const char *found = gb_ca_bundle_find();
    return found != NULL ? found : built_in;
}

#endif
