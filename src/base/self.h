/* Finds the file that starts this program again. */
#ifndef GB_BASE_SELF_H
#define GB_BASE_SELF_H

#include <errno.h>
#include <sys/auxv.h>

/* Returns a path for realpath(3). If the dynamic loader was executed as a program, as src/launcher
 * does, the kernel reports no loader, and /proc/self/exe is the loader's file. */
static inline const char *gb_self_path(void)
{
    return getauxval(AT_BASE) != 0 ? "/proc/self/exe" : program_invocation_name;
}

#endif
