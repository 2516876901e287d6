/* Encodes, decodes and validates the messages between nodes: see message.h. */
#include "cluster/wire/message.h"

#include <string.h>

#include "base/assert.h"
#include "base/bits.h"

void gb_message_encode_header(unsigned char out[GB_MESSAGE_HEADER],
                              const struct gb_message *message)
{
    out[0] = (unsigned char)message->type;
    out[1] = (unsigned char)message->flags;
    gb_store_le64(out + 2, message->term);
    gb_store_le64(out + 10, message->index);
    gb_store_le64(out + 18, message->log_term | (uint64_t)message->sections << 56);
    gb_store_le64(out + 26, message->commit);
}

void gb_message_put_entry_header(struct gb_outbuf *out, const struct gb_message_entry *entry)
{
    gb_codec_put(out, entry->type, 1);
    gb_codec_put(out, entry->term, 8);
    gb_codec_put(out, entry->payload.len, 4);
}

void gb_message_put_entry(struct gb_outbuf *out, const struct gb_message_entry *entry)
{
    gb_message_put_entry_header(out, entry);
    gb_codec_put_raw(out, entry->payload);
}

bool gb_message_next_entry(struct gb_inbuf *in, struct gb_message_entry *entry)
{
    if (in->left == 0) {
        return false;
    }
    entry->type = (enum gb_entry_type)gb_codec_get_bounded(in, 1, GB_ENTRY_QUOTA);
    entry->term = gb_codec_get(in, 8);
    entry->payload = gb_codec_get_sized(in);
    return !in->failed;
}

void gb_roster_put_entry(struct gb_outbuf *out, const struct gb_roster_entry *entry)
{
    gb_codec_put(out, entry->id, 8);
    gb_codec_put(out, entry->removed_index, 8);
    gb_codec_put(out, entry->known, 1);
    gb_codec_put(out, entry->met_old, 1);
    gb_codec_put(out, entry->incarnation, 8);
}

bool gb_roster_next_entry(struct gb_inbuf *in, struct gb_roster_entry *entry)
{
    if (in->left == 0) {
        return false;
    }
    entry->id = gb_codec_get_bounded(in, 8, INT32_MAX);
    entry->removed_index = gb_codec_get_bounded(in, 8, INT64_MAX);
    entry->known = gb_codec_get_bounded(in, 1, 1) != 0;
    entry->met_old = gb_codec_get_bounded(in, 1, 1) != 0;
    entry->incarnation = gb_codec_get(in, 8);
    return !in->failed;
}

void gb_message_put_reach(struct gb_outbuf *out, const struct gb_message_reach *reach)
{
    GB_DEV_ASSERT(reach->found.unreached_count <= GB_KV_MEMBERS_MAX);
    gb_codec_put(out, reach->members_index, 8);
    gb_codec_put(out, reach->found.misplaced, 1);
    gb_codec_put(out, reach->found.unreached_count, 1);
    for (unsigned i = 0; i < reach->found.unreached_count; i++) {
        gb_codec_put(out, reach->found.unreached[i], 4);
    }
    gb_codec_put(out, reach->election_ms, 4);
    gb_codec_put_raw(out, (struct goblin_slice){reach->redis, strlen(reach->redis)});
}

void gb_message_get_reach(struct gb_inbuf *in, struct gb_message_reach *reach)
{
    struct gb_kv_reach *found = &reach->found;
    *reach = (struct gb_message_reach){.members_index = 0};
    reach->members_index = gb_codec_get_bounded(in, 8, INT64_MAX);
    found->misplaced =
        (unsigned)gb_codec_get_bounded(in, 1, GB_KV_MISPLACED_PEER | GB_KV_MISPLACED_GRPC);
    found->unreached_count = (unsigned)gb_codec_get_bounded(in, 1, GB_KV_MEMBERS_MAX);
    for (unsigned i = 0; i < found->unreached_count && !in->failed; i++) {
        found->unreached[i] = (uint32_t)gb_codec_get_bounded(in, 4, INT32_MAX);
    }
    reach->election_ms = (uint32_t)gb_codec_get(in, 4);
    for (size_t i = 0; in->left > 0 && !in->failed && i + 1 < sizeof(reach->redis); i++) {
        reach->redis[i] = (char)gb_codec_get_bounded(in, 1, '~');
        if (reach->redis[i] <= ' ') {
            in->failed = true;
        }
    }
}

