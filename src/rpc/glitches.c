/* nghttp2's limit on glitches: see glitches.h. */
#include "rpc/glitches.h"

#include <dlfcn.h>
#include <stdint.h>
#include <string.h>

/* These allow five frames for each stream cancellation that the server permits. */
#define GLITCHES_BURST 1000000u
#define GLITCHES_PER_S 500000u

/* The setter is looked up at run time, because the loaded library may be newer than the headers
 * used for the build. */
static void set_if_present(const char *setter, struct nghttp2_option *options, uint64_t burst,
                           uint64_t per_s)
{
    void (*set_limit)(struct nghttp2_option *, uint64_t, uint64_t) = NULL;
    void *symbol = dlsym(RTLD_DEFAULT, setter);
    if (symbol != NULL) {
        memcpy((void *)&set_limit, (const void *)&symbol, sizeof(set_limit));
        set_limit(options, burst, per_s);
    }
}

void gb_glitches_raise_limit(struct nghttp2_option *options)
{
    set_if_present("nghttp2_option_set_glitch_rate_limit", options, GLITCHES_BURST, GLITCHES_PER_S);
}

void gb_glitches_limit_resets(struct nghttp2_option *options, uint64_t burst, uint64_t per_s)
{
    set_if_present("nghttp2_option_set_stream_reset_rate_limit", options, burst, per_s);
}
