/* The parser of memcached's binary protocol: the same bytes, whole and in pieces whose lengths the
 * first byte seeds, must give the same events; and every request can be answered within its
 * room. */
#include <string.h>

#include "base/assert.h"
#include "base/rng.h"
#include "lib/mcevents.h"
#include "proto/memcache/mc_admin.h"
#include "proto/memcache/mc_binary.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct gb_mcevents whole;
static struct gb_mcevents pieces;

static void answer(const struct gb_mc_request *request)
{
    const struct gb_mc_response response = {.flags = &request->client_flags, .key = request->key};
    char out[GB_MC_BINARY_HEAD_MAX];
    GB_ASSERT(request->binary && request->key.len <= GB_MC_KEY_MAX);
    GB_ASSERT(request->size == 0 || gb_mc_has_value(request->verb));
    const char *end = gb_mc_binary_write(out, request, &response);
    GB_ASSERT(end == out + GB_MC_BINARY_HEADER + 4 + request->key.len);
    if (request->verb == GB_MC_STATS) {
        struct gb_mc_stats_request stats;
        gb_mc_admin_stats(request, &stats);
        GB_ASSERT(stats.what != GB_MC_STATS_CONNS && stats.what != GB_MC_STATS_CACHEDUMP);
    }
}

static void answer_all(const char *data, size_t size)
{
    struct gb_mc_parser parser;
    struct gb_mc_event event;
    gb_mc_parser_init(&parser, 0);
    gb_mc_parser_set_binary(&parser);
    size_t used = 0;
    do {
        gb_mcevents_check_peek(&parser, data + used, size - used);
        used += gb_mc_parse(&parser, data + used, size - used, &event);
        if (event.kind == GB_MC_REQUEST) {
            answer(&event.request);
        }
    } while (event.kind != GB_MC_MORE && event.kind != GB_MC_CLOSE);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const char *packets = (const char *)data + 1;
    size--;
    gb_mcevents_init(&whole);
    gb_mc_parser_set_binary(&whole.parser);
    gb_mcevents_feed(&whole, packets, size);
    struct gb_rng rng;
    gb_rng_init(&rng, data[0]);
    gb_mcevents_init(&pieces);
    gb_mc_parser_set_binary(&pieces.parser);
    for (size_t at = 0; at < size;) {
        size_t piece = 1 + (size_t)gb_rng_below(&rng, 40);
        piece = piece < size - at ? piece : size - at;
        gb_mcevents_feed(&pieces, packets + at, piece);
        at += piece;
    }
    GB_ASSERT(strcmp(whole.text, pieces.text) == 0);
    answer_all(packets, size);
    return 0;
}
