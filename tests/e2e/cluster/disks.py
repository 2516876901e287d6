"""Small file systems under nodes, which can be filled. Needs a mount namespace of its own."""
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
