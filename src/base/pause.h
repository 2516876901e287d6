/* A CPU hint for spin loops, in which a thread waits briefly for another thread. */
#ifndef GB_BASE_PAUSE_H
#define GB_BASE_PAUSE_H

static inline void gb_pause(void)
{
#if defined(__x86_64__) || defined(__i386__)
    __builtin_ia32_pause();
#elifdef __aarch64__
    __asm__ volatile("isb" ::: "memory");
#endif
}

#endif
