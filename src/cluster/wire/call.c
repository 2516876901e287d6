/* Encodes and decodes the requests and responses of calls: see call.h. */
#include "cluster/wire/call.h"

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

static_assert(GB_KV_ITEMS_MAX <= UINT16_MAX, "a request counts its items in two bytes");

#define TIMEOUT_MS_MAX  10000u
#define RESPONSE_HEADER 20u /* status, latest version, leader */

void gb_call_init_fence(struct gb_call *call, const struct gb_kv_request *request)
{
    call->kind = GB_CALL_FENCE;
    call->allow_stale = request->allow_stale;
    call->leader_only = request->leader_only;
    call->ends_with_term = request->ends_with_term;
    call->known_version = request->known_version;
    call->ttl_start_ms = request->ttl_start_ms;
    call->timeout_ms = request->timeout_ms == 0
                           ? TIMEOUT_MS_MAX
                           : (uint32_t)gb_min(request->timeout_ms, TIMEOUT_MS_MAX);
}

void gb_call_fini(struct gb_call *call)
{
    gb_codec_free(&call->request);
    gb_codec_free(&call->response);
}

void gb_call_scratch_free(struct gb_call_scratch *scratch)
{
    gb_codec_free(&scratch->conditions);
    gb_codec_free(&scratch->items);
}

/* ---- requests ------------------------------------------------------------------------------ */

static void encode_op(struct gb_outbuf *out, const struct gb_kv_op *op)
{
    gb_codec_put(out, op->kind, 1);
    gb_codec_put(out, op->condition, 1);
    gb_codec_put(out, op->marks, 1);
    gb_codec_put(out, op->marks_clear, 1);
    gb_codec_put(out, op->options, 2);
    gb_codec_put(out, op->flags, 4);
    gb_codec_put(out, op->number, 8);
    gb_codec_put(out, (uint64_t)op->ttl_ms, 8);
    gb_codec_put_sized(out, op->key);
    gb_codec_put_sized(out, op->meta);
    gb_codec_put_sized(out, op->value);
}

static void decode_op(struct gb_inbuf *in, struct gb_kv_op *op)
{
    op->kind = (enum gb_kv_op_kind)gb_codec_get_bounded(in, 1, GB_KV_PREPEND);
    op->condition = (enum goblin_condition)gb_codec_get_bounded(in, 1, GOBLIN_IF_VERSION);
    op->marks = (uint8_t)gb_codec_get(in, 1);
    op->marks_clear = (uint8_t)gb_codec_get(in, 1);
    op->options = (unsigned)gb_codec_get(in, 2);
    op->flags = (uint32_t)gb_codec_get(in, 4);
    op->number = gb_codec_get(in, 8);
    op->ttl_ms = (int64_t)gb_codec_get(in, 8);
    op->key = gb_codec_get_sized(in);
    op->meta = gb_codec_get_sized(in);
    op->value = gb_codec_get_sized(in);
}

static int init_range(struct gb_call *call, const struct gb_kv_range *range)
{
    struct gb_outbuf *out = &call->request;
    call->kind = GB_CALL_RANGE;
    gb_codec_put(out, call->kind, 1);
    gb_codec_put(out, range->keys.reverse, 1);
    gb_codec_put(out, range->keys_only, 1);
    gb_codec_put(out, range->keys.limit, 2);
    gb_codec_put(out, range->max_bytes, 4);
    gb_codec_put_sized(out, range->keys.from);
    gb_codec_put_sized(out, range->keys.to);
    gb_codec_put_sized(out, range->keys.prefix);
    gb_codec_put_sized(out, range->keys.after);
    return out->failed ? -ENOMEM : 0;
}

int gb_call_decode_range(struct gb_kv_range *range, struct goblin_slice bytes)
{
    struct gb_inbuf in = gb_codec_reader(bytes);
    bool kind_matches = gb_codec_get(&in, 1) == GB_CALL_RANGE;
    *range = (struct gb_kv_range){.keys = {.reverse = gb_codec_get(&in, 1) != 0}};
    range->keys_only = gb_codec_get(&in, 1) != 0;
    range->keys.limit = gb_codec_get(&in, 2);
    range->max_bytes = (uint32_t)gb_codec_get_bounded(&in, 4, GB_KV_RANGE_BYTES_MAX);
    range->keys.from = gb_codec_get_sized(&in);
    range->keys.to = gb_codec_get_sized(&in);
    range->keys.prefix = gb_codec_get_sized(&in);
    range->keys.after = gb_codec_get_sized(&in);
    const struct gb_kv_request request = {.range = range};
    return kind_matches && gb_codec_is_done(&in) && gb_kv_check(&request) == GOBLIN_OK ? 0
                                                                                       : -EINVAL;
}

