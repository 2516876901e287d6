/* Registers a word of a file as a robust futex: see death_mark.h. */
#include "engine/io/death_mark.h"

#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "engine/io/io_file.h"

static bool register_word(struct gb_death_mark *mark, uintptr_t word)
{
    /* The list is circular, and the kernel finds an entry's word at a fixed distance from it. */
    mark->entry.next = &mark->list.list;
    mark->list = (struct robust_list_head){.list.next = &mark->entry,
                                           .futex_offset = (long)(word - (uintptr_t)&mark->entry)};
    size_t len = 0;
    return syscall(SYS_get_robust_list, 0, &mark->replaced_list, &len) == 0 &&
           syscall(SYS_set_robust_list, &mark->list, sizeof(mark->list)) == 0;
}

void gb_death_mark_arm(struct gb_death_mark *mark, struct gb_file *file, uint64_t offset)
{
    *mark = (struct gb_death_mark){.len = offset + sizeof(uint32_t)};
    const int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return;
    }
    void *mapping = mmap(NULL, mark->len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    gb_io_file_release(file);
    if (mapping == MAP_FAILED) {
        return;
    }
    if (register_word(mark, (uintptr_t)mapping + offset)) {
        mark->mapping = mapping;
    } else {
        (void)munmap(mapping, mark->len);
    }
}

void gb_death_mark_disarm(struct gb_death_mark *mark)
{
    if (mark->mapping != NULL) {
        (void)syscall(SYS_set_robust_list, mark->replaced_list, sizeof(mark->list));
        (void)munmap(mark->mapping, mark->len);
        mark->mapping = NULL;
    }
}
