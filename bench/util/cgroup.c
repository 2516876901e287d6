/*
 * Limits RAM and IOPS with cgroups of version 1 or 2: see cgroup.h. Version 2 is recognized by the
 * file cgroup.controllers at the mount point.
 */
#include "bench/util/cgroup.h"
#include "base/explain.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

/* A control file of a cgroup, and the value to write to it. */
struct cgroup_setting {
    const char *file;
    char value[96];
};

static int cgroup_write(const char *dir, const char *file, const char *value)
{
    char path[PATH_MAX];
    if ((size_t)snprintf(path, sizeof(path), "%s/%s", dir, file) >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0) {
        return -errno;
    }
    ssize_t written = write(fd, value, strlen(value));
    int rc = written < 0 ? -errno : 0;
    close(fd);
    return rc;
}

/* Copies into `path` this process's group for `controller` ("" for version 2), relative to the
 * mount point. Reads /proc/self/cgroup, whose lines are id:controllers:path. Returns -ENOENT if no
 * line matches. */
static int find_current_group(const char *controller, char *path, size_t path_len)
{
    FILE *file = fopen("/proc/self/cgroup", "re");
    if (!file) {
        return -errno;
    }
    char line[PATH_MAX];
    int rc = -ENOENT;
    while (rc < 0 && fgets(line, sizeof(line), file)) {
        line[strcspn(line, "\n")] = '\0';
        char *names = strchr(line, ':');
        char *where = names ? strchr(names + 1, ':') : NULL;
        if (!where) {
            continue;
        }
        *where++ = '\0';
        names++;
        if (strcmp(names, controller) == 0) {
            snprintf(path, path_len, "%s", where);
            rc = 0;
        }
    }
    fclose(file);
    return rc;
}

/* Creates a group below `parent`, applies `settings`, moves this process into it and records it in
 * `group`. On failure, removes the new group. */
static int create_and_enter(struct gb_cgroup *group, const char *parent,
                            const struct cgroup_setting *settings, size_t count,
                            struct goblin_error *error)
{
    char *path = group->groups[group->count].path;
    char *saved_parent = group->groups[group->count].parent;
    char self[32];
    snprintf(self, sizeof(self), "%d", (int)getpid());
    if ((size_t)snprintf(saved_parent, PATH_MAX, "%s", parent) >= PATH_MAX ||
        (size_t)snprintf(path, PATH_MAX, "%s/goblin-bench-%s", parent, self) >= PATH_MAX) {
        return -ENAMETOOLONG;
    }
    if (mkdir(path, 0755) < 0) {
        gb_explain_set(error,
                       "--cap: cannot make a cgroup in %s: %s; run as root, or leave "
                       "--cap out",
                       parent, strerror(errno));
        return -errno;
    }
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        rc = cgroup_write(path, settings[i].file, settings[i].value);
        if (rc < 0) {
            gb_explain_set(error, "--cap: cannot set %s/%s to \"%s\": %s", path, settings[i].file,
                           settings[i].value, strerror(-rc));
        }
    }
    if (rc == 0) {
        rc = cgroup_write(path, "cgroup.procs", self);
        if (rc < 0) {
            gb_explain_set(error, "--cap: cannot move into %s: %s", path, strerror(-rc));
        }
    }
    if (rc < 0) {
        rmdir(path);
        return rc;
    }
    group->count++;
    return 0;
}

/* Builds in `parent` the absolute directory of this process's group for `controller` ("" for
 * version 2). New groups are created in that directory. */
static int find_parent_dir(const char *root, const char *controller, char *parent,
                           size_t parent_len)
{
    char current[PATH_MAX];
    int rc = find_current_group(controller, current, sizeof(current));
    if (rc < 0) {
        return rc;
    }
    const char *slash = controller[0] ? "/" : "";
    const char *tail = strcmp(current, "/") == 0 ? "" : current;
    if ((size_t)snprintf(parent, parent_len, "%s%s%s%s", root, slash, controller, tail) >=
        parent_len) {
        return -ENAMETOOLONG;
    }
    return 0;
}

static int cgroup_enter_v1(struct gb_cgroup *group, const char *root,
                           const struct gb_cgroup_limits *limits, struct goblin_error *error)
{
    struct cgroup_setting blkio[2] = {{.file = "blkio.throttle.read_iops_device"},
                                      {.file = "blkio.throttle.write_iops_device"}};
    struct cgroup_setting memory[1] = {{.file = "memory.limit_in_bytes"}};
    snprintf(blkio[0].value, sizeof(blkio[0].value), "%u:%u %llu", limits->device_major,
             limits->device_minor, (unsigned long long)limits->read_iops);
    snprintf(blkio[1].value, sizeof(blkio[1].value), "%u:%u %llu", limits->device_major,
             limits->device_minor, (unsigned long long)limits->write_iops);
    snprintf(memory[0].value, sizeof(memory[0].value), "%llu",
             (unsigned long long)limits->memory_bytes);

    char parent[PATH_MAX];
    int rc = find_parent_dir(root, "blkio", parent, sizeof(parent));
    if (rc == 0) {
        rc = create_and_enter(group, parent, blkio, 2, error);
    }
    if (rc == 0) {
        rc = find_parent_dir(root, "memory", parent, sizeof(parent));
    }
    if (rc == 0) {
        rc = create_and_enter(group, parent, memory, 1, error);
    }
    return rc;
}