/* Appends one fragment, and makes the call a write if the fragment is one. */
static void encode_fragment(struct gb_call *call, const struct gb_kv_request *request)
{
    struct gb_outbuf *out = &call->request;
    if (!gb_kv_is_read_only(request)) {
        call->kind = GB_CALL_WRITE;
    }
    gb_codec_put(out, call->kind, 1);
    gb_codec_put(out, request->condition_count, 2);
    gb_codec_put(out, request->op_count, 2);
    gb_codec_put(out, request->slot, 4);
    gb_codec_put(out, request->serial, 8);
    gb_codec_put_sized(out, request->client);
    for (size_t i = 0; i < request->condition_count; i++) {
        const struct gb_kv_condition *condition = &request->conditions[i];
        gb_codec_put(out, condition->kind, 1);
        gb_codec_put(out, condition->compare, 1);
        gb_codec_put(out, condition->number, 8);
        gb_codec_put_sized(out, condition->key);
        gb_codec_put_sized(out, condition->meta);
    }
    for (size_t i = 0; i < request->op_count; i++) {
        encode_op(out, &request->ops[i]);
    }
}

int gb_call_init(struct gb_call *call, const struct gb_kv_request *request)
{
    gb_call_init_fence(call, request);
    if (request->range != NULL) {
        return init_range(call, request->range);
    }
    call->kind = GB_CALL_READ;
    encode_fragment(call, request);
    for (struct gb_kv_request fragment = *request; fragment.next_fragment != NULL;) {
        fragment.next_fragment(&fragment);
        encode_fragment(call, &fragment);
        GB_ASSERT(request->client.len == 0 && (request->leader_only || call->kind == GB_CALL_READ));
    }
    if (call->kind != GB_CALL_READ) {
        call->allow_stale = false;
    }
    return call->request.failed ? -ENOMEM : 0;
}

void gb_call_announce_value(struct gb_call *call, size_t len)
{
    unsigned char *field = call->request.data + call->request.len - 4;
    GB_ASSERT(gb_load_le32(field) == 0);
    gb_store_le32(field, (uint32_t)len);
}

/* Reuses the buffer for an array of `count` elements. Returns NULL if memory runs out. */
static void *reset_array(struct gb_outbuf *array, size_t count, size_t size)
{
    gb_codec_reset(array);
    return gb_codec_extend(array, count * size);
}

/* Returns the result of gb_kv_check for the next fragment, or -EINVAL or -ENOMEM. */
static int decode_next(struct gb_kv_request *request, struct goblin_slice *rest,
                       struct gb_call_scratch *scratch)
{
    struct gb_inbuf in = gb_codec_reader(*rest);
    *request = (struct gb_kv_request){.op_count = 0};
    (void)gb_codec_get_bounded(&in, 1, GB_CALL_WRITE);
    request->condition_count = gb_codec_get_bounded(&in, 2, GB_KV_ITEMS_MAX);
    request->op_count = gb_codec_get_bounded(&in, 2, GB_KV_ITEMS_MAX);
    request->slot = (uint32_t)gb_codec_get(&in, 4);
    request->serial = gb_codec_get(&in, 8);
    request->client = gb_codec_get_sized(&in);
    struct gb_kv_condition *conditions =
        reset_array(&scratch->conditions, request->condition_count, sizeof(*conditions));
    struct gb_kv_op *ops = reset_array(&scratch->items, request->op_count, sizeof(*ops));
    if (conditions == NULL || ops == NULL) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < request->condition_count; i++) {
        conditions[i].kind =
            (enum gb_kv_condition_kind)gb_codec_get_bounded(&in, 1, GB_KV_IF_UNCHANGED);
        conditions[i].compare = (enum gb_kv_compare)gb_codec_get_bounded(&in, 1, GB_KV_NOT_EQUAL);
        conditions[i].number = gb_codec_get(&in, 8);
        conditions[i].key = gb_codec_get_sized(&in);
        conditions[i].meta = gb_codec_get_sized(&in);
    }
    for (size_t i = 0; i < request->op_count; i++) {
        decode_op(&in, &ops[i]);
    }
    request->conditions = conditions;
    request->ops = ops;
    *rest = (struct goblin_slice){in.at, in.left};
    return in.failed ? -EINVAL : gb_kv_check(request);
}

int gb_call_decode_fragment(struct gb_kv_request *request, struct goblin_slice *rest,
                            struct gb_call_scratch *scratch)
{
    const int rc = decode_next(request, rest, scratch);
    if (rc == GOBLIN_OK) {
        return 0;
    }
    return rc == -ENOMEM ? rc : -EINVAL;
}

