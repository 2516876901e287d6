"""Commands after mishaps."""
import os
import shutil
import signal
import subprocess
from pathlib import Path

from testbed import GOBLIN, IS_ROOT, WORK, isolate_mounts, need_grpc, skip_part

MAY_MOUNT = isolate_mounts()
os.environ['GRPC_ENABLE_FORK_SUPPORT'] = '0'  # the children only exec
need_grpc('goblin_kv.proto')

import grpc

import disks
import goblin_kv_pb2 as kv
from nodes import PATIENCE_S, Node, Program, expect, free_ports, settle, until

USAGE, FAULT = 2, 3
SIZES = ('--size', '128M', '--memory', '64M')
OWNER = (4242, 4343)
program, work = Program(GOBLIN), WORK
ports = free_ports()


def new_node(name, number=1):
    return Node(program, number, f'{work}/{name}').configure(ports, 'grpc', memory='64M')


def member(node):
    return f'{node.id}={node.at("peer-listen")},{node.at("grpc")}'


def init_words(node, *more):
    return ('cluster', 'init', node.dir, '--id', node.id, '--member', member(node), *SIZES, *more)


def restore_words(backup, node):
    return ('cluster', 'restore', backup, node.dir, member(node), *SIZES)


def check_words(node, *more):
    return ('serve', '--config', node.dir + '.ini', '--check-config', *more)


def serves(node):
    node.start()
    node.put('key', b'')
    node.end(signal.SIGTERM)
    shutil.rmtree(node.dir, ignore_errors=True)


def fill_quota(node):
    """With values, and then with the stored answers of deletes."""
    size, count = 1 << 20, 0
    while size > 0:
        status = node.request('PUT', f'/k{count}', bytes(size))[0]
        assert status in (201, 204, 503, 507), status
        count += status < 300
        size //= 16 if status == 507 else 1
    with grpc.insecure_channel(node.at('grpc'), [('grpc.enable_http_proxy', 0)]) as channel:
        delete = channel.unary_unary('/goblin.proto.KVStore/Delete',
                                     kv.Delete.Request.SerializeToString)
        for slot in range(20):
            delete(kv.Delete.Request(entry={'key': b'absent'}), timeout=PATIENCE_S, metadata=[
                ('goblin-client-id', 'test'), ('goblin-slot', str(slot)), ('goblin-serial', '1')])


def full_backup_is_restored():
    node, backup = new_node('full'), f'{work}/backup'
    program.run(*init_words(node))
    node.start()
    settle([node])
    fill_quota(node)
    keys = node.status()['keys']
    done = program.served('cluster', 'backup', backup, '--server', node.at('http'))
    assert done.returncode == 0, done
    node.end(signal.SIGTERM)
    shutil.rmtree(node.dir)
    program.run(*restore_words(backup, node))
    node.start()
    settle([node])
    expect(node.status()['keys'], keys)
    node.end(signal.SIGTERM)
    return node, backup


def incomplete_data_is_refused(node):
    """The restored node has all its keys below its floor. It gains a voter, and loses it again."""
    other = new_node('other', 2)
    node.start()
    cluster = settle([node]).status()['cluster']
    program.run('cluster', 'init', other.dir, '--id', 2, '--join', cluster, *SIZES)
    other.start()
    program.insist('cluster', 'add', member(other), '--server', node.at('http'))
    assert 'The loss of any voter stops' in program.run('cluster', 'status', '--server', node.at('http'))
    program.insist('cluster', 'promote', 2, '--server', node.at('http'))
    settle([node, other])
    for each in (other, node):
        each.end(signal.SIGTERM)
    shutil.rmtree(node.dir + '/data')
    for each, word in ((other, 'complete'), (node, 'incomplete')):
        each.start()
        status = until('the status', each.status)
        expect(status['complete'], word == 'complete')
        line = f'data: {word}, last_term {status["last_term"]}, last_index {status["last_index"]}\n'
        assert line in program.run('cluster', 'status', '--server', each.at('http'))
        each.end(signal.SIGTERM)
    program.run('cluster', 'recover', other.dir, member(other), '--yes')
    words = ('cluster', 'recover', node.dir, member(node), '--yes')
    for _ in range(2):
        program.refuses(FAULT, 'incomplete: it has 0 of ', *words)
    program.refuses(0, 'incomplete: it has 0 of ', *words, '--force')
    serves(node)
    shutil.rmtree(other.dir)


