/*
 * Read-copy-update for the engine: wrappers around liburcu's "bulletproof" flavour.
 *
 * Threads need no registration, which a library cannot demand of its application. A thread's first
 * read-side section registers it, and its exit unregisters it. Read-side sections may nest, must
 * not block, and must not call gb_rcu_synchronize.
 *
 * The read side uses liburcu's inline functions, which its authors allow in any program; calling
 * the library instead was measured to cost a third of the get throughput. Sanitizers and the static
 * analyzer get the library calls, because the inline functions show them only half of liburcu's
 * bookkeeping (which is also misaligned in version 0.13). ThreadSanitizer sees liburcu's
 * synchronization in neither case, so this file annotates the one ordering that the engine relies
 * on: the end of a section happens before the return of a later gb_rcu_synchronize.
 */
#ifndef GB_ENGINE_RCU_H
#define GB_ENGINE_RCU_H

#include <stdint.h>

#include <urcu/urcu-bp.h>

#ifdef __SANITIZE_THREAD__
#define GB_TSAN 1
#elif defined(__SANITIZE_ADDRESS__) || defined(__clang_analyzer__)
#define GB_RCU_CALLS 1
#elifdef __has_feature
#if __has_feature(thread_sanitizer)
#define GB_TSAN 1
#elif __has_feature(address_sanitizer) || __has_feature(undefined_behavior_sanitizer)
#define GB_RCU_CALLS 1
#endif
#endif
#ifndef GB_TSAN
#define GB_TSAN 0
#endif

#if GB_TSAN
#include <sanitizer/tsan_interface.h>
#define GB_RCU_CALLS 1
/* The address for ThreadSanitizer's annotations; it must be the same in every file and thread. */
#define GB_RCU_EDGE  ((void *)(uintptr_t)urcu_bp_synchronize_rcu)
#endif
#ifndef GB_RCU_CALLS
#define GB_RCU_CALLS 0
#endif
#if !GB_RCU_CALLS
#include <urcu/static/urcu-bp.h>
#endif

static inline void gb_rcu_read_lock(void)
{
#if GB_RCU_CALLS
    urcu_bp_read_lock();
#else
    _urcu_bp_read_lock();
#endif
}

static inline void gb_rcu_read_unlock(void)
{
#if GB_TSAN
    __tsan_release(GB_RCU_EDGE);
#endif
#if GB_RCU_CALLS
    urcu_bp_read_unlock();
#else
    _urcu_bp_read_unlock();
#endif
}

/* Waits until every read-side section that was open at the call has ended: a *grace period*.
 * Blocks: for milliseconds. */
static inline void gb_rcu_synchronize(void)
{
    urcu_bp_synchronize_rcu();
#if GB_TSAN
    __tsan_acquire(GB_RCU_EDGE);
#endif
}

#endif
