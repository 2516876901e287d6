#!/usr/bin/python3 -B
"""Runs the cases of one Python test file: run.py [--list] FILE [CASE...]

A case is a test_ method of a unittest.TestCase, or a test_ function. Functions run in the file's
order. If the file defines a context manager `fixture`, each function runs in a new one, and gets
what it yields as arguments. A case whose name begins with manual_ runs only if a CASE contains
"manual_".

CASE, or else $TEST_CASE, is a regular expression that selects cases by name. The exit status is 1
if a case failed, and 77 if all were skipped. The programs under test are those of build/dev, unless
$GOBLIN or $GOBLIN_BUILD names others.

The cases run in a child process with its own process group and scratch directory. Afterwards the
runner kills what is left of that group, and fails if a *.log file there has a sanitizer's report.
"""
import argparse
import contextlib
import importlib
import inspect
import os
import pathlib
import re
import signal
import subprocess
import sys
import time
import traceback
import unittest

from launch import sanitizer_report, scratch

E2E = pathlib.Path(__file__).resolve().parents[1]
# Where a test finds modules, after its own folder.
SHARED = ("lib", "redis", "cluster/rig", "http/proxy", "memcache", "memcache/dropin", "monitoring",
          "overload", "kills")
PREFIXES = ("test", "manual_")
FAILED, SKIPPED = 1, 77
CLEANUP_S = 10  # for a test that is interrupted


# ---- in the test's process ----------------------------------------------------------------------

def name_of(case):
    """Class.method, or the name of a function."""
    return case.id().removeprefix(type(case).__module__ + ".").removeprefix("Functions.")


def function_cases(module):
    fixture = getattr(module, "fixture", lambda: contextlib.nullcontext(()))

    def method_for(function):
        def method(_):
            with fixture() as given:
                function(*(given if isinstance(given, tuple) else [given]))
        return method

    methods = {name: method_for(value) for name, value in vars(module).items()
               if name.startswith(PREFIXES) and inspect.isfunction(value) and value.__module__ == module.__name__}
    functions = type("Functions", (unittest.TestCase,), {**methods, "__module__": module.__name__})
    return map(functions, methods)


def find_cases(path, patterns):
    sys.path[:1] = [str(path.parent), *(str(E2E / folder) for folder in SHARED)]
    module = importlib.import_module(path.stem)
    loader = unittest.TestLoader()
    loader.testMethodPrefix = PREFIXES
    cases = [case for suite in loader.loadTestsFromModule(module) for case in suite]

    def is_chosen(name):
        is_manual = name.rpartition(".")[2].startswith("manual_")
        return any(re.search(pattern, name) and ("manual_" in pattern or not is_manual) for pattern in patterns)
    return [case for case in (*cases, *function_cases(module)) if is_chosen(name_of(case))]


class Report(unittest.TestResult):
    """Prints each outcome at once, so that a timeout hides none. scripts/record-junit reads the skips."""
    passed = 0

    def startTest(self, test):
        super().startTest(test)
        print(name_of(test))
        self.begun = time.monotonic()

    def addSuccess(self, test):
        self.passed += 1
        print(f"  ok ({time.monotonic() - self.begun:.1f} s)")

    def addSkip(self, test, reason):
        super().addSkip(test, reason)
        print(f"\nSKIPPED: {name_of(test)}: {reason}")

    def addError(self, test, err):
        super().addError(test, err)
        print(f"\nFAILED: {name_of(test)}\n{self.errors[-1][1]}")

    addFailure = addError

    def addSubTest(self, test, subtest, err):
        if err:
            self.addError(subtest, err)


def run_cases(arguments):
    try:
        cases = find_cases(arguments.file.resolve(), arguments.cases)
    except unittest.SkipTest as reason:
        print("SKIPPED:", reason)
        return SKIPPED
    if not cases:
        print(f"FAILED: no case of {arguments.file} matches {arguments.cases}")
        return FAILED
    if arguments.list:
        print(*map(name_of, cases), sep="\n")
        return 0
    report = unittest.TestSuite(cases).run(Report())
    print(f"cases: {report.passed} passed, {len(report.errors)} failed, {len(report.skipped)} skipped")
    return FAILED if not report.wasSuccessful() else 0 if report.passed or not report.skipped else SKIPPED


def run_and_exit(arguments):
    """Does not wait for threads: those of grpcio, or the clients of a failed case, may never end."""
    sys.stdout.reconfigure(line_buffering=True)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        status = run_cases(arguments)
    except BaseException:
        traceback.print_exc()
        status = FAILED
    sys.stdout.flush()
    os._exit(status)


# ---- around it ----------------------------------------------------------------------------------

def run_in_group(path, work):
    """Runs this command again in a process group, so that what a test leaves running ends with it."""
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    # Linux shares the CPUs by session. That shields a cluster from other tests, but would defeat os.nice.
    group = {"start_new_session": True} if path.is_relative_to(E2E / "cluster") else {"process_group": 0}
    test = subprocess.Popen([sys.executable, "-B", *sys.argv], stdin=subprocess.DEVNULL,
                            env={**os.environ, "TEST_WORK": work}, **group)
    try:
        return test.wait()
    except KeyboardInterrupt:
        test.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            test.wait(CLEANUP_S)
        return FAILED
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(test.pid, signal.SIGKILL)


def check_logs(work, status):
    """Some tests expect servers to die, so one that a sanitizer has stopped could go unnoticed."""
    logs = sorted(path for path in pathlib.Path(work).rglob("*.log") if path.is_file())
    for log in logs:
        if report := sanitizer_report(log.read_text(errors="replace")):
            print(f"FAILED: {log}:\n{report}")
            return FAILED
    if logs and status not in (0, SKIPPED):
        subprocess.run(["tail", "-v", "-n", "25", *logs], check=False)
    return status


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--list", action="store_true", help="print the names of the cases instead")
    parser.add_argument("file", type=pathlib.Path)
    parser.add_argument("cases", nargs="*", default=[os.environ.get("TEST_CASE", "")])
    arguments = parser.parse_args()
    if "TEST_WORK" in os.environ:
        run_and_exit(arguments)

    source = os.environ.setdefault("GOBLIN_SOURCE", str(E2E.parents[1]))
    build = os.environ.setdefault("GOBLIN_BUILD", source + "/build/dev")
    os.environ["GOBLIN"] = os.path.abspath(os.environ.get("GOBLIN", build + "/goblin"))
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    with scratch("test", ignore_cleanup_errors=True) as work:
        return check_logs(work, run_in_group(arguments.file.resolve(), work))


if __name__ == "__main__":
    sys.exit(main())