/* Validates the entries of an APPEND, and sets in->failed if one is invalid. Terms never decrease
 * along a log, and no entry has a higher term than the leader that sends it. */
static void check_entries(struct gb_inbuf *in, const struct gb_message *message)
{
    struct gb_message_entry entry;
    uint64_t term = gb_max(message->log_term, 1);
    while (gb_message_next_entry(in, &entry)) {
        if (entry.term < term || entry.term > message->term ||
            !gb_effect_is_valid_entry(entry.type, entry.payload)) {
            in->failed = true;
        }
        term = entry.term;
    }
}

bool gb_message_decode(struct gb_message *message, struct goblin_slice bytes)
{
    struct gb_inbuf in = gb_codec_reader(bytes);
    message->type = (enum gb_message_type)gb_codec_get_bounded(&in, 1, GB_MESSAGE_REPORT);
    message->flags = (unsigned)gb_codec_get(&in, 1);
    message->term = gb_codec_get_bounded(&in, 8, INT64_MAX);
    message->index = gb_codec_get_bounded(&in, 8, INT64_MAX);
    message->log_term = gb_codec_get_bounded(&in, 8, INT64_MAX);
    bool has_sections = message->type == GB_MESSAGE_ASK_COPY || message->type == GB_MESSAGE_COPY;
    message->sections = has_sections ? (unsigned)(message->step >> 56) : 0;
    message->step -= (uint64_t)message->sections << 56;
    if (message->sections >= GB_MESSAGE_SECTIONS) {
        in.failed = true;
    }
    message->commit = gb_codec_get_bounded(&in, 8, INT64_MAX);
    message->body = (struct goblin_slice){in.at, in.left};
    /* Validate the body. Each branch must consume all of it; other types must have none. */
    if (message->type == GB_MESSAGE_APPEND) {
        check_entries(&in, message);
    } else if (message->type == GB_MESSAGE_OFFER) {
        struct gb_snapshot snapshot;
        gb_effect_decode_snapshot(&in, &snapshot);
        if (snapshot.members_index == 0 || snapshot.term == 0 || snapshot.members.count == 0) {
            in.failed = true;
        }
    } else if (message->type == GB_MESSAGE_COPY || message->type == GB_MESSAGE_FETCHED) {
        /* Without log effects, the body holds only objects. ABORT is a placeholder that fails the
         * check for a damaged object below if the body is empty. */
        struct gb_effect effect = {.kind = GB_EFFECT_ABORT};
        bool logged = message->type == GB_MESSAGE_COPY && (message->flags & GB_MESSAGE_LOGGED) != 0;
        while (gb_effect_next(&in, &effect)) {
            if (!logged && effect.kind != GB_EFFECT_PUT && effect.kind != GB_EFFECT_PIECE) {
                in.failed = true;
            }
        }
        if (message->type == GB_MESSAGE_COPY && (message->flags & GB_MESSAGE_DAMAGE) != 0 &&
            !gb_effect_decode_damaged(&effect)) {
            in.failed = true;
        }
    } else if (message->type == GB_MESSAGE_ROSTER) {
        struct gb_roster_entry entry;
        while (gb_roster_next_entry(&in, &entry)) {
            if (entry.id == 0) {
                in.failed = true;
            }
        }
    } else if (message->type == GB_MESSAGE_REPORT) {
        struct gb_message_reach reach;
        gb_message_get_reach(&in, &reach);
    } else if (message->type == GB_MESSAGE_FETCH) {
        if (in.left == 0 || in.left > GOBLIN_KEY_MAX) {
            in.failed = true;
        }
        in.left = 0;
    } else if (message->type == GB_MESSAGE_FORWARD || message->type == GB_MESSAGE_FORWARDED) {
        in.left = 0;
    }
    return message->type >= GB_MESSAGE_APPEND && gb_codec_is_done(&in);
}
