/* A library to preload that holds an event loop up while it ends a transfer. */
#include <dlfcn.h>
#include <unistd.h>

#define DELAY_US 200000

__attribute__((visibility("default"))) int curl_multi_remove_handle(void *multi, void *easy);

int curl_multi_remove_handle(void *multi, void *easy)
{
    int (*next)(void *, void *) = NULL;
    *(void **)&next = dlsym(RTLD_NEXT, "curl_multi_remove_handle");
    (void)usleep(DELAY_US);
    return next(multi, easy);
}
