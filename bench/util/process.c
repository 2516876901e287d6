/* Runs helper programs: see process.h. */
#include "bench/util/process.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

/* Connects the child's `stream` to `fd`. Returns 0 or a positive errno. */
static int redirect(posix_spawn_file_actions_t *actions, int stream, int fd)
{
    if (fd == GB_PROCESS_DEV_NULL) {
        return posix_spawn_file_actions_addopen(actions, stream, "/dev/null", O_RDWR, 0);
    }
    return fd == 0 ? 0 : posix_spawn_file_actions_adddup2(actions, fd, stream);
}

/* Returns a copy of the environment in which `variable`, unless it is NULL, replaces any of the
 * same name. Returns NULL if memory runs out. Owns: the caller frees only the array. */
static char **make_environment(const char *variable)
{
    size_t count = 0;
    while (environ[count]) {
        count++;
    }
    char **environment = (char **)calloc(count + 2, sizeof(*environment));
    if (!environment) {
        return NULL;
    }
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (!variable || strncmp(environ[i], variable, strcspn(variable, "=") + 1) != 0) {
            environment[kept++] = environ[i];
        }
    }
    environment[kept] = (char *)variable;
    return environment;
}

static int spawn(const struct gb_process *process, char *const *environment, pid_t *pid)
{
    const char *program = process->program ? process->program : process->arguments[0];
    posix_spawn_file_actions_t actions;
    int rc = posix_spawn_file_actions_init(&actions);
    if (rc != 0) {
        return -rc;
    }
    rc = redirect(&actions, STDIN_FILENO, process->in);
    rc = rc ? rc : redirect(&actions, STDOUT_FILENO, process->out);
    rc = rc ? rc : redirect(&actions, STDERR_FILENO, process->err);
    if (rc == 0 && process->dir) {
        rc = posix_spawn_file_actions_addchdir_np(&actions, process->dir);
    }
    rc = rc ? rc : posix_spawnp(pid, program, &actions, NULL, process->arguments, environment);
    (void)posix_spawn_file_actions_destroy(&actions);
    return -rc;
}

int gb_process_start(const struct gb_process *process, pid_t *pid)
{
    char **environment = make_environment(process->variable);
    int rc = environment ? spawn(process, environment, pid) : -ENOMEM;
    free((void *)environment);
    return rc;
}

int gb_process_wait(pid_t pid)
{
    int status = 0;
    while (waitpid(pid, &status, 0) < 0) {
        if (errno != EINTR) {
            return -errno;
        }
    }
    return status != 0;
}

int gb_process_run(const struct gb_process *process)
{
    pid_t pid = 0;
    int rc = gb_process_start(process, &pid);
    if (rc < 0) {
        return rc;
    }
    return gb_process_wait(pid);
}
