/* Reads the affinity mask, resource limits and cgroup limits: see host.h. */
#include "server/util/host.h"

#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/bits.h"

#define CPU_SETS 8u /* Sets of 1,024 CPUs each. The kernel refuses a mask smaller than its own. */

/* A mounted cgroup hierarchy. The strings point into a line of mountinfo. */
struct mount {
    char *group; /* the group that appears at the mount point */
    char *point;
    const char *options; /* version 1 lists its controllers here */
    bool is_v2;
};

/* ---- one group ----------------------------------------------------------------------------- */

/* Returns word number `index` (from 0) of the first line of the file `dir`/`name`, as a number.
 * Returns 0 if the word is missing, "max" or negative. */
static uint64_t read_number(const char *dir, const char *name, unsigned index)
{
    char path[PATH_MAX];
    char line[64];
    if ((size_t)snprintf(path, sizeof(path), "%s/%s", dir, name) >= sizeof(path)) {
        return 0;
    }
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        return 0;
    }
    char *rest = fgets(line, sizeof(line), file);
    (void)fclose(file);
    const char *word = NULL;
    for (unsigned i = 0; i <= index; i++) {
        word = strsep(&rest, " ");
    }
    return word != NULL && word[0] >= '0' && word[0] <= '9' ? strtoull(word, NULL, 10) : 0;
}

static void lower_cpus(struct gb_host *host, uint64_t quota_us, uint64_t period_us)
{
    if (quota_us != 0 && period_us != 0) {
        host->cpus = (unsigned)gb_min(host->cpus, (quota_us - 1) / period_us + 1);
    }
}

static void lower_memory(struct gb_host *host, uint64_t limit_bytes)
{
    if (limit_bytes != 0) {
        host->memory_bytes = gb_min(host->memory_bytes, limit_bytes);
    }
}

/* Lowers `host` to the limits of the cgroup whose directory is `dir`. */
static void apply_group(struct gb_host *host, const char *dir, bool is_v2)
{
    if (is_v2) {
        lower_cpus(host, read_number(dir, "cpu.max", 0), read_number(dir, "cpu.max", 1));
        lower_memory(host, read_number(dir, "memory.max", 0));
        lower_memory(host, read_number(dir, "memory.high", 0));
    } else {
        lower_cpus(host, read_number(dir, "cpu.cfs_quota_us", 0),
                   read_number(dir, "cpu.cfs_period_us", 0));
        lower_memory(host, read_number(dir, "memory.limit_in_bytes", 0));
    }
}

/* ---- hierarchies --------------------------------------------------------------------------- */

/* Returns whether a comma-separated list contains `item`. */
static bool list_has(const char *list, const char *item)
{
    size_t len = strlen(item);
    for (const char *at = strstr(list, item); at != NULL; at = strstr(at + len, item)) {
        if ((at == list || at[-1] == ',') && (at[len] == ',' || at[len] == '\0')) {
            return true;
        }
    }
    return false;
}

/* Returns whether a line of /proc/self/cgroup with these controllers belongs to `mount` and can
 * limit CPU or memory. The line for version 2 lists no controllers. */
static bool mount_matches(const struct mount *mount, const char *controllers)
{
    if (mount->is_v2) {
        return controllers[0] == '\0';
    }
    return (list_has(controllers, "cpu") && list_has(mount->options, "cpu")) ||
           (list_has(controllers, "memory") && list_has(mount->options, "memory"));
}

/* Applies the limits of `group` and of its ancestors, as far as they are visible in the mount. A
 * container may mount only a subtree; a group outside of that subtree gets the limits of the mount
 * point. */
static void apply_ancestors(struct gb_host *host, const char *root, const struct mount *mount,
                            const char *group)
{
    size_t skip = strcmp(mount->group, "/") == 0 ? 0 : strlen(mount->group);
    bool is_inside = strncmp(group, mount->group, skip) == 0 && group[skip] == '/' &&
                     strncmp(group + skip, "/..", 3) != 0;
    char dir[PATH_MAX];
    if ((size_t)snprintf(dir, sizeof(dir), "%s%s%s", root, mount->point,
                         is_inside ? group + skip : "") >= sizeof(dir)) {
        return;
    }
    /* Walk up to the mount point by cutting off one path component at a time. */
    char *subpath = dir + strlen(root) + strlen(mount->point);
    for (;;) {
        apply_group(host, dir, mount->is_v2);
        char *slash = strrchr(subpath, '/');
        if (slash == NULL) {
            return;
        }
        *slash = '\0';
    }
}

