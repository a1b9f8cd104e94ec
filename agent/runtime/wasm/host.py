"""Runs one WebAssembly module: `python -I host.py run|check MODULE [options]`, or `host.py probe DIRECTORY`.

This standalone program loads only `sigsys.py` of the project and is fully confined from its start. It exits with the
module's exit code. SIGTERM interrupts the module even in an endless loop (epoch interruption), and the exit status is
143. After a trap, the exit status is 134 and stderr describes the trap.
"""

import argparse
import importlib.util
import os
import signal
import sys
import threading
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from wasmtime._engine import Engine
    from wasmtime._module import Module

TRAPPED: Final = 134  # the exit status of a program that aborts
STOPPED: Final = 143
NOT_A_MODULE: Final = 65
SIGSYS: Final = os.path.abspath(f"{__file__}/../../../../host/sigsys.py")
# Opens /data/. and reads its metadata, for which the engine makes system calls that a device may forbid.
PROBE: Final = """(module
  (import "wasi_snapshot_preview1" "path_open" (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "fd_filestat_get" (func $stat (param i32 i32) (result i32)))
  (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 1)
  (data (i32.const 0) ".")
  (func (export "_start")
    (call $exit (i32.or
      (call $open (i32.const 3) (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 2) (i64.const 0) (i64.const 0)
        (i32.const 0) (i32.const 8))
      (call $stat (i32.load (i32.const 8)) (i32.const 16))))))
"""


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("host")
    parser.add_argument("what", choices=("run", "check", "probe"))
    parser.add_argument("module")
    parser.add_argument(
        "--memory", type=int, default=0, help="maximum linear memory in bytes; 0: the WebAssembly limit"
    )
    parser.add_argument("--data", default="", help="directory that the module sees as /data")
    parser.add_argument("--files", default="", help="directory that holds the paths of --mount")
    parser.add_argument("--mount", action="append", default=[], help="path that the module may read")
    parser.add_argument("--env", action="append", default=[], help="environment variable to pass to the module")
    parser.add_argument("--name", default="", help="program name that the module sees")
    parser.add_argument("--argument", action="append", default=[])
    return parser.parse_args()


def _complain(text: str) -> None:
    sys.stderr.write(f"cloudless: {text}\n")


def check(path: str) -> int:
    """Returns the exit status 0 if `run` can start this module, and NOT_A_MODULE otherwise."""
    import wasmtime

    return NOT_A_MODULE if _compiled(wasmtime.Engine(), path) is None else 0


def _compiled(engine: Engine, path: str) -> Module | None:
    """Compiles the module, or `PROBE` without a path. If it cannot be run, prints the reason and returns None."""
    import wasmtime

    try:
        module = wasmtime.Module.from_file(engine, path) if path else wasmtime.Module(engine, PROBE)
    except wasmtime.WasmtimeError as error:
        _complain(str(error).splitlines()[0])
        return None
    if not any(export.name == "_start" for export in module.exports):
        _complain("the module exports no _start: it is a library, not a program")
        return None
    foreign = sorted({i.module for i in module.imports if not i.module.startswith("wasi_snapshot_preview1")})
    if foreign:
        _complain(f"the module imports {', '.join(foreign)}; only wasi_snapshot_preview1 is available")
        return None
    return module


def run(options: argparse.Namespace) -> int:
    """Runs the module under WASI until it exits, traps or is signalled, and returns the exit code."""
    import wasmtime

    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGINT})  # inherited by all later threads
    config = wasmtime.Config()
    config.epoch_interruption = True
    engine = wasmtime.Engine(config)
    module = _compiled(engine, options.module)
    if module is None:
        return NOT_A_MODULE
    linker = wasmtime.Linker(engine)
    linker.define_wasi()
    store = wasmtime.Store(engine)
    store.set_epoch_deadline(1)
    store.set_limits(memory_size=options.memory or -1)
    wasi = wasmtime.WasiConfig()
    wasi.argv = [options.name or os.path.basename(options.module), *options.argument]
    wasi.env = [(name, os.environ[name]) for name in options.env if name in os.environ]
    wasi.inherit_stdout()
    wasi.inherit_stderr()
    if options.data:
        wasi.preopen_dir(options.data, "/data")
    for path in options.mount:
        wasi.preopen_dir(options.files + path, path, fs_mutable=False)
    store.set_wasi(wasi)
    stopped = threading.Event()

    def listen() -> None:
        """Waits for SIGTERM or SIGINT, then interrupts the module."""
        signal.sigwait({signal.SIGTERM, signal.SIGINT})
        stopped.set()
        engine.increment_epoch()
        # A module that sleeps or waits is in a host call, where the epoch is not checked.
        threading.Timer(0.2, os._exit, (STOPPED,)).start()

    threading.Thread(target=listen, daemon=True).start()
    try:
        instance = linker.instantiate(store, module)
        start = instance.exports(store)["_start"]
        assert isinstance(start, wasmtime.Func)
        start(store)
    except wasmtime.ExitTrap as error:
        return int(error.code)
    except (wasmtime.Trap, wasmtime.WasmtimeError) as error:
        if stopped.is_set():
            return STOPPED
        _complain(str(error).strip())
        return TRAPPED
    return 0


def _survive_traps() -> None:
    """Makes system calls that raise SIGSYS return ENOSYS. The engine tries openat2 and statx, and then does without
    them."""
    spec = importlib.util.spec_from_file_location("sigsys", SIGSYS)
    assert spec is not None
    assert spec.loader is not None
    sigsys = sys.modules["sigsys"] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(sigsys)
    sigsys.answer_with_enosys()


def main() -> None:
    """Checks or runs the module, or probes the engine and prints its version, and exits the process."""
    options = _arguments()
    if options.what == "probe":
        from importlib import metadata

        sys.stdout.write(metadata.version("wasmtime"))
        options.data, options.module = options.module, ""
    _survive_traps()
    code = check(options.module) if options.what == "check" else run(options)
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)  # without waiting for threads


if __name__ == "__main__":
    main()
