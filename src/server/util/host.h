/*
 * Finds the resources that this process may use: CPUs, memory and file descriptors.
 *
 * The limits of control groups, version 1 and 2, apply from the process's own group up to the root
 * of the mount, and the tightest limit wins. A limit that cannot be read is ignored.
 */
#ifndef GB_SERVER_HOST_H
#define GB_SERVER_HOST_H

#include <stdint.h>

struct gb_host {
    unsigned cpus; /* CPUs in the affinity mask, capped by the quota (rounded up); at least 1 */
    uint64_t memory_bytes; /* physical memory, capped by the cgroup's limit */
    uint64_t files;        /* the soft RLIMIT_NOFILE */
};

/* Fills `host` with the limits of the calling process. */
void gb_host_read(struct gb_host *host);

/* Lowers `host` to the cgroup limits. `root` is prepended to every path: "" outside of tests. */
void gb_host_apply_cgroups(struct gb_host *host, const char *root);

/* Returns the anonymous memory that the process has in RAM, or 0 if that is unknown. */
uint64_t gb_host_resident_bytes(void);

#endif
