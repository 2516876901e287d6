/* Maps files into memory, and provides the optional SIGBUS handler for those mappings. */
#include "engine/io/io_map.h"

#include <errno.h>
#include <signal.h>
#include <sys/mman.h>

#include "engine/io/io_file.h"
#include "engine/io/map_hazards.h"

#define GUARDED_MAX 64u
#define KEPT_BYTES  4096u

/* The mappings that the handler protects; NULL is a free entry. */
static struct gb_mapping *_Atomic guarded[GUARDED_MAX];
/* The SIGBUS action that the handler replaced. */
static struct sigaction previous_action;
static bool installed;

/* If `address` is inside the mapping, marks the mapping as failed and replaces it with anonymous
 * memory, so that the interrupted write succeeds when it is retried. Returns whether it did. */
static bool replace_if_inside(struct gb_mapping *mapping, const void *address)
{
    if (mapping == NULL || (uintptr_t)address - (uintptr_t)mapping->bytes >= mapping->len) {
        return false;
    }
    atomic_store(&mapping->failed, true);
    return mmap(mapping->bytes, mapping->len, PROT_READ | PROT_WRITE,
                MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0) != MAP_FAILED;
}

/* Handles a SIGBUS in a guarded mapping, and passes any other to the previous action. A positive
 * si_code means that the kernel raised the signal, so si_addr is valid. */
static void on_sigbus(int number, siginfo_t *info, void *context)
{
    for (unsigned i = 0; info->si_code > 0 && i < GUARDED_MAX; i++) {
        if (replace_if_inside(atomic_load(&guarded[i]), info->si_addr)) {
            return;
        }
    }
    if ((previous_action.sa_flags & SA_SIGINFO) != 0) {
        previous_action.sa_sigaction(number, info, context);
    } else if (previous_action.sa_handler != SIG_DFL && previous_action.sa_handler != SIG_IGN) {
        previous_action.sa_handler(number);
    } else {
        (void)sigaction(SIGBUS, &previous_action, NULL);
        (void)raise(SIGBUS);
    }
}

static void install_handler(void)
{
    const struct sigaction action = {.sa_sigaction = on_sigbus,
                                     .sa_flags = SA_SIGINFO | SA_ONSTACK};
    installed = sigaction(SIGBUS, &action, &previous_action) == 0;
}

/* Registers the mapping with the handler, which is installed on first use. Returns false if the
 * installation failed or the table is full. */
static bool guard_mapping(struct gb_mapping *mapping)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    (void)pthread_once(&once, install_handler);
    for (unsigned i = 0; installed && i < GUARDED_MAX; i++) {
        struct gb_mapping *none = NULL;
        if (atomic_compare_exchange_strong(&guarded[i], &none, mapping)) {
            return true;
        }
    }
    return false;
}

static int write_zeros(struct gb_file *file, uint64_t from, uint64_t len)
{
    static const unsigned char zeros[16 * KEPT_BYTES];
    for (uint64_t at = from; at < len; at += sizeof(zeros)) {
        int64_t n = file->io->ops->file_write(
            file, zeros, len - at < sizeof(zeros) ? len - at : sizeof(zeros), at);
        if (n < 0) {
            return (int)n;
        }
    }
    return 0;
}

int gb_io_map_prepare(struct gb_file *file, uint64_t len)
{
    const struct gb_io_ops *ops = file->io->ops;
    uint64_t size = 0;
    int rc = ops->file_size(file, &size);
    if (rc == 0 && size != len) {
        uint64_t kept = size < KEPT_BYTES ? size : KEPT_BYTES;
        rc = ops->file_truncate(file, kept);
        if (rc >= 0) {
            rc = write_zeros(file, kept, len);
        }
        if (rc >= 0) {
            rc = ops->file_sync(file);
        }
    }
    rc = rc < 0 ? rc : ops->file_allocate(file, len); /* a sparse copy has holes */
    return rc < 0 ? rc : 0;
}

int gb_io_file_map(struct gb_file *file, size_t len, const struct goblin_options *options,
                   struct gb_mapping *mapping)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return fd;
    }
    /* A program that defers its writes to these files does so to keep its other threads running. */
    if (options->defer_listing && gb_map_hazards_may_stop_threads(fd)) {
        gb_io_file_release(file);
        return -EOPNOTSUPP;
    }
    void *bytes = mmap(NULL, len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    int rc = bytes == MAP_FAILED ? -errno : 0;
    bool safe = rc == 0 && mlock(bytes, len) == 0 && !gb_map_hazards_may_raise_sigbus(fd);
    gb_io_file_release(file);
    if (rc < 0) {
        return rc;
    }
    mapping->bytes = bytes;
    mapping->len = len;
    if ((options->catch_sigbus && guard_mapping(mapping)) || safe) {
        return 0;
    }
    gb_io_file_unmap(mapping);
    return -EOPNOTSUPP;
}

void gb_io_file_unmap(struct gb_mapping *mapping)
{
    for (unsigned i = 0; i < GUARDED_MAX; i++) {
        struct gb_mapping *expected = mapping;
        (void)atomic_compare_exchange_strong(&guarded[i], &expected, NULL);
    }
    (void)munmap(mapping->bytes, mapping->len);
    mapping->bytes = NULL;
}

int gb_io_map(struct gb_file *file, size_t len, const struct goblin_options *options,
              struct gb_mapping *mapping)
{
    mapping->file = file;
    return file->io->ops->file_map(file, len, options, mapping);
}

void gb_io_unmap(struct gb_mapping *mapping)
{
    if (mapping->bytes != NULL) {
        mapping->file->io->ops->file_unmap(mapping);
    }
}
