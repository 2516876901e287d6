/* Computes a server's memory, loops, reader buffers and connection limit: see sizing.h. */
#include "server/sizing.h"

#include <strings.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/page_size.h"
#include "base/units.h"
#include "server/conn/send_ring.h"

#define MEMORY_DEFAULT (256 * GB_MIB)
#define MEMORY_MIN     (16 * GB_MIB)

/* The pool's floor is raised by up to FLOOR_EXTRA_BYTES, to at most FLOOR_SMALL_BYTES. That memory
 * is on top of --memory, so that the store keeps its seven eighths. */
#define FLOOR_EXTRA_BYTES   (3 * GB_MIB)
#define FLOOR_SMALL_BYTES   (7 * GB_MIB)
/* The anonymous memory on top of --memory: that part of the floor, stacks, the libraries' data and
 * the allocator's free lists. */
#define PROCESS_BYTES       (8 * GB_MIB)
/* It covers the stacks and state of FREE_LOOPS loops. Each further one is taken from the floor. */
#define FREE_LOOPS          4u
#define LOOP_BYTES          (192 * GB_KIB + GB_SEND_RING_BYTES)
/* libcurl parses the system's CA certificates once for each loop. PROCESS_BYTES covers two. */
#define FREE_CA_LOOPS       2u
#define CA_BYTES            (1152 * GB_KIB)
/* A third of a floor beyond the first size keeps idle TLS connections, which save handshakes. */
#define IDLE_TLS_FROM_BYTES (16 * GB_MIB)
#define IDLE_TLS_MAX_BYTES  (22 * GB_MIB)

/* A node's store keeps this much, and 1/32 of its memory, for its buffers other than the loops'. */
#define NODE_STORE_BYTES      (4 * GB_MIB)
/* The copies of long values that a node has at once, beyond those in its layout. */
#define NODE_COPIES_BYTES     (16 * GB_MIB)
#define NODE_COPIES_MIN_BYTES (5 * GB_MIB)
#define NODE_SOCKETS_BYTES    (16 * GB_MIB) /* for the connections to its peers */

#define SOCKETS_MIN_BYTES   (8 * GB_MIB)
#define SOCKETS_AMPLE_BYTES (2 * GB_GIB) /* enough for CONNECTIONS_MAX */
#define SOCKET_MIN_BYTES    (6 * GB_KIB) /* for each direction */

/* A worker takes about 200 KiB: its stack, its cache of freed blocks and the kernel's state. */
#define MEMORY_PER_WORKER (2 * GB_MIB)
#define WORKERS_MIN       8u

#define LOOPS_MAX          64u
/* Minimum network budget per loop, so that idle pools stay a small part of the budget. */
#define LOOP_NETWORK_BYTES (256 * GB_KIB)

#define BUFFERS_MIN   4u
#define BUFFERS_MAX   64u
#define REQUESTS_MIN  32u
#define REQUESTS_MAX  512u
#define REQUEST_BYTES 9216u /* the engine's approximate memory per request of a reader */
#define READ_THREADS  8u    /* per loop, where io_uring is unavailable */

/* 6 for libuv, 2 for the reader, 1 for the send ring, 1 for refusals, and 2 spare. */
#define LOOP_FILES      12u
#define ORIGIN_FILES    4u /* per loop: libcurl's wake-up pair and the resolver */
#define ADDRESS_FILES   2u /* per loop: an IPv4 and an IPv6 socket */
#define STORE_FILES     512u
#define CONNECTIONS_MAX 65536u

/* Memory limits the transfers from an origin to about one for twice this much of --memory. */
#define ORIGIN_BYTES_PER_FILE   (64 * GB_KIB)
#define ORIGIN_POOL_BYTES       (192 * GB_KIB) /* the minimum pool for each transfer */
#define ORIGIN_SOCKET_MIN_BYTES (24 * GB_KIB)  /* for each direction */

