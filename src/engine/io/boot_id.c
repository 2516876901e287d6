/* Reads the kernel's boot id. */
#include "engine/io/boot_id.h"

#include <fcntl.h>
#include <unistd.h>

#include "base/low_fds.h"

uint64_t gb_boot_id(void)
{
    int fd = gb_low_fds_open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC, 0);
    if (fd < 0) {
        return 0;
    }
    unsigned char text[36]; /* a UUID */
    ssize_t len = read(fd, text, sizeof(text));
    (void)close(fd);
    uint64_t id = 0;
    for (ssize_t i = 0; i < len; i++) {
        id = id * 31 + text[i];
    }
    return id;
}
