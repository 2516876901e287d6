/*
 * Blocking system calls on files and directories, shared by the sync and uring backends. Files get
 * their descriptors from a pool (descriptors.h), so each operation acquires the descriptor first.
 * This file also gives new files the store's owner, and keeps the list of file locks.
 */
#include "engine/io/io_file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/low_fds.h"
#include "base/tempfile.h"
#include "engine/io/boot_id.h"
#include "engine/io/forks.h"

#define DIR_MODE 0750

/* The alignment assumed for direct I/O if the kernel does not report one (before Linux 6.1, and on
 * some file systems). No device in use has a larger logical block. */
#define DIRECT_ALIGNMENT_UNKNOWN 4096u

struct real_file {
    struct gb_file base;
    struct gb_descriptor descriptor;
    struct gb_alignment alignment; /* {1, 1} without GB_OPEN_DIRECT; fixed at open */
    bool locked;                   /* holds a file lock, so its descriptor is in gb_locks.fds */
    struct gb_close_on_fork close_on_fork; /* registered while `locked` is set */
};

static struct real_file *as_real_file(struct gb_file *file)
{
    return (struct real_file *)file;
}

static const struct real_file *as_const_real_file(const struct gb_file *file)
{
    return (const struct real_file *)file;
}

static struct gb_real_io *as_real_io(struct gb_io *io)
{
    return (struct gb_real_io *)io;
}

static struct gb_descriptors *pool_of(const struct gb_file *file)
{
    return &as_real_io(file->io)->descriptors;
}

static int base_dir_for(struct gb_io *io, const char *path)
{
    return gb_descriptors_base_dir(&as_real_io(io)->descriptors, path);
}

static int open_unpooled(struct gb_io *io, const char *path, int flags)
{
    return gb_descriptors_open_unpooled(&as_real_io(io)->descriptors, path, flags);
}

void gb_io_file_init(struct gb_real_io *io)
{
    gb_descriptors_init(&io->descriptors);
    (void)pthread_mutex_init(&io->locks.lock, NULL);
    io->locks.count = 0;
    io->locks.owner = (struct gb_owner){.known = false};
    if (getrandom(&io->base.seed, sizeof(io->base.seed), 0) != (ssize_t)sizeof(io->base.seed)) {
        io->base.seed = (uint64_t)gb_now_ns() ^ (uintptr_t)io;
    }
    io->base.boot_id = gb_boot_id();
    gb_forks_install_handlers();
}

void gb_io_file_fini(struct gb_real_io *io)
{
    gb_descriptors_fini(&io->descriptors);
    (void)pthread_mutex_destroy(&io->locks.lock);
}

int gb_io_file_acquire(struct gb_file *file)
{
    return gb_descriptors_acquire(pool_of(file), &as_real_file(file)->descriptor);
}

void gb_io_file_release(struct gb_file *file)
{
    gb_descriptors_release(&as_real_file(file)->descriptor);
}

static struct gb_alignment query_direct_alignment(int fd)
{
    struct gb_alignment alignment = {DIRECT_ALIGNMENT_UNKNOWN, DIRECT_ALIGNMENT_UNKNOWN};
#ifdef STATX_DIOALIGN
    struct statx status;
    /* Zeros mean that the file accepts O_DIRECT but does no direct I/O; keep the defaults then. */
    if (statx(fd, "", AT_EMPTY_PATH, STATX_DIOALIGN, &status) == 0 &&
        (status.stx_mask & STATX_DIOALIGN) != 0 && status.stx_dio_mem_align != 0 &&
        status.stx_dio_offset_align != 0) {
        alignment.memory = status.stx_dio_mem_align;
        alignment.offset = status.stx_dio_offset_align;
    }
#else
    (void)fd;
#endif
    return alignment;
}

static struct gb_owner get_owner(struct gb_io *io)
{
    struct gb_file_locks *locks = &as_real_io(io)->locks;
    (void)pthread_mutex_lock(&locks->lock);
    struct gb_owner owner = locks->owner;
    (void)pthread_mutex_unlock(&locks->lock);
    return owner;
}