static struct goblin_error *next_warning(struct gb_sizing *sizing)
{
    GB_ASSERT(sizing->warning_count < GB_SIZING_WARNINGS_MAX);
    return &sizing->warnings[sizing->warning_count++];
}

/* Uses at most half of the host's memory, but no less than MEMORY_MIN. The other half is for the
 * program itself, thread stacks and the kernel's socket buffers. */
uint64_t gb_sizing_default_memory(const struct gb_host *host, uint64_t usual_bytes)
{
    uint64_t half = gb_align_down(host->memory_bytes / 2, GB_MIB);
    return gb_min(usual_bytes, gb_max(half, MEMORY_MIN));
}

/* Divides the memory between network and store. Returns the amount by which to size the loops and
 * their buffers: the store's memory, or less if the total does not fit the host. */
static uint64_t plan_memory(struct gb_sizing *sizing, const struct gb_server_options *options,
                            const struct gb_host *host)
{
    uint64_t memory = options->memory_bytes != 0 ? options->memory_bytes
                                                 : gb_sizing_default_memory(host, MEMORY_DEFAULT);
    struct gb_limits limits;
    gb_limits_init(&limits, &options->limits, memory);
    sizing->memory_bytes = memory;
    sizing->limits = limits.set;
    if (options->create_backend != NULL) {
        sizing->limits.loan_bytes = 0; /* see plan_node */
    }
    sizing->store_memory_bytes = memory - gb_min(memory, limits.set.network_bytes);
    if (memory < host->memory_bytes) {
        return sizing->store_memory_bytes;
    }
    char requested[GB_UNITS_TEXT];
    char limit[GB_UNITS_TEXT];
    gb_explain_set(
        next_warning(sizing), "memory of %s does not fit in the %s available to this process",
        gb_units_format_size(requested, sizeof(requested), memory + options->node_memory_bytes),
        gb_units_format_size(limit, sizeof(limit), host->memory_bytes));
    return gb_sizing_default_memory(host, sizing->store_memory_bytes);
}

/* Returns the size of one read buffer of a reader. */
static uint64_t buffer_bytes(const struct gb_server_options *options)
{
    uint64_t chunk = options->store.chunk_bytes == 0 ? 256 * GB_KIB : options->store.chunk_bytes;
    return gb_max(chunk, options->store.first_chunk_bytes) + 32 * GB_KIB;
}

/* Returns about how much memory a reader takes, at most. */
static uint64_t reader_bytes(const struct gb_server_options *options, unsigned buffers,
                             unsigned requests)
{
    return gb_align_up(buffers * buffer_bytes(options), gb_buffer_page_bytes()) +
           (uint64_t)requests * REQUEST_BYTES;
}

static uint64_t files_per_loop(const struct gb_server_options *options)
{
    return LOOP_FILES + ADDRESS_FILES * options->listen_count +
           (options->origin.url != NULL ? ORIGIN_FILES : 0);
}

static bool loads_certificates(const struct gb_server_options *options)
{
    const char *url = options->origin.url;
    return url != NULL && (strncasecmp(url, "https:", 6) == 0 || options->origin.redirects > 0);
}

/* Chooses the number of loops. Their readers may take a third of the memory (the engine allows
 * half), and the loops a quarter of the descriptors. */
