/* Memory of what is tested: the system's, but for the call that is to fail. */
#include "lib/memfault.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <time.h>

#include "base/bits.h"
#include "lib/sanitized.h"
#include "lib/seed.h"

static _Thread_local uint64_t calls_left; /* up to the one that fails; 0: none will */
static _Thread_local bool has_failed;

/* Of the other threads together. Counting is all that these tell each other, so no order matters:
 * who arms and disarms hears of what the others do by their sockets. */
static struct {
    _Atomic uint64_t nth; /* 0: none fails */
    _Atomic uint64_t calls;
    _Atomic bool stays;
} others;
static _Thread_local bool is_exempt; /* who has armed */

void *gb_memfault_malloc(size_t bytes);
void *gb_memfault_calloc(size_t count, size_t bytes);
void *gb_memfault_realloc(void *memory, size_t bytes);
int gb_memfault_posix_memalign(void **memory, size_t alignment, size_t bytes);
void *gb_memfault_aligned_alloc(size_t alignment, size_t bytes);
char *gb_memfault_strdup(const char *text);
void *gb_memfault_mmap(void *at, size_t bytes, int protection, int flags, int fd, off_t offset);
int gb_memfault_eventfd(unsigned count, int flags);
int gb_memfault_pthread_create(pthread_t *thread, const pthread_attr_t *attributes,
                               void *(*run)(void *), void *arg);

void gb_memfault_arm(uint64_t nth)
{
    calls_left = nth;
    has_failed = false;
}

bool gb_memfault_disarm(void)
{
    calls_left = 0;
    return has_failed;
}

void gb_memfault_arm_others(uint64_t nth, bool stays)
{
    is_exempt = true;
    atomic_store(&others.calls, 0);
    atomic_store(&others.stays, stays);
    atomic_store(&others.nth, nth);
}

uint64_t gb_memfault_disarm_others(void)
{
    atomic_store(&others.nth, 0);
    is_exempt = false;
    return atomic_load(&others.calls);
}

static bool fails_among_others(void)
{
    uint64_t nth = atomic_load(&others.nth);
    if (nth == 0 || is_exempt) {
        return false;
    }
    uint64_t call = atomic_fetch_add(&others.calls, 1) + 1;
    return call == nth || (call > nth && atomic_load(&others.stays));
}

static bool fails_here(void)
{
    if (calls_left == 0 || --calls_left > 0) {
        return false;
    }
    has_failed = true;
    return true;
}

static bool fails(void)
{
    if (!fails_here() && !fails_among_others()) {
        return false;
    }
    errno = ENOMEM;
    return true;
}

struct gb_memfault_steps gb_memfault_steps(uint64_t step, uint64_t sanitized_step)
{
    const char *asked_step = getenv("GOBLIN_FAULT_STEP");
    const char *asked_first = getenv("GOBLIN_FAULT_FIRST");
    struct gb_memfault_steps tried = {.step = GB_SANITIZED ? sanitized_step : step};
    if (asked_step != NULL) {
        tried.step = gb_max(strtoull(asked_step, NULL, 10), 1);
    }
    tried.first = asked_first != NULL ? gb_max(strtoull(asked_first, NULL, 10), 1) : 1;
    tried.second = tried.first + 1 + gb_seed_get() % tried.step;
    if (tried.step > 1) {
        (void)printf("fault number %" PRIu64 " (GOBLIN_FAULT_FIRST), then from %" PRIu64
                     " in steps of %" PRIu64 " (GOBLIN_FAULT_STEP)\n",
                     tried.first, tried.second, tried.step);
    }
    return tried;
}

uint64_t gb_memfault_next(const struct gb_memfault_steps *tried, uint64_t nth)
{
    return nth == tried->first ? tried->second : nth + tried->step;
}

void *gb_memfault_malloc(size_t bytes)
{
    return fails() ? NULL : malloc(bytes);
}

void *gb_memfault_calloc(size_t count, size_t bytes)
{
    return fails() ? NULL : calloc(count, bytes);
}

void *gb_memfault_realloc(void *memory, size_t bytes)
{
    return fails() ? NULL : realloc(memory, bytes);
}

int gb_memfault_posix_memalign(void **memory, size_t alignment, size_t bytes)
{
    return fails() ? ENOMEM : posix_memalign(memory, alignment, bytes);
}

void *gb_memfault_aligned_alloc(size_t alignment, size_t bytes)
{
    return fails() ? NULL : aligned_alloc(alignment, bytes);
}

char *gb_memfault_strdup(const char *text)
{
    return fails() ? NULL : strdup(text);
}

void *gb_memfault_mmap(void *at, size_t bytes, int protection, int flags, int fd, off_t offset)
{
    return fails() ? MAP_FAILED : mmap(at, bytes, protection, flags, fd, offset);
}

int gb_memfault_eventfd(unsigned count, int flags)
{
    return fails() ? -1 : eventfd(count, flags);
}

int gb_memfault_pthread_create(pthread_t *thread, const pthread_attr_t *attributes,
                               void *(*run)(void *), void *arg)
{
    return fails() ? EAGAIN : pthread_create(thread, attributes, run, arg);
}