/* Remembers the owner and permissions of the first file that is opened. New files inherit them. */
static void remember_owner(struct gb_io *io, int fd)
{
    struct gb_file_locks *locks = &as_real_io(io)->locks;
    struct stat status;
    (void)pthread_mutex_lock(&locks->lock);
    if (!locks->owner.known && fstat(fd, &status) == 0) {
        mode_t mode = (status.st_mode & DEFFILEMODE) | S_IRUSR | S_IWUSR;
        locks->owner = (struct gb_owner){true, status.st_uid, status.st_gid, mode};
    }
    (void)pthread_mutex_unlock(&locks->lock);
}

/* If the process runs as root, gives a new file to the owner of its directory, so that a store that
 * root creates belongs to that user. */
static void inherit_directory_owner(struct gb_io *io, int fd, const char *path)
{
    char dir[PATH_MAX];
    const char *slash = strrchr(path, '/');
    (void)snprintf(dir, sizeof(dir), "%.*s.", slash == NULL ? 0 : (int)(slash - path + 1), path);
    struct stat status;
    if (geteuid() == 0 && fstatat(base_dir_for(io, dir), dir, &status, 0) == 0 &&
        status.st_uid != 0) {
        (void)!fchown(fd, status.st_uid, status.st_gid);
    }
}

/* Sets the owner, group and permissions of a file or directory, ignoring failures. Call it only for
 * one that was just created. It works on the descriptor, because a path in another user's directory
 * may be redirected to any file. A process that may not change the user can still set the group. */
static void set_owner(int fd, const struct gb_owner *owner, mode_t mode)
{
    struct stat status;
    if (fstat(fd, &status) != 0) {
        return;
    }
    if ((status.st_mode & ACCESSPERMS) != mode) {
        (void)fchmod(fd, mode | (status.st_mode & S_ISGID));
    }
    if ((status.st_uid != owner->user || status.st_gid != owner->group) &&
        fchown(fd, owner->user, owner->group) != 0) {
        (void)!fchown(fd, (uid_t)-1, owner->group);
    }
}

/* Opens the file's descriptor and, if that creates the file, sets its owner. Tries O_EXCL first to
 * learn whether the file is new. Returns the acquired descriptor or a negative errno. */
static int open_descriptor(struct real_file *file, const char *path, int flags)
{
    struct gb_descriptors *pool = pool_of(&file->base);
    if ((flags & O_CREAT) == 0) {
        return gb_descriptors_open(pool, &file->descriptor, path, flags);
    }
    int fd = gb_descriptors_open(pool, &file->descriptor, path, flags | O_EXCL);
    if (fd == -EEXIST && (flags & O_EXCL) == 0) {
        return gb_descriptors_open(pool, &file->descriptor, path, flags & ~O_CREAT);
    }
    const struct gb_owner owner = get_owner(file->base.io);
    if (fd >= 0 && owner.known) {
        set_owner(fd, &owner, owner.mode);
    } else if (fd >= 0) {
        inherit_directory_owner(file->base.io, fd, path);
    }
    return fd;
}

int gb_io_file_open(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out)
{
    int os_flags = (flags & GB_OPEN_READ_ONLY) != 0 ? O_RDONLY : O_RDWR;
    if ((flags & GB_OPEN_CREATE) != 0) {
        os_flags |= O_CREAT;
    }
    if ((flags & GB_OPEN_EXCLUSIVE) != 0) {
        os_flags |= O_EXCL;
    }
    if ((flags & GB_OPEN_DIRECT) != 0) {
        os_flags |= O_DIRECT;
    }
    struct real_file *file = malloc(sizeof(*file));
    if (file == NULL) {
        return -ENOMEM;
    }
    file->base.io = io;
    file->locked = false;
    file->alignment = (struct gb_alignment){1, 1};
    int fd = open_descriptor(file, path, os_flags);
    if (fd < 0) {
        free(file);
        return fd;
    }
    remember_owner(io, fd);
    if ((flags & GB_OPEN_CREATE) != 0) {
        gb_io_volume_avoid_copies(fd);
    }
    if ((flags & GB_OPEN_DIRECT) != 0) {
        file->alignment = query_direct_alignment(fd);
    }
    gb_descriptors_release(&file->descriptor);
    *out = &file->base;
    return 0;
}

