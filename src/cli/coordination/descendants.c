/* Finds the descendants of this process by following parent ids in /proc. See descendants.h. */
#include "cli/coordination/descendants.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/explain.h"

#define DEPTH_MAX 1024 /* bounds a walk in case reused process ids form a cycle */

int gb_descendants_adopt(struct goblin_error *error)
{
    char self[24] = "";
    if (readlink("/proc/self", self, sizeof(self) - 1) < 0 || strtol(self, NULL, 10) != getpid()) {
        return gb_explain_fail(error, -ENOENT,
                               "/proc must be mounted, to find the command's processes");
    }
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0) {
        return gb_explain_fail(error, -EPERM, "cannot adopt the command's processes: %s",
                               strerror(errno));
    }
    return 0;
}

/* Returns the parent of `pid`, or 0 if the process has no parent or no longer exists. */
static pid_t parent_of(pid_t pid)
{
    char path[32];
    char text[256] = "";
    (void)snprintf(path, sizeof(path), "/proc/%d/stat", pid);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    ssize_t len = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    /* The format is "PID (NAME) STATE PARENT ...", where NAME may contain any character. */
    const char *name_end = len > 0 ? strrchr(text, ')') : NULL;
    return name_end != NULL && strlen(name_end) > 4 ? (pid_t)strtol(name_end + 4, NULL, 10) : 0;
}

static bool descends_from(pid_t pid, pid_t ancestor)
{
    for (int depth = 0; pid > 1 && depth < DEPTH_MAX; depth++) {
        pid = parent_of(pid);
        if (pid == ancestor) {
            return true;
        }
    }
    return false;
}

void gb_descendants_signal(int number)
{
    DIR *proc = opendir("/proc");
    if (proc == NULL) {
        return;
    }
    pid_t self = getpid();
    for (const struct dirent *entry = readdir(proc); entry != NULL; entry = readdir(proc)) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        if (descends_from(pid, self)) {
            (void)kill(pid, number);
        }
    }
    (void)closedir(proc);
}
