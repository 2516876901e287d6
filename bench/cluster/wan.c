/* Creates the network namespaces and TUN devices of the simulated network; see wan.h. */
#include "bench/cluster/wan.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/explain.h"

#define DEVICE "wan0"

const char *gb_wan_host(char text[GB_WAN_HOST_TEXT], unsigned endpoint)
{
    const struct in_addr address = {htonl(GB_WAN_NETWORK + endpoint + 1)};
    return inet_ntop(AF_INET, &address, text, GB_WAN_HOST_TEXT);
}

static bool write_text(const char *path, const char *text)
{
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    bool written = fd >= 0 && write(fd, text, strlen(text)) > 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return written;
}

/* Enters a new user namespace in which the current user and group are mapped to root. */
static bool enter_user_namespace(void)
{
    char users[32];
    char groups[32];
    (void)snprintf(users, sizeof(users), "0 %u 1", geteuid());
    (void)snprintf(groups, sizeof(groups), "0 %u 1", getegid());
    return unshare(CLONE_NEWUSER) == 0 && write_text("/proc/self/setgroups", "deny") &&
           write_text("/proc/self/uid_map", users) && write_text("/proc/self/gid_map", groups);
}

static bool set_address(int control, unsigned long command, uint32_t address)
{
    struct ifreq request = {.ifr_name = DEVICE};
    const struct sockaddr_in in = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(address)};
    memcpy(&request.ifr_addr, &in, sizeof(in));
    return ioctl(control, command, &request) == 0;
}

/* Creates the TUN interface for the descriptor `device` in the current namespace, sets its address
 * and MTU, and brings it and loopback up. Returns false, with errno set, on failure. */
static bool configure_device(int device, unsigned endpoint)
{
    struct ifreq create = {.ifr_name = DEVICE, .ifr_flags = IFF_TUN | IFF_NO_PI};
    int control = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool done =
        control >= 0 && ioctl(device, TUNSETIFF, &create) == 0 &&
        set_address(control, SIOCSIFADDR, GB_WAN_NETWORK + endpoint + 1) &&
        set_address(control, SIOCSIFNETMASK, 0xffffff00u) &&
        ioctl(control, SIOCSIFMTU, &(struct ifreq){.ifr_name = DEVICE, .ifr_mtu = GB_WAN_MTU}) ==
            0 &&
        ioctl(control, SIOCSIFFLAGS, &(struct ifreq){.ifr_name = DEVICE, .ifr_flags = IFF_UP}) ==
            0 &&
        ioctl(control, SIOCSIFFLAGS, &(struct ifreq){.ifr_name = "lo", .ifr_flags = IFF_UP}) == 0;
    int saved_errno = errno;
    if (control >= 0) {
        /* A longer queue drops fewer packets while the router waits for a core. Setting it needs
         * real root privileges, so a failure is ignored. */
        (void)ioctl(control, SIOCSIFTXQLEN, &(struct ifreq){.ifr_name = DEVICE, .ifr_qlen = 10000});
        (void)close(control);
    }
    errno = saved_errno;
    return done;
}

/* Creates the endpoint's namespace and TUN device, and leaves the calling thread in that namespace.
 * Returns NULL, or the name of the resource that could not be created, with errno set. */
static const char *add_endpoint(struct gb_wan *wan, unsigned endpoint)
{
    if (unshare(CLONE_NEWNET) < 0) {
        return "a network namespace";
    }
    wan->namespaces[endpoint] = open("/proc/thread-self/ns/net", O_RDONLY | O_CLOEXEC);
    if (wan->namespaces[endpoint] < 0) {
        return "a network namespace";
    }
    wan->devices[endpoint] = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    return wan->devices[endpoint] >= 0 && configure_device(wan->devices[endpoint], endpoint)
               ? NULL
               : "a TUN device";
}

int gb_wan_open(struct gb_wan *wan, unsigned nodes, double round_trip_ms,
                struct goblin_error *error)
{
    *wan = (struct gb_wan){.endpoints = nodes + 1, .delay_ns = (int64_t)(round_trip_ms * 1e6 / 2)};
    for (unsigned i = 0; i < wan->endpoints; i++) {
        wan->namespaces[i] = wan->devices[i] = -1;
    }
    const char *failed = geteuid() == 0 || enter_user_namespace() ? NULL : "a user namespace";
    /* Count down, so that this thread ends up in the namespace of the client, endpoint 0. */
    for (unsigned i = wan->endpoints; failed == NULL && i > 0; i--) {
        failed = add_endpoint(wan, i - 1);
    }
    int rc = failed != NULL ? errno : pthread_create(&wan->router, NULL, gb_wan_route, wan);
    wan->routing = failed == NULL && rc == 0;
    if (!wan->routing) {
        gb_wan_close(wan);
        return gb_explain_fail(
            error, -EPERM,
            "cannot create %s: %s; this needs root, or user namespaces and access to /dev/net/tun",
            failed != NULL ? failed : "the router", strerror(rc));
    }
    return 0;
}

void gb_wan_close(struct gb_wan *wan)
{
    if (wan->routing) {
        atomic_store_explicit(&wan->stopping, true, memory_order_relaxed);
        (void)pthread_join(wan->router, NULL);
    }
    for (unsigned i = 0; i < wan->endpoints; i++) {
        if (wan->devices[i] >= 0) {
            (void)close(wan->devices[i]);
        }
        if (wan->namespaces[i] >= 0) {
            (void)close(wan->namespaces[i]);
        }
    }
}

double gb_wan_cpu_s(const struct gb_wan *wan)
{
    clockid_t clock = 0;
    struct timespec used = {};
    if (pthread_getcpuclockid(wan->router, &clock) == 0) {
        (void)clock_gettime(clock, &used);
    }
    return (double)used.tv_sec + (double)used.tv_nsec / 1e9;
}
