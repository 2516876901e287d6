"""Runs the recipes for Maven and for build caches in docs/guide/recipes.md, as written, with the real programs.

Each build has a new home and workspace. Its output is random, so an equal output proves a hit.
"""
import functools
import http.server
import json
import os
import pathlib
import re
import subprocess
import tempfile
import textwrap
import threading
import unittest
import urllib.request

from launch import Server, scratch

MANUAL = pathlib.Path(__file__).parent.joinpath("../../../docs/guide/recipes.md").read_text()
MODULES = os.environ["NODE_MODULES"]
READ_TOKEN = "reader-0123456789abcdef"
BUILD = "mkdir -p dist && openssl rand -hex 200000 >dist/out"
ENVIRONMENT = {
    "PATH": f"{os.path.dirname(os.environ['GOBLIN'])}:{MODULES}/.bin:{os.environ['PATH']}",
    "CI": "true", "NO_COLOR": "1", "DO_NOT_TRACK": "1", "npm_config_update_notifier": "false",
    "NX_DAEMON": "false", "NX_NO_CLOUD": "true",
    "TURBO_TELEMETRY_DISABLED": "1", "TURBO_NO_UPDATE_NOTIFIER": "1",
}


def blocks(title):
    """Returns the indented blocks below a heading of the manual."""
    section = MANUAL.split(f"# {title}\n")[1].split("\n#")[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", section, re.MULTILINE)]


class Recipes(unittest.TestCase):
    def setUp(self):
        self.work = self.enterContext(scratch("recipes"))
        script = blocks("A server for build caches")[0].replace("/var/cache/goblin", "store")
        script = script.replace(":8080", "127.0.0.1:0 --port-file ports --quiet")
        script = script.replace("goblin serve", f"echo read {READ_TOKEN} >>tokens; exec goblin serve")
        server = Server(["bash", "-ec", script], self.work + "/ports", cwd=self.work, env=ENVIRONMENT)
        self.addCleanup(server.stop)
        self.address = server.addresses["http"]
        self.token = re.search(r"write (\w+)", pathlib.Path(self.work, "tokens").read_text())[1]

    def client(self, script, files, succeeds=True, **variables):
        """Runs the script in a new workspace with these files, and returns the workspace."""
        home = tempfile.mkdtemp(dir=self.work)
        space = pathlib.Path(home, "space")
        for name, content in files.items():
            (space / name).parent.mkdir(parents=True, exist_ok=True)
            (space / name).write_text(content if isinstance(content, str) else json.dumps(content))
        script = script.replace("cache.example:8080", self.address).replace("cache.example", "127.0.0.1")
        result = subprocess.run(["bash", "-ec", script], cwd=space, text=True, check=False, timeout=600,
                                env={**ENVIRONMENT, "HOME": home, "TMPDIR": home,
                                     "GOBLIN_TOKEN": self.token, **variables},
                                stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.output = result.stdout
        self.assertEqual(result.returncode == 0, succeeds, self.output)
        return space

    def evict(self, prefix):
        keys = subprocess.check_output([os.environ["GOBLIN"], "ls", "--server", self.address,
                                        "--prefix", prefix], text=True).split()
        self.assertTrue(keys)
        for key in keys:
            urllib.request.urlopen(urllib.request.Request(
                f"http://{self.address}/{key}", method="DELETE",
                headers={"Authorization": "Bearer " + self.token})).close()

    def test_maven(self):
        """A project whose parent is remote needs no plugin. The origin has that parent."""
        project = "<project><modelVersion>4.0.0</modelVersion>{}<packaging>pom</packaging></project>"
        parent = "<groupId>org.example</groupId><artifactId>parent</artifactId><version>1</version>"
        stored = pathlib.Path(self.work, "origin/maven2/org/example/parent/1/parent-1.pom")
        stored.parent.mkdir(parents=True)
        stored.write_text(project.format(parent))
        fetched = []

        class Files(http.server.SimpleHTTPRequestHandler):
            def log_request(self, *_):
                fetched.append(self.path)

            def log_error(self, *_):
                pass
        origin = self.enterContext(http.server.ThreadingHTTPServer(
            ("127.0.0.1", 0), functools.partial(Files, directory=self.work + "/origin")))
        threading.Thread(target=origin.serve_forever, daemon=True).start()
        self.addCleanup(origin.shutdown)
        script, settings = blocks("A Maven mirror")
        script = script.replace("/var/cache/goblin-maven", "mirror").replace("50G", "64M")
        script = script.replace(":8081", "127.0.0.1:0 --port-file mirror-ports --quiet")
        script = script.replace("https://repo.maven.apache.org", f"http://127.0.0.1:{origin.server_port}")
        mirror = Server(["bash", "-ec", "exec " + script], self.work + "/mirror-ports", cwd=self.work, env=ENVIRONMENT)
        self.addCleanup(mirror.stop)
        files = {"settings.xml": settings.replace("cache.example:8081", mirror.addresses["http"]),
                 "pom.xml": project.format(f"<parent>{parent}<relativePath/></parent><artifactId>a</artifactId>")}
        for _ in range(3):
            self.client("mvn -B -s settings.xml -Dmaven.repo.local=$HOME/repository validate", files)
            self.assertIn("Downloaded from goblin", self.output)
        self.assertEqual(fetched.count("/maven2/org/example/parent/1/parent-1.pom"), 1)

    def test_bazel(self):
        files = {"WORKSPACE": "", ".bazelrc": "startup --batch\n",
                 "BUILD": 'load(":rule.bzl", "random")\nrandom(name = "a")\n',
                 "rule.bzl": textwrap.dedent("""
                     def _random(ctx):
                         out = ctx.actions.declare_file("out")
                         ctx.actions.run_shell(outputs = [out], command = "openssl rand 400000 >" + out.path)
                         return DefaultInfo(files = depset([out]))
                     random = rule(_random)""")}

        def build(script):
            return hash((self.client(script, files) / "bazel-bin/out").read_bytes())

        write, read = blocks("Bazel")
        first = build(write)
        self.assertEqual(build(read), first, self.output)
        self.evict("bazel/cas/")
        self.assertNotEqual(build(read), first)

    def test_nix(self):
        # A store of its own, and a path that is not named by its content and so needs a signature.
        setup = (f'export NIX_STORE_DIR={self.work}/nix NIX_STATE_DIR=$HOME/state NIX_LOG_DIR=$HOME/log '
                 'NIX_CONF_DIR=$PWD\nrm -rf "$NIX_STORE_DIR"\n')
        files = {"nix.conf": "experimental-features = nix-command\nsubstituters =\n"
                             "sandbox = false\nbuild-users-group =\n",
                 "default.nix": 'derivation { name = "a"; system = builtins.currentSystem; builder = "/bin/sh";'
                                'args = ["-c" "/usr/bin/openssl rand 400000 >$out"]; }'}
        keys, write, read = blocks("Nix")
        space = self.client(setup + keys + "STORE_PATH=$(nix-build)\n" + write, files)
        path = (space / "result").readlink()
        first = hash(path.read_bytes())
        self.client(setup + keys + read, files, succeeds=False, STORE_PATH=path)
        self.assertRegex(self.output, "signed|signature")
        files["nix.pub"] = (space / "nix.pub").read_text()
        self.client(setup + read, files, STORE_PATH=path)
        self.assertEqual(hash(path.read_bytes()), first)
        self.evict("nix/nar/")
        self.client(setup + "STORE_PATH=$(nix-instantiate)\n" + read, files)
        self.assertNotEqual(hash(path.read_bytes()), first)

    def test_nx(self):
        target = {"command": BUILD, "cache": True, "outputs": ["{workspaceRoot}/dist"]}
        files = {"package.json": {"name": "space"}, "nx.json": {"analytics": False},
                 "a/project.json": {"name": "a", "targets": {"build": target}}}
        script = f"ln -s {MODULES} node_modules\n" + blocks("Nx")[0]

        def build(**how):
            return hash((self.client(script, files, **how) / "dist/out").read_bytes())

        self.client(re.sub(".*ACCESS_TOKEN.*", "", script), files, succeeds=False)
        self.assertIn("401", self.output)
        unshared = build(GOBLIN_TOKEN=READ_TOKEN)
        first = build()
        self.assertNotEqual(first, unshared)
        self.assertEqual(build(GOBLIN_TOKEN=READ_TOKEN), first, self.output)
        self.assertIn("[remote cache]", self.output)

    def test_turborepo(self):
        settings, script = blocks("Turborepo")
        files = {"turbo.json": settings, ".gitignore": "dist\n.turbo\n",
                 "package.json": {"name": "a", "packageManager": "npm@10.0.0", "scripts": {"build": BUILD}},
                 "package-lock.json": {"lockfileVersion": 3, "packages": {}}}

        def build(key):
            return hash((self.client(script, files, SIGNING_KEY=key * 64) / "dist/out").read_bytes())

        first = build("a")
        self.assertEqual(build("a"), first, self.output)
        self.assertNotEqual(build("b"), first)
