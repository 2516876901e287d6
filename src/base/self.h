/*
 * Finds the executable file of the running program, so that the program can start further copies of
 * itself, as `goblin cluster dev` does.
 */
#ifndef GB_BASE_SELF_H
#define GB_BASE_SELF_H

#include <errno.h>
#include <sys/auxv.h>

/* Returns a path to pass to realpath(3), normally /proc/self/exe. The portable archive is an
 * exception. Its launcher (src/launcher) executes the archive's own dynamic loader, with the
 * program as an argument, so /proc/self/exe is the loader's file. The kernel has then loaded no
 * loader for the process, and reports its address (AT_BASE) as 0. In that case the path is argv[0],
 * which the launcher has set for this purpose. */
static inline const char *gb_self_path(void)
{
    return getauxval(AT_BASE) != 0 ? "/proc/self/exe" : program_invocation_name;
}

#endif