static void plan_loops(struct gb_sizing *sizing, const struct gb_server_options *options,
                       const struct gb_host *host, uint64_t memory_bytes)
{
    uint64_t smallest_reader = reader_bytes(options, BUFFERS_MIN, REQUESTS_MIN);
    const struct {
        uint64_t loops;
        const char *reason;
    } bounds[] = {
        {LOOPS_MAX, "the supported maximum"},
        {memory_bytes / 3 / smallest_reader, "limited by memory"},
        {sizing->limits.network_bytes / LOOP_NETWORK_BYTES, "limited by network memory"},
        {loads_certificates(options)
             ? FREE_CA_LOOPS +
                   gb_shares_part(GB_SHARE_CERTIFICATES, sizing->limits.network_bytes) / CA_BYTES
             : LOOPS_MAX,
         "limited by memory for the origin's CA certificates"},
        {host->files / 4 / files_per_loop(options), "limited by the open-file limit"},
    };
    const char *reason = NULL;
    sizing->loops = options->threads != 0 ? options->threads : host->cpus;
    if (options->threads == 0 && options->node_key_bytes != 0) {
        /* Further readers would take the memory that plan_node divides. */
        sizing->loops =
            (unsigned)gb_min(sizing->loops, gb_max(memory_bytes / 10 / smallest_reader, 2));
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(bounds); i++) {
        uint64_t max_loops = gb_max(bounds[i].loops, 1);
        if (max_loops < sizing->loops) {
            sizing->loops = (unsigned)max_loops;
            reason = bounds[i].reason;
        }
    }
    if (reason != NULL && options->threads != 0) {
        gb_explain_set(next_warning(sizing), "threads lowered from %u to %u (%s)", options->threads,
                       sizing->loops, reason);
    }
}

/* Sizes each loop's reader: 1/16 of the loop's share of memory for buffers and 1/128 for requests,
 * within fixed bounds. */
static void plan_reader(struct gb_sizing *sizing, const struct gb_server_options *options,
                        uint64_t memory_bytes)
{
    uint64_t share = memory_bytes / sizing->loops;
    uint64_t buffers = share / 16 / buffer_bytes(options);
    uint64_t requests = share / 128 / REQUEST_BYTES;
    sizing->reader = (struct goblin_reader_options){
        .buffers = (unsigned)gb_min(gb_max(buffers, BUFFERS_MIN), BUFFERS_MAX),
        .requests = (unsigned)gb_min(gb_max(requests, REQUESTS_MIN), REQUESTS_MAX),
        .threads = READ_THREADS,
    };
}

/* Adapts the default floor of the pool to small memories and to many loops. */
static void plan_floor(struct gb_sizing *sizing, const struct gb_server_options *options)
{
    struct gb_limits_options *limits = &sizing->limits;
    if (options->limits.network_bytes != 0) {
        return;
    }
    uint64_t share = limits->network_bytes;
    uint64_t extra =
        gb_min(FLOOR_EXTRA_BYTES, FLOOR_SMALL_BYTES - gb_min(FLOOR_SMALL_BYTES, share));
    uint64_t loops = (sizing->loops - gb_min(sizing->loops, FREE_LOOPS)) * LOOP_BYTES;
    if (loads_certificates(options)) {
        loops += (sizing->loops - gb_min(sizing->loops, FREE_CA_LOOPS)) * CA_BYTES;
        limits->origin_idle_bytes =
            gb_min((share - gb_min(share, IDLE_TLS_FROM_BYTES)) / 3, IDLE_TLS_MAX_BYTES);
    }
    limits->network_bytes = share + extra - loops - limits->origin_idle_bytes;
}

/* A node's store must accept every key that its cluster commits, so it gives up only the memory
 * that its quota cannot need: a part permanently, for copies of long values, and a part as a
 * loan. */
static void plan_node(struct gb_sizing *sizing, const struct gb_server_options *options)
{
    if (options->node_key_bytes == 0) {
        return;
    }
    uint64_t reader = reader_bytes(options, sizing->reader.buffers, sizing->reader.requests);
    uint64_t store = sizing->store_memory_bytes;
    uint64_t needed =
        options->node_key_bytes + sizing->loops * reader + NODE_STORE_BYTES + store / 32;
    uint64_t spare = store - gb_min(store, needed);
    uint64_t for_order = options->node_key_bytes / 3; /* which ranges need */
    uint64_t copies = gb_min(spare - gb_min(spare, for_order), NODE_COPIES_BYTES);
    copies = gb_max(copies, gb_min(spare, NODE_COPIES_MIN_BYTES));
    sizing->store_memory_bytes -= copies;
    sizing->limits.keys = GB_LIMITS_KEYS_BOUNDED;
    if (options->limits.network_bytes == 0) {
        sizing->limits.loan_bytes =
            gb_min(spare - copies, gb_shares_part(GB_SHARE_NODE_LOAN, sizing->memory_bytes));
    }
}

