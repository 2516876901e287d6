/* Validates key-value requests (kv.h), and parses and compares member addresses (kv_member.h). */
#include "proto/kv/kv.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "proto/kv/kv_meta.h"
#include "proto/kv/kv_range.h"

bool gb_kv_is_internal(struct goblin_slice key)
{
    const size_t len = sizeof(GB_KV_INTERNAL_PREFIX) - 1;
    return key.len >= len && memcmp(key.data, GB_KV_INTERNAL_PREFIX, len) == 0;
}

static bool is_valid_key(struct goblin_slice key)
{
    return key.len >= 1 && key.len <= GOBLIN_KEY_MAX && !gb_kv_is_internal(key);
}

static int check_op(const struct gb_kv_op *op)
{
    bool stamped = (op->options & GB_KV_STAMP) != 0;
    if (!is_valid_key(op->key) || (op->kind == GB_KV_TRANSFER && !is_valid_key(op->value))) {
        return GOBLIN_EKEY;
    }
    if (op->meta.len > (stamped ? GB_KV_META_USER_MAX : GOBLIN_META_MAX)) {
        return GOBLIN_EMETA;
    }
    bool is_arithmetic = op->kind == GB_KV_INCREASE || op->kind == GB_KV_DECREASE;
    bool valid = (unsigned)op->kind <= GB_KV_PREPEND && (!is_arithmetic || op->value.len == 8) &&
                 (unsigned)op->condition <= GOBLIN_IF_VERSION &&
                 ((op->marks | op->marks_clear) & ~GOBLIN_MARKS) == 0 &&
                 op->ttl_ms <= (int64_t)(stamped ? GB_KV_TTL_MS_MAX : GB_KV_LONG_TTL_MS_MAX);
    return valid ? GOBLIN_OK : -EINVAL;
}

static int check_condition(const struct gb_kv_condition *condition)
{
    if (!is_valid_key(condition->key)) {
        return GOBLIN_EKEY;
    }
    if (condition->meta.len > GB_KV_META_USER_MAX) {
        return GOBLIN_EMETA;
    }
    bool valid = (unsigned)condition->kind <= GB_KV_IF_UNCHANGED &&
                 (condition->kind != GB_KV_IF_UNCHANGED || condition->meta.len == 8) &&
                 (unsigned)condition->compare <= GB_KV_NOT_EQUAL;
    return valid ? GOBLIN_OK : -EINVAL;
}

static int check_range(const struct gb_kv_keys *keys)
{
    if (keys->from.len > GOBLIN_KEY_MAX || keys->to.len > GOBLIN_KEY_MAX ||
        keys->prefix.len > GOBLIN_KEY_MAX || keys->after.len > GOBLIN_KEY_MAX) {
        return GOBLIN_EKEY;
    }
    return keys->limit >= 1 && keys->limit <= GB_KV_ITEMS_MAX ? GOBLIN_OK : -EINVAL;
}

int gb_kv_check(const struct gb_kv_request *request)
{
    if (request->range != NULL) {
        bool alone = request->op_count + request->condition_count == 0;
        if (alone) {
            return check_range(&request->range->keys);
        }
        return -EINVAL;
    }
    if (request->op_count > GB_KV_ITEMS_MAX || request->condition_count > GB_KV_ITEMS_MAX) {
        return GOBLIN_ETOOBIG;
    }
    int rc = request->client.len <= GB_KV_CLIENT_MAX ? GOBLIN_OK : -EINVAL;
    uint64_t bytes = 0;
    for (size_t i = 0; rc == GOBLIN_OK && i < request->condition_count; i++) {
        const struct gb_kv_condition *condition = &request->conditions[i];
        rc = check_condition(condition);
        bytes += condition->key.len + condition->meta.len;
    }
    for (size_t i = 0; rc == GOBLIN_OK && i < request->op_count; i++) {
        const struct gb_kv_op *op = &request->ops[i];
        rc = check_op(op);
        bytes += op->key.len + op->value.len + op->meta.len;
    }
    return rc == GOBLIN_OK && bytes > GB_KV_BYTES_MAX ? GOBLIN_ETOOBIG : rc;
}