static int open_for_tempfile(void *io, const char *path, int flags)
{
    return open_unpooled(io, path, flags);
}

static void unlink_for_tempfile(void *io, const char *path)
{
    (void)gb_io_file_unlink(io, path);
}

static int open_in_memory(void)
{
    bool acquired = gb_low_fds_acquire();
    int fd = memfd_create("goblin-probe", MFD_CLOEXEC);
    gb_low_fds_release(acquired);
    return fd < 0 ? -errno : fd;
}

int gb_io_file_open_temporary(struct gb_io *io, const char *dir, unsigned flags,
                              struct gb_file **out)
{
    const struct gb_tempfile_calls calls = {open_for_tempfile, unlink_for_tempfile, io};
    bool direct = (flags & GB_OPEN_DIRECT) != 0;
    int fd;
    if (dir == NULL) {
        fd = open_in_memory();
    } else {
        fd = gb_tempfile_open_with(&calls, dir, direct ? O_DIRECT : 0);
    }
    if (fd < 0) {
        return fd;
    }
    struct real_file *file = malloc(sizeof(*file));
    if (file == NULL) {
        close(fd);
        return -ENOMEM;
    }
    file->base.io = io;
    file->locked = false;
    file->alignment = direct ? query_direct_alignment(fd) : (struct gb_alignment){1, 1};
    gb_descriptors_adopt(&file->descriptor, fd);
    *out = &file->base;
    return 0;
}

static struct gb_file_locks *locks_of(struct gb_file *file)
{
    return &as_real_io(file->io)->locks;
}

/* Releases the file's lock and removes its descriptor from the list of locks. */
static void unregister_lock(struct gb_file *file)
{
    struct gb_file_locks *locks = locks_of(file);
    (void)pthread_mutex_lock(&locks->lock);
    for (unsigned i = 0; i < locks->count; i++) {
        if (locks->fds[i] == as_real_file(file)->descriptor.fd) {
            locks->fds[i] = locks->fds[--locks->count];
            break;
        }
    }
    (void)pthread_mutex_unlock(&locks->lock);
    /* Unlock explicitly: a child that has not run the fork handlers shares the lock, and would keep
     * it after the close. */
    (void)flock(as_real_file(file)->descriptor.fd, LOCK_UN);
    gb_forks_unregister(&as_real_file(file)->close_on_fork);
}

void gb_io_file_close(struct gb_file *file)
{
    if (as_real_file(file)->locked) {
        unregister_lock(file);
    }
    gb_descriptors_close(pool_of(file), &as_real_file(file)->descriptor);
    free(file);
}

bool gb_io_file_is_misaligned(const struct gb_file *file, uint64_t offset)
{
    return offset % as_const_real_file(file)->alignment.offset != 0;
}

static int get_size(int fd, uint64_t *bytes)
{
    struct stat status;
    if (fstat(fd, &status) != 0) {
        return -errno;
    }
    *bytes = (uint64_t)status.st_size;
    return 0;
}

int gb_io_file_size(struct gb_file *file, uint64_t *bytes)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc = get_size(fd, bytes);
    gb_io_file_release(file);
    return rc;
}

/* The fingerprint omits the device number, which may change at every boot. */
int gb_io_file_fingerprint(struct gb_file *file, struct gb_fingerprint *out)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    struct stat status;
    int rc = fstat(fd, &status) != 0 ? -errno : 0;
    *out = (struct gb_fingerprint){.inode = rc == 0 ? status.st_ino : 0};
    struct statx extended;
    if (statx(fd, "", AT_EMPTY_PATH, STATX_BTIME, &extended) == 0 &&
        (extended.stx_mask & STATX_BTIME) != 0) {
        out->born_ns =
            (uint64_t)extended.stx_btime.tv_sec * 1000000000 + extended.stx_btime.tv_nsec;
    }
    gb_io_file_release(file);
    return rc;
}

