/*
 * bin/goblin and bin/goblin-bench in the archive of `make dist`. A program names its dynamic loader
 * by an absolute path, so this static one starts it through the archive's own:
 *
 *   bin/NAME         this program
 *   lib/goblin/      the libraries; NAME is a link to the loader there, and names the process
 *   libexec/NAME     the real program
 *
 * It sets no variable, so the commands that `goblin lock` runs get the host's libraries. The path
 * that was executed becomes argv[0]: see base/self.h.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <unistd.h>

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

    char *first[] = {loader,
                     (char[]){"--library-path"},
                     (char[]){"$ORIGIN/../lib/goblin"},
                     (char[]){"--argv0"},
                     invoked,
                     program};
    const size_t count = sizeof(first) / sizeof(first[0]);
    char **words = calloc(count + (size_t)argc, sizeof(*words));
    if (words == NULL) {
        return report(invoked);
    }
    memcpy(words, first, sizeof(first));
    memcpy(words + count, argv + 1, (size_t)(argc - 1) * sizeof(*words));
    (void)execv(loader, words);
    const int code = report(loader);
    free(words);
    return code;
}
