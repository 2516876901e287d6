/*
 * Reads statistics about processes and the machine from /proc and /sys. Unless stated otherwise,
 * each function returns 0 or a negative errno.
 */
#ifndef GB_BENCH_PROCFS_H
#define GB_BENCH_PROCFS_H

#include <stdint.h>
#include <sys/types.h>

struct gb_procfs_io {
    uint64_t reads; /* the number of read system calls */
    uint64_t writes;
    uint64_t read_bytes; /* read from block devices */
    uint64_t write_bytes;
};

/* Reads the I/O counters of this process, including those of its threads that have exited. */
int gb_procfs_io(struct gb_procfs_io *io);

/* Reads a process's resident bytes, and their peak since it started or the peak was reset. */
int gb_procfs_rss(pid_t pid, uint64_t *rss_bytes, uint64_t *peak_bytes);

/* Resets this process's peak to its current resident size. */
int gb_procfs_reset_peak(void);

/* Reads how much memory a new program can use without swapping (MemAvailable). */
int gb_procfs_available(uint64_t *bytes);

/* The resources that one process has used. */
struct gb_procfs_cost {
    /* Of all threads, exited ones too; the resolution is a kernel tick, usually 10 ms. */
    double cpu_s;
    uint64_t private_bytes; /* resident anonymous memory */
    uint64_t shared_bytes;  /* resident pages of files and shared memory */
    uint64_t read_bytes;    /* read from block devices; 0 if the kernel does not report it */
    uint64_t write_bytes;
};
int gb_procfs_cost(pid_t pid, struct gb_procfs_cost *cost);

/* Stores `root` and its descendants in `pids`, and returns their number, at most `capacity`.
 * Errors: -ESRCH if `root` does not exist. */
int gb_procfs_tree(pid_t root, pid_t *pids, int capacity);

/* Reads from /sys how many bytes all processes have written to the block device that holds `path`,
 * since the device appeared. Errors: -ENODEV if `path` is not on a block device. */
int gb_procfs_device(const char *path, uint64_t *write_bytes);

#endif
