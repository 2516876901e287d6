/* Prints error messages. The stream is locked so that the lines of several threads do not mix. */
#include "cli/util/diagnostics.h"

#include <stdarg.h>
#include <stdio.h>

enum gb_exit gb_print_error(enum gb_exit code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    flockfile(stderr);
    (void)fputs("goblin: ", stderr);
    (void)vfprintf(stderr, format, args);
    (void)fputc('\n', stderr);
    funlockfile(stderr);
    va_end(args);
    return code;
}
