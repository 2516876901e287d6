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
void gb_glitches_raise_limit(struct nghttp2_option *options)
{
    void (*set_limit)(struct nghttp2_option *, uint64_t, uint64_t) = NULL;
    void *symbol = dlsym(RTLD_DEFAULT, "nghttp2_option_set_glitch_rate_limit");
    if (symbol != NULL) {
        memcpy((void *)&set_limit, (const void *)&symbol, sizeof(set_limit));
        set_limit(options, GLITCHES_BURST, GLITCHES_PER_S);
    }
}
