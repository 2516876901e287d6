/*
 * When the store cannot open because it has too little memory, its error message states how much it
 * needs. This file converts that amount to the value that the operator must pass as --memory.
 *
 * The server gives the store only a part of --memory, and keeps the rest for itself, the network
 * and, in a cluster, replication. A store that asks for 900 MiB would thus mislead the operator,
 * because --memory 900M gives it less. So the store calls total_memory, which reverses the server's
 * division of the memory (sizing.h) and rounds up to whole MiB. After the failed open,
 * gb_memory_advice_explain rewrites the messages that would still name the store's own part.
 */
#include "server/memory_advice.h"

#include <errno.h>
#include <sys/resource.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"
#include "server/sizing.h"

/* The store's callback. Returns and remembers the --memory that gives the store `store_bytes`. */
static uint64_t total_memory(void *arg, uint64_t store_bytes)
{
    struct gb_memory_advice *advice = arg;
    const struct gb_server_options *options = advice->options;
    struct gb_host host;
    gb_host_read(&host);
    uint64_t bytes = gb_sizing_memory_for(options, &host, store_bytes);
    if (options->node_memory_for != NULL) {
        bytes = options->node_memory_for(options->create_backend_arg, bytes);
    }
    advice->needed_bytes = gb_align_up(bytes, GB_MIB);
    return advice->needed_bytes;
}

void gb_memory_advice_attach(struct gb_memory_advice *advice, struct goblin_options *store)
{
    store->total_memory = total_memory;
    store->total_memory_arg = advice;
}

static bool addresses_are_limited(void)
{
    struct rlimit limit;
    return getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

/* Formats the present value of --memory, or its default, and returns the text. */
static const char *format_memory(char text[GB_UNITS_TEXT], const struct gb_server_options *options)
{
    struct gb_host host;
    struct gb_sizing sizing;
    gb_host_read(&host);
    gb_sizing_plan(&sizing, options, &host);
    return gb_units_format_size_exact(text, GB_UNITS_TEXT,
                                      sizing.memory_bytes + options->node_memory_bytes);
}

/* The store asks for more memory with GOBLIN_EOPTION if its fixed tables do not fit, and with
 * -ENOMEM if its keys do not. The message about keys already has the converted size and names no
 * present limit, so it stays as it is. -ENOMEM without a request for more memory means that an
 * allocation has failed, probably because of `ulimit -v` if that is set. */
void gb_memory_advice_explain(const struct gb_memory_advice *advice, int rc,
                              struct goblin_error *error)
{
    char memory[GB_UNITS_TEXT];
    char needed[GB_UNITS_TEXT];
    if (rc == GOBLIN_EOPTION && advice->needed_bytes > 0) {
        gb_explain_set(error, "--memory %s " GB_EXPLAIN_TABLES,
                       format_memory(memory, advice->options),
                       gb_units_format_size_exact(needed, sizeof(needed), advice->needed_bytes));
    } else if (rc == -ENOMEM && advice->needed_bytes == 0 && addresses_are_limited()) {
        gb_explain_set(error, "--memory %s does not fit in the address space; see ulimit -v",
                       format_memory(memory, advice->options));
    }
}
