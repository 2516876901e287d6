"""Tests a server whose store is on a file system without O_TMPFILE, the flag that creates a file
without a name.

fuse.sh mounts such a file system with FUSE, and points $TMPDIR at it, so `site`, a test's temporary
directory, is there. The server needs temporary files for its spool, in which long commands wait,
and the backup command needs them too. Here these files must be created with a name and then
removed. FUSE keeps a removed file under a hidden name for as long as it is open.

The tests check that these features work, that the spool returns its space, and that neither a kill
nor a crash of the host leaves a hidden file permanently.
"""
import os
import pathlib
import subprocess

from launch import until
from resp import expect, new_site

VALUE = b"x" * 400000


def test_the_file_system_has_no_unnamed_files(site):
    try:
        os.close(os.open(site.directory, os.O_TMPFILE | os.O_RDWR))
    except OSError:
        return
    raise AssertionError("O_TMPFILE works here")


def test_long_commands_use_the_spool(site):
    redis = site.start()
    expect(redis("SET", "a", VALUE), "OK")
    expect(redis("APPEND", "a", "y"), len(VALUE) + 1)
    expect(redis("RENAME", "a", "b"), "OK")
    expect(redis("MSET", "c", VALUE, "d", VALUE), "OK")
    expect([redis("MULTI"), redis("SET", "e", VALUE), redis("EXEC")], ["OK", "QUEUED", ["OK"]])
    expect(redis("MGET", "b", "c", "d", "e"), [VALUE + b"y", VALUE, VALUE, VALUE])


def test_the_spool_returns_its_space(site):
    redis = site.start()
    expect(redis("MSET", "c", VALUE, "d", VALUE), "OK")
    files = [fd for fd in pathlib.Path(f"/proc/{site.process.pid}/fd").iterdir() if "/store/." in os.readlink(fd)]
    assert files, "the spool has no file"
    until(lambda: sum(fd.stat().st_size for fd in files) == 0, "the spool to be empty")


def test_a_kill_leaves_no_temporary_file(site):
    expect(site.start()("MSET", "c", VALUE, "d", VALUE), "OK")
    site.process.end()
    until(lambda: not list(pathlib.Path(site.directory, "store").glob(".*")), "the hidden files to go")
    expect(site.start()("GET", "d"), VALUE)


def test_a_start_removes_what_a_crash_of_the_host_left(site):
    site.start()
    site.process.stop()
    left = pathlib.Path(site.directory, "store/.fuse_hidden0000000500000001")
    left.write_bytes(VALUE)
    site.start()
    assert not left.exists()


def test_a_backup_is_written_and_restored(site):
    expect(site.start()("SET", "a", VALUE), "OK")
    goblin, backup = os.environ["GOBLIN"], site.directory + "/backup"
    subprocess.run([goblin, "backup", "--server", site.process.addresses["http"], backup], check=True)
    subprocess.run([goblin, "restore", backup, site.directory + "/copy"], check=True)
    expect(subprocess.check_output([goblin, "get", site.directory + "/copy", "a"]), VALUE)


fixture = new_site
