/* A peer's handicaps as text and JSON: see peer.h. */
#include "bench/engines/peer.h"

#include "base/macros.h"

static const struct {
    enum gb_peer_handicap handicap;
    const char *name;
    const char *text;
} handicaps[] = {
    {GB_PEER_OLD_RELEASE, "old_release", "an old release"},
    {GB_PEER_ASSERTIONS, "assertions", "assertions compiled in"},
    {GB_PEER_SOFTWARE_CRC32C, "software_crc32c", "no hardware CRC32C"},
    {GB_PEER_NO_FILTERS, "no_filters", "no Bloom filters"},
    {GB_PEER_NO_CACHE, "no_cache", "no block cache"},
};

enum { HANDICAPS = GB_ARRAY_LEN(handicaps) };

void gb_peer_print(const struct gb_peer *peer, const char *name, FILE *out)
{
    if (peer->handicaps == 0) {
        return;
    }
    const char *separator = ":";
    (void)fprintf(out, "- %s (version %s) is handicapped", name, peer->version);
    for (size_t i = 0; i < HANDICAPS; i++) {
        if (peer->handicaps & handicaps[i].handicap) {
            (void)fprintf(out, "%s %s", separator, handicaps[i].text);
            separator = ",";
        }
    }
    (void)fprintf(out, ".\n");
}

void gb_peer_json(const struct gb_peer *peer, struct gb_json *json)
{
    gb_json_array(json, "handicaps");
    for (size_t i = 0; i < HANDICAPS; i++) {
        if (peer->handicaps & handicaps[i].handicap) {
            gb_json_string(json, NULL, handicaps[i].name);
        }
    }
    gb_json_end(json);
}
