/*
 * The entry point of the goblin program. Under the name "memcached" it accepts memcached's command
 * line.
 */
#include <signal.h>
#include <string.h>

#include "base/stdfds.h"
#include "cli/command.h"
#include "cli/memcached/memcached.h"
#include "cli/util/diagnostics.h"

int main(int argc, char **argv)
{
    int result = gb_stdfds_reserve();
    if (result < 0) {
        return (int)gb_print_error(GB_EXIT_ERROR, "standard descriptors: %s",
                                   goblin_strerror(result));
    }
    /* Let a closed pipe fail write() instead of killing the process, so that the store is closed
     * properly. */
    (void)signal(SIGPIPE, SIG_IGN);
    if (argc > 0 && strcmp(basename(argv[0]), "memcached") == 0) {
        return gb_memcached_run(argc, argv);
    }
    return gb_command_run(argc, argv);
}
