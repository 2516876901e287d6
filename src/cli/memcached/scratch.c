/* Creates, locks and removes temporary directories. See scratch.h. */
#include "cli/memcached/scratch.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macros.h"

#define PREFIX   "goblin-memcached-scratch-"
#define TEMPLATE PREFIX "XXXXXX"
#define ATTEMPTS 8

static int remove_one(const char *path, const struct stat *status, int flag, struct FTW *walk)
{
    (void)status;
    (void)flag;
    (void)walk;
    return remove(path);
}

static int remove_tree(const char *path)
{
    return nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) == 0 ? 0 : -errno;
}

/* Locks a directory that this user owns. Returns the descriptor that holds the lock, or a negative
 * errno: -EAGAIN if the directory is in use, -ENOENT if it has just been removed, or -EPERM if it
 * was replaced or has another owner. */
static int lock_dir(const char *path)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0) {
        return -errno;
    }
    struct stat opened;
    struct stat named;
    int result = fd;
    if (flock(fd, LOCK_EX | LOCK_NB) != 0 || fstat(fd, &opened) != 0 || lstat(path, &named) != 0) {
        result = -errno;
    } else if (opened.st_ino != named.st_ino || opened.st_uid != geteuid()) {
        result = -EPERM;
    }
    if (result < 0) {
        (void)close(fd);
    }
    return result;
}

void gb_scratch_sweep(const char *parent)
{
    DIR *dir = opendir(parent);
    if (dir == NULL) {
        return;
    }
    for (const struct dirent *entry = NULL; (entry = readdir(dir)) != NULL;) {
        char path[PATH_MAX];
        if (strlen(entry->d_name) != strlen(TEMPLATE) || !gb_has_prefix(entry->d_name, PREFIX) ||
            snprintf(path, sizeof(path), "%s/%s", parent, entry->d_name) >= (int)sizeof(path)) {
            continue;
        }
        int fd = lock_dir(path);
        if (fd >= 0) {
            (void)remove_tree(path);
            (void)close(fd);
        }
    }
    (void)closedir(dir);
}

/* Creates and locks a new directory in `parent`, and writes its name to `path`. Returns the lock's
 * descriptor or a negative errno. A sweep by another process may lock or remove the directory
 * first; this function then tries again with a new one. */
static int make_locked(char path[PATH_MAX], const char *parent)
{
    int fd = -EAGAIN;
    for (int i = 0; i < ATTEMPTS && (fd == -EAGAIN || fd == -ENOENT); i++) {
        if (snprintf(path, PATH_MAX, "%s/" TEMPLATE, parent) >= PATH_MAX) {
            return -ENAMETOOLONG;
        }
        if (mkdtemp(path) == NULL) {
            return -errno;
        }
        fd = lock_dir(path);
        if (fd < 0) {
            (void)rmdir(path);
        }
    }
    return fd;
}

/* Runs in the child: waits for the parent to end, then removes the directory. The child starts its
 * own session, changes its name and blocks all signals, so that signals aimed at the parent miss
 * it. It keeps no descriptor that another process could be waiting on. */
[[noreturn]] static void wait_and_remove(const char *path, int lock_fd, int alive_fd)
{
    sigset_t all;
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_BLOCK, &all, NULL);
    (void)setsid();
    (void)prctl(PR_SET_NAME, "scratch-remover");
    /* Move the pipe and the lock to descriptors 0 and 1, and close all others. */
    (void)dup2(alive_fd, STDIN_FILENO);
    (void)dup2(lock_fd, STDOUT_FILENO);
    closefrom(STDERR_FILENO);
    char byte;
    while (read(STDIN_FILENO, &byte, 1) < 0 && errno == EINTR) {
    }
    _exit(remove_tree(path) == 0 ? EXIT_SUCCESS : EXIT_FAILURE);
}

int gb_scratch_open(struct gb_scratch *scratch, const char *parent)
{
    struct gb_scratch made = {};
    made.lock_fd = make_locked(made.path, parent);
    if (made.lock_fd < 0) {
        return made.lock_fd;
    }
    int fds[2];
    if (pipe2(fds, O_CLOEXEC) != 0) {
        int result = -errno;
        (void)rmdir(made.path);
        (void)close(made.lock_fd);
        return result;
    }
    /* If the fork fails, gb_scratch_close or a later sweep removes the directory. */
    made.child = fork();
    if (made.child == 0) {
        wait_and_remove(made.path, made.lock_fd, fds[0]);
    }
    (void)close(fds[0]);
    made.alive_fd = fds[1];
    *scratch = made;
    return 0;
}

int gb_scratch_close(struct gb_scratch *scratch)
{
    if (scratch->path[0] == '\0') {
        return 0;
    }
    int result = remove_tree(scratch->path);
    (void)close(scratch->alive_fd);
    while (scratch->child > 0 && waitpid(scratch->child, NULL, 0) < 0 && errno == EINTR) {
    }
    (void)close(scratch->lock_fd);
    *scratch = (struct gb_scratch){};
    return result;
}
