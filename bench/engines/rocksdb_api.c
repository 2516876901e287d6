/* Loads RocksDB's C API at run time. */
#include "bench/engines/rocksdb_api.h"
#include "bench/util/dynlib.h"

#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define GB_X(result, name, ...) {"rocksdb_" #name, offsetof(struct gb_rocksdb_api, name)},
static const struct gb_dynlib_symbol object_symbols[] = {GB_ROCKSDB_COMMON(GB_X)
                                                             GB_ROCKSDB_OBJECTS(GB_X){NULL, 0}};
static const struct gb_dynlib_symbol kv_symbols[] = {GB_ROCKSDB_COMMON(GB_X)
                                                         GB_ROCKSDB_KV(GB_X){NULL, 0}};
#undef GB_X

int gb_rocksdb_api_open(struct gb_rocksdb_api *api, enum gb_rocksdb_use use, const char *path,
                        struct goblin_error *error)
{
    static const char *const files[] = {"librocksdb.so.7.8", "librocksdb.so", NULL};
    const struct gb_dynlib dynlib = {
        .name = "RocksDB",
        .package = "librocksdb-dev",
        .flag = "--rocksdb-lib",
        .min_version = use == GB_ROCKSDB_FOR_KV ? "version 6 or newer" : "7.8 or newer",
        .files = files,
        .symbols = use == GB_ROCKSDB_FOR_KV ? kv_symbols : object_symbols,
    };
    memset(api, 0, sizeof(*api));
    int rc = gb_dynlib_open(&dynlib, path, &api->library, api, error);
    if (rc == 0) {
        void *address = dlsym(api->library, "rocksdb_cache_create_hyper_clock");
        memcpy(&api->cache_create_hyper_clock, &address, sizeof(address));
        /* Detect a build with assertions: rocksdb::SyncPoint::GetInstance is compiled only without
         * NDEBUG. */
        api->has_assertions = dlsym(api->library, "_ZN7rocksdb9SyncPoint11GetInstanceEv") != NULL;
    }
    return rc;
}

void gb_rocksdb_api_close(struct gb_rocksdb_api *api)
{
    if (api->library) {
        dlclose(api->library);
        api->library = NULL;
    }
}

void gb_rocksdb_api_file(const struct gb_rocksdb_api *api, char *path, size_t path_len)
{
    Dl_info info;
    void *address = NULL;
    memcpy(&address, &api->open, sizeof(address));
    path[0] = '\0';
    if (address && dladdr(address, &info) && info.dli_fname) {
        char *resolved = realpath(info.dli_fname, NULL);
        snprintf(path, path_len, "%s", resolved ? resolved : info.dli_fname);
        free(resolved);
    }
}
