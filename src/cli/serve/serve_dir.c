/*
 * Chooses and creates the default directory of a server's store, and computes its default size. See
 * serve_dir.h.
 */
#include "cli/serve/serve_dir.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"

#define DEFAULT_SIZE_MAX (8 * GB_GIB)
#define DEFAULT_SIZE_MIN (64 * GB_MIB)
#define SYSTEM_DIR       "/var/cache/goblin"

/* The service's user has no home, and lacks systemd's variables when it checks a configuration. */
static bool is_service_user(const char *home)
{
    struct stat status;
    return (home == NULL || access(home, F_OK) != 0) && stat(SYSTEM_DIR, &status) == 0 &&
           status.st_uid == geteuid();
}

int gb_serve_dir_choose(char out[PATH_MAX], struct goblin_error *error)
{
    const char *service_dirs = getenv("CACHE_DIRECTORY"); /* systemd's list; the first is used */
    const char *cache = getenv("XDG_CACHE_HOME");
    const char *home = getenv("HOME");
    int n = 0;
    if (service_dirs != NULL && service_dirs[0] == '/') {
        n = snprintf(out, PATH_MAX, "%.*s", (int)strcspn(service_dirs, ":"), service_dirs);
    } else if (geteuid() == 0 || (cache == NULL && is_service_user(home))) {
        n = snprintf(out, PATH_MAX, SYSTEM_DIR);
    } else if (cache != NULL && cache[0] == '/') {
        n = snprintf(out, PATH_MAX, "%s/goblin", cache);
    } else if (home != NULL && home[0] == '/') {
        n = snprintf(out, PATH_MAX, "%s/.cache/goblin", home);
    } else {
        return gb_explain_option(error, "HOME is not set: choose a directory with --store DIR");
    }
    if (n < (int)PATH_MAX) {
        return GOBLIN_OK;
    }
    return gb_explain_option(error, "HOME is too long: choose a directory with --store DIR");
}

int gb_serve_dir_create(const char *dir, struct goblin_error *error)
{
    char path[PATH_MAX];
    for (size_t len = 0; dir[len] != '\0';) {
        len += 1 + strcspn(dir + len + 1, "/");
        (void)snprintf(path, sizeof(path), "%.*s", (int)len, dir);
        if (access(path, F_OK) != 0 && mkdir(path, 0700) != 0 && errno != EEXIST) {
            return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
        }
    }
    return GOBLIN_OK;
}

uint64_t gb_serve_dir_default_size(const char *dir)
{
    struct statvfs fs;
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s", dir);
    /* The directory may not exist yet, so use its nearest ancestor that does. */
    while (statvfs(path, &fs) != 0) {
        char *slash = strrchr(path, '/');
        if (strcmp(path, ".") == 0 || strcmp(path, "/") == 0) {
            return DEFAULT_SIZE_MIN;
        }
        if (slash == NULL) {
            (void)snprintf(path, sizeof(path), ".");
        } else {
            /* Remove the last component, but keep the slash of the root directory. */
            slash[slash == path] = '\0';
        }
    }
    uint64_t quarter = (uint64_t)fs.f_bavail * fs.f_frsize / 4;
    return gb_max(DEFAULT_SIZE_MIN, gb_min(DEFAULT_SIZE_MAX, gb_align_down(quarter, GB_MIB)));
}