int gb_call_decode_later(struct gb_kv_request *request, struct goblin_slice *rest,
                         struct gb_call_scratch *scratch)
{
    const int rc = decode_next(request, rest, scratch);
    return rc == GOBLIN_OK || rc == GOBLIN_ETOOBIG ? 0 : rc;
}

int gb_call_decode(struct gb_kv_request *request, struct goblin_slice bytes,
                   struct gb_call_scratch *scratch)
{
    const int rc = gb_call_decode_fragment(request, &bytes, scratch);
    return rc == 0 && bytes.len > 0 ? -EINVAL : rc;
}

int gb_call_init_part(struct gb_call *call, const struct gb_kv_part *part,
                      const struct gb_kv_request *request)
{
    GB_DEV_ASSERT(call->request.len == 0);
    gb_codec_put(&call->request, GB_CALL_PART, 1);
    gb_codec_put(&call->request, part->upload, 8);
    gb_codec_put(&call->request, part->offset, 8);
    gb_codec_put(&call->request, part->size, 8);
    /* Append an ordinary write after the part's header. */
    int rc = gb_call_init(call, request);
    call->kind = GB_CALL_PART;
    return rc;
}

int gb_call_decode_part(struct gb_kv_part *part, struct gb_kv_request *request,
                        struct goblin_slice *rest, struct gb_call_scratch *scratch)
{
    struct gb_inbuf in = gb_codec_reader(*rest);
    bool kind_matches = gb_codec_get(&in, 1) == GB_CALL_PART;
    part->upload = gb_codec_get(&in, 8);
    part->offset = gb_codec_get_bounded(&in, 8, GB_KV_LONG_MAX);
    part->size = gb_codec_get_bounded(&in, 8, GB_KV_LONG_MAX);
    if (!kind_matches || in.failed || part->upload == 0 || part->size == 0) {
        return -EINVAL;
    }
    *rest = (struct goblin_slice){in.at, in.left};
    int rc = gb_call_decode_fragment(request, rest, scratch);
    /* The write must be a single PUT with no conditions, no client id, and no options other than
     * those for the TTL and the reserve. */
    if (rc < 0 || request->op_count != 1 || request->condition_count + request->client.len > 0) {
        return rc < 0 ? rc : -EINVAL;
    }
    const struct gb_kv_op *op = request->ops;
    bool is_plain_put =
        op->kind == GB_KV_PUT &&
        (op->options & ~(unsigned)(GB_KV_SET_TTL | GB_KV_KEEP_TTL | GB_KV_USE_RESERVE)) == 0;
    const uint64_t end = part->offset + op->value.len;
    const bool fits = end == part->size || (end < part->size && rest->len == 0);
    return is_plain_put && fits ? 0 : -EINVAL;
}

int gb_call_init_admin(struct gb_call *call, const struct gb_kv_admin *admin)
{
    struct gb_outbuf *out = &call->request;
    /* Addresses are encoded as a member list of length one. Other requests have an empty list. */
    const struct gb_kv_members added = {.count = gb_kv_admin_has_addresses(admin->kind),
                                        .list = {admin->member}};
    call->kind = GB_CALL_ADMIN;
    call->timeout_ms = TIMEOUT_MS_MAX;
    gb_codec_put(out, call->kind, 1);
    gb_codec_put(out, admin->kind, 1);
    gb_codec_put(out, admin->member.id, 8);
    gb_effect_encode_members(out, &added);
    return out->failed ? -ENOMEM : 0;
}

int gb_call_decode_admin(struct gb_kv_admin *admin, struct goblin_slice bytes)
{
    struct gb_inbuf in = gb_codec_reader(bytes);
    struct gb_kv_members added;
    bool kind_matches = gb_codec_get(&in, 1) == GB_CALL_ADMIN;
    admin->kind = (enum gb_kv_admin_kind)gb_codec_get_bounded(&in, 1, GB_KV_ADMIN_READDRESS);
    admin->member = (struct gb_kv_member){.id = gb_codec_get(&in, 8)};
    gb_effect_decode_members(&in, &added);
    if (!kind_matches || !gb_codec_is_done(&in) ||
        added.count != gb_kv_admin_has_addresses(admin->kind)) {
        return -EINVAL;
    }
    admin->member = added.count > 0 ? added.list[0] : admin->member;
    return 0;
}

