/* Parses the certificates and mapping rules of `serve`. See serve_http.h. */
#include "cli/serve/serve_http.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/explain.h"
#include "cli/util/diagnostics.h"

/* Returns a NUL-terminated copy of `len` bytes of `text`, owned by `http`, or NULL if memory runs
 * out. */
static const char *copy_text(struct gb_serve_http *http, const char *text, size_t len)
{
    char *copy = strndup(text, len);
    if (copy != NULL) {
        http->texts[http->text_count++] = copy;
    }
    return copy;
}

static int add_certificate(struct gb_serve_http *http, const char *text, struct goblin_error *error)
{
    size_t chain_len = strcspn(text, ":");
    const char *key = text[chain_len] == ':' ? text + chain_len + 1 : text;
    if (chain_len == 0 || key[0] == '\0' || strchr(key, ':') != NULL) {
        return gb_explain_option(
            error, "--certificate %s: expected two files, as CHAIN:KEY, or one that holds both",
            text);
    }
    struct gb_certs_files *files = &http->certificates[http->options.certificate_count++];
    files->chain = copy_text(http, text, chain_len);
    files->key = key;
    return files->chain == NULL ? -ENOMEM : GOBLIN_OK;
}

static int add_rule(struct gb_serve_http *http, const char *text, struct goblin_error *error)
{
    const char *slash = strchr(text, '/');
    const char *equals = slash == NULL ? NULL : strchr(slash, '=');
    if (equals == NULL) {
        return gb_explain_option(error, "--http-map %s: expected [HOST]/PATH=KEY", text);
    }
    struct gb_http_rule *rule = &http->rules[http->options.rule_count++];
    if (slash == text) {
        rule->host = NULL;
    } else {
        rule->host = copy_text(http, text, (size_t)(slash - text));
    }
    rule->path = copy_text(http, slash, (size_t)(equals - slash));
    rule->key = equals + 1;
    return rule->path == NULL || (slash != text && rule->host == NULL) ? -ENOMEM : GOBLIN_OK;
}

int gb_serve_http_fill(struct gb_serve_http *out, const struct gb_serve_http_settings *settings,
                       bool secure, struct goblin_error *error)
{
    int result = GOBLIN_OK;
    out->options = (struct gb_http_options){
        .read_only = settings->read_only,
        .tokens_file = settings->tokens_file,
        .origins = settings->origins,
        .certificates = out->certificates,
        .rules = out->rules,
        .puts_get_200 = settings->put_status != 0,
        .stored_headers = {settings->stored_headers.items, settings->stored_headers.count},
    };
    for (unsigned i = 0; i < settings->stored_headers.count; i++) {
        const char *name = settings->stored_headers.items[i];
        if (!gb_http_meta_may_store(gb_http_text_of(name))) {
            return gb_explain_option(
                error,
                "--http-store-header %.100s: expected the name of one header that "
                "holds no credentials and that the server does not set",
                name);
        }
    }
    for (unsigned i = 0; result >= 0 && i < settings->certificates.count; i++) {
        result = add_certificate(out, settings->certificates.items[i], error);
    }
    for (unsigned i = 0; result >= 0 && i < settings->rules.count; i++) {
        result = add_rule(out, settings->rules.items[i], error);
    }
    if (result >= 0 && secure && settings->certificates.count == 0) {
        return gb_explain_option(error, "--https needs a --certificate CHAIN:KEY");
    }
    if (result == -ENOMEM) {
        gb_explain_set(error, "no memory");
    }
    if (result < 0) {
        return result;
    }
    return gb_http_check(&out->options, error);
}

void gb_serve_http_free(struct gb_serve_http *http)
{
    for (size_t i = 0; i < http->text_count; i++) {
        free(http->texts[i]);
    }
    http->text_count = 0;
}