/* Limits the memory that no budget counts: the workers' stacks and the heap's free lists. */
static void plan_overhead(struct gb_sizing *sizing, const struct gb_server_options *options)
{
    struct gb_limits_options *limits = &sizing->limits;
    /* A node starts earlier, because its copies of long values arrive in bursts. */
    limits->resident_bytes = options->node_memory_bytes != 0
                                 ? sizing->memory_bytes + options->node_memory_bytes - PROCESS_BYTES
                                 : sizing->memory_bytes + PROCESS_BYTES / 2;
    if (options->limits.workers == 0) {
        limits->workers = (unsigned)gb_min(
            limits->workers, gb_max(sizing->memory_bytes / MEMORY_PER_WORKER, WORKERS_MIN));
    }
}

/* Returns the budget for socket buffers: what the process leaves of the host's memory, but no more
 * than half of a large host's. */
static uint64_t socket_budget(const struct gb_sizing *sizing,
                              const struct gb_server_options *options, const struct gb_host *host)
{
    uint64_t memory = sizing->memory_bytes + options->node_memory_bytes;
    /* A memory that does not fit has had its warning. It is not also punished with few sockets. */
    uint64_t process =
        PROCESS_BYTES + (memory < host->memory_bytes ? memory : host->memory_bytes / 2);
    process += options->node_key_bytes != 0 ? PROCESS_BYTES + NODE_SOCKETS_BYTES : 0;
    uint64_t left = host->memory_bytes - gb_min(host->memory_bytes, process);
    return gb_max(gb_min(left, gb_max(host->memory_bytes / 2, SOCKETS_AMPLE_BYTES)),
                  SOCKETS_MIN_BYTES);
}

/* Divides `bytes` among as many connections to an origin as the largest pool can hold. */
static void plan_origin_sockets(struct gb_limits_options *limits, uint64_t bytes)
{
    const uint64_t count = (limits->network_bytes + limits->loan_bytes) / ORIGIN_POOL_BYTES + 1;
    const uint64_t each =
        gb_min(gb_max(bytes / count / 2, ORIGIN_SOCKET_MIN_BYTES), GB_LIMITS_SOCKET_BYTES);
    limits->origin_socket_bytes = (uint32_t)each;
    limits->origin_sockets = (unsigned)gb_min(bytes / each / 2, CONNECTIONS_MAX);
}

/* Divides the socket budget. Connections to an origin get a quarter. Three eighths of that and a
 * sixth of the rest are for the larger buffers of any socket. The remainder is the smallest buffers
 * of all connections, which limits their number. What they do not use is lent. */
