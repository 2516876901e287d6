/* The threads of the load generator and their event loops: see net_load.h. */
#include "bench/net/net_load.h"

#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "bench/net/net_conn.h"
#include "bench/util/interrupt.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

enum {
    EVENTS_MAX = 64,
    TIMER_SLACK_NS = 1000, /* the default slack would delay the requests of an open loop */
};

static const uint64_t second_ns = UINT64_C(1000000000);
static const uint64_t millisecond_ns = UINT64_C(1000000);
static const uint64_t wait_max_ns = UINT64_C(100000000);
static const uint64_t stall_timeout_ns = UINT64_C(30000000000);

/* ---- counters ------------------------------------------------------------------------------- */

void gb_net_counters_init(struct gb_net_counters *counters)
{
    memset(counters, 0, sizeof(*counters));
    gb_histogram_init(&counters->first_ns);
    gb_histogram_init(&counters->get_ns);
    gb_histogram_init(&counters->set_ns);
    gb_histogram_init(&counters->sent_ns);
}

/* Adds all counters except `seconds`, which must not be summed over concurrent threads. */
static void sum_counts(struct gb_net_counters *into, const struct gb_net_counters *from)
{
    into->requests += from->requests;
    into->asked += from->asked;
    into->hits += from->hits;
    into->misses += from->misses;
    into->sets += from->sets;
    into->stored += from->stored;
    into->refilled += from->refilled;
    into->refused += from->refused;
    into->errors += from->errors;
    into->wrong += from->wrong;
    into->unanswered += from->unanswered;
    into->broken += from->broken;
    into->late += from->late;
    into->got_bytes += from->got_bytes;
    into->set_bytes += from->set_bytes;
    into->client_cpu_s += from->client_cpu_s;
    gb_histogram_merge(&into->first_ns, &from->first_ns);
    gb_histogram_merge(&into->get_ns, &from->get_ns);
    gb_histogram_merge(&into->set_ns, &from->set_ns);
    gb_histogram_merge(&into->sent_ns, &from->sent_ns);
}

void gb_net_counters_merge(struct gb_net_counters *into, const struct gb_net_counters *from)
{
    sum_counts(into, from);
    into->seconds += from->seconds;
    into->next = from->next;
}

const struct gb_histogram *gb_net_counters_latencies(const struct gb_net_counters *counters)
{
    return counters->get_ns.count > 0 ? &counters->get_ns : &counters->set_ns;
}

/* ---- one thread ---------------------------------------------------------------------------- */