static int cgroup_enter_v2(struct gb_cgroup *group, const char *root,
                           const struct gb_cgroup_limits *limits, struct goblin_error *error)
{
    struct cgroup_setting settings[2] = {{.file = "io.max"}, {.file = "memory.max"}};
    snprintf(settings[0].value, sizeof(settings[0].value), "%u:%u riops=%llu wiops=%llu",
             limits->device_major, limits->device_minor, (unsigned long long)limits->read_iops,
             (unsigned long long)limits->write_iops);
    snprintf(settings[1].value, sizeof(settings[1].value), "%llu",
             (unsigned long long)limits->memory_bytes);
    char parent[PATH_MAX];
    int rc = find_parent_dir(root, "", parent, sizeof(parent));
    if (rc < 0) {
        return rc;
    }
    /* A version 2 group has only the controllers that its parent enables for its children. */
    rc = cgroup_write(parent, "cgroup.subtree_control", "+io +memory");
    if (rc < 0) {
        gb_explain_set(error,
                       "--cap: %s does not hand the io and memory controllers down: %s; "
                       "run from the root cgroup, or leave --cap out",
                       parent, strerror(-rc));
        return rc;
    }
    return create_and_enter(group, parent, settings, 2, error);
}

int gb_cgroup_enter(struct gb_cgroup *group, const char *root,
                    const struct gb_cgroup_limits *limits, struct goblin_error *error)
{
    memset(group, 0, sizeof(*group));
    error->text[0] = '\0';
    if (!root) {
        root = "/sys/fs/cgroup";
    }
    char path[PATH_MAX];
    int rc = -ENOSYS;
    if ((size_t)snprintf(path, sizeof(path), "%s/cgroup.controllers", root) >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    if (access(path, F_OK) == 0) {
        rc = cgroup_enter_v2(group, root, limits, error);
    } else if ((size_t)snprintf(path, sizeof(path), "%s/blkio", root) < sizeof(path) &&
               access(path, F_OK) == 0) {
        rc = cgroup_enter_v1(group, root, limits, error);
    }
    if (rc < 0 && !error->text[0]) {
        gb_explain_set(error, "--cap: no usable cgroups under %s: %s; leave --cap out", root,
                       strerror(-rc));
    }
    if (rc < 0) {
        gb_cgroup_leave(group);
    }
    return rc;
}

int gb_cgroup_leave(struct gb_cgroup *group)
{
    char self[32];
    snprintf(self, sizeof(self), "%d", (int)getpid());
    int rc = 0;
    while (group->count > 0) {
        group->count--;
        const char *path = group->groups[group->count].path;
        int moved = cgroup_write(group->groups[group->count].parent, "cgroup.procs", self);
        if (rmdir(path) < 0 && moved == 0) {
            moved = -errno;
        }
        rc = rc < 0 ? rc : moved;
    }
    return rc;
}

/* Parses "major:minor" from the sysfs file at `path`. */
static int read_device(const char *path, unsigned *device_major, unsigned *device_minor)
{
    char text[64] = "";
    char *end = text;
    FILE *file = fopen(path, "re");
    if (!file) {
        return -errno;
    }
    bool got = fgets(text, sizeof(text), file) != NULL;
    fclose(file);
    *device_major = (unsigned)strtoul(text, &end, 10);
    if (!got || *end != ':') {
        return -EINVAL;
    }
    *device_minor = (unsigned)strtoul(end + 1, NULL, 10);
    return 0;
}

int gb_cgroup_device(const char *path, unsigned *device_major, unsigned *device_minor,
                     struct goblin_error *error)
{
    struct stat status;
    if (stat(path, &status) < 0) {
        gb_explain_set(error, "%s: %s", path, strerror(errno));
        return -errno;
    }
    unsigned found_major = major(status.st_dev);
    unsigned found_minor = minor(status.st_dev);
    char node[96];
    snprintf(node, sizeof(node), "/sys/dev/block/%u:%u", found_major, found_minor);
    if (access(node, F_OK) < 0) {
        gb_explain_set(error,
                       "--cap: %s does not lie on a drive of its own (device %u:%u); "
                       "choose a --dir on one",
                       path, found_major, found_minor);
        return -ENOTBLK;
    }
    /* In sysfs, the parent directory of a partition is its whole drive. */
    snprintf(node, sizeof(node), "/sys/dev/block/%u:%u/partition", found_major, found_minor);
    if (access(node, F_OK) == 0) {
        snprintf(node, sizeof(node), "/sys/dev/block/%u:%u/../dev", found_major, found_minor);
        if (read_device(node, &found_major, &found_minor) < 0) {
            gb_explain_set(error, "--cap: cannot read %s", node);
            return -ENOTBLK;
        }
    }
    *device_major = found_major;
    *device_minor = found_minor;
    return 0;
}

/* ---- a group for a child process ------------------------------------------------------------ */

/* Builds in `parent` the directory of this process's memory cgroup, and sets *limit to the name of
 * the file that limits a child group's memory. Under version 2, also enables the memory controller
 * for child groups. */
static int find_memory_parent_dir(const char *root, char *parent, size_t parent_len,
                                  const char **limit)
{
    char path[PATH_MAX];
    snprintf(path, sizeof(path), "%s/cgroup.controllers", root);
    if (access(path, F_OK) != 0) {
        *limit = "memory.limit_in_bytes";
        return find_parent_dir(root, "memory", parent, parent_len);
    }
    *limit = "memory.max";
    int rc = find_parent_dir(root, "", parent, parent_len);
    if (rc < 0) {
        return rc;
    }
    return cgroup_write(parent, "cgroup.subtree_control", "+memory");
}

int gb_cgroup_make(char path[PATH_MAX], const char *root, const char *name, uint64_t memory_bytes,
                   struct goblin_error *error)
{
    char parent[PATH_MAX];
    char value[32];
    const char *limit = NULL;
    int rc = find_memory_parent_dir(root ? root : "/sys/fs/cgroup", parent, sizeof(parent), &limit);
    snprintf(value, sizeof(value), "%llu", (unsigned long long)memory_bytes);
    if (rc == 0 && (size_t)snprintf(path, PATH_MAX, "%s/%s", parent, name) >= PATH_MAX) {
        rc = -ENAMETOOLONG;
    }
    if (rc == 0 && mkdir(path, 0755) < 0) {
        rc = -errno;
    } else if (rc == 0) {
        rc = cgroup_write(path, limit, value);
        if (rc < 0) {
            rmdir(path);
        }
    }
    if (rc < 0) {
        gb_explain_set(error, "no memory cgroup of %s bytes: %s", value, strerror(-rc));
        path[0] = '\0';
    }
    return rc;
}

/* Creates the blkio group `name` with the IOPS limits for `device` ("major:minor"). */
static int throttle_v1(char path[PATH_MAX], const char *name, const char *device)
{
    char parent[PATH_MAX];
    char value[96];
    int rc = find_parent_dir("/sys/fs/cgroup", "blkio", parent, sizeof(parent));
    if (rc < 0) {
        return rc;
    }
    if ((size_t)snprintf(path, PATH_MAX, "%s/%s", parent, name) >= PATH_MAX) {
        return -ENAMETOOLONG;
    }
    if (mkdir(path, 0755) < 0) {
        return -errno;
    }
    snprintf(value, sizeof(value), "%s %d", device, GB_CGROUP_READ_IOPS);
    rc = cgroup_write(path, "blkio.throttle.read_iops_device", value);
    snprintf(value, sizeof(value), "%s %d", device, GB_CGROUP_WRITE_IOPS);
    if (rc >= 0) {
        rc = cgroup_write(path, "blkio.throttle.write_iops_device", value);
    }
    if (rc < 0) {
        rmdir(path);
    }
    return rc;
}

/* Adds the IOPS limits for `device` ("major:minor") to the existing `group`. */
static int throttle_v2(char path[PATH_MAX], const char *group, const char *device)
{
    char value[96];
    snprintf(path, PATH_MAX, "%s", group);
    snprintf(value, sizeof(value), "%s riops=%d wiops=%d", device, GB_CGROUP_READ_IOPS,
             GB_CGROUP_WRITE_IOPS);
    int rc = cgroup_write(path, "../cgroup.subtree_control", "+io");
    if (rc < 0) {
        return rc;
    }
    return cgroup_write(path, "io.max", value);
}

int gb_cgroup_throttle(char path[PATH_MAX], const char *memory_group, const char *dir,
                       struct goblin_error *error)
{
    unsigned device_major = 0;
    unsigned device_minor = 0;
    int rc = gb_cgroup_device(dir, &device_major, &device_minor, error);
    if (rc == 0) {
        char device[32];
        snprintf(device, sizeof(device), "%u:%u", device_major, device_minor);
        if (access("/sys/fs/cgroup/cgroup.controllers", F_OK) == 0) {
            rc = throttle_v2(path, memory_group, device);
        } else {
            rc = throttle_v1(path, strrchr(memory_group, '/') + 1, device);
        }
    }
    if (rc < 0) {
        gb_explain_set(error, "no cgroup that limits IOPS: %s", strerror(-rc));
        path[0] = '\0';
    }
    return rc;
}

int gb_cgroup_join(const char *path)
{
    return cgroup_write(path, "cgroup.procs", "0");
}

int gb_cgroup_remove(const char *path)
{
    return rmdir(path) < 0 ? -errno : 0;
}
