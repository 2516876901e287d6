/* Runs as many transfers as connections and memory allow. See origin_transfers.h. */
#include "server/origin/origin_transfers.h"

#include <strings.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

#define UNCHARGED_TOTAL  64u
#define GUARANTEED_TOTAL 256u
#define RETRY_MS         100
#define LOAN_STEP_BYTES  (256 * GB_KIB)

/* The receive buffer of a transfer that borrows its memory. When it pauses, libcurl copies the
 * buffer into one whose size is the next power of two. */
#define SMALL_RECEIVE_BYTES 16000L

#define WAITING_BYTES (16 * GB_KIB) /* a fill and its handle */
#define RUNNING_BYTES (56 * GB_KIB) /* also a connection and those two buffers */
#define TLS_BYTES     (48 * GB_KIB)
/* A small window and a small backlog, which a transfer takes from the network budget even if that
 * is exhausted. */
#define BUDGET_BYTES  ((uint64_t)GB_ORIGIN_WINDOW_MIN / 2 * 3)

static unsigned count_running(const struct gb_origin_transfers *transfers)
{
    return transfers->count[GB_ORIGIN_STAGE_SHORT] + transfers->count[GB_ORIGIN_STAGE_LONG];
}

static void set_stage(struct gb_origin_transfers *transfers, struct gb_origin_place *place,
                      enum gb_origin_stage stage)
{
    if (place->stage == GB_ORIGIN_STAGE_WAITING) {
        place->prev->next = place->next;
        place->next->prev = place->prev;
    }
    if (stage == GB_ORIGIN_STAGE_WAITING) {
        place->next = &transfers->waiters;
        place->prev = transfers->waiters.prev;
        place->prev->next = place;
        place->next->prev = place;
    }
    transfers->count[place->stage] -= place->stage != GB_ORIGIN_STAGE_UNUSED;
    transfers->count[stage] += stage != GB_ORIGIN_STAGE_UNUSED;
    place->stage = stage;
}

/* ---- memory and connections ---------------------------------------------------------------- */

/* Returns whether the store could still lend the network budget enough for new clients, and for the
 * windows of the short transfers. Those come first, or hits would be refused. */
static bool store_has_margin(const struct gb_origin_loop *home)
{
    const uint64_t windows = home->transfers.count[GB_ORIGIN_STAGE_SHORT] * BUDGET_BYTES;
    const uint64_t bytes =
        home->origin->options.loan_bytes / 4 + windows * home->origin->loop_count;
    if (goblin_borrow_memory(home->loop->store, bytes) < 0) {
        return false;
    }
    goblin_return_memory(home->loop->store, bytes);
    return true;
}

/* Borrows or returns memory until the loan covers these transfers. Returns false if it remains
 * too small for the running ones. The waiting ones are no reason to refuse: only starting them
 * shortens the queue. */
static bool adjust_loan(struct gb_origin_loop *home, unsigned running, unsigned waiting)
{
    struct gb_origin_transfers *transfers = &home->transfers;
    const uint64_t borrowing = running - gb_min(running, transfers->uncharged);
    const uint64_t for_running = borrowing * transfers->running_bytes;
    const uint64_t needed = for_running + waiting * WAITING_BYTES;
    while (transfers->loan_bytes >= needed + LOAN_STEP_BYTES) {
        goblin_return_memory(home->loop->store, LOAN_STEP_BYTES);
        transfers->loan_bytes -= LOAN_STEP_BYTES;
    }
    while (transfers->loan_bytes < gb_min(needed, transfers->loan_max_bytes) &&
           store_has_margin(home) &&
           goblin_borrow_memory(home->loop->store, LOAN_STEP_BYTES) >= 0) {
        transfers->loan_bytes += LOAN_STEP_BYTES;
    }
    return transfers->loan_bytes >= for_running;
}

static void set_connection_limit(struct gb_origin_loop *home)
{
    const long limit = (long)home->transfers.share + (long)home->transfers.extra;
    (void)curl_multi_setopt(home->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, limit);
    (void)curl_multi_setopt(home->multi, CURLMOPT_MAXCONNECTS, limit);
}

/* Allows one more connection, which needs two descriptors (origin_loop.h). */
static bool add_extra(struct gb_origin_loop *home)
{
    struct gb_limits *limits = home->loop->limits;
    if (home->transfers.extra == home->transfers.extra_max || !gb_limits_take_descriptor(limits)) {
        return false;
    }
    if (!gb_limits_take_descriptor(limits)) {
        gb_limits_give_descriptor(limits);
        return false;
    }
    home->transfers.extra++;
    set_connection_limit(home);
    return true;
}

/* Keeps one for each long transfer, so that the short ones can leave idle connections for reuse. */
static void drop_unused_extras(struct gb_origin_loop *home)
{
    struct gb_origin_transfers *transfers = &home->transfers;
    while (transfers->extra > transfers->count[GB_ORIGIN_STAGE_LONG] &&
           count_running(transfers) < transfers->share + transfers->extra) {
        gb_limits_give_descriptor(home->loop->limits);
        gb_limits_give_descriptor(home->loop->limits);
        transfers->extra--;
        set_connection_limit(home);
    }
}