static void plan_sockets(struct gb_sizing *sizing, const struct gb_server_options *options,
                         const struct gb_host *host)
{
    struct gb_limits_options *limits = &sizing->limits;
    uint64_t budget = socket_budget(sizing, options, host);
    const uint64_t for_origin = options->origin.url != NULL ? budget / 4 : 0;
    plan_origin_sockets(limits, for_origin / 8 * 5);
    budget -= for_origin;
    uint64_t shared = budget - budget / 6;
    unsigned fitting =
        (unsigned)gb_min(shared / (2 * SOCKET_MIN_BYTES + GB_SOCKET_OVERHEAD_BYTES), UINT32_MAX);
    if (limits->connections > fitting && options->limits.connections == 0) {
        limits->connections = fitting;
    } else if (limits->connections > fitting && options->fit_connections == GB_SERVER_FIT_HOST) {
        gb_explain_set(next_warning(sizing),
                       "connections lowered from %u to %u (limited by memory for socket buffers)",
                       limits->connections, fitting);
        limits->connections = fitting;
    } else if (limits->connections > fitting) {
        gb_explain_set(next_warning(sizing),
                       "the socket buffers of %u connections may not fit in the memory available "
                       "to this process; those of %u do",
                       limits->connections, fitting);
    }
    /* Beyond their minimum, the connections get no more than half of the budget. */
    uint64_t each = gb_max(budget / 2 / gb_max(limits->connections, 1), GB_SOCKET_OVERHEAD_BYTES);
    limits->socket_bytes = (uint32_t)gb_min(
        gb_max((each - GB_SOCKET_OVERHEAD_BYTES) / 2, SOCKET_MIN_BYTES), GB_LIMITS_SOCKET_BYTES);
    each = 2 * (uint64_t)limits->socket_bytes + GB_SOCKET_OVERHEAD_BYTES;
    limits->socket_slots = (unsigned)gb_min(limits->connections, shared / each);
    limits->socket_spare_bytes =
        budget + for_origin / 8 * 3 - gb_min(each * limits->connections, shared);
}

/* Divides the descriptors that the store and the loops leave. Connections to an origin get up to a
 * third, and whatever the clients cannot use. */
static void plan_connections(struct gb_sizing *sizing, const struct gb_server_options *options,
                             const struct gb_host *host)
{
    uint64_t taken = gb_min(STORE_FILES, host->files / 2) + sizing->loops * files_per_loop(options);
    uint64_t left = host->files > taken ? host->files - taken : 1;
    uint64_t for_origin = options->origin.url == NULL
                              ? 0
                              : gb_min(left / 3, sizing->memory_bytes / ORIGIN_BYTES_PER_FILE);
    unsigned requested = options->limits.connections;
    left -= for_origin;
    if (requested == 0) {
        sizing->limits.connections = (unsigned)gb_min(left, CONNECTIONS_MAX);
    } else if (options->fit_connections != GB_SERVER_FIT_NOTHING && requested > left) {
        sizing->limits.connections = (unsigned)left;
        gb_explain_set(next_warning(sizing),
                       "connections lowered from %u to %u (limited by the open-file limit)",
                       requested, sizing->limits.connections);
    } else if (requested > left) {
        gb_explain_set(next_warning(sizing),
                       "%u connections may not fit in the open-file limit; %u do", requested,
                       (unsigned)left);
    }
    for_origin += left - gb_min(left, sizing->limits.connections);
    sizing->limits.origin_descriptors = (unsigned)gb_min(for_origin, CONNECTIONS_MAX);
}

void gb_sizing_plan(struct gb_sizing *sizing, const struct gb_server_options *options,
                    const struct gb_host *host)
{
    *sizing = (struct gb_sizing){};
    uint64_t memory_bytes = plan_memory(sizing, options, host);
    plan_loops(sizing, options, host, memory_bytes);
    plan_reader(sizing, options, memory_bytes);
    plan_floor(sizing, options);
    plan_node(sizing, options);
    plan_overhead(sizing, options);
    plan_connections(sizing, options, host);
    plan_sockets(sizing, options, host);
}

uint64_t gb_sizing_memory_for(const struct gb_server_options *options, const struct gb_host *host,
                              uint64_t store_bytes)
{
    struct gb_server_options larger = *options;
    larger.memory_bytes = gb_align_up(store_bytes, GB_MIB);
    for (;;) {
        struct gb_sizing sizing;
        gb_sizing_plan(&sizing, &larger, host);
        uint64_t readers =
            sizing.loops * reader_bytes(options, sizing.reader.buffers, sizing.reader.requests);
        uint64_t needed = store_bytes + readers - reader_bytes(options, BUFFERS_MIN, REQUESTS_MIN);
        if (sizing.store_memory_bytes >= needed) {
            return larger.memory_bytes;
        }
        larger.memory_bytes += gb_align_up(needed - sizing.store_memory_bytes, GB_MIB);
    }
}
