/* Reads the kernel's settings for huge pages: see page_size.h. */
#include "base/page_size.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/low_fds.h"

#define SETTINGS      "/sys/kernel/mm/transparent_hugepage/"
#define SETTING_BYTES 64u

/* Leaves `text` empty if the file cannot be read. */
static void read_setting(const char *path, char text[SETTING_BYTES])
{
    int fd = gb_low_fds_open(path, O_RDONLY | O_CLOEXEC, 0);
    ssize_t len = fd >= 0 ? read(fd, text, SETTING_BYTES - 1) : 0;
    text[len > 0 ? len : 0] = '\0';
    if (fd >= 0) {
        (void)close(fd);
    }
}

size_t gb_huge_page_bytes(void)
{
    static atomic_size_t known; /* set once, so that a buffer is freed with the size it had */
    size_t bytes = atomic_load_explicit(&known, memory_order_relaxed);
    if (bytes != 0) {
        return bytes;
    }
    char text[SETTING_BYTES];
    read_setting(SETTINGS "hpage_pmd_size", text);
    size_t page = gb_page_bytes();
    size_t found = strtoul(text, NULL, 10);
    if (found < page || !gb_is_power_of_two(found)) {
        found = page / sizeof(uint64_t) * page; /* the range that one page table maps */
    }
    return atomic_compare_exchange_strong(&known, &bytes, found) ? found : bytes;
}

bool gb_huge_pages_are_enabled(void)
{
    char text[SETTING_BYTES];
    read_setting(SETTINGS "enabled", text);
    return text[0] != '\0' && strstr(text, "[never]") == NULL;
}
