/*
 * A small static program that starts Goblin from the portable archive of `make dist`. It is
 * installed there as bin/goblin and bin/goblin-bench.
 *
 * The archive brings its own libraries and its own dynamic loader. A program names its loader by an
 * absolute path, which cannot point into an archive that may be unpacked anywhere. So the launcher
 * finds its own location, and executes the archive's loader with the real program as an argument:
 *
 *     bin/NAME         this launcher
 *     lib/goblin/      the libraries, and a link NAME to the loader, which names the process
 *     libexec/NAME     the real program
 *
 * The library path is passed as an option and not in an environment variable, so the commands that
 * `goblin lock` runs get the host's libraries. The path by which the launcher was executed becomes
 * the program's argv[0], from which base/self.h finds the launcher again.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

/* Prints errno, and returns the exit status of a shell that cannot find a command. */
static int report(const char *path)
{
    (void)fprintf(stderr, "%s: %s\n", path, strerror(errno));
    return 127;
}

int main(int argc, char **argv)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes a pointer */
    char *invoked = (char *)getauxval(AT_EXECFN);
    char self[PATH_MAX];
    if (argc < 1 || realpath(invoked, self) == NULL) {
        return report(invoked);
    }
    const char *name = strrchr(self, '/') + 1;
    const int bin_len = (int)(name - self);
    char loader[PATH_MAX + 32];
    char program[PATH_MAX + 32];
    (void)snprintf(loader, sizeof(loader), "%.*s../lib/goblin/%s", bin_len, self, name);
    (void)snprintf(program, sizeof(program), "%.*s../libexec/%s", bin_len, self, name);

    char *loader_args[] = {loader,
                           (char[]){"--library-path"},
                           (char[]){"$ORIGIN/../lib/goblin"},
                           (char[]){"--argv0"},
                           invoked,
                           program};
    const size_t loader_argc = sizeof(loader_args) / sizeof(loader_args[0]);
    char **args = calloc(loader_argc + (size_t)argc, sizeof(*args));
    if (args == NULL) {
        return report(invoked);
    }
    memcpy(args, loader_args, sizeof(loader_args));
    memcpy(args + loader_argc, argv + 1, (size_t)(argc - 1) * sizeof(*args));
    (void)execv(loader, args);
    const int code = report(loader);
    free(args);
    return code;
}
