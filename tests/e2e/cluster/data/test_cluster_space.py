"""Resizing without space, in a mount namespace of its own."""
import contextlib
import glob
import os
import signal
import subprocess

from nodes import Node, Program, expect, free_ports, settle
from testbed import GOBLIN, WORK, isolate_mounts, skip

if not isolate_mounts():
    skip('cannot mount in a namespace')

USAGE, FAULT, MIB = 2, 3, 1 << 20
program, disk = Program(GOBLIN), WORK + '/disk'
node = Node(program, 1, WORK + '/node').configure(free_ports())
RESIZE = 'cluster', 'resize', node.dir, '--size'


def files():
    paths = filter(os.path.isfile, glob.glob(f'{node.dir}/**', recursive=True))
    return {path: (os.stat(path).st_mtime_ns, os.stat(path).st_blocks) for path in paths}


def allocated_bytes():
    return sum(blocks for _, blocks in files().values()) * 512


@contextlib.contextmanager
def full_disk():
    with open(f'{disk}/filler', 'wb', buffering=0) as filler, contextlib.suppress(OSError):
        while True:
            filler.write(bytes(MIB))
    yield
    os.remove(f'{disk}/filler')


def check_value():
    node.start()
    expect(node.read_all(['key'])['key'][0], b'value')
    node.end(signal.SIGTERM)


def too_large_a_size_changes_nothing():
    before = files()
    program.refuses(USAGE, 'keeps its old size', *RESIZE, '2G')
    with full_disk():
        program.refuses(FAULT, 'keeps its old size', *RESIZE, '160M')
    expect(files(), before)


def the_same_size_needs_no_space():
    before = files()
    with full_disk():
        program.run(*RESIZE, '128M', '--memory', '64M')
        program.run(*RESIZE, '128M')
    expect(files(), before)


def going_back_allocates_the_released_space():
    with open(f'{node.dir}/size.resizing', 'w', encoding='ascii'):
        pass
    program.run(*RESIZE, '128M')
    assert allocated_bytes() > created_bytes - MIB


def an_unfinished_resize_goes_back_on_a_full_disk():
    program.run('resize', f'{node.dir}/data', '--size', '1G')
    with open(f'{node.dir}/size.resizing', 'w', encoding='ascii'):
        pass
    program.run(*RESIZE, '128M')
    assert allocated_bytes() > created_bytes - MIB
    with open(f'{node.dir}/size.resizing', 'w', encoding='ascii'):
        pass
    with full_disk():
        program.run(*RESIZE, '128M')
    check_value()


def released_space_that_was_taken_must_be_freed():
    program.run('resize', f'{node.dir}/data', '--size', '1G')
    for path in glob.glob(f'{node.dir}/*/*.seg'):
        subprocess.run(['cp', '--sparse=always', path, path + '.new'], check=True)
        os.rename(path + '.new', path)
    with open(f'{node.dir}/size.resizing', 'w', encoding='ascii'):
        pass
    with full_disk():
        program.refuses(FAULT, 'free the space', *RESIZE, '128M')
    program.run(*RESIZE, '128M')
    check_value()


def a_node_that_is_larger_than_its_disk_goes_back():
    """Release 0.3 accepted such a size, and the next start then filled the disk."""
    program.run('resize', f'{node.dir}/data', '--size', '336M')
    with open(f'{node.dir}/size', 'w', encoding='ascii') as file:
        file.write(f'{384 * MIB} {48 * MIB}\n{64 * MIB} 0\n')
    program.refuses(FAULT, 'No space left', 'serve', '--config', node.dir + '.ini')
    with full_disk():
        program.run(*RESIZE, '128M')
    check_value()


def a_resize_takes_its_space_at_once():
    program.run(*RESIZE, '160M')
    assert allocated_bytes() > created_bytes + 16 * MIB
    check_value()


def test_resizing_without_space():
    global created_bytes
    os.mkdir(disk)
    subprocess.run(['mount', '-t', 'tmpfs', '-o', 'size=200M', 'small', disk], check=True)
    os.mkdir(f'{disk}/node')
    os.symlink(f'{disk}/node', node.dir)
    node.init(f'--member=1={node.at("peer-listen")}', '--size', '128M', '--memory', '64M')
    node.start()
    settle([node]).put('key', b'value')
    node.end(signal.SIGTERM)
    created_bytes = allocated_bytes()
    too_large_a_size_changes_nothing()
    the_same_size_needs_no_space()
    going_back_allocates_the_released_space()
    an_unfinished_resize_goes_back_on_a_full_disk()
    released_space_that_was_taken_must_be_freed()
    a_node_that_is_larger_than_its_disk_goes_back()
    a_resize_takes_its_space_at_once()