def interrupt(node, words, number):
    """Signals the command once it has begun its data store. False: it was too quick."""
    with subprocess.Popen([program.path, *map(str, words)], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None and not os.path.exists(node.dir + '/data/00000000.seg'):
            pass
        process.send_signal(number)
    if os.path.exists(node.dir + '/size'):
        shutil.rmtree(node.dir)
        return False
    expect(process.returncode, -number)
    return True


def kills_leave_nothing_in_the_way(backup):
    node = new_node('killed')
    for words in (init_words(node), restore_words(backup, node)):
        until('an interruption', lambda: interrupt(node, words, signal.SIGTERM))
        assert not os.path.exists(node.dir)
        until('a kill', lambda: interrupt(node, words, signal.SIGKILL))
        program.refuses(FAULT, 'holds no node', *check_words(node))
        foreign = Path(node.dir, 'data', 'notes')
        foreign.write_text('mine', encoding='ascii')
        program.refuses(FAULT, 'cannot be removed', *words)
        foreign.unlink()
        program.run(*words)
        program.refuses(FAULT, 'holds a node already', *words)
        os.rename(node.dir + '/size', node.dir + '.size')
        program.refuses(FAULT, 'holds a node already', *words)
        os.rename(node.dir + '.size', node.dir + '/size')
        program.run(*check_words(node))
        shutil.rmtree(node.dir)
    os.makedirs(node.dir + '/data')
    program.refuses(FAULT, 'other data', *init_words(node))
    expect(os.listdir(node.dir), ['data'])


def failures_give_the_space_back(backup):
    """100 MiB hold the data store, but not the journal beside it."""
    for size in ('40m', '100m'):
        node = new_node('small-' + size)
        disks.mount(node, size)
        Path(node.dir, 'notes').write_text('mine', encoding='ascii')
        for words in (init_words(node), restore_words(backup, node)):
            program.refuses(FAULT, 'space', *words)
            expect(os.listdir(node.dir), ['notes'])
    subprocess.run(['mount', '-o', 'remount,size=140m', node.dir], check=True)
    program.run(*init_words(node))
    serves(node)


def root_gives_away(backup):
    def owners():
        paths = [Path(node.dir), *Path(node.dir).rglob('*')]
        return {(path.stat().st_uid, path.stat().st_gid) for path in paths}
    os.mkdir(f'{work}/home')
    os.chown(f'{work}/home', *OWNER)
    node = new_node('home/node')
    program.run(*restore_words(backup, node))
    expect(owners(), {OWNER})
    shutil.rmtree(node.dir)
    program.run(*init_words(node))
    expect(owners(), {OWNER})
    shutil.rmtree(node.dir + '/data')
    node.start()
    until('the node', node.status)
    node.end(signal.SIGTERM)
    expect(owners(), {OWNER})
    shutil.rmtree(node.dir + '/data')
    program.run('cluster', 'recover', node.dir, member(node), '--yes')
    expect(owners(), {OWNER})
    shutil.rmtree(node.dir)


def both_refuse(node, code, message, *more):
    program.refuses(code, message, *check_words(node, *more))
    program.refuses(code, message, 'serve', '--config', node.dir + '.ini', *more)


def lost_journals_need_a_new_id():
    node = new_node('lost')
    journal = Path(node.dir, 'journal')
    program.run(*init_words(node))
    shutil.rmtree(node.dir + '/data')
    program.run(*check_words(node))
    (journal / 'GOBLIN').unlink()
    both_refuse(node, FAULT, 'new id')
    shutil.rmtree(journal)
    both_refuse(node, FAULT, 'new id')
    program.refuses(FAULT, 'new id', *init_words(node))
    journal.mkdir()
    both_refuse(node, FAULT, 'new id')
    assert 'init' not in program.attempt(*check_words(node)).stderr
    expect(sorted(os.listdir(node.dir)), ['journal', 'size'])
    shutil.rmtree(node.dir)
    for message in ('new id', 'goblin cluster init'):
        both_refuse(node, FAULT, message)


def check_config_knows_the_node():
    def snapshot():
        return {path: path.stat().st_mtime_ns for path in Path(node.dir).rglob('*')}
    node = new_node('checked')
    program.run(*init_words(node, '--memory', '128M'))
    enough = ('--memory', '128M')
    before = snapshot()
    program.run(*check_words(node, *enough))
    expect(snapshot(), before)
    both_refuse(node, USAGE, "the cluster's quota is")
    both_refuse(node, USAGE, 'off loopback', *enough, '--peer-listen', f'0.0.0.0:{next(ports)}')
    taken = node.at('peer-listen')
    program.refuses(FAULT, taken, 'serve', '--cluster', node.dir, '--grpc', taken, *enough,
                    '--check-config')
    node.start(*enough)
    node.put('key', b'1')
    program.run(*check_words(node, *enough))
    program.refuses(USAGE, "the cluster's quota is", *check_words(node))
    node.put('key', b'2')
    node.end(signal.SIGKILL)
    program.run(*check_words(node, *enough))
    shutil.rmtree(node.dir)

    program.run('cluster', 'init', node.dir, '--id', 1, '--join', 'abc', *SIZES)
    program.run(*check_words(node))
    bare = ('serve', '--cluster', node.dir, '--http', node.at('http'))
    for more in ((), ('--check-config',)):
        program.refuses(USAGE, 'give --peer-listen', *bare, *more)
    node.start()
    until('the node', node.status)
    program.refuses(USAGE, 'give --peer-listen', *bare, '--check-config')
    node.end(signal.SIGTERM)


def test_commands_after_mishaps():
    restored, backup = full_backup_is_restored()
    incomplete_data_is_refused(restored)
    kills_leave_nothing_in_the_way(backup)
    if MAY_MOUNT:
        failures_give_the_space_back(backup)
    else:
        skip_part('the full disk: cannot mount in a namespace')
    if IS_ROOT:
        root_gives_away(backup)
    else:
        skip_part('owners: not root')
    lost_journals_need_a_new_id()
    check_config_knows_the_node()
