/*
 * Starts and runs jobs: the work on the data store that would keep the node's thread too long.
 *
 * While a job runs, it owns its reader and the input and output that its module names. The store
 * changes meanwhile; each module explains why that is harmless.
 */
#include "base/assert.h"
#include "cluster/node/export.h"
#include "cluster/node/fetch.h"

void gb_jobs_init(struct gb_node *node)
{
    for (unsigned kind = 0; kind < GB_NODE_JOBS; kind++) {
        node->jobs[kind].bulk.store = node->options.data;
        node->jobs[kind].bulk.threads = node->options.read_threads;
    }
    node->copy_export.job = GB_JOB_COPY;
    node->backup_export.job = GB_JOB_BACKUP;
    TAILQ_INIT(&node->fetches.values.unused);
}

void gb_jobs_fini(struct gb_node *node)
{
    for (unsigned kind = 0; kind < GB_NODE_JOBS; kind++) {
        node->jobs[kind].running = false;
        gb_bulk_fini(&node->jobs[kind].bulk);
    }
    gb_fetch_fini(node);
    gb_export_end(node, &node->copy_export);
    gb_export_end(node, &node->backup_export);
}

void gb_jobs_start(struct gb_node *node, enum gb_node_job kind)
{
    GB_ASSERT(!node->jobs[kind].running);
    node->jobs[kind].running = true;
    node->jobs[kind].progress_ms = node->now_ms;
    node->options.host.start_job(node->options.host.arg, kind);
}

static struct gb_export *export_of(struct gb_node *node, enum gb_node_job kind)
{
    return kind == GB_JOB_COPY ? &node->copy_export : &node->backup_export;
}

void gb_node_run_job(struct gb_node *node, enum gb_node_job kind)
{
    if (kind == GB_JOB_FETCH) {
        gb_bulk_read(&node->jobs[kind].bulk, node->fetches.items, node->fetches.item_count);
    } else if (kind == GB_JOB_SORT) {
        gb_range_sort(node->options.data);
    } else {
        gb_export_run_job(node, export_of(node, kind));
    }
}

void gb_node_end_job(struct gb_node *node, enum gb_node_job kind)
{
    GB_ASSERT(node->jobs[kind].running);
    node->jobs[kind].running = false;
    node->jobs[kind].progress_ms = node->now_ms;
    if (kind == GB_JOB_FETCH) {
        gb_fetch_end_job(node);
    } else if (kind != GB_JOB_SORT) {
        gb_export_end_job(node, export_of(node, kind));
    }
}

int64_t gb_node_read_wait_ms(struct gb_node *node)
{
    int64_t since_ms = node->now_ms;
    for (unsigned kind = 0; kind < GB_NODE_JOBS; kind++) {
        struct gb_job_state *job = &node->jobs[kind];
        if (!job->running || kind == GB_JOB_SORT) {
            continue;
        }
        uint64_t ended = atomic_load_explicit(&job->bulk.ended, memory_order_relaxed);
        job->progress_ms = ended != job->seen_ended ? node->now_ms : job->progress_ms;
        job->seen_ended = ended;
        since_ms = job->progress_ms < since_ms ? job->progress_ms : since_ms;
    }
    return node->now_ms - since_ms;
}
