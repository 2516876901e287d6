/* Several operations at once: each is told its own result, with a queue and without. */
#include "engine/io/io_many.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "sim/disk/simdisk.h"

enum { COUNT = 5, BYTES = 4096, BAD = 3 };

static _Alignas(4096) unsigned char wrote[COUNT][BYTES];
static _Alignas(4096) unsigned char bytes[BYTES];

static struct gb_file *open_file(struct gb_io *io)
{
    struct gb_file *file = NULL;
    assert_int_equal(io->ops->file_open(io, "/file", GB_OPEN_CREATE, &file), 0);
    assert_true(io->ops->file_allocate(file, (uint64_t)COUNT * BYTES) >= 0);
    return file;
}

static void fill(struct gb_operation *operations, struct gb_file *file)
{
    for (unsigned i = 0; i < COUNT; i++) {
        memset(wrote[i], (int)i + 1, BYTES);
        operations[i] = (struct gb_operation){
            .op = GB_OP_WRITE,
            .file = file,
            .buffer = wrote[i],
            .len = BYTES,
            .offset = (uint64_t)i * BYTES,
        };
    }
}

/* The simulated disk fails one write; all others are there. */
static void operations__are_told_their_own_results(void **state)
{
    (void)state;
    struct gb_io *io = simdisk_create(1);
    struct gb_file *file = open_file(io);
    struct gb_operation operations[COUNT];
    struct gb_queue *queue = NULL;
    int results[COUNT] = {0};
    fill(operations, file);
    simdisk_fail_nth(io, SIMDISK_WRITE, BAD);
    assert_int_equal(io->ops->queue_create(io, GB_IO_MANY_MAX, &queue), 0);
    gb_io_many(&queue, operations, COUNT, results);
    assert_non_null(queue);
    unsigned failed = 0;
    for (unsigned i = 0; i < COUNT; i++) {
        failed += results[i] == -EIO;
        if (results[i] == 0) {
            assert_int_equal(io->ops->file_read(file, bytes, BYTES, (uint64_t)i * BYTES), BYTES);
            assert_memory_equal(bytes, wrote[i], BYTES);
        }
    }
    assert_int_equal(failed, 1);
    /* What has a fault is left out the next time, and keeps it. */
    gb_io_many(&queue, operations, COUNT, results);
    for (unsigned i = 0; i < COUNT; i++) {
        failed -= results[i] == -EIO;
    }
    assert_int_equal(failed, 0);
    gb_io_many_end(&queue);
    assert_null(queue);
    gb_io_many_end(&queue); /* for the second time it is nothing */
    io->ops->file_close(file);
    io->ops->destroy(io);
}

static void operations__follow_each_other_where_there_is_no_queue(void **state)
{
    (void)state;
    struct gb_io *io = simdisk_create(1);
    struct gb_file *file = open_file(io);
    struct gb_operation operations[COUNT];
    struct gb_queue *queue = NULL;
    int results[COUNT] = {0};
    fill(operations, file);
    simdisk_fail_nth(io, SIMDISK_WRITE, BAD);
    gb_io_many(&queue, operations, COUNT, results);
    assert_null(queue);
    for (unsigned i = 0; i < COUNT; i++) {
        assert_int_equal(results[i], i + 1 == BAD ? -EIO : 0);
    }
    io->ops->file_close(file);
    io->ops->destroy(io);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(operations__are_told_their_own_results),
        cmocka_unit_test(operations__follow_each_other_where_there_is_no_queue),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
