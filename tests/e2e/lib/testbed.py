"""Gives an end-to-end test its paths, and lets it skip itself on a machine that lacks something.

The runner, run.py, passes the paths in environment variables: GOBLIN is the program under test,
BUILD its build directory, and WORK a scratch directory. The need_* functions skip unless a tool or
a resource is available. isolate() starts the test again in Linux namespaces of its own, for example
to give it a private network.

A skip ends the case that calls it, or the whole test file if it is called while the file is
imported.
"""
import importlib
import os
import pathlib
import resource
import shutil
import subprocess
import sys
import unittest

GOBLIN = os.environ["GOBLIN"]
BUILD = os.environ["GOBLIN_BUILD"]
SOURCE = pathlib.Path(__file__).resolve().parents[3]
# A directory for all cases of the file. run.py checks the files *.log in it, and then removes it.
WORK = os.environ["TEST_WORK"]
IS_ROOT = int(os.environ.get("TEST_OUTER_UID", os.geteuid())) == 0  # outside the namespaces of isolate


def skip(reason):
    raise unittest.SkipTest(reason)


def skip_part(reason):
    """Reports that a part of a case does not run. The case continues."""
    print("SKIPPED:", reason)


def succeeds(*command):
    return bool(shutil.which(command[0])) and subprocess.run(command, stdout=subprocess.DEVNULL).returncode == 0


def need_tools(*names):
    for name in names:
        if not shutil.which(name):
            skip(f"{name} is not installed")


def need_open_files(count):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    if hard < count:
        skip(f"the limit of {hard} open files is too low")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def need_grpc(*files):
    """Makes the Python modules of these files of src/rpc, so call it before they are imported."""
    try:
        for name in "grpc", "google.protobuf":
            importlib.import_module(name)
    except ImportError:
        skip("there is no python3-grpcio")
    subprocess.run(["protoc", f"-I{SOURCE}/src/rpc", f"--python_out={WORK}", *files], check=True)
    sys.path.append(WORK)


def isolate(options, *probe):
    """Starts the test again in new namespaces, so call it while the file is imported.

    `options` are those of unshare, as one word. A new network has loopback. Returns whether the test
    is inside, which it is not if the command `probe` fails there.
    """
    loopback = ["sh", "-c", 'ip link set lo up && exec "$@"', "sh"] * ("n" in options)
    unshare = ["unshare", options, *["--map-root-user"] * (not IS_ROOT), *loopback]
    if "TEST_OUTER_UID" in os.environ:
        return True
    if not succeeds(*unshare, *(probe or ["true"])):
        return False
    os.execvpe("unshare", [*unshare, *sys.orig_argv], {**os.environ, "TEST_OUTER_UID": str(os.geteuid())})


def isolate_mounts():
    """Like isolate, for a test that mounts tmpfs."""
    return isolate("-m", "mount", "-t", "tmpfs", "probe", WORK)
