/* Allocates buffers for device I/O (see iomem.h). */
#include "engine/io/iomem.h"

#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/mapping.h"
#include "base/page_size.h"
#include "engine/format/format.h"
#include "engine/util/memory_shares.h"

size_t gb_iomem_size(size_t bytes, uint64_t budget)
{
    size_t page = gb_buffer_page_bytes();
    size_t rounded = gb_align_up(bytes, page);
    bool use_huge =
        bytes > page / 2 && rounded - bytes <= gb_memory_share(GB_MEMORY_HUGE_WASTE, budget);
    return use_huge ? rounded : gb_whole_pages(bytes);
}

void *gb_iomem_map(size_t size)
{
    size_t huge = gb_huge_page_bytes();
    void *memory = gb_mapping_create(size, size >= huge ? huge : 0, PROT_READ | PROT_WRITE, 0);
    if (memory != NULL && size >= huge) {
        gb_mapping_allow_huge(memory, size, true);
    }
    return memory;
}

void gb_iomem_unmap(void *memory, size_t size)
{
    if (memory != NULL) {
        gb_mapping_destroy(memory, size);
    }
}

struct gb_iomem_buffer gb_iomem_alloc(size_t bytes)
{
    unsigned char *allocation = malloc(bytes + GB_BLOCK);
    size_t skew = -(uintptr_t)allocation % GB_BLOCK;
    return (struct gb_iomem_buffer){allocation, allocation != NULL ? allocation + skew : NULL};
}