static FILE *open_proc(const char *root, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/proc/self/%s", root, name);
    return fopen(path, "re");
}

/* Applies the limits of the process's group in one mounted hierarchy. The lines of
 * /proc/self/cgroup are ID:CONTROLLERS:GROUP. */
static void apply_mount(struct gb_host *host, const char *root, const struct mount *mount)
{
    FILE *file = open_proc(root, "cgroup");
    if (file == NULL) {
        return;
    }
    char line[PATH_MAX];
    while (fgets(line, sizeof(line), file) != NULL) {
        char *rest = line;
        (void)strsep(&rest, ":");
        const char *controllers = strsep(&rest, ":");
        const char *group = strsep(&rest, "\n");
        if (group != NULL && mount_matches(mount, controllers)) {
            apply_ancestors(host, root, mount, group);
        }
    }
    (void)fclose(file);
}

/* Decodes a path in place: mountinfo writes spaces and backslashes as octal escapes, \ooo. */
static void unescape(char *path)
{
    char *out = path;
    for (const char *in = path; *in != '\0'; in++) {
        if (in[0] == '\\' && strspn(in + 1, "01234567") >= 3) {
            *out++ = (char)((in[1] - '0') * 64 + (in[2] - '0') * 8 + (in[3] - '0'));
            in += 3;
        } else {
            *out++ = *in;
        }
    }
    *out = '\0';
}

/* Parses a line of mountinfo in place: ID PARENT DEVICE GROUP POINT FLAGS... - TYPE SOURCE OPTIONS.
 * Returns false if it is not a cgroup mount. */
static bool parse_mount(struct mount *mount, char *line)
{
    char *tail = strstr(line, " - ");
    if (tail == NULL) {
        return false;
    }
    *tail = '\0';
    tail += 3;
    for (int i = 0; i < 3; i++) {
        (void)strsep(&line, " ");
    }
    mount->group = strsep(&line, " ");
    mount->point = strsep(&line, " ");
    const char *type = strsep(&tail, " ");
    (void)strsep(&tail, " ");
    mount->options = strsep(&tail, "\n");
    if (mount->point == NULL || mount->options == NULL) {
        return false;
    }
    unescape(mount->group);
    unescape(mount->point);
    mount->is_v2 = strcmp(type, "cgroup2") == 0;
    return mount->is_v2 || strcmp(type, "cgroup") == 0;
}

void gb_host_apply_cgroups(struct gb_host *host, const char *root)
{
    FILE *file = open_proc(root, "mountinfo");
    if (file == NULL) {
        return;
    }
    char line[2 * PATH_MAX];
    while (fgets(line, sizeof(line), file) != NULL) {
        struct mount mount;
        if (parse_mount(&mount, line)) {
            apply_mount(host, root, &mount);
        }
    }
    (void)fclose(file);
}

/* ---- the process --------------------------------------------------------------------------- */

void gb_host_read(struct gb_host *host)
{
    *host = (struct gb_host){.cpus = 1, .memory_bytes = UINT64_MAX, .files = UINT64_MAX};
    cpu_set_t sets[CPU_SETS];
    if (sched_getaffinity(0, sizeof(sets), sets) == 0) {
        host->cpus = (unsigned)gb_max((uint64_t)CPU_COUNT_S(sizeof(sets), sets), 1);
    }
    long pages = sysconf(_SC_PHYS_PAGES);
    if (pages > 0) {
        lower_memory(host, (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE));
    }
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        host->files = limit.rlim_cur;
    }
    gb_host_apply_cgroups(host, "");
}

uint64_t gb_host_resident_bytes(void)
{
    const uint64_t pages = read_number("/proc/self", "statm", 1);
    const uint64_t file_pages = read_number("/proc/self", "statm", 2);
    return (pages - gb_min(pages, file_pages)) * (uint64_t)sysconf(_SC_PAGESIZE);
}
