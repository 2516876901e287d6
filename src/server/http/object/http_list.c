/*
 * Lists the keys that have a given prefix as JSON, one page per request.
 *
 * A worker builds the page, so the scan does not block the loop. A page ends at its limit of keys
 * or of bytes. Keys need not be text, so each appears twice: as text, for people, and as the
 * percent-encoded path of its object, which the `after` parameter also accepts.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/scan.h>

#include "base/bits.h"
#include "base/json.h"
#include "base/macros.h"
#include "server/http/object/http_object.h"
#include "server/loop/work.h"

#define KEYS_DEFAULT 1000u
#define KEYS_MAX     10000u
#define PAGE_BYTES   (1 * GB_MIB)                /* a page ends once it is this long */
#define ENTRY_BYTES  (9 * GOBLIN_KEY_MAX + 1024) /* the last entry may add this much */

/* The state of a listing. A worker owns it while `running`, and the loop otherwise. */
struct gb_http_list {
    struct gb_job job;
    struct gb_http_conn *conn;
    struct gb_waiter waiter;
    struct goblin_range range;
    unsigned char prefix[GOBLIN_KEY_MAX];
    unsigned char after[GOBLIN_KEY_MAX];
    unsigned char last[GOBLIN_KEY_MAX]; /* the last key on the page */
    size_t last_len;
    size_t skip; /* length of the rule's key prefix, which is not shown */
    size_t limit;
    uint64_t page_bytes; /* PAGE_BYTES, or less if the network budget is small */
    size_t count;
    /* The memory stream that writes the page to `text` and `len`. */
    FILE *file;
    char *text;
    size_t len;
    struct gb_json json;
    /* The client requested the additional fields. */
    bool details;
    /* The client requested the hottest keys instead (http_hottest.c). */
    bool hot;
    /* Omit the keys that may contain a query sent to the origin. */
    bool hides_queries;
    /* Further keys follow this page. */
    bool more;
    bool running;
    bool done;
    int result;
    uint64_t charge;
};

/* ---- on the worker ------------------------------------------------------------------------- */

/* Writes a key as a percent-encoded JSON string. */
static void write_path(struct gb_json *json, const char *name, struct gb_http_text key)
{
    char path[3 * GOBLIN_KEY_MAX];
    int64_t len = gb_http_path_encode(key, path, sizeof(path));
    gb_json_string_len(json, name, path, (size_t)len);
}

/* Returns whether the key may contain the query of a request to the origin. Such keys are hidden
 * because a query can hold a signature or a session id. The index does not record where an object
 * came from, but every fetched object has an expiry. */
static bool may_be_fetched_query(struct goblin_slice key, const struct goblin_info *info)
{
    return memchr(key.data, '?', key.len) != NULL && info->expires_ms != 0;
}

/* The scan's callback: appends one object to the page, or ends the scan if the page is full. */
static int write_entry(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    struct gb_http_list *list = arg;
    char etag[GB_HTTP_ETAG_BYTES];
    struct goblin_info shown = *info;
    if (!gb_backend_is_visible(list->conn->http->loop->backend, key, &shown) ||
        (list->hides_queries && may_be_fetched_query(key, info))) {
        return 0;
    }
    if (list->count == list->limit || ftello(list->file) >= (off_t)list->page_bytes) {
        list->more = true;
        return GOBLIN_CHANGED; /* any nonzero result ends the scan */
    }
    const struct gb_http_text name = {(const char *)key.data + list->skip, key.len - list->skip};
    gb_json_object(&list->json, NULL);
    gb_json_string_len(&list->json, "key", name.at, name.len);
    write_path(&list->json, "path", name);
    gb_json_unsigned(&list->json, "size", info->size);
    gb_http_etag(etag, info->version, info->size);
    gb_json_string(&list->json, "etag", etag);
    if (info->expires_ms != 0) {
        gb_json_signed(&list->json, "expires_ms", shown.expires_ms);
    }
    if (list->details) {
        gb_json_unsigned(&list->json, "resident", info->resident);
        gb_json_unsigned(&list->json, "version", info->version);
        gb_json_unsigned(&list->json, "flags", info->flags);
        gb_json_unsigned(&list->json, "metadata", info->meta_len);
        gb_json_unsigned(&list->json, "marks", info->marks);
    }
    gb_json_end(&list->json);
    memcpy(list->last, key.data, key.len);
    list->last_len = key.len;
    list->count++;
    return 0;
}

