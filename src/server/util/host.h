/*
 * The resources that this process may use: CPUs, memory and file descriptors.
 *
 * Control groups of version 1 and 2 count, from the process's own group up to the root of the
 * mount; the tightest limit wins. A limit that cannot be read is no limit.
 */
#ifndef GB_SERVER_HOST_H
#define GB_SERVER_HOST_H

#include <stdint.h>

struct gb_host {
    unsigned cpus;         /* the affinity mask, lowered to the CPU quota rounded up; at least 1 */
    uint64_t memory_bytes; /* physical memory, lowered to the cgroup's limit */
    uint64_t files;        /* the soft RLIMIT_NOFILE */
};

void gb_host_read(struct gb_host *host);

/* Lowers `host` to the cgroup limits. `root` is prepended to every path: "" outside of tests. */
void gb_host_apply_cgroups(struct gb_host *host, const char *root);

#endif