int gb_io_file_alignment(struct gb_file *file, struct gb_alignment *out)
{
    *out = as_real_file(file)->alignment;
    return 0;
}

static int truncate_to(int fd, uint64_t bytes)
{
    int rc;
    do {
        rc = ftruncate(fd, (off_t)bytes);
    } while (rc != 0 && errno == EINTR);
    return rc != 0 ? -errno : 0;
}

int gb_io_file_truncate(struct gb_file *file, uint64_t bytes)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc = truncate_to(fd, bytes);
    gb_io_file_release(file);
    return rc;
}

/* Preallocates the file and returns 0. If fallocate is not available, extends the file with a hole
 * instead and returns 1. */
static int allocate_or_extend(int fd, uint64_t bytes)
{
    int rc;
    do {
        rc = fallocate(fd, 0, 0, (off_t)bytes);
    } while (rc != 0 && errno == EINTR);
    if (rc == 0) {
        return 0;
    }
    if (errno != EOPNOTSUPP && errno != ENOSYS && errno != EPERM) { /* EPERM: denied by a sandbox */
        return -errno;
    }
    uint64_t size = 0;
    rc = get_size(fd, &size);
    if (rc == 0 && size < bytes) {
        rc = truncate_to(fd, bytes);
    }
    return rc != 0 ? rc : 1;
}

int gb_io_file_allocate(struct gb_file *file, uint64_t bytes)
{
    if (bytes == 0) {
        return 0;
    }
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc = allocate_or_extend(fd, bytes);
    gb_io_file_release(file);
    return rc;
}

int gb_io_file_sync(struct gb_file *file)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc;
    do {
        rc = fdatasync(fd);
    } while (rc != 0 && errno == EINTR);
    rc = rc != 0 ? -errno : 0;
    gb_io_file_release(file);
    return rc;
}

int32_t gb_io_execute(const struct gb_operation *operation)
{
    const struct gb_io_ops *ops = operation->file->io->ops;
    switch (operation->op) {
    case GB_OP_READ:
        return (int32_t)ops->file_read(operation->file, operation->buffer, operation->len,
                                       operation->offset);
    case GB_OP_WRITE:
        return (int32_t)ops->file_write(operation->file, operation->buffer, operation->len,
                                        operation->offset);
    case GB_OP_SYNC:
        return ops->file_sync(operation->file);
    }
    return -EINVAL;
}

void gb_io_deadline(struct timespec *deadline, int timeout_ms)
{
    clock_gettime(CLOCK_MONOTONIC, deadline);
    deadline->tv_sec += timeout_ms / 1000;
    deadline->tv_nsec += (long)(timeout_ms % 1000) * 1000000;
    if (deadline->tv_nsec >= 1000000000) {
        deadline->tv_sec++;
        deadline->tv_nsec -= 1000000000;
    }
}

/* Adds a file that was just locked to the list of locks. The list keeps the caller's acquisition of
 * `fd`. Returns 0, or -ENOLCK if the list is full. */
static int register_lock(struct gb_file *file, int fd)
{
    struct gb_file_locks *locks = locks_of(file);
    int rc = 0;
    (void)pthread_mutex_lock(&locks->lock);
    if (as_real_file(file)->locked) {
        gb_io_file_release(file); /* the earlier lock call already keeps it acquired */
    } else if (locks->count < GB_LOCKS_MAX) {
        locks->fds[locks->count++] = fd;
        as_real_file(file)->locked = true;
        gb_forks_register(&as_real_file(file)->close_on_fork, fd);
    } else {
        rc = -ENOLCK;
    }
    (void)pthread_mutex_unlock(&locks->lock);
    return rc;
}

