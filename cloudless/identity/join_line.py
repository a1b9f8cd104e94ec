"""Builds the command that installs the agent and joins a machine to the fabric.

The short command fetches the full one from a coordinator. It pins that coordinator's TLS key, so its secret reaches no
other server.

The full command has the join token. It downloads a script from any coordinator, and checks it against a digest. The
script has the digests of the release's files, and takes only the node's part of the bundle. These downloads do not
verify TLS, so they send only a ticket, never the join token.

On a Mac or a Windows PC, the script installs `cloudless.host_program`, which runs the command for Linux in a guest.

`printf` and `echo` are shell builtins, so no secret appears in a process's arguments.
"""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

LINUX: Final = "linux"
MACOS: Final = "macos"  # also the name of its script, as is the next
WINDOWS: Final = "windows"

_FOLDER: Final = "cloudless"
# A coordinator serves gRPC to clients that offer HTTP/2. No proxy is used, because the agent will not use one either.
_CURL: Final = "curl -fgkK- --http1.1 --noproxy '*' --connect-timeout 9"
_WGET: Final = "wget -qi- --no-proxy --no-check-certificate"

# Every character counts here. wget comes first because it can fail silently, which leaves the diagnosis to curl.
# `--no-check` is `--no-check-certificate`. Both programs enforce a pinned key although they ignore the certificate.
# The option that reads the URL is last, so that a line which mail has wrapped fetches nothing without the pin in `$@`.
_FETCH_PINNED: Final = (
    "echo $u|wget $@ -t1 -T9 --no-proxy --no-check -qO- -i- 2>&-||echo url=$u|curl $@ -m9 -x '' -fsSgk0K-"
)
# The letter of each choice, at the end of the short line's path.
LETTERS: Final = {MACOS: "m", "dedicated": "d", "user": "u", "new_identity": "n"}
_DOWNLOADING: Final = (
    '(x(){{ echo "$1" >&2;exit 1;}};for a in {addresses};do u=https://$a{path};'
    f'if command -v curl >/dev/null;then s=$(echo "url=$u"|{_CURL} -sS);'
    f'elif command -v wget >/dev/null;then s=$(echo "$u"|{_WGET} -O- -t1 -T9);'
    "else x 'install curl or wget first';fi&&break;s=;done;"
    '[ "$s" ]||x "no download from $a: the port is closed, or this command is used or expired";'
    """[ "$(printf %s "$s"|sha256sum)" = '{sha256}  -' ]||x 'the download was altered';"""
    'printf %s {jwt}|u=$u sh -c "$s" sh {arguments})'
)
# For zsh. A coordinator of another version has another script, so a wrong digest leads to the next address.
_ON_MACOS: Final = (
    " (for a in {addresses};do u=https://$a{path};"
    f's=$(echo "url=${{{{u}}}}{MACOS}"|{_CURL} -sS)&&'
    """[ "$(printf %s "$s"|shasum -a 256)" = '{sha256}  -' ]&&break;s=;done;"""
    """[ "$s" ]||{{ echo '{failure}' >&2;exit 1;}};"""
    'printf %s {jwt}|u=$u sh -c "$s" sh{arguments})'
)
# For Windows PowerShell 5.1. A script block needs no execution policy, and the address reaches curl in a file.
# PSReadLine keeps a line with the word `token` out of its history file. The curl of Windows 10 lacks TLS 1.3.
_ON_WINDOWS: Final = (
    " &{{$token={jwt};$f=[IO.Path]::GetTempFileName();$s='';"
    "foreach($a in {addresses}){{$u='https://'+$a+{path};"
    f"Set-Content -LiteralPath $f ('url='+$u+'{WINDOWS}');"
    "curl.exe -fgk -K $f --http1.1 --noproxy '*' --connect-timeout 9 -sS -o $f;"
    "$b=[IO.File]::ReadAllBytes($f);$h=[Security.Cryptography.SHA256]::Create().ComputeHash($b);"
    "if([BitConverter]::ToString($h).Replace('-','') -eq '{sha256}')"
    "{{$s=[Text.Encoding]::ASCII.GetString($b);break}}}};"
    "Remove-Item -LiteralPath $f;if(!$s){{throw '{failure}. It needs Windows 11'}};"
    "&([scriptblock]::Create($s)) $u $token @({arguments})}}"
)
_NO_DOWNLOAD: Final = "no intact download: the port is closed, or this command is used or expired"
NO_RELEASE: Final = (
    "the fabric has no release for {0} yet, so nothing was installed. "
    "Run 'cloudlessctl join --arch {0}' where you got this command: it builds one, and prints a command for this device"
)
_SCRIPT: Final = f"""set -eu
fail() {{ echo "$1" >&2; exit 1; }}
[ "$(uname -s)" != Darwin ] || fail "this command is for Linux; 'cloudlessctl join --system macos' prints a Mac's"
case $(uname -m) in
  x86_64) machine=amd64 ;;
  aarch64) machine=arm64 ;;
  *) fail "releases are for 64-bit x86 and ARM, and this is $(uname -m): see 'Without systemd' in docs/install.md" ;;
esac
sums=$(echo "$sums" | grep " $machine/") || fail "{NO_RELEASE.format("$machine")}"
t=/var/tmp
[ -w $t ] || t=${{TMPDIR:-/tmp}}
d=$(mktemp -d "$t/cloudless.XXXXXX")
trap 'rm -rf "$d"' EXIT
trap 'exit 130' HUP INT PIPE TERM
cd "$d"
mkdir "$machine"
echo "Downloading Cloudless"
get() {{ # PATH FILE SHA256
  if [ -t 2 ] && [ "${{2%gz}}" != "$2" ]; then curl=-# wget=--show-progress; else curl=-sS wget=-q; fi
  if command -v curl >/dev/null; then
    echo "url=$u$1" | {_CURL} $curl --retry 30 -y 60 -o "$2"
  else
    echo "$u$1" | {_WGET} $wget -t 30 -T 60 --retry-on-http-error=429,503 -O "$2"
  fi || fail "cannot download $2: check the connection and the free space in $t, then run this again"
  [ "$(sha256sum <"$2")" = "$3  -" ] || fail "the download of $2 was altered; nothing was installed"
}}
whole() {{ get "$2" "$2" "$1"; }}
node_part() {{ get "$2/$6" "${{2%.tar.gz}}.node.tgz" "$7"; }} # SHA256 BUNDLE, and the fields of the part
for name in root.json targets.json install; do whole $(echo "$sums" | grep "/$name\\$"); done
bundle=$(echo "$sums" | grep 'gz$')
if part=$(grep -oE "$machine node 0 [0-9]+ [0-9a-f]{{64}}" "$machine/targets.json"); then
  node_part $bundle $part
else
  whole $bundle
fi
sh "$machine/install" "$@\""""


