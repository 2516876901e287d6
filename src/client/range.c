/* Range reads: each call fetches one page of keys and waits for it. */
#include <errno.h>

#include "client/client.h"
#include "generated/goblin_coordination.pb-c.h"

/* A page and the response whose arena holds it. */
struct page {
    struct goblin_client_page page; /* first member: goblin_client_page_free casts it */
    struct gb_client_response *response;
};

int gb_range_decode(struct goblin_client_page **out, struct gb_client_response *response)
{
    const Goblin__V1__RangeResponse *message = response->message;
    size_t count = message->n_entries;
    struct page *page = gb_rpc_alloc(&response->arena, 1, sizeof(*page));
    struct goblin_client_entry *entries = gb_rpc_alloc(&response->arena, count, sizeof(*entries));
    const struct goblin_client_entry **pointers =
        gb_rpc_alloc(&response->arena, count, sizeof(void *));
    if (response->arena.exhausted) {
        return -ENOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        const Goblin__V1__Entry *entry = message->entries[i];
        entries[i] = (struct goblin_client_entry){
            .key = gb_rpc_slice(entry->key),
            .value = gb_rpc_slice(entry->value),
            .version = entry->version,
            .size = entry->size,
            .value_omitted = entry->value_omitted,
        };
        pointers[i] = &entries[i];
    }
    page->response = response;
    page->page = (struct goblin_client_page){
        .latest_version = response->answer.latest_version,
        .entries = pointers,
        .entry_count = count,
        .continuation = gb_rpc_slice(message->continuation),
    };
    *out = &page->page;
    return GOBLIN_OK;
}

void goblin_client_page_free(struct goblin_client_page *page)
{
    if (page != NULL) {
        /* `answer` is the public part of the response. Freeing it frees the whole response, with
         * the page. */
        goblin_client_answer_free(&((struct page *)page)->response->answer);
    }
}

int goblin_client_read_range_sized(struct goblin_client *client,
                                   const struct goblin_client_range *range,
                                   struct goblin_client_page **page, size_t range_size)
{
    struct goblin_client_range ours;
    *page = NULL;
    if (gb_client_import(&ours, sizeof(ours), range, range_size) < 0) {
        return gb_client_fail(client, -E2BIG);
    }
    if (ours.prefix.len > GOBLIN_KEY_MAX || ours.start.len > GOBLIN_KEY_MAX ||
        ours.end.len > GOBLIN_KEY_MAX || ours.after.len > GOBLIN_KEY_MAX) {
        return gb_client_fail(client, -EINVAL);
    }
    Goblin__Proto__RequestHeader header = GOBLIN__PROTO__REQUEST_HEADER__INIT;
    Goblin__V1__RangeRequest message = GOBLIN__V1__RANGE_REQUEST__INIT;
    /* A stale read must not be older than anything that this client has seen. */
    header.knownversion = client->known_version;
    message.header = ours.allow_stale ? &header : NULL;
    message.prefix = gb_rpc_bytes(ours.prefix);
    message.start = gb_rpc_bytes(ours.start);
    message.end = gb_rpc_bytes(ours.end);
    message.after = gb_rpc_bytes(ours.after);
    message.limit = ours.limit;
    message.reverse = ours.reverse;
    message.keys_only = ours.keys_only;
    message.allow_stale = ours.allow_stale;
    const struct gb_client_call call = {
        .attempt.path = "/goblin.v1.Coordination/Range",
        .response_type = &goblin__v1__range_response__descriptor,
        .any_node = ours.allow_stale,
    };
    struct gb_client_response *response = NULL;
    int rc = gb_blocking_call(client, &call, &message.base, &response);
    if (response == NULL) {
        if (rc < 0) {
            return rc;
        }
        return gb_client_fail(client, -EPROTO);
    }
    rc = gb_range_decode(page, response);
    if (rc < 0) {
        goblin_client_answer_free(&response->answer);
        return gb_client_fail(client, rc);
    }
    return GOBLIN_OK;
}
