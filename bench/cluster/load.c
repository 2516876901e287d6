/*
 * The load generator. It simulates closed-loop clients, each with one request in flight, all on one
 * thread and one connection. A request's completion callback sends the client's next request.
 */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/rng.h"
#include "bench/cluster/cluster.h"
#include "bench/util/interrupt.h"

#define POOL_BYTES (64 * GB_KIB)              /* random bytes; each value is a slice of them */
#define TIMEOUT_NS (60 * INT64_C(1000000000)) /* a run fails after this long without any success */

struct load_client {
    struct gb_cbench_request request; /* must be first: on_request_done casts it to the client */
    struct load_generator *load;
    struct gb_cbench_group *group;
    int64_t sent_ns;      /* 0 before the first request */
    int64_t succeeded_ns; /* time of the last success, or of the start of the run */
};

struct load_generator {
    const struct gb_cbench_system *system;
    void *connection;
    int64_t until_ns;
    int64_t succeeded_ns;
    unsigned in_flight;
    /* The last error from submit(), which aborts the run; 0: none. */
    int submit_error;
    struct gb_rng rng;
    struct load_client clients[GB_CBENCH_CLIENTS_MAX];
    unsigned char pool[POOL_BYTES + GB_CBENCH_MEMORY_VALUE_BYTES];
};

/* Formats key `number` as 16 hexadecimal digits. The number is hashed, so that no store can profit
 * from the order of the keys. */
struct goblin_slice gb_cbench_key(char text[GB_CBENCH_KEY_TEXT], uint64_t number)
{
    uint64_t mixed = gb_rng_mix(number);
    for (unsigned i = 0; i < GB_CBENCH_KEY_TEXT; i++) {
        text[i] = "0123456789abcdef"[mixed >> 4 * i & 15];
    }
    return (struct goblin_slice){text, GB_CBENCH_KEY_TEXT};
}

static size_t value_size(const struct gb_cbench_group *group)
{
    return group->large_values ? GB_CBENCH_MEMORY_VALUE_BYTES : GB_CBENCH_VALUE_BYTES;
}

/* Ends the client's current interval without a success, and updates the group's longest gap. */
static void end_gap(struct load_client *client, int64_t now_ns)
{
    if (now_ns - client->succeeded_ns > client->group->longest_gap_ns) {
        client->group->longest_gap_ns = now_ns - client->succeeded_ns;
    }
    client->succeeded_ns = now_ns;
}

/* Sends the client's next request, unless the time is up, the keys are used up or the stop flag is
 * set. */
static void send_next(struct load_client *client, int64_t now_ns)
{
    struct load_generator *load = client->load;
    struct gb_cbench_group *group = client->group;
    char key[GB_CBENCH_KEY_TEXT];
    bool is_late = now_ns >= load->until_ns && client->sent_ns != 0;
    if (is_late || (group->in_order && group->started == group->keys) ||
        (group->stop != NULL && atomic_load_explicit(group->stop, memory_order_relaxed))) {
        end_gap(client, now_ns); /* also count a gap that lasts until the end of the run */
        return;
    }
    uint64_t number = group->in_order ? group->started : gb_rng_below(&load->rng, group->keys);
    group->started++;
    client->request.key = gb_cbench_key(key, group->absent ? number + group->keys : number);
    if (group->verb == GB_CBENCH_PUT) {
        client->request.value = (struct goblin_slice){
            load->pool + gb_rng_below(&load->rng, POOL_BYTES), value_size(group)};
    }
    client->sent_ns = now_ns;
    int rc = load->system->submit(load->connection, &client->request);
    client->request.key = (struct goblin_slice){NULL, 0};
    if (rc >= 0) {
        load->in_flight++;
    }
    load->submit_error = rc < 0 ? rc : load->submit_error;
}

/* Counts a response as failed, wrong or successful, and sends the client's next request. */
static void on_request_done(struct gb_cbench_request *request, int status, size_t value_bytes,
                            const char *why)
{
    struct load_client *client = (struct load_client *)request;
    struct gb_cbench_group *group = client->group;
    int64_t now_ns = gb_now_ns();
    bool has_value =
        status == GOBLIN_OK && (group->verb == GB_CBENCH_GET || group->verb == GB_CBENCH_GET_STALE);
    client->load->in_flight--;
    if (status < 0) {
        group->failed++;
        (void)snprintf(group->last_error, sizeof(group->last_error), "%s", why);
    } else if (status != (group->absent ? GOBLIN_MISS : GOBLIN_OK) ||
               (has_value && value_bytes != value_size(group))) {
        group->wrong++;
    } else {
        gb_histogram_add(&group->latency_ns, (uint64_t)(now_ns - client->sent_ns));
        end_gap(client, now_ns);
    }
    client->load->succeeded_ns = status >= 0 ? now_ns : client->load->succeeded_ns;
    send_next(client, now_ns);
}

double gb_cbench_load(const struct gb_cbench_system *system, void **connection,
                      struct gb_cbench_group groups[2], double seconds, struct goblin_error *error)
{
    struct load_generator load = {.system = system, .connection = *connection};
    gb_rng_init(&load.rng, (uint64_t)(seconds * 1000) + groups[0].clients);
    for (size_t at = 0; at < sizeof(load.pool); at += 8) {
        gb_store_le64(load.pool + at, gb_rng_next(&load.rng));
    }
    int64_t begun_ns = load.succeeded_ns = gb_now_ns();
    load.until_ns = begun_ns + (int64_t)(seconds * 1e9);
    for (unsigned i = 0; i < groups[0].clients + groups[1].clients; i++) {
        struct gb_cbench_group *group = &groups[i >= groups[0].clients];
        load.clients[i] = (struct load_client){
            {.verb = group->verb, .done = on_request_done}, &load, group, 0, begun_ns};
        send_next(&load.clients[i], gb_now_ns());
    }
    const char *why = NULL;
    while (why == NULL && (load.in_flight > 0 || load.submit_error < 0)) {
        system->poll(*connection, 100);
        if (gb_interrupt_seen()) {
            why = "interrupted";
        } else if (load.submit_error < 0) {
            why = strerror(-load.submit_error);
        } else if (gb_now_ns() - load.succeeded_ns > TIMEOUT_NS) {
            why = "no request has succeeded for a minute";
        }
    }
    if (why == NULL) {
        return (double)(gb_now_ns() - begun_ns) / 1e9;
    }
    /* Closing completes the pending requests. Keep their callbacks from sending new ones. */
    load.until_ns = 0;
    system->close(*connection);
    *connection = NULL;
    return gb_explain_fail(error, -1, "%s", why);
}