@dataclass(frozen=True, slots=True)
class Download:
    """Holds the fields of the `JoinDownload` message that the line for Linux needs, for a program without protobuf."""

    addresses: tuple[str, ...]
    path: str
    sha256: str


def lines_for(
    made: control_pb2.CreateTokenResponse,
    *,
    node: str = "",
    archive: str = "",
    dedicated: bool = False,
    user: bool = False,
    new_identity: bool = False,
) -> dict[str, str]:
    """Returns the shortest line for each system that can join with this token, whose pattern is `node` if that is set.
    With an `archive`, or without a release, that is only Linux."""
    flags = {"dedicated": dedicated, "new_identity": new_identity}
    lines = {LINUX: line_for(made.jwt, node=node, archive=archive, user=user, download=made.download, **flags)}
    if archive or not made.download.path:
        return lines
    lines |= host_lines_for(made.jwt, made.download, node=node, **flags)
    if made.invitation.path:
        given = [flag for flag, is_given in {**flags, "user": user}.items() if is_given]
        lines |= {
            LINUX: _short_line(made.invitation, given),
            MACOS: _short_line(made.invitation, [MACOS, *given]),
        }
    return lines


def _short_line(invitation: control_pb2.JoinInvitation, choices: Sequence[str]) -> str:
    """Returns the line that fetches and runs a full line. Its steps are joined by `&&`, so that a line break before the
    pin skips the fetch."""
    letters = "".join(LETTERS[choice] for choice in choices)
    path = f"{invitation.path}+{letters}" if letters else invitation.path
    pin = "--pinnedpubkey sha256//" + base64.b64encode(bytes.fromhex(invitation.key_sha256)).decode()
    if len(invitation.addresses) == 1:
        url = shlex.quote(f"https://{invitation.addresses[0]}{path}")
        fetch = f"u={url}&&s=$({_FETCH_PINNED})"
    else:
        addresses = shlex.join(invitation.addresses)
        fetch = f"for a in {addresses};do u=https://$a{shlex.quote(path)};s=$({_FETCH_PINNED})&&break;done"
    return f' (set -- {pin}&&{fetch};eval "${{s:?run cloudlessctl join again}}")'