/* Obtains the memory and the connection for the first waiting transfer. Returns false if there is
 * no such transfer, or if it must keep waiting. */
static bool admit_next(struct gb_origin_loop *home)
{
    const struct gb_origin_transfers *transfers = &home->transfers;
    const unsigned running = count_running(transfers);
    const unsigned waiting = transfers->count[GB_ORIGIN_STAGE_WAITING];
    return !home->stopped && waiting > 0 &&
           transfers->count[GB_ORIGIN_STAGE_SHORT] < transfers->share &&
           (running < transfers->share + transfers->extra || add_extra(home)) &&
           (running < transfers->guaranteed ||
            (adjust_loan(home, running + 1, waiting - 1) && store_has_margin(home)));
}

/* ---- transfers ----------------------------------------------------------------------------- */

static void on_retry(struct gb_deadline *retry)
{
    gb_origin_transfers_advance(GB_CONTAINER_OF(retry, struct gb_origin_loop, transfers.retry));
}

void gb_origin_transfers_init(struct gb_origin_loop *home)
{
    const struct gb_origin_options *options = &home->origin->options;
    const struct gb_limits_options *limits = &home->loop->limits->set;
    const unsigned loops = home->origin->loop_count;
    const unsigned share = (options->connections + loops - 1) / loops;
    /* Long transfers leave half of the largest network budget to other uses. */
    const uint64_t fitting = (limits->network_bytes + limits->loan_bytes) / 2 / BUDGET_BYTES;
    const uint64_t running_max = gb_min(fitting, home->origin->connections_max) / loops;
    const bool is_tls = strncasecmp(home->origin->base, "https:", 6) == 0;
    struct gb_origin_transfers *transfers = &home->transfers;
    *transfers = (struct gb_origin_transfers){
        .waiters = {.next = &transfers->waiters, .prev = &transfers->waiters},
        .retry = {.fire = on_retry},
        .uncharged = (UNCHARGED_TOTAL + loops - 1) / loops,
        .guaranteed = (unsigned)gb_min((GUARANTEED_TOTAL + loops - 1) / loops, share),
        .share = share,
        .extra_max = (unsigned)(running_max - gb_min(running_max, share)),
        .running_bytes = RUNNING_BYTES + (is_tls ? TLS_BYTES : 0),
        .loan_max_bytes = options->loan_bytes / loops,
    };
    set_connection_limit(home);
}

void gb_origin_transfers_mark(struct gb_origin_fill *fill, enum gb_origin_stage stage)
{
    struct gb_origin_place *place = &gb_origin_loop_handle(fill->transfer.easy)->place;
    GB_DEV_ASSERT(place->stage >= GB_ORIGIN_STAGE_SHORT && stage >= GB_ORIGIN_STAGE_SHORT);
    set_stage(&fill->home->transfers, place, stage);
}

void gb_origin_transfers_advance(struct gb_origin_loop *home)
{
    struct gb_origin_transfers *transfers = &home->transfers;
    while (admit_next(home)) {
        struct gb_origin_handle *handle =
            GB_CONTAINER_OF(transfers->waiters.next, struct gb_origin_handle, place);
        if (count_running(transfers) >= transfers->uncharged) {
            (void)curl_easy_setopt(handle->easy, CURLOPT_BUFFERSIZE, SMALL_RECEIVE_BYTES);
        }
        set_stage(transfers, &handle->place, GB_ORIGIN_STAGE_SHORT);
        /* This fails only if out of memory. The transfer then ends by its timeout. */
        (void)curl_multi_add_handle(home->multi, handle->easy);
    }
    drop_unused_extras(home);
    const unsigned waiting = transfers->count[GB_ORIGIN_STAGE_WAITING];
    (void)adjust_loan(home, count_running(transfers), waiting);
    if (waiting == 0) {
        gb_wheel_drop(&home->loop->wheel, &transfers->retry);
    } else if (!gb_wheel_is_armed(&transfers->retry)) {
        gb_loop_arm(home->loop, &transfers->retry, home->loop->now_ms + RETRY_MS);
    }
}

void gb_origin_transfers_add(struct gb_origin_loop *home, struct gb_origin_handle *handle)
{
    GB_DEV_ASSERT(handle->place.stage == GB_ORIGIN_STAGE_UNUSED);
    set_stage(&home->transfers, &handle->place, GB_ORIGIN_STAGE_WAITING);
    gb_origin_transfers_advance(home);
}

void gb_origin_transfers_remove(struct gb_origin_loop *home, struct gb_origin_handle *handle)
{
    if (handle->place.stage >= GB_ORIGIN_STAGE_SHORT) {
        (void)curl_multi_remove_handle(home->multi, handle->easy);
    }
    set_stage(&home->transfers, &handle->place, GB_ORIGIN_STAGE_UNUSED);
    gb_origin_transfers_advance(home);
}
