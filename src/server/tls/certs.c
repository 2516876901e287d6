/* Loads and checks the server's certificates, and selects one for each handshake; see certs.h. */
#include "server/tls/certs.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <gnutls/x509.h>

#include "base/explain.h"

#define CHAIN_MAX      16u
#define FILE_MAX_BYTES (1u << 20)

struct certificate {
    gnutls_pcert_st chain[CHAIN_MAX];
    unsigned chain_len;
    gnutls_x509_crt_t leaf; /* the first certificate of the chain, kept for matching host names */
    gnutls_privkey_t key;
    time_t expiry; /* the earliest expiry in the chain */
};

struct gb_certs {
    size_t count;
    struct certificate list[];
};

/* ---- reading ------------------------------------------------------------------------------- */

/* Reads a whole file of at most FILE_MAX_BYTES. Owns: on success, the caller frees out->data with
 * gnutls_free. */
static int read_file(const char *file, gnutls_datum_t *out, struct goblin_error *error)
{
    int rc = gnutls_load_file(file, out);
    if (rc < 0) {
        int reason = access(file, R_OK) != 0 ? errno : 0;
        gb_explain_set(error, "%s: %s", file, reason != 0 ? strerror(reason) : gnutls_strerror(rc));
        return reason == ENOENT ? -ENOENT : -EINVAL;
    }
    if (out->size > FILE_MAX_BYTES) {
        gnutls_free(out->data);
        return gb_explain_fail(error, -EINVAL, "%s: %s", file, "too large for a certificate");
    }
    return 0;
}

/* Loads a PEM chain into `certificate`, and sets its leaf and expiry. */
static int read_chain(struct certificate *certificate, const char *file, struct goblin_error *error)
{
    gnutls_datum_t text = {NULL, 0};
    gnutls_x509_crt_t chain[CHAIN_MAX];
    unsigned count = CHAIN_MAX;
    int rc = read_file(file, &text, error);
    if (rc < 0) {
        return rc;
    }
    rc = gnutls_x509_crt_list_import(chain, &count, &text, GNUTLS_X509_FMT_PEM,
                                     GNUTLS_X509_CRT_LIST_IMPORT_FAIL_IF_EXCEED);
    explicit_bzero(text.data, text.size); /* the file may hold the key too */
    gnutls_free(text.data);
    if (rc < 0) {
        return gb_explain_fail(error, -EINVAL, "%s: %s", file, gnutls_strerror(rc));
    }
    for (unsigned i = 0; i < count; i++) {
        time_t expiry = gnutls_x509_crt_get_expiration_time(chain[i]);
        certificate->expiry = i == 0 || expiry < certificate->expiry ? expiry : certificate->expiry;
    }
    rc = gnutls_pcert_import_x509_list(certificate->chain, chain, &count, 0);
    if (rc >= 0) {
        certificate->chain_len = count;
        certificate->leaf = chain[0];
    }
    /* Free the parsed certificates, except for the leaf if it was kept. */
    for (unsigned i = rc >= 0 ? 1 : 0; i < count; i++) {
        gnutls_x509_crt_deinit(chain[i]);
    }
    if (rc < 0) {
        return gb_explain_fail(error, -EINVAL, "%s: %s", file, gnutls_strerror(rc));
    }
    return 0;
}

/* Loads a private key, trying PEM and then DER, and wipes the file's contents from memory. */
static int read_key(struct certificate *certificate, const char *file, struct goblin_error *error)
{
    gnutls_datum_t text = {NULL, 0};
    int rc = read_file(file, &text, error);
    if (rc < 0) {
        return rc;
    }
    rc = gnutls_privkey_init(&certificate->key);
    if (rc >= 0) {
        rc = gnutls_privkey_import_x509_raw(certificate->key, &text, GNUTLS_X509_FMT_PEM, NULL, 0);
        if (rc < 0 && gnutls_privkey_import_x509_raw(certificate->key, &text, GNUTLS_X509_FMT_DER,
                                                     NULL, 0) >= 0) {
            rc = 0;
        }
    }
    static const char label[] = "PRIVATE KEY-----";
    bool is_absent = rc < 0 && memmem(text.data, text.size, label, sizeof(label) - 1) == NULL;
    explicit_bzero(text.data, text.size);
    gnutls_free(text.data);
    if (is_absent) {
        return gb_explain_fail(error, -EINVAL, "%s: holds no private key; name the key's file",
                               file);
    }
    if (rc < 0) {
        return gb_explain_fail(error, -EINVAL, "%s: %s", file, gnutls_strerror(rc));
    }
    return 0;
}

/* Checks that the private key belongs to the leaf certificate, by comparing their key ids. Without
 * this check, only clients would notice a mismatch. */