static double thread_cpu_s(void)
{
    struct rusage usage;
    if (getrusage(RUSAGE_THREAD, &usage) < 0) {
        return 0;
    }
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

/* Returns true if the thread must issue no more requests. The deadline applies only after the
 * thread has issued one: a thread that was delayed for the whole run would otherwise have nothing
 * to report. */
static bool should_stop_sending(const struct gb_net_thread *thread, uint64_t now_ns)
{
    bool has_sent = thread->in_flight + thread->counters->requests + thread->counters->broken > 0;
    return thread->is_exhausted || (has_sent && now_ns >= thread->end_ns) || gb_interrupt_seen();
}

/* Replaces a failed connection. If reconnecting fails too, the error ends the run. */
static int replace_connection(struct gb_net_conn *conn)
{
    struct gb_net_thread *thread = conn->thread;
    if (gb_clock_ns() >= thread->count_from_ns) {
        if (conn->in_flight > 0) {
            thread->counters->broken++;
        }
        thread->counters->unanswered += conn->in_flight;
    }
    return gb_net_conn_reconnect(conn);
}

/* Closed loop: queues requests until the connection is full, and sends them. */
static int fill_pipeline(struct gb_net_conn *conn, uint64_t now_ns)
{
    int rc = 1;
    while (rc > 0 && gb_net_conn_is_free(conn) && !should_stop_sending(conn->thread, now_ns)) {
        rc = gb_net_conn_queue_request(conn, 0, now_ns);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_net_conn_flush(conn) < 0 ? replace_connection(conn) : 0;
}

/* Handles the epoll events of one connection. In a closed loop, also replaces the requests that
 * completed. */
static int on_ready(struct gb_net_conn *conn, uint32_t events)
{
    struct gb_net_thread *thread = conn->thread;
    int rc = 0;
    if (events & ~(uint32_t)EPOLLOUT) {
        rc = gb_net_conn_receive(conn);
        rc = rc < 0 ? replace_connection(conn) : 0;
    }
    if (rc == 0 && thread->load->rate_per_s == 0) {
        return fill_pipeline(conn, gb_clock_ns());
    }
    if (rc == 0 && (events & (uint32_t)EPOLLOUT) && gb_net_conn_flush(conn) < 0) {
        rc = replace_connection(conn);
    }
    return rc;
}

/* Returns a connection that can take a request, chosen round-robin, or NULL. */
static struct gb_net_conn *find_free_conn(struct gb_net_thread *thread)
{
    for (unsigned i = 0; i < thread->conn_count; i++) {
        struct gb_net_conn *conn = &thread->conns[thread->cursor];
        thread->cursor = (thread->cursor + 1) % thread->conn_count;
        if (gb_net_conn_is_free(conn)) {
            return conn;
        }
    }
    return NULL;
}

/* Open loop: sends the requests that are due, until no connection is free. The rest keep their due
 * times and are sent later. */
static int send_due_requests(struct gb_net_thread *thread, uint64_t now_ns)
{
    while (!should_stop_sending(thread, now_ns) && gb_pace_due_ns(&thread->pace) <= now_ns) {
        uint64_t due_ns = gb_pace_due_ns(&thread->pace);
        struct gb_net_conn *conn = find_free_conn(thread);
        if (!conn) {
            thread->full_ns = now_ns;
            return 0;
        }
        int rc = gb_net_conn_queue_request(conn, due_ns, now_ns);
        if (rc <= 0) {
            return rc;
        }
        thread->pace.taken += thread->load->threads;
        if (now_ns >= thread->count_from_ns && due_ns <= thread->full_ns) {
            thread->counters->late++;
        }
        if (gb_net_conn_flush(conn) < 0) {
            rc = replace_connection(conn);
            if (rc < 0) {
                return rc;
            }
        }
    }
    return 0;
}

static bool has_free_conn(const struct gb_net_thread *thread)
{
    for (unsigned i = 0; i < thread->conn_count; i++) {
        if (gb_net_conn_is_free(&thread->conns[i])) {
            return true;
        }
    }
    return false;
}

/* Returns the epoll timeout: the time until the run ends or, if a connection is free, until the
 * next request is due; at most wait_max_ns. */
static uint64_t poll_timeout_ns(const struct gb_net_thread *thread, uint64_t now_ns)
{
    uint64_t until_ns = now_ns + wait_max_ns;
    if (thread->end_ns > now_ns) {
        until_ns = gb_min(until_ns, thread->end_ns);
    }
    if (thread->load->rate_per_s > 0 && !should_stop_sending(thread, now_ns) &&
        has_free_conn(thread)) {
        until_ns = gb_min(until_ns, gb_max(now_ns, gb_pace_due_ns(&thread->pace)));
    }
    return until_ns - now_ns;
}

static int handle_events(struct gb_net_thread *thread, uint64_t now_ns)
{
    struct epoll_event events[EVENTS_MAX];
    uint64_t left_ns = poll_timeout_ns(thread, now_ns);
    const struct timespec timeout = {.tv_sec = (time_t)(left_ns / second_ns),
                                     .tv_nsec = (long)(left_ns % second_ns)};
    int count = epoll_pwait2(thread->epoll, events, EVENTS_MAX, &timeout, NULL);
    if (count < 0) {
        return errno == EINTR ? 0 : -errno;
    }
    int rc = 0;
    for (int i = 0; i < count && rc == 0; i++) {
        rc = on_ready(events[i].data.ptr, events[i].events);
    }
    return rc;
}

/* Runs a thread's event loop until it has stopped issuing requests and all replies have arrived.
 * Returns 0, -EINTR, -ETIMEDOUT if the server stalls, or another negative errno. */
static int run_loop(struct gb_net_thread *thread)
{
    int rc = 0;
    thread->received_ns = thread->started_ns;
    for (unsigned i = 0; i < thread->conn_count && rc == 0 && thread->load->rate_per_s == 0; i++) {
        rc = fill_pipeline(&thread->conns[i], gb_clock_ns());
    }
    while (rc == 0) {
        uint64_t now_ns = gb_clock_ns();
        /* The warm-up has ended: measure the thread's CPU time from here. */
        if (!thread->is_counting && now_ns >= thread->count_from_ns) {
            thread->is_counting = true;
            thread->cpu_s = thread_cpu_s();
        }
        if (should_stop_sending(thread, now_ns) &&
            (thread->in_flight == 0 || gb_interrupt_seen())) {
            break;
        }
        if (thread->in_flight > 0 && now_ns > thread->received_ns + stall_timeout_ns) {
            return -ETIMEDOUT;
        }
        if (thread->load->rate_per_s > 0) {
            rc = send_due_requests(thread, now_ns);
        }
        if (rc >= 0) {
            rc = handle_events(thread, gb_clock_ns());
        }
    }
    if (rc < 0) {
        return rc;
    }
    return gb_interrupt_seen() ? -EINTR : 0;
}

static void *thread_main(void *arg)
{
    struct gb_net_thread *thread = arg;
    prctl(PR_SET_TIMERSLACK, TIMER_SLACK_NS, 0, 0, 0);
    if (thread->load->first_core >= 0) {
        cpu_set_t cores;
        CPU_ZERO(&cores);
        CPU_SET((size_t)thread->load->first_core + thread->number, &cores);
        thread->result = sched_setaffinity(0, sizeof(cores), &cores) < 0 ? -errno : 0;
    }
    if (thread->result == 0) {
        thread->result = run_loop(thread);
    }
    thread->counters->client_cpu_s = thread_cpu_s() - thread->cpu_s;
    thread->counters->unanswered += thread->in_flight;
    return NULL;
}

/* ---- all threads --------------------------------------------------------------------------- */

struct generator {
    const struct gb_net_load *load;
    _Atomic uint64_t next;
    unsigned count; /* the number of threads that thread_close must release */
    struct gb_net_thread threads[GB_NET_THREADS_MAX];
    pthread_t ids[GB_NET_THREADS_MAX];
};

/* Allocates the state of thread `number` and opens its share of the connections. Call thread_close
 * after an error too. */
static int thread_open(struct generator *generator, unsigned number)
{
    const struct gb_net_load *load = generator->load;
    struct gb_net_thread *thread = &generator->threads[number];
    unsigned connections = load->connections / load->threads;
    if (number < load->connections % load->threads) {
        connections++;
    }
    *thread = (struct gb_net_thread){.load = load, .next = &generator->next, .number = number};
    thread->limit = load->requests ? load->requests : UINT64_MAX;
    if (load->in_turn && load->requests == 0) {
        thread->limit = load->set->corpus.count;
    }
    gb_rng_init(&thread->rng, load->seed ^ gb_rng_mix(number + 1));
    generator->count = number + 1;
    thread->counters = malloc(sizeof(*thread->counters));
    thread->in = malloc(GB_NET_IN_BYTES);
    thread->conns = calloc(connections, sizeof(*thread->conns));
    thread->epoll = epoll_create1(EPOLL_CLOEXEC);
    if (thread->epoll < 0) {
        return -errno;
    }
    if (!thread->counters || !thread->in || !thread->conns) {
        return -ENOMEM;
    }
    gb_net_counters_init(thread->counters);
    thread->missed = calloc(load->refills ? GB_NET_MISSED_MAX : 1, sizeof(*thread->missed));
    if (!thread->missed) {
        return -ENOMEM;
    }
    int rc = gb_payload_window_open(&thread->window, &load->set->payload);
    while (rc == 0 && thread->conn_count < connections) {
        rc = gb_net_conn_open(&thread->conns[thread->conn_count++], thread);
    }
    return rc;
}

static void thread_close(struct gb_net_thread *thread)
{
    for (unsigned i = 0; i < thread->conn_count; i++) {
        gb_net_conn_close(&thread->conns[i]);
    }
    if (thread->window.mapping) {
        gb_payload_window_close(&thread->window);
    }
    if (thread->epoll >= 0) {
        close(thread->epoll);
    }
    free(thread->missed);
    free(thread->conns);
    free(thread->in);
    free(thread->counters);
}

/* Gives all threads the same start, end of warm-up and deadline. */
static void set_times(struct generator *generator)
{
    const struct gb_net_load *load = generator->load;
    uint64_t now_ns = gb_clock_ns();
    for (unsigned i = 0; i < generator->count; i++) {
        struct gb_net_thread *thread = &generator->threads[i];
        thread->started_ns = now_ns;
        thread->count_from_ns = now_ns + load->warm_ms * millisecond_ns;
        thread->end_ns = load->duration_ms
                             ? thread->count_from_ns + load->duration_ms * millisecond_ns
                             : UINT64_MAX;
        thread->last_reply_ns = thread->count_from_ns;
        /* The threads share one sequence of due times: with n threads, thread i issues requests i,
         * i + n, i + 2n and so on. */
        thread->pace = (struct gb_bench_pace){
            .started_ns = now_ns,
            .per_s = load->rate_per_s,
            .taken = i,
        };
    }
}

static void sleep_until(uint64_t until_ns)
{
    const struct timespec until = {.tv_sec = (time_t)(until_ns / second_ns),
                                   .tv_nsec = (long)(until_ns % second_ns)};
    while (!gb_interrupt_seen() &&
           clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) == EINTR) {
    }
}

/* Starts the threads, signals both ends of the measured period, and joins them. Returns the first
 * error. */
static int run_threads(struct generator *generator)
{
    const struct gb_net_load *load = generator->load;
    unsigned started = 0;
    int rc = 0;
    set_times(generator);
    if (load->on_boundary && load->warm_ms == 0) {
        load->on_boundary(load->boundary_arg, true);
    }
    while (started < generator->count && rc == 0) {
        rc = -pthread_create(&generator->ids[started], NULL, thread_main,
                             &generator->threads[started]);
        if (rc == 0) {
            started++;
        }
    }
    if (load->on_boundary && load->warm_ms > 0) {
        sleep_until(generator->threads[0].count_from_ns);
        load->on_boundary(load->boundary_arg, true);
    }
    for (unsigned i = 0; i < started; i++) {
        (void)pthread_join(generator->ids[i], NULL);
        rc = rc < 0 ? rc : generator->threads[i].result;
    }
    if (load->on_boundary) {
        load->on_boundary(load->boundary_arg, false);
    }
    return rc;
}

/* Sums the threads' counters. The elapsed time runs from the end of the warm-up to the last
 * reply, and is at least duration_ms. With a modelled link, it is the sum of the requests' times
 * instead. */
static void collect_results(const struct generator *generator, struct gb_net_counters *counters)
{
    const struct gb_net_load *load = generator->load;
    uint64_t last_ns = 0;
    gb_net_counters_init(counters);
    for (unsigned i = 0; i < generator->count; i++) {
        sum_counts(counters, generator->threads[i].counters);
        last_ns = gb_max(last_ns, generator->threads[i].last_reply_ns);
    }
    uint64_t spent_ns = last_ns - generator->threads[0].count_from_ns;
    spent_ns = gb_max(spent_ns, load->duration_ms * millisecond_ns);
    spent_ns = load->link_rate_bps > 0 ? generator->threads[0].link_total_ns : spent_ns;
    counters->seconds = (double)spent_ns / 1e9;
    uint64_t claimed = atomic_load_explicit(&generator->next, memory_order_relaxed);
    counters->next = load->first + gb_min(claimed, generator->threads[0].limit);
}

static void explain_error(const struct gb_net_load *load, int rc, struct goblin_error *error)
{
    if (rc == -ETIMEDOUT) {
        gb_explain_set(error, "nothing came from port %u for 30 s", load->port);
    } else if (rc == -EINTR) {
        gb_explain_set(error, "interrupted");
    } else {
        gb_explain_set(error, "load on port %u: %s", load->port, strerror(-rc));
    }
}

int gb_net_load_run(const struct gb_net_load *load, struct gb_net_counters *counters,
                    struct goblin_error *error)
{
    struct generator *generator = calloc(1, sizeof(*generator));
    if (!generator) {
        gb_explain_set(error, "no memory for the load generator");
        return -ENOMEM;
    }
    generator->load = load;
    int rc = 0;
    for (unsigned i = 0; i < load->threads && rc == 0; i++) {
        rc = thread_open(generator, i);
    }
    if (rc >= 0) {
        rc = run_threads(generator);
    }
    if (rc == 0) {
        collect_results(generator, counters);
    } else {
        explain_error(load, rc, error);
    }
    for (unsigned i = 0; i < generator->count; i++) {
        thread_close(&generator->threads[i]);
    }
    free(generator);
    return rc;
}
