/*
 * Creates cgroups that limit RAM and a drive's I/O operations per second (IOPS). The flag --cap
 * uses one for the benchmark process and its children; server benchmarks use one for each server.
 * Both cgroup version 1 (the blkio and memory controllers) and version 2 (io and memory) work,
 * whichever the machine mounts.
 *
 * A new group is a child of the group that this process is in, so limits set from outside still
 * apply.
 */
#ifndef GB_BENCH_CGROUP_H
#define GB_BENCH_CGROUP_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>

#include "goblin/error.h"

/* The rated IOPS of the drive used in the study (docs/benchmarks/study-benchmarks.md). */
enum { GB_CGROUP_READ_IOPS = 33542, GB_CGROUP_WRITE_IOPS = 16771 };

struct gb_cgroup_limits {
    unsigned device_major; /* a whole drive, not a partition; see gb_cgroup_device */
    unsigned device_minor;
    uint64_t read_iops; /* operations per second */
    uint64_t write_iops;
    uint64_t memory_bytes;
};

/* The groups that this process has entered: one under version 2, and one per controller under
 * version 1. */
struct gb_cgroup {
    unsigned count;
    struct {
        char parent[PATH_MAX]; /* the group that the process was in before */
        char path[PATH_MAX];   /* the group that was created below it */
    } groups[2];
};

/* Finds the device numbers of the drive that holds `path`. For a partition, returns those of the
 * whole drive. Errors: -ENOTBLK if the file system has no block device (overlay, tmpfs, network);
 * the errno of stat. */
int gb_cgroup_device(const char *path, unsigned *device_major, unsigned *device_minor,
                     struct goblin_error *error);

/* Creates a group with `limits` and moves this process into it. `root` is the cgroup mount point,
 * or NULL for /sys/fs/cgroup. On failure, leaves the process where it was, removes the new groups
 * and explains the cause in `error`. */
int gb_cgroup_enter(struct gb_cgroup *group, const char *root,
                    const struct gb_cgroup_limits *limits, struct goblin_error *error);

/* Moves this process back and removes the groups. Its children must have exited. Safe to call on a
 * zeroed struct. Continues after an error, and returns 0 or the first error. */
int gb_cgroup_leave(struct gb_cgroup *group);

/* ---- a group for a child process ------------------------------------------------------------ */

/*
 * Creates the group `name` below this process's group, and stores its directory in `path`. Its
 * memory, including the page cache, is limited to `memory_bytes`. `root` is the cgroup mount point,
 * or NULL for /sys/fs/cgroup.
 *
 * Owns: remove the group with gb_cgroup_remove.
 *
 * Errors: a negative errno, explained in `error`; `path` is then empty.
 */
int gb_cgroup_make(char path[PATH_MAX], const char *root, const char *name, uint64_t memory_bytes,
                   struct goblin_error *error);

/* Limits the drive that holds `dir` to GB_CGROUP_READ_IOPS and GB_CGROUP_WRITE_IOPS, for a process
 * in `memory_group`. Under version 2, `path` is set to that same group. Under version 1, it is set
 * to a second group, which the caller must also join and remove. On failure, leaves `path` empty
 * and explains the cause in `error`. */
int gb_cgroup_throttle(char path[PATH_MAX], const char *memory_group, const char *dir,
                       struct goblin_error *error);

/* Moves this process into the group at `path`. A child calls this between fork and exec. */
int gb_cgroup_join(const char *path);

/* Removes the group at `path`. Its processes must have exited. */
int gb_cgroup_remove(const char *path);

#endif
