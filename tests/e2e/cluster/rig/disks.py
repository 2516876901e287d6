"""The disks of nodes: damage, and small file systems, which need a mount namespace of their own."""
import errno
import os
import subprocess


def mount(node, size):
    os.mkdir(node.dir)
    subprocess.run(['mount', '-t', 'tmpfs', '-o', f'size={size},mode=700', 'node', node.dir],
                   check=True)


def fill(node):
    """Takes all the space that is free now."""
    with open(f'{node.dir}/filler', 'ab', buffering=0) as filler:
        try:
            while True:
                filler.write(bytes(1 << 20))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def empty(node):
    os.remove(f'{node.dir}/filler')


def flip_a_bit(paths, pattern):
    for path in filter(os.path.isfile, paths):
        with open(path, 'r+b') as file:
            at = file.read().find(pattern)
            if at >= 0:
                file.seek(at)
                file.write(bytes([pattern[0] ^ 1]))
                return
    raise AssertionError('the value is in no file')