int gb_call_init_forwarded(struct gb_call *call, struct goblin_slice request)
{
    GB_DEV_ASSERT(call->request.len == 0);
    struct gb_inbuf in = gb_codec_reader(request);
    call->kind = (enum gb_call_kind)gb_codec_get_bounded(&in, 1, GB_CALL_PART);
    /* A call is forwarded at most once. */
    call->leader_only = true;
    call->timeout_ms = TIMEOUT_MS_MAX;
    if (call->kind < GB_CALL_WRITE) {
        return -EINVAL;
    }
    gb_codec_put_raw(&call->request, request);
    return call->request.failed ? -ENOMEM : 0;
}

/* ---- responses ------------------------------------------------------------------------------ */

void gb_call_set_status(struct gb_call *call, int status)
{
    gb_codec_reset(&call->response);
    gb_codec_put(&call->response, (uint32_t)status, 4);
    gb_codec_put(&call->response, 0, 8);
    gb_codec_put(&call->response, 0, 8);
}

void gb_call_add_result(struct gb_call *call, const struct gb_kv_result *result)
{
    struct gb_outbuf *out = &call->response;
    /* gb_call_set_status has written the header. */
    GB_DEV_ASSERT(out->failed || out->len >= RESPONSE_HEADER);
    gb_codec_put(out, (uint64_t)result->result, 1);
    gb_codec_put(out, result->skipped, 1);
    gb_codec_put(out, result->info.marks, 1);
    gb_codec_put(out, result->info.meta_len, 2);
    gb_codec_put(out, result->info.flags, 4);
    gb_codec_put(out, result->info.size, 4);
    gb_codec_put(out, result->info.version, 8);
    gb_codec_put(out, (uint64_t)result->info.expires_ms, 8);
    gb_codec_put_sized(out, result->meta);
    gb_codec_put_sized(out, result->value);
}

void gb_call_take_value(struct gb_call *call, struct gb_outbuf *value)
{
    struct gb_outbuf *out = &call->response;
    gb_call_add_result(call, &(struct gb_kv_result){.result = GOBLIN_OK});
    if (!out->failed) {
        gb_store_le32(out->data + out->len - 4, (uint32_t)value->len);
        gb_codec_join(out, value);
    }
    gb_codec_free(value);
}

void gb_call_set_result(struct gb_call *call, size_t at, int result)
{
    GB_DEV_ASSERT(call->response.failed || at >= RESPONSE_HEADER);
    if (at < call->response.len) {
        call->response.data[at] = (unsigned char)result;
    }
}

static void decode_result(struct gb_inbuf *in, struct gb_kv_result *result)
{
    *result = (struct gb_kv_result){.result = (int)gb_codec_get_bounded(in, 1, GOBLIN_CHANGED)};
    result->skipped = gb_codec_get(in, 1) != 0;
    result->info.marks = (uint8_t)gb_codec_get(in, 1);
    result->info.meta_len = (uint16_t)gb_codec_get(in, 2);
    result->info.flags = (uint32_t)gb_codec_get(in, 4);
    result->info.size = gb_codec_get(in, 4);
    result->info.version = gb_codec_get(in, 8);
    result->info.expires_ms = (int64_t)gb_codec_get(in, 8);
    result->meta = gb_codec_get_sized(in);
    result->value = gb_codec_get_sized(in);
}

static bool has_complete_response(const struct gb_call *call)
{
    return !call->response.failed && call->response.len >= RESPONSE_HEADER;
}

void gb_call_stamp(struct gb_call *call, uint64_t version, uint64_t leader)
{
    if (has_complete_response(call)) {
        unsigned char *header = call->response.data;
        gb_store_le64(header + 4, gb_max(version, gb_load_le64(header + 4)));
        gb_store_le64(header + 12, leader);
    }
}

int gb_call_status(const struct gb_call *call)
{
    return has_complete_response(call) ? (int)(int32_t)gb_load_le32(call->response.data) : -ENOMEM;
}

int gb_call_decode_response(struct gb_kv_response *response, struct goblin_slice bytes,
                            struct gb_call_scratch *scratch)
{
    struct gb_inbuf in = gb_codec_reader(bytes);
    *response = (struct gb_kv_response){.status = (int)(int32_t)gb_codec_get(&in, 4)};
    response->latest_version = gb_codec_get(&in, 8);
    response->leader = gb_codec_get(&in, 8);
    gb_codec_reset(&scratch->items);
    for (; !in.failed && in.left > 0 && response->result_count < GB_KV_ITEMS_MAX;
         response->result_count++) {
        struct gb_kv_result *result = (void *)gb_codec_extend(&scratch->items, sizeof(*result));
        if (result == NULL) {
            return -ENOMEM;
        }
        decode_result(&in, result);
    }
    response->results = (const void *)scratch->items.data;
    return gb_codec_is_done(&in) ? 0 : -EINVAL;
}