bool gb_kv_is_read_only(const struct gb_kv_request *request)
{
    for (size_t i = 0; i < request->op_count; i++) {
        if (request->ops[i].kind != GB_KV_GET) {
            return false;
        }
    }
    return true;
}

/* ---- members ------------------------------------------------------------------------------- */

/* Parses all `len` bytes as a decimal number from 1 to `max`. Returns 0 if they are anything
 * else. */
static uint64_t parse_number(const char *text, size_t len, uint64_t max)
{
    uint64_t number = 0;
    for (size_t i = 0; i < len; i++) {
        if (text[i] < '0' || text[i] > '9' || number > max) {
            return 0;
        }
        number = number * 10 + (uint64_t)(text[i] - '0');
    }
    return number <= max ? number : 0;
}

/* Checks that the `len` bytes have the form HOST:PORT, and copies them to `to` as a string. */
static bool parse_address(char to[GB_KV_ADDRESS_MAX], const char *text, size_t len)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                  "0123456789-_.:[]";
    const char *colon = memrchr(text, ':', len);
    if (len >= GB_KV_ADDRESS_MAX || colon == NULL || colon == text || strspn(text, allowed) < len ||
        parse_number(colon + 1, len - (size_t)(colon + 1 - text), UINT16_MAX) == 0) {
        return false;
    }
    memcpy(to, text, len);
    to[len] = '\0';
    return true;
}

int gb_kv_member_parse(struct gb_kv_member *member, const char *text)
{
    size_t id_len = strcspn(text, "=");
    *member = (struct gb_kv_member){.id = parse_number(text, id_len, INT32_MAX), .voter = true};
    if (member->id == 0 || text[id_len] != '=') {
        return -EINVAL;
    }
    const char *peer = text + id_len + 1;
    size_t peer_len = strcspn(peer, ",");
    bool valid = parse_address(member->peer, peer, peer_len);
    if (valid && peer[peer_len] == ',') {
        const char *grpc = peer + peer_len + 1;
        valid = parse_address(member->grpc, grpc, strlen(grpc));
    }
    return valid ? GOBLIN_OK : -EINVAL;
}

/* Compares two addresses, ignoring the case of the host and leading zeros in the port. An empty
 * address is not equal to any address. */
static bool is_same_address(const char *a, const char *b)
{
    const char *port_a = strrchr(a, ':');
    const char *port_b = strrchr(b, ':');
    return port_a != NULL && port_b != NULL && port_a - a == port_b - b &&
           strncasecmp(a, b, (size_t)(port_a - a)) == 0 &&
           strcmp(port_a + strspn(port_a, ":0"), port_b + strspn(port_b, ":0")) == 0;
}

static bool has_address(const struct gb_kv_member *member, const char *address)
{
    return is_same_address(member->peer, address) || is_same_address(member->grpc, address);
}

const char *gb_kv_member_conflict(const struct gb_kv_member *member,
                                  const struct gb_kv_members *members)
{
    if (is_same_address(member->peer, member->grpc)) {
        return "the peer address and the gRPC address must differ";
    }
    for (unsigned i = 0; i < members->count; i++) {
        const struct gb_kv_member *other = &members->list[i];
        if (other->id != member->id && has_address(other, member->peer)) {
            return "another member has this peer address";
        }
        if (other->id != member->id && has_address(other, member->grpc)) {
            return "another member has this gRPC address";
        }
    }
    return NULL;
}

void gb_kv_member_format(char text[GB_KV_MEMBER_TEXT], const struct gb_kv_member *member)
{
    (void)snprintf(text, GB_KV_MEMBER_TEXT, "%llu=%s%s%s", (unsigned long long)member->id,
                   member->peer, member->grpc[0] != '\0' ? "," : "", member->grpc);
}