/* Scans the store and builds the page. If more keys follow, "next" is the value of `after` for the
 * next request. */
static void build_page(struct gb_job *job)
{
    struct gb_http_list *list = (struct gb_http_list *)(void *)job;
    struct gb_loop *loop = list->conn->http->loop;
    list->file = open_memstream(&list->text, &list->len);
    if (list->file == NULL) {
        list->result = -ENOMEM;
        return;
    }
    gb_json_init(&list->json, list->file);
    list->json.compact = true;
    gb_json_object(&list->json, NULL);
    gb_json_array(&list->json, list->hot ? "hot" : "objects");
    if (list->hot) {
        const struct gb_http_hottest_filter filter = {list->range.prefix, list->skip, list->limit,
                                                      list->hides_queries};
        list->result = gb_http_hottest_write(&list->json, list->conn, &filter);
    } else {
        list->result = goblin_scan(loop->store, &list->range, write_entry, list);
    }
    gb_json_end(&list->json);
    if (list->more) {
        const struct gb_http_text last = {(const char *)list->last + list->skip,
                                          list->last_len - list->skip};
        write_path(&list->json, "next", last);
    }
    gb_json_end(&list->json);
    int written = gb_json_finish(&list->json);
    if (fclose(list->file) != 0 || written < 0) {
        list->result = -ENOMEM;
    }
}

/* ---- on the loop --------------------------------------------------------------------------- */

static void on_job_done(struct gb_job *job)
{
    struct gb_http_list *list = (struct gb_http_list *)(void *)job;
    struct gb_http_conn *conn = list->conn;
    list->running = false;
    list->done = true;
    gb_http_end_operation(conn);
}

/* Charges the page to the network budget, and passes the job to a worker. Returns false if the
 * listing was queued to wait for memory. */
static bool submit_job(struct gb_http_list *list)
{
    struct gb_http_conn *conn = list->conn;
    struct gb_loop *loop = conn->http->loop;
    list->page_bytes = gb_min(PAGE_BYTES, gb_limits_share(loop->limits, GB_SHARE_TRANSFER));
    uint64_t charge = list->page_bytes + ENTRY_BYTES;
    if (!gb_loop_take_or_borrow(loop, charge)) {
        gb_metrics_add(loop->metrics, GB_METRICS_waits_bytes, 1);
        gb_loop_wait(&loop->memory_queue, &list->waiter);
        return false;
    }
    gb_wheel_drop(&loop->wheel, &conn->session.pause);
    list->charge = charge;
    list->running = true;
    list->job.kind = list->hot ? GB_JOB_SHORT : GB_JOB_WALK;
    list->job.run = build_page;
    list->job.done = on_job_done;
    gb_http_ref(conn);
    gb_work_submit(loop->work, loop, &list->job);
    return true;
}

static void on_woken(struct gb_waiter *waiter)
{
    struct gb_http_list *list = GB_CONTAINER_OF(waiter, struct gb_http_list, waiter);
    (void)submit_job(list);
}

void gb_http_list_clean(struct gb_http_conn *conn)
{
    struct gb_http_list *list = conn->request.list;
    struct gb_loop *loop = conn->http->loop;
    if (list == NULL || list->running) {
        return;
    }
    gb_loop_leave(&loop->memory_queue, &list->waiter);
    gb_loop_give_bytes(loop, list->charge);
    gb_loop_give_fixed(loop, sizeof(*list));
    free(list->text);
    free(list);
    conn->request.list = NULL;
}

/* Decodes a key from a query parameter into `out`, after the rule's key prefix (the request's key).
 * Returns the total length, or -EINVAL. */
