/* Installs the signal handlers that process 1 of a container needs. See process_one.h. */
#include "cli/coordination/process_one.h"

#include <signal.h>
#include <stddef.h>
#include <unistd.h>

#include "base/macros.h"

static void end_by_signal(int number)
{
    _exit(128 + number);
}

void gb_process_one_prepare(void)
{
    static const int fatal[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGALRM};
    if (getpid() != 1) {
        return;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(fatal); i++) {
        /* A signal that was ignored stays ignored. */
        if (signal(fatal[i], end_by_signal) == SIG_IGN) {
            (void)signal(fatal[i], SIG_IGN);
        }
    }
    (void)signal(SIGCHLD, SIG_IGN);
}
