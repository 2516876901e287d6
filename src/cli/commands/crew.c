/* A thread pool with a bounded job queue; see crew.h. */
#include "cli/commands/crew.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"

int gb_crew_start(struct gb_crew *crew, unsigned workers, void *(*work)(void *), void *arg)
{
    GB_ASSERT(workers >= 1 && workers <= GB_CREW_MAX);
    *crew = (struct gb_crew){};
    (void)pthread_mutex_init(&crew->lock, NULL);
    (void)pthread_cond_init(&crew->job_added, NULL);
    (void)pthread_cond_init(&crew->job_removed, NULL);
    int err = 0;
    while (crew->thread_count < workers && err == 0) {
        err = pthread_create(&crew->threads[crew->thread_count], NULL, work, arg);
        if (err == 0) {
            crew->thread_count++;
        }
    }
    if (crew->thread_count > 0) {
        return 0;
    }
    gb_crew_finish(crew);
    return -err;
}

int gb_crew_give(struct gb_crew *crew, const void *bytes, size_t len)
{
    void *copy = malloc(len + 1); /* never allocate zero bytes */
    if (copy == NULL) {
        return -ENOMEM;
    }
    memcpy(copy, bytes, len);
    (void)pthread_mutex_lock(&crew->lock);
    GB_ASSERT(!crew->closed);
    while (crew->count == GB_CREW_QUEUE) {
        (void)pthread_cond_wait(&crew->job_removed, &crew->lock);
    }
    crew->jobs[(crew->first + crew->count++) % GB_CREW_QUEUE] = (struct gb_crew_job){copy, len};
    (void)pthread_cond_signal(&crew->job_added);
    (void)pthread_mutex_unlock(&crew->lock);
    return 0;
}

bool gb_crew_take(struct gb_crew *crew, struct gb_crew_job *job)
{
    (void)pthread_mutex_lock(&crew->lock);
    while (crew->count == 0 && !crew->closed) {
        (void)pthread_cond_wait(&crew->job_added, &crew->lock);
    }
    bool taken = crew->count > 0;
    if (taken) {
        *job = crew->jobs[crew->first];
        crew->first = (crew->first + 1) % GB_CREW_QUEUE;
        crew->count--;
        (void)pthread_cond_signal(&crew->job_removed);
    }
    (void)pthread_mutex_unlock(&crew->lock);
    return taken;
}

void gb_crew_finish(struct gb_crew *crew)
{
    (void)pthread_mutex_lock(&crew->lock);
    crew->closed = true;
    (void)pthread_cond_broadcast(&crew->job_added);
    (void)pthread_mutex_unlock(&crew->lock);
    for (unsigned i = 0; i < crew->thread_count; i++) {
        (void)pthread_join(crew->threads[i], NULL);
    }
    (void)pthread_cond_destroy(&crew->job_added);
    (void)pthread_cond_destroy(&crew->job_removed);
    (void)pthread_mutex_destroy(&crew->lock);
}
