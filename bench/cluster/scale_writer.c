/*
 * The writer of the scale cases. Unlike the clients of load.c, it can send at a fixed rate whatever
 * the responses do. A slow period then has as many samples as a fast one of the same length.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/rng.h"
#include "bench/cluster/scale.h"
#include "bench/util/pace.h"

struct sender_slot {
    struct gb_cbench_request request; /* must be first: on_done casts it to the slot */
    struct gb_scale_sender *sender;
    struct sender_slot *next_free;
    int64_t sent_ns;
};

/* Owned by the writer's thread, except for `stop` and `thread`. */
struct gb_scale_sender {
    struct gb_scale_writer *writer;
    const struct gb_scale_run *run;
    void *connection;
    pthread_t thread;
    _Atomic bool stop; /* relaxed, it guards no data */
    struct gb_rng rng;
    uint64_t sent_keys;
    int64_t until_ns; /* the deadline for the next success */
    unsigned in_flight;
    struct sender_slot *free_slots;
    char keys[GB_SCALE_BATCH_KEYS][GB_CBENCH_KEY_TEXT];
    unsigned char values[GB_SCALE_BATCH_KEYS * GB_CBENCH_MEMORY_VALUE_BYTES];
    struct sender_slot slots[];
};

static void on_done(struct gb_cbench_request *request, int status, size_t value_bytes,
                    const char *why)
{
    (void)value_bytes;
    struct sender_slot *slot = (struct sender_slot *)request;
    struct gb_scale_sender *sender = slot->sender;
    if (status == GOBLIN_OK) {
        gb_histogram_add(&sender->writer->latency_ns, (uint64_t)(gb_now_ns() - slot->sent_ns));
        sender->until_ns = gb_scale_deadline(sender->run);
    } else {
        sender->writer->failed++;
        gb_explain_set(&sender->writer->last_error, "%s", why != NULL ? why : "a wrong response");
    }
    sender->in_flight--;
    slot->next_free = sender->free_slots;
    sender->free_slots = slot;
}

static void send_next(struct gb_scale_sender *sender)
{
    const struct gb_cbench_nodes *nodes = sender->run->nodes;
    const struct gb_scale_writer *writer = sender->writer;
    bool is_batch = writer->batch_keys > 0;
    size_t count = is_batch ? gb_min(writer->batch_keys, writer->keys - sender->sent_keys) : 1;
    struct sender_slot *slot = sender->free_slots;
    slot->request = (struct gb_cbench_request){
        .verb = GB_CBENCH_PUT,
        .key = {sender->keys, count * GB_CBENCH_KEY_TEXT},
        .value = {sender->values, count * nodes->options->value_bytes},
        .done = on_done,
    };
    for (size_t i = 0; i < count; i++) {
        uint64_t number =
            is_batch ? sender->sent_keys + i : gb_rng_below(&sender->rng, nodes->options->keys);
        (void)gb_cbench_key(sender->keys[i], number);
    }
    for (size_t at = 0; at < slot->request.value.len; at += 8) {
        gb_store_le64(sender->values + at, gb_rng_next(&sender->rng));
    }
    sender->free_slots = slot->next_free;
    sender->sent_keys += count;
    sender->in_flight++;
    slot->sent_ns = gb_now_ns();
    int rc = is_batch ? nodes->system->scale->put_batch(sender->connection, &slot->request, count)
                      : nodes->system->submit(sender->connection, &slot->request);
    if (rc < 0) {
        on_done(&slot->request, rc, 0, "the request could not be sent");
    }
}

static bool has_more(const struct gb_scale_sender *sender)
{
    if (sender->writer->keys > 0) {
        return sender->sent_keys < sender->writer->keys && sender->writer->failed == 0;
    }
    return sender->sent_keys == 0 || !atomic_load_explicit(&sender->stop, memory_order_relaxed);
}

static void *send_all(void *arg)
{
    struct gb_scale_sender *sender = arg;
    const struct gb_cbench_system *system = sender->run->nodes->system;
    struct gb_bench_pace pace = {.started_ns = gb_clock_ns(), .per_s = sender->writer->per_s};
    sender->until_ns = gb_scale_deadline(sender->run);
    do {
        for (; has_more(sender) && sender->free_slots != NULL &&
               gb_pace_due_ns(&pace) <= gb_clock_ns();
             pace.taken++) {
            send_next(sender);
        }
        system->poll(sender->connection, 1);
    } while ((has_more(sender) || sender->in_flight > 0) && !gb_scale_is_late(sender->until_ns));
    if (has_more(sender) && sender->in_flight == 0) {
        sender->writer->failed++; /* an early end never counts as a success */
    }
    system->close(sender->connection); /* fails the pending requests */
    sender->writer->seconds += (double)(gb_clock_ns() - pace.started_ns) / 1e9;
    return NULL;
}

int gb_scale_writer_start(struct gb_scale_writer *writer, struct gb_scale_run *run, unsigned id)
{
    struct gb_scale_sender *sender =
        calloc(1, sizeof(*sender) + writer->in_flight_max * sizeof(struct sender_slot));
    if (sender != NULL) {
        sender->connection = gb_cbench_nodes_connect(run->nodes, id, &run->error);
    }
    if (sender == NULL || sender->connection == NULL) {
        free(sender);
        return gb_explain_fail(&run->error, -ENOMEM, "out of memory");
    }
    if (writer->latency_ns.count == 0) {
        gb_histogram_init(&writer->latency_ns);
    }
    sender->writer = writer;
    sender->run = run;
    gb_rng_init(&sender->rng, gb_clock_ns()); /* repeated keys would be resident */
    for (unsigned i = 0; i < writer->in_flight_max; i++) {
        sender->slots[i] = (struct sender_slot){.sender = sender, .next_free = sender->free_slots};
        sender->free_slots = &sender->slots[i];
    }
    if (pthread_create(&sender->thread, NULL, send_all, sender) != 0) {
        run->nodes->system->close(sender->connection);
        free(sender);
        return gb_explain_fail(&run->error, -EAGAIN, "cannot start a thread");
    }
    writer->sender = sender;
    return 0;
}

void gb_scale_writer_finish(struct gb_scale_writer *writer)
{
    if (writer->sender != NULL) {
        atomic_store_explicit(&writer->sender->stop, true, memory_order_relaxed);
        (void)pthread_join(writer->sender->thread, NULL);
        free(writer->sender);
        writer->sender = NULL;
    }
}

int gb_scale_writer_run(struct gb_scale_writer *writer, struct gb_scale_run *run)
{
    int rc = gb_scale_writer_start(writer, run, run->nodes->leader);
    gb_scale_writer_finish(writer);
    if (rc >= 0) {
        rc = gb_cbench_nodes_check(run->nodes, &run->error);
    }
    if (rc >= 0 && writer->failed > 0) {
        return gb_explain_fail(&run->error, -EIO, "a write failed after %" PRIu64 " requests: %s",
                               writer->latency_ns.count, writer->last_error.text);
    }
    return rc;
}