static int64_t parse_key(const struct gb_http_conn *conn, struct gb_http_text value,
                         unsigned char *out)
{
    size_t prefix_len = conn->request.key_len;
    if (prefix_len > 0) {
        memcpy(out, conn->request.key, prefix_len);
    }
    int64_t len =
        gb_http_path_decode_query(value, (char *)out + prefix_len, GOBLIN_KEY_MAX - prefix_len);
    return len < 0 ? -EINVAL : len + (int64_t)prefix_len;
}

/* Parses the query parameters prefix, after, limit, details and hot into `list`. Returns 0 or
 * -EINVAL. */
static int parse_parameters(struct gb_http_conn *conn, struct gb_http_list *list)
{
    struct gb_http_text query = conn->request.parts.query;
    struct gb_http_text name;
    struct gb_http_text value;
    uint64_t limit = KEYS_DEFAULT;
    int64_t prefix_len = parse_key(conn, (struct gb_http_text){NULL, 0}, list->prefix);
    int64_t after_len = 0;
    while (prefix_len >= 0 && after_len >= 0 &&
           gb_http_path_next_parameter(&query, &name, &value)) {
        if (gb_http_text_equal(name, GB_HTTP_TEXT("prefix"))) {
            prefix_len = parse_key(conn, value, list->prefix);
        } else if (gb_http_text_equal(name, GB_HTTP_TEXT("after"))) {
            after_len = parse_key(conn, value, list->after);
        } else if (gb_http_text_equal(name, GB_HTTP_TEXT("details"))) {
            list->details = true;
        } else if (gb_http_text_equal(name, GB_HTTP_TEXT("hot"))) {
            list->hot = true;
        } else if (!gb_http_text_equal(name, GB_HTTP_TEXT("limit")) ||
                   gb_http_text_number(value, &limit) != 0 || limit == 0) {
            return -EINVAL;
        }
    }
    if (prefix_len < 0 || after_len < 0) {
        return -EINVAL;
    }
    list->limit = gb_min(limit, KEYS_MAX);
    list->range.prefix = (struct goblin_slice){list->prefix, (size_t)prefix_len};
    list->range.after = (struct goblin_slice){list->after, (size_t)after_len};
    return 0;
}

static enum gb_http_outcome respond_with_page(struct gb_http_conn *conn)
{
    struct gb_http_list *list = conn->request.list;
    if (list->result < 0) {
        return gb_http_respond_error(conn, list->result);
    }
    struct gb_http_response *response =
        gb_http_response_borrowed(conn, (struct gb_http_text){list->text, list->len});
    gb_http_add_field(response, "Content-Type", "application/json");
    gb_http_add_field(response, "Cache-Control", "no-store");
    return gb_http_respond(conn, 200, response);
}

enum gb_http_outcome gb_http_list(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_http_list *list = conn->request.list;
    (void)input;
    /* The first call starts the listing; later calls wait for it. */
    if (list == NULL) {
        list = calloc(1, sizeof(*list));
        if (list == NULL || conn->request.key_len > GOBLIN_KEY_MAX ||
            !gb_loop_take_fixed(conn->http->loop, sizeof(*list))) {
            free(list);
            return gb_http_respond_error(conn, -ENOMEM);
        }
        conn->request.list = list;
        list->conn = conn;
        list->skip = conn->request.key_len;
        list->waiter.wake = on_woken;
        /* Show keys with queries only on the admin listener or to a client with a token. */
        bool has_token =
            conn->http->tokens != NULL && conn->request.fields.authorization.at != NULL;
        list->hides_queries = conn->http->origin != NULL && !conn->listener->admin && !has_token;
        if (parse_parameters(conn, list) < 0) {
            return gb_http_respond_text(
                conn, 400,
                "a listing accepts only the parameters prefix, after, limit, details and hot");
        }
        if (!submit_job(list)) {
            gb_http_resume_after(conn, GB_HTTP_MEMORY_WAIT_MS);
        }
    } else if (list->charge == 0 && !gb_http_is_paused(conn)) {
        gb_http_list_clean(conn);
        return gb_http_respond_busy(conn, GB_LIMITS_MEMORY);
    }
    if (list->done) {
        return respond_with_page(conn);
    }
    gb_http_suspend(conn);
    return GB_HTTP_PENDING;
}
