/* Fuzz: messages between nodes, requests, answers and members. The first byte chooses. A request
 * or floor that decodes must survive being encoded again. */
#include "cluster/wire/call.h"
#include "cluster/wire/message.h"
#include "fuzz/fuzz.h"
#include "proto/kv/kv_meta.h"

static void check_request(struct goblin_slice bytes, struct gb_call_scratch *scratch)
{
    struct gb_kv_request request;
    struct gb_call call = {.next = NULL};
    if (gb_call_decode(&request, bytes, scratch) == 0) {
        GB_ASSERT(gb_call_init(&call, &request) == 0 && call.request.len == bytes.len);
        GB_ASSERT(memcmp(call.request.data + 1, (const char *)bytes.data + 1, bytes.len - 1) == 0);
    }
    struct gb_kv_part part;
    struct goblin_slice rest = bytes;
    if (gb_call_decode_part(&part, &request, &rest, scratch) == 0 && rest.len == 0) {
        GB_ASSERT(gb_call_init_part(&call, &part, &request) == 0 && call.request.len == bytes.len);
        GB_ASSERT(part.offset + request.ops[0].value.len <= GB_KV_LONG_MAX);
    }
    gb_call_fini(&call);
}

static void check_floor(struct goblin_slice bytes)
{
    struct gb_snapshot floor;
    struct gb_inbuf in = gb_codec_reader(bytes);
    struct gb_outbuf out = {.data = NULL};
    gb_effect_decode_snapshot(&in, &floor);
    if (gb_codec_is_done(&in)) {
        gb_effect_encode_snapshot(&out, &floor);
        in = gb_codec_reader(gb_codec_slice(&out));
        gb_effect_decode_snapshot(&in, &floor);
        GB_ASSERT(gb_codec_is_done(&in));
    }
    gb_codec_free(&out);
}

static void check_meta(struct goblin_slice bytes)
{
    struct gb_kv_meta_item item;
    (void)gb_kv_meta_ttl_ms(bytes);
    for (size_t at = 0; gb_kv_meta_next(bytes, &at, &item);) {
        GB_ASSERT(at <= bytes.len && item.text.len < bytes.len);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct goblin_slice bytes = {data + 1, size - 1};
    struct gb_call_scratch scratch = {.items = {.data = NULL}};
    struct gb_message message;
    struct gb_kv_response answer;
    struct gb_kv_admin admin;
    switch (data[0] % 6) {
    case 0:
        (void)gb_message_decode(&message, bytes);
        break;
    case 1:
        check_request(bytes, &scratch);
        break;
    case 2:
        (void)gb_call_decode_response(&answer, bytes, &scratch);
        break;
    case 3:
        (void)gb_call_decode_admin(&admin, bytes);
        break;
    case 4:
        check_floor(bytes);
        break;
    default:
        check_meta(bytes);
    }
    gb_call_scratch_free(&scratch);
    return 0;
}