static int check_pair(struct certificate *certificate, const char *file, struct goblin_error *error)
{
    unsigned char chain_key_id[64];
    unsigned char private_key_id[64];
    size_t chain_len = sizeof(chain_key_id);
    size_t key_len = sizeof(private_key_id);
    gnutls_pubkey_t key = NULL;
    int rc = gnutls_pubkey_init(&key);
    if (rc >= 0) {
        rc = gnutls_pubkey_import_privkey(key, certificate->key, 0, 0);
    }
    if (rc >= 0) {
        rc = gnutls_pubkey_get_key_id(key, GNUTLS_KEYID_USE_SHA256, private_key_id, &key_len);
    }
    if (key != NULL) {
        gnutls_pubkey_deinit(key);
    }
    if (rc >= 0) {
        rc = gnutls_x509_crt_get_key_id(certificate->leaf, GNUTLS_KEYID_USE_SHA256, chain_key_id,
                                        &chain_len);
    }
    if (rc < 0) {
        return gb_explain_fail(error, -EINVAL, "%s: %s", file, gnutls_strerror(rc));
    }
    if (chain_len != key_len || memcmp(chain_key_id, private_key_id, key_len) != 0) {
        return gb_explain_fail(error, -EINVAL, "%s: %s", file,
                               "the key does not match its certificate");
    }
    return 0;
}

int gb_certs_load(struct gb_certs **out, const struct gb_certs_files *files, size_t count,
                  struct goblin_error *error)
{
    struct gb_certs *certs = calloc(1, sizeof(*certs) + count * sizeof(certs->list[0]));
    if (certs == NULL) {
        return -ENOMEM;
    }
    certs->count = count;
    int rc = 0;
    for (size_t i = 0; i < count && rc >= 0; i++) {
        rc = read_chain(&certs->list[i], files[i].chain, error);
        if (rc >= 0) {
            rc = read_key(&certs->list[i], files[i].key, error);
        }
        if (rc >= 0) {
            rc = check_pair(&certs->list[i], files[i].key, error);
        }
    }
    if (rc < 0) {
        gb_certs_destroy(certs);
        return rc;
    }
    *out = certs;
    return GOBLIN_OK;
}

uint64_t gb_certs_expiry_s(const struct gb_certs *certs)
{
    time_t earliest = 0;
    for (size_t i = 0; certs != NULL && i < certs->count; i++) {
        earliest = i == 0 || certs->list[i].expiry < earliest ? certs->list[i].expiry : earliest;
    }
    return earliest > 0 ? (uint64_t)earliest : 0;
}

void gb_certs_destroy(struct gb_certs *certs)
{
    if (certs == NULL) {
        return;
    }
    for (size_t i = 0; i < certs->count; i++) {
        struct certificate *certificate = &certs->list[i];
        for (unsigned j = 0; j < certificate->chain_len; j++) {
            gnutls_pcert_deinit(&certificate->chain[j]);
        }
        if (certificate->leaf != NULL) {
            gnutls_x509_crt_deinit(certificate->leaf);
        }
        if (certificate->key != NULL) {
            gnutls_privkey_deinit(certificate->key);
        }
    }
    free(certs);
}

/* ---- handshakes ---------------------------------------------------------------------------- */

/* Returns the first certificate that matches the client's server name, or else the default. */
static struct certificate *find_by_server_name(struct gb_certs *certs, gnutls_session_t session)
{
    char name[256];
    size_t len = sizeof(name) - 1;
    unsigned type = 0;
    if (gnutls_server_name_get(session, name, &len, &type, 0) < 0 || type != GNUTLS_NAME_DNS) {
        return &certs->list[0];
    }
    name[len] = '\0';
    for (size_t i = 0; i < certs->count; i++) {
        if (gnutls_x509_crt_check_hostname(certs->list[i].leaf, name) != 0) {
            return &certs->list[i];
        }
    }
    return &certs->list[0];
}

bool gb_certs_cover_host(const struct gb_certs *certs, const char *host, bool is_ip_address)
{
    for (size_t i = 0; i < (is_ip_address ? 1 : certs->count); i++) {
        if (gnutls_x509_crt_check_hostname(certs->list[i].leaf, host) != 0) {
            return true;
        }
    }
    return false;
}

void gb_certs_choose(struct gb_certs *certs, gnutls_session_t session, gnutls_pcert_st **chain,
                     unsigned *chain_len, gnutls_privkey_t *key)
{
    struct certificate *certificate = find_by_server_name(certs, session);
    *chain = certificate->chain;
    *chain_len = certificate->chain_len;
    *key = certificate->key;
}