int gb_io_file_lock(struct gb_file *file, bool shared)
{
    /* On success the descriptor stays acquired, because closing it would release the lock. */
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc;
    do {
        rc = flock(fd, (shared ? LOCK_SH : LOCK_EX) | LOCK_NB);
    } while (rc != 0 && errno == EINTR);
    rc = rc != 0 ? -errno : register_lock(file, fd);
    if (rc != 0) {
        gb_io_file_release(file);
    }
    return rc;
}

int gb_io_file_advise_away(struct gb_file *file)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int rc = -posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    gb_io_file_release(file);
    return rc;
}

/* Reads until `len` bytes or the end of the file. Returns the bytes read or a negative errno. */
static int64_t read_at(const struct gb_file *file, int fd, unsigned char *to, size_t len,
                       uint64_t offset)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = pread(fd, to + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0) {
            return -errno;
        }
        done += (size_t)n;
        if (n == 0 || gb_io_file_is_misaligned(file, offset + done)) {
            break;
        }
    }
    return (int64_t)done;
}

int64_t gb_io_file_read(struct gb_file *file, void *buffer, size_t len, uint64_t offset)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int64_t n = read_at(file, fd, buffer, len, offset);
    gb_io_file_release(file);
    return n;
}

/* Writes all `len` bytes. Returns `len` or a negative errno; -EIO if a short write cannot be
 * continued. */
static int64_t write_at(const struct gb_file *file, int fd, const unsigned char *from, size_t len,
                        uint64_t offset)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = pwrite(fd, from + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR) {
            continue;
        }
        if (n < 0) {
            return -errno;
        }
        done += (size_t)n;
        if (n == 0 || (done < len && gb_io_file_is_misaligned(file, offset + done))) {
            return -EIO;
        }
    }
    return (int64_t)done;
}

int64_t gb_io_file_write(struct gb_file *file, const void *buffer, size_t len, uint64_t offset)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    int64_t n = write_at(file, fd, buffer, len, offset);
    gb_io_file_release(file);
    return n;
}

int gb_io_file_rename(struct gb_io *io, const char *from, const char *to)
{
    return renameat(base_dir_for(io, from), from, base_dir_for(io, to), to) != 0 ? -errno : 0;
}

int gb_io_file_unlink(struct gb_io *io, const char *path)
{
    return unlinkat(base_dir_for(io, path), path, 0) != 0 ? -errno : 0;
}

int gb_io_file_make_dir(struct gb_io *io, const char *path)
{
    if (mkdirat(base_dir_for(io, path), path, DIR_MODE) != 0) {
        return -errno;
    }
    const struct gb_owner owner = get_owner(io);
    int fd = owner.known ? open_unpooled(io, path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW) : -1;
    if (fd >= 0) {
        /* Add search (x) permission for each of user, group and others that has read permission. */
        set_owner(fd, &owner, owner.mode | (owner.mode & (S_IRUSR | S_IRGRP | S_IROTH)) >> 2);
        close(fd);
    }
    return 0;
}

int gb_io_file_list(struct gb_io *io, const char *dir, gb_list_fn visit, void *arg)
{
    int fd = open_unpooled(io, dir, O_RDONLY | O_DIRECTORY);
    if (fd < 0) {
        return fd;
    }
    DIR *stream = fdopendir(fd);
    if (stream == NULL) {
        int error = -errno;
        close(fd);
        return error;
    }
    int rc = 0;
    while (rc == 0) {
        errno = 0;
        const struct dirent *entry = readdir(stream);
        if (entry == NULL) {
            rc = -errno;
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            rc = visit(arg, entry->d_name);
        }
    }
    closedir(stream);
    return rc;
}

int gb_io_file_sync_dir(struct gb_io *io, const char *dir)
{
    int fd = open_unpooled(io, dir, O_RDONLY | O_DIRECTORY);
    if (fd < 0) {
        return fd;
    }
    int rc;
    do {
        rc = fsync(fd);
    } while (rc != 0 && errno == EINTR);
    rc = rc != 0 ? -errno : 0;
    close(fd);
    return rc;
}
