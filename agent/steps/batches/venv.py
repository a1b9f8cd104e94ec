"""Holds the code that makes a batch's virtual environment in its replica, and that runs in each Python there.

Both run on the Python of an image or of conda-forge, which may be as old as 3.7.
"""

import shlex
from typing import Final

from cloudless.batch.core import facts

WATCH_FILE: Final = "_cloudless_watch.py"
# What Python misses becomes a question to the client: the view has a file for each module and variable that the user
# has, and to open that ends the item. A mounted view is also told which listings are only the importer's.
WATCH: Final = f"""\
import os, sys
from _frozen_importlib_external import FileFinder
from zlib import crc32

def touch(path):
    try:
        os.close(os.open(os.environ.get("CLOUDLESS_ROOT", "") + path, os.O_RDONLY))
    except OSError:
        pass

def ask(directory, name):
    touch("%s/%08x" % (directory, crc32(os.fsencode(name))))

class Finder:
    def find_spec(name, path=None, target=None):
        if path is None:
            ask({facts.MODULES!r}, name)
            if type(os.environ) is Environ:
                ask({facts.VARIABLES!r}, {facts.ON_PYTHONPATH!r} + name)

    def find_distributions(context=None):
        if getattr(context, "name", None):
            ask({facts.MODULES!r}, context.name.lower().replace("-", "_").replace(".", "_"))
        yield from ()

class Environ(type(os.environ)):
    def __getitem__(self, name):
        try:
            return super().__getitem__(name)
        except KeyError:
            if name not in ("CLOUDLESS_ROOT", b"CLOUDLESS_ROOT"):
                ask({facts.VARIABLES!r}, name)
            raise

    def __iter__(self):
        frame = sys._getframe(1)
        while frame.f_back and frame.f_globals.get("__name__") in ("collections.abc", "_collections_abc"):
            frame = frame.f_back
        # These only pass the variables on, or look for proxies and the style of a progress bar.
        if frame.f_globals.get("__name__", "").split(".")[0] not in ("os", "subprocess", "urllib", "tqdm"):
            ask({facts.VARIABLES!r}, {facts.EVERY_NAME!r})
        return super().__iter__()

def fill_cache(finder, original=FileFinder._fill_cache):
    os.access("%s/%s%d" % (finder.path, {facts.IMPORTING!r}, os.getpid()), os.F_OK)
    original(finder)

sys.meta_path.append(Finder)
if {facts.OF_LOCALE!r} in os.environ.get("PATH", ""):
    import _locale

    def setlocale(category, locale=None, original=_locale.setlocale):
        if category != _locale.LC_CTYPE and locale not in (None, "C"):
            touch("{facts.OF_LOCALE}/{facts.SETLOCALE}")
        return original(category, locale)

    _locale.setlocale = setlocale
if "CLOUDLESS_ROOT" not in os.environ:
    FileFinder._fill_cache = fill_cache
if {facts.HAS_VARIABLES!r} not in os.environ:
    os.environ.__class__ = os.environb.__class__ = Environ
"""
# PYTHONUSERBASE gives the packages also to a script that names its Python by a path, such as /usr/bin/python3.
_ENTER: Final = """\
if [ ! -d %(venv)s ]; then (
  for python in ${CONDA_PREFIX:+"$CONDA_PREFIX/bin/python"} python3 python; do command -v "$python" && break; done
  "$python" -I -c %(maker)s %(root)s %(venv)s
) >/dev/null </dev/null || exit; fi
export VIRTUAL_ENV=%(venv)s PYTHONUSERBASE=%(venv)s PATH=%(venv)s/bin:"$PATH"
unset PYTHONHOME"""
# It runs in the replica, because only there is an image's Python known. The packages of an image or of conda stay
# visible behind those of the batch. Of the items that start at once, the first to finish wins.
_MAKE: Final = """\
import site, sys, tempfile
from pathlib import Path
root, venv, python = Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.executable).resolve()
new, series = Path(tempfile.mkdtemp(dir=venv.parent)), "python%d.%d" % sys.version_info[:2]
programs, packages = new / "bin", new / "lib" / series / "site-packages"
packages.mkdir(parents=True), programs.mkdir(), (new / "lib64").symlink_to("lib")
(new / "pyvenv.cfg").write_text("home = %s\\ninclude-system-site-packages = false\\n" % python.parent)
links = {programs / path.name: path for path in root.glob("packages/bin/*")}
links.update({packages / path.name: path for path in root.glob("packages/*") if path.name != "bin"})
links.update({new / name: root / "packages" / name for name in ("etc", "share")})
links.update({programs / name: python for name in ("python", "python3", series)})
for watch in venv.parent.glob("*.py"):
    links[packages / watch.name] = watch
    (packages / "zzz-watch.pth").write_text("import %s\\n" % watch.stem)
for link, target in links.items():
    link.symlink_to(target)
if Path(sys.executable).parent != root / "bin":
    (packages / "zz-outer.pth").write_text("import site; list(map(site.addsitedir, %a))\\n" % site.getsitepackages())
for directory in (new, programs, packages):
    directory.chmod(0o555)
try:
    new.rename(venv)
except OSError:
    sys.exit(not venv.is_dir())
"""


def entering(root: str, venv: str) -> str:
    """Returns the lines with which an item enters the environment, and makes it if it is the first."""
    return _ENTER % {"root": root, "venv": venv, "maker": shlex.quote(_MAKE)}
