/* Converts the HTTP options of `serve` to a struct gb_http_options. */
#ifndef GB_CLI_SERVE_HTTP_H
#define GB_CLI_SERVE_HTTP_H

#include "base/options.h"
#include "server/http/http.h"

/* The options as given on the command line. */
struct gb_serve_http_settings {
    struct gb_option_list certificates; /* "CHAIN:KEY" */
    struct gb_option_list rules;        /* "[HOST]/PATH=KEY" */
    struct gb_option_list admin;        /* an address, or a bare port */
    struct gb_option_list stored_headers;
    int put_status; /* 0: auto; 1: 200 */
    const char *tokens_file;
    const char *origins;
    bool read_only;
};

/* The converted options, with the storage that they point to. */
struct gb_serve_http {
    struct gb_http_options options; /* points to the arrays below */
    struct gb_certs_files certificates[GB_OPTION_LIST_MAX];
    struct gb_http_rule rules[GB_OPTION_LIST_MAX];
    char *texts[3 * GB_OPTION_LIST_MAX]; /* owned copies of substrings of the settings */
    size_t text_count;
};

/* Parses `settings` into *out, and validates them by reading every file that they name. `secure`
 * means that HTTPS will be served, which requires a certificate. Zero *out first, and call
 * gb_serve_http_free afterwards, even on failure. */
int gb_serve_http_fill(struct gb_serve_http *out, const struct gb_serve_http_settings *settings,
                       bool secure, struct goblin_error *error);
void gb_serve_http_free(struct gb_serve_http *http);

#endif