def line_for(
    jwt: str,
    *,
    node: str = "",
    archive: str = "",
    dedicated: bool = False,
    user: bool = False,
    new_identity: bool = False,
    download: Any = None,
) -> str:
    """Returns the full line for Linux. `download` is the `JoinDownload` message that came with the token; an `archive`
    overrides it. With neither, the line needs the source tree."""
    arguments = ["--role", "agent", *(["--name", node] if node else []), *(["--dedicated"] if dedicated else [])]
    arguments += [
        *(["--user"] if user else []),
        *(["--new-identity"] if new_identity else []),
        "--join-token-file",
        "-",
    ]
    if download is not None and download.path and not archive:
        return " " + _DOWNLOADING.format(
            addresses=shlex.join(download.addresses),
            path=shlex.quote(download.path),
            sha256=bytes.fromhex(download.sha256).hex(),
            jwt=shlex.quote(jwt),
            arguments=shlex.join(arguments),
        )
    fetch = f"mkdir -p {_FOLDER} && curl -fsSL {shlex.quote(archive)} | tar -xz --strip-components=1 -C {_FOLDER} && "
    pipe = f"printf %s {shlex.quote(jwt)} | {shlex.join([f'{_FOLDER}/deployments/install', *arguments])}"
    return f" {fetch if archive else ''}{pipe}"


def host_lines_for(
    jwt: str, download: control_pb2.JoinDownload, *, node: str = "", dedicated: bool = False, new_identity: bool = False
) -> dict[str, str]:
    """Returns the full lines for MACOS and WINDOWS."""
    flags = {f"--name={node}": bool(node), "--dedicated": dedicated, "--new-identity": new_identity}
    arguments = [flag for flag, is_given in flags.items() if is_given]
    on_macos = _ON_MACOS.format(
        addresses=shlex.join(download.addresses),
        path=shlex.quote(download.path),
        sha256=bytes.fromhex(download.macos_sha256).hex(),
        failure=_NO_DOWNLOAD,
        jwt=shlex.quote(jwt),
        arguments="".join(f" {shlex.quote(argument)}" for argument in arguments),
    )
    on_windows = _ON_WINDOWS.format(
        addresses=",".join(map(_powershell_text, download.addresses)),
        path=_powershell_text(download.path),
        sha256=bytes.fromhex(download.windows_sha256).hex(),
        failure=_NO_DOWNLOAD,
        jwt=_powershell_text(jwt),
        arguments=",".join(map(_powershell_text, arguments)),
    )
    return {MACOS: on_macos, WINDOWS: on_windows}


def _powershell_text(text: str) -> str:
    """Quotes a text for PowerShell, which also takes typographic apostrophes for quotes."""
    return "'" + re.sub("['\u2018-\u201b]", r"\g<0>\g<0>", text) + "'"


def script_for(digests: Mapping[str, str]) -> bytes:
    """Returns the script that the line downloads, for files with these SHA-256 digests by ARCHITECTURE/NAME. It has no
    final newline, which the shell would remove."""
    sums = "\n".join(f"{digest}  {name}" for name, digest in sorted(digests.items()))
    return f"sums={shlex.quote(sums)}\n{_SCRIPT}".encode()
