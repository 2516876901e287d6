/* Reads plain and compressed input files. See source.h. */
#include "bench/workload/source.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/process.h"
#include "bench/workload/corpus_build.h"

static const struct {
    const char *ending;
    const char *tool;
} decompressors[] = {
    {".zst", "zstd"}, {".gz", "gzip"}, {".xz", "xz"}, {".lz4", "lz4"}, {".bz2", "bzip2"},
};

/* Returns the decompressor for the path's extension, or NULL for a plain file. */
static const char *find_decompressor(const char *path)
{
    size_t len = strlen(path);
    for (size_t i = 0; i < GB_ARRAY_LEN(decompressors); i++) {
        size_t ending = strlen(decompressors[i].ending);
        if (len > ending && strcmp(path + len - ending, decompressors[i].ending) == 0) {
            return decompressors[i].tool;
        }
    }
    return NULL;
}

/* Starts `tool -dc` with `input` as its standard input. Sets *out_fd to a pipe from its output. */
static int start_tool(const char *tool, int input, pid_t *pid, int *out_fd)
{
    int pipe_fds[2];
    if (pipe2(pipe_fds, O_CLOEXEC) != 0) {
        return -errno;
    }
    char *const arguments[] = {(char *)tool, (char *)"-dc", NULL};
    int result = gb_process_start(
        &(struct gb_process){.arguments = arguments, .in = input, .out = pipe_fds[1]}, pid);
    (void)close(pipe_fds[1]);
    if (result < 0) {
        (void)close(pipe_fds[0]);
        return result;
    }
    *out_fd = pipe_fds[0];
    return 0;
}

/* Waits for the decompressor, if there is one, and returns false if it failed. The caller has
 * already closed the pipe from it. */
static bool wait_for_tool(struct gb_workload_source *source)
{
    pid_t pid = source->tool_pid;
    source->tool_pid = 0;
    return pid == 0 || gb_process_wait(pid) == 0;
}

int gb_source_open(struct gb_workload_source *source, const char *path, struct goblin_error *error)
{
    *source = (struct gb_workload_source){.tool_name = find_decompressor(path)};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        int err = errno;
        return gb_explain_fail(error, -err, "%s: %s", path, strerror(err));
    }
    if (source->tool_name != NULL) {
        int output_fd = -1;
        int result = start_tool(source->tool_name, fd, &source->tool_pid, &output_fd);
        (void)close(fd);
        if (result < 0) {
            return gb_explain_fail(error, result, "%s: cannot run %s: %s", path, source->tool_name,
                                   strerror(-result));
        }
        fd = output_fd;
    }
    source->file = fdopen(fd, "r");
    if (source->file == NULL) {
        int err = errno;
        (void)close(fd);
        (void)wait_for_tool(source);
        return gb_explain_fail(error, -err, "%s: %s", path, strerror(err));
    }
    (void)setvbuf(source->file, NULL, _IOFBF, 1 << 18);
    return 0;
}

int gb_source_close(struct gb_workload_source *source, const char *path, int is_at_end,
                    struct goblin_error *error)
{
    (void)fclose(source->file);
    source->file = NULL;
    bool succeeded = wait_for_tool(source);
    if (is_at_end && !succeeded) {
        return gb_explain_fail(error, -EIO, "%s: %s could not unpack it", path, source->tool_name);
    }
    return 0;
}
