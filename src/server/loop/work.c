/* The pool of worker threads for blocking calls: see work.h. */
#include "server/loop/work.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/macros.h"
#include "base/thread.h"
#include "server/loop/loop_internal.h"

#define WALK_SHARE 4u /* walks may take a quarter of the workers */

struct work_job_queue {
    struct gb_post *first;
    struct gb_post **last;
    unsigned count;
};

struct gb_work {
    pthread_mutex_t lock; /* guards the fields below; a leaf lock */
    pthread_cond_t job_ready;
    struct work_job_queue ready;
    struct work_job_queue held; /* walks beyond their share */
    unsigned walks;             /* that are ready or running */
    unsigned idle;
    unsigned threads;
    unsigned max_threads;
    uint64_t done;
    bool ending;
    pthread_t ids[]; /* the first `threads` entries are valid */
};

static struct gb_job *job_of(struct gb_post *post)
{
    return GB_CONTAINER_OF(post, struct gb_job, post);
}

/* Completes a job on the loop that submitted it. */
static void on_job_done(struct gb_post *post)
{
    struct gb_job *job = job_of(post);
    gb_loop_release(job->loop);
    job->done(job);
}

static void push(struct work_job_queue *queue, struct gb_job *job)
{
    job->post.next = NULL;
    *queue->last = &job->post;
    queue->last = &job->post.next;
    queue->count++;
}

static struct gb_job *pop(struct work_job_queue *queue)
{
    GB_DEV_ASSERT(queue->count > 0);
    struct gb_post *post = queue->first;
    queue->first = post->next;
    if (--queue->count == 0) {
        queue->last = &queue->first;
    }
    return job_of(post);
}

static void *run_worker(void *arg)
{
    struct gb_work *work = arg;
    (void)pthread_mutex_lock(&work->lock);
    for (;;) {
        while (work->ready.count == 0 && !work->ending) {
            work->idle++;
            (void)pthread_cond_wait(&work->job_ready, &work->lock);
            work->idle--;
        }
        if (work->ready.count == 0) {
            break;
        }
        struct gb_job *job = pop(&work->ready);
        enum gb_job_kind kind = job->kind;
        (void)pthread_mutex_unlock(&work->lock);
        job->run(job);
        job->post.run = on_job_done;
        gb_loop_post(job->loop, &job->post);
        (void)pthread_mutex_lock(&work->lock);
        work->done++;
        if (kind == GB_JOB_WALK && work->held.count > 0) {
            push(&work->ready, pop(&work->held));
        } else if (kind == GB_JOB_WALK) {
            work->walks--;
        }
    }
    (void)pthread_mutex_unlock(&work->lock);
    return NULL;
}

static int start_worker_locked(struct gb_work *work)
{
    GB_ASSERT_LOCKED(&work->lock);
    GB_DEV_ASSERT(work->threads < work->max_threads);
    int rc = gb_thread_start_deep(&work->ids[work->threads], "goblin-worker", run_worker, work);
    if (rc == 0) {
        work->threads++;
    }
    return rc;
}

int gb_work_create(struct gb_work **out, unsigned max_threads)
{
    struct gb_work *work = calloc(1, sizeof(*work) + max_threads * sizeof(work->ids[0]));
    if (work == NULL) {
        return -ENOMEM;
    }
    work->ready.last = &work->ready.first;
    work->held.last = &work->held.first;
    work->max_threads = max_threads;
    (void)pthread_mutex_init(&work->lock, NULL);
    (void)pthread_cond_init(&work->job_ready, NULL);
    (void)pthread_mutex_lock(&work->lock);
    int rc = start_worker_locked(work);
    (void)pthread_mutex_unlock(&work->lock);
    if (rc < 0) {
        gb_work_destroy(work);
        return rc;
    }
    *out = work;
    return GOBLIN_OK;
}

void gb_work_destroy(struct gb_work *work)
{
    if (work == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&work->lock);
    work->ending = true;
    (void)pthread_cond_broadcast(&work->job_ready);
    (void)pthread_mutex_unlock(&work->lock);
    /* `threads` is stable without the lock: all loops, which alone submit jobs, have ended. */
    for (unsigned i = 0; i < work->threads; i++) {
        (void)pthread_join(work->ids[i], NULL);
    }
    GB_DEV_ASSERT(work->ready.count == 0 && work->walks == 0);
    (void)pthread_cond_destroy(&work->job_ready);
    (void)pthread_mutex_destroy(&work->lock);
    free(work);
}

void gb_work_submit(struct gb_work *work, struct gb_loop *loop, struct gb_job *job)
{
    job->loop = loop;
    gb_loop_hold(loop); /* until on_job_done */
    (void)pthread_mutex_lock(&work->lock);
    GB_ASSERT(!work->ending);
    if (job->kind == GB_JOB_WALK && work->walks * WALK_SHARE >= work->max_threads) {
        push(&work->held, job);
    } else {
        if (job->kind == GB_JOB_WALK) {
            work->walks++;
        }
        push(&work->ready, job);
    }
    if (work->ready.count > work->idle && work->threads < work->max_threads) {
        (void)start_worker_locked(work); /* on failure an existing thread runs the job later */
    }
    (void)pthread_cond_signal(&work->job_ready);
    (void)pthread_mutex_unlock(&work->lock);
}

struct gb_work_counts gb_work_counts(struct gb_work *work)
{
    (void)pthread_mutex_lock(&work->lock);
    const struct gb_work_counts counts = {
        .threads = work->threads,
        .idle = work->idle,
        .waiting = work->ready.count + work->held.count,
        .done = work->done,
    };
    (void)pthread_mutex_unlock(&work->lock);
    return counts;
}

void gb_loop_hold(struct gb_loop *loop)
{
    atomic_fetch_add(&loop->internal->holds, 1);
}

void gb_loop_release(struct gb_loop *loop)
{
    unsigned holds = atomic_fetch_sub(&loop->internal->holds, 1);
    GB_ASSERT(holds > 0);
}
