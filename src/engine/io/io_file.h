/*
 * Blocking system calls on files and directories, shared by the sync and uring backends. Most
 * functions implement the member of struct gb_io_ops with the matching name; io.h has their
 * contracts.
 */
#ifndef GB_ENGINE_IO_FILE_H
#define GB_ENGINE_IO_FILE_H

#include <pthread.h>
#include <sys/types.h>
#include <time.h>

#include "engine/io/descriptors.h"
#include "engine/io/io.h"

#define GB_LOCKS_MAX 255u /* one file lock for each drive */

/* The user, group and permissions that new files and directories get. */
struct gb_owner {
    bool known;
    uid_t user;
    gid_t group;
    mode_t mode;
};

/* The descriptors that hold a file lock, which io_uring rings must also hold (see io_uring.c). */
struct gb_file_locks {
    /* Guards the other members. */
    pthread_mutex_t lock;
    int fds[GB_LOCKS_MAX];
    unsigned count;
    struct gb_owner owner; /* of the first file that was opened */
};

/* The first member of both backends' structs. */
struct gb_real_io {
    struct gb_io base;
    struct gb_descriptors descriptors;
    struct gb_file_locks locks;
};

void gb_io_file_init(struct gb_real_io *io);
void gb_io_file_fini(struct gb_real_io *io);

int gb_io_file_open(struct gb_io *io, const char *path, unsigned flags, struct gb_file **out);
void gb_io_file_close(struct gb_file *file);
int gb_io_file_size(struct gb_file *file, uint64_t *bytes);
int gb_io_file_fingerprint(struct gb_file *file, struct gb_fingerprint *out);
int gb_io_file_alignment(struct gb_file *file, struct gb_alignment *out);
int gb_io_file_allocate(struct gb_file *file, uint64_t bytes);
int gb_io_file_truncate(struct gb_file *file, uint64_t bytes);
int gb_io_file_sync(struct gb_file *file);

/* Executes an operation with the blocking calls of its file's backend. Returns the result as in
 * struct gb_event. */
int32_t gb_io_execute(const struct gb_operation *operation);

/* Sets *deadline to `timeout_ms` from now on the monotonic clock. */
void gb_io_deadline(struct timespec *deadline, int timeout_ms);
int gb_io_file_lock(struct gb_file *file, bool shared);
int gb_io_file_advise_away(struct gb_file *file);
int64_t gb_io_file_read(struct gb_file *file, void *buffer, size_t len, uint64_t offset);
int64_t gb_io_file_write(struct gb_file *file, const void *buffer, size_t len, uint64_t offset);

int gb_io_file_rename(struct gb_io *io, const char *from, const char *to);
int gb_io_file_unlink(struct gb_io *io, const char *path);
int gb_io_file_make_dir(struct gb_io *io, const char *path);
int gb_io_file_list(struct gb_io *io, const char *dir, gb_list_fn visit, void *arg);
int gb_io_file_sync_dir(struct gb_io *io, const char *dir);

/* In io_map.c. */
int gb_io_file_map(struct gb_file *file, size_t len, const struct goblin_options *options,
                   struct gb_mapping *mapping);
void gb_io_file_unmap(struct gb_mapping *mapping);

/* In io_volume.c. */
enum gb_overwrite gb_io_file_overwrite(struct gb_file *file);
bool gb_io_file_lacks_space(struct gb_file *file, uint64_t bytes, bool exact);
void gb_io_file_trim_log(struct gb_file *file);
int gb_io_file_free_space(struct gb_io *io, const char *dir, uint64_t *bytes);
int gb_io_file_space_id(struct gb_io *io, const char *dir, uint64_t *id);
/* Turns off copy on write for an empty file on Btrfs. Does nothing to other files. */
void gb_io_volume_avoid_copies(int fd);

/* Initializers for the members of struct gb_io_ops that both backends share. */
#define GB_IO_FILE_OPS                                                                             \
    .file_open = gb_io_file_open, .file_close = gb_io_file_close, .file_size = gb_io_file_size,    \
    .file_fingerprint = gb_io_file_fingerprint, .file_alignment = gb_io_file_alignment,            \
    .file_allocate = gb_io_file_allocate, .file_truncate = gb_io_file_truncate,                    \
    .file_sync = gb_io_file_sync, .file_lock = gb_io_file_lock,                                    \
    .file_advise_away = gb_io_file_advise_away, .file_read = gb_io_file_read,                      \
    .file_write = gb_io_file_write, .rename = gb_io_file_rename, .unlink = gb_io_file_unlink,      \
    .make_dir = gb_io_file_make_dir, .list = gb_io_file_list, .sync_dir = gb_io_file_sync_dir,     \
    .free_space = gb_io_file_free_space, .space_id = gb_io_file_space_id,                          \
    .file_overwrite = gb_io_file_overwrite, .file_lacks_space = gb_io_file_lacks_space,            \
    .file_trim_log = gb_io_file_trim_log, .file_map = gb_io_file_map,                              \
    .file_unmap = gb_io_file_unmap

/* Creates a file in `dir` that has no name, or is unlinked before this returns. If `dir` is NULL,
 * creates the file in memory. The only flag that counts is GB_OPEN_DIRECT. Owns: the caller owns
 * *out until gb_io_file_close. */
int gb_io_file_open_temporary(struct gb_io *io, const char *dir, unsigned flags,
                              struct gb_file **out);

/* Returns the file's descriptor, which stays open until gb_io_file_release, or a negative errno. */
int gb_io_file_acquire(struct gb_file *file);
void gb_io_file_release(struct gb_file *file);

/* Returns whether direct I/O cannot start at `offset`, so that a short transfer that stopped there
 * cannot be continued. A read that stops at such an offset has reached the end of the file. */
bool gb_io_file_is_misaligned(const struct gb_file *file, uint64_t offset);

#endif
