/*
 * Gives the simulated disk (simdisk.h), an in-memory file system with injected faults, its
 * equivalent of a shared mmap.
 *
 * A mapping is a separate buffer with a copy of the file's bytes. Writing to that buffer is not a
 * disk operation: it never fails, is not counted, and no crash falls between two such writes.
 * Before the file is used in another way, and before a crash, sim_maps_store_locked compares the
 * buffer with the file. The pages that differ become ordinary writes that are not yet synced.
 * sim_maps_load_locked copies in the other direction. Whatever a process writes to a mapping after
 * its simulated death is lost.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "engine/io/io_map.h"
#include "sim/disk/simdisk_internal.h"

struct sim_map {
    struct sim_map *next;
    struct gb_mapping *mapping;
};

static struct sim_inode *live_inode(const struct simdisk *disk, const struct sim_map *map)
{
    struct sim_file *file = sim_file_of(map->mapping->file);
    return sim_file_lives(disk, file) ? file->inode : NULL;
}

static void write_changed_pages(struct simdisk *disk, struct sim_inode *inode,
                                const struct gb_mapping *mapping)
{
    simdisk_discharge_locked(disk, inode);
    for (uint64_t at = 0; at < mapping->len; at += SIM_PAGE) {
        unsigned char page[SIM_PAGE];
        const uint64_t len = sim_inode_read(inode, page, gb_min(SIM_PAGE, mapping->len - at), at);
        if (memcmp(page, mapping->bytes + at, len) != 0) {
            sim_inode_write(inode, mapping->bytes + at, len, at, ++disk->sequence);
        }
    }
    simdisk_charge_locked(disk, inode);
}

void sim_maps_store_locked(struct simdisk *disk, const struct sim_inode *only)
{
    for (const struct sim_map *map = disk->maps; map != NULL; map = map->next) {
        struct sim_inode *inode = live_inode(disk, map);
        if (inode != NULL && (only == NULL || only == inode)) {
            write_changed_pages(disk, inode, map->mapping);
        }
    }
}

void sim_maps_load_locked(struct simdisk *disk, const struct sim_inode *inode)
{
    for (const struct sim_map *map = disk->maps; map != NULL; map = map->next) {
        if (live_inode(disk, map) == inode) {
            (void)sim_inode_read(inode, map->mapping->bytes, map->mapping->len, 0);
        }
    }
}

int sim_file_map(struct gb_file *file, size_t len, const struct goblin_options *options,
                 struct gb_mapping *mapping)
{
    (void)options;
    struct simdisk *disk = simdisk_of(file->io);
    int rc = -EOPNOTSUPP;
    pthread_mutex_lock(&disk->mutex);
    if (!disk->refuses_maps && sim_file_lives(disk, sim_file_of(file))) {
        struct sim_map *map = sim_alloc(sizeof(*map));
        *map = (struct sim_map){disk->maps, mapping};
        disk->maps = map;
        mapping->bytes = sim_alloc(len);
        mapping->len = len;
        sim_maps_load_locked(disk, sim_file_of(file)->inode);
        rc = 0;
    }
    pthread_mutex_unlock(&disk->mutex);
    return rc;
}

void sim_file_unmap(struct gb_mapping *mapping)
{
    struct simdisk *disk = simdisk_of(mapping->file->io);
    pthread_mutex_lock(&disk->mutex);
    sim_maps_store_locked(disk, sim_file_of(mapping->file)->inode);
    struct sim_map **at = &disk->maps;
    while (*at != NULL && (*at)->mapping != mapping) {
        at = &(*at)->next;
    }
    struct sim_map *map = *at;
    GB_ASSERT(map != NULL);
    *at = map->next;
    pthread_mutex_unlock(&disk->mutex);
    free(map);
    free(mapping->bytes);
    mapping->bytes = NULL;
}

void simdisk_set_mappable(struct gb_io *io, bool possible)
{
    struct simdisk *disk = simdisk_of(io);
    pthread_mutex_lock(&disk->mutex);
    disk->refuses_maps = !possible;
    pthread_mutex_unlock(&disk->mutex);
}
