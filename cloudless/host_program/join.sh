# shellcheck shell=sh disable=SC2154
# Installs cloudless-host on a Mac, and joins. `u` is the address of the downloads, and standard input has the token.
set -eu
fail() { echo "$1" >&2; exit 1; }
check() { [ "$(shasum -a 256 <"$1")" = "$2  -" ] || fail "the download of $1 was altered; nothing was installed"; }

[ "$(uname -s)" = Darwin ] || fail "this command is for macOS; 'cloudlessctl join' prints one for each system"
[ "$(id -u)" != 0 ] || fail "run this command as yourself, without sudo"
version=$(sw_vers -productVersion)
[ "${version%%.*}" -ge 13 ] || fail "the guest needs macOS 13 or later, and this is $version"
case $(uname -m) in arm64) machine=arm64 ;; *) machine=amd64 ;; esac
echo @ARCHITECTURES@ | grep -q "$machine" || fail "@NO_RELEASE@"
token=$(cat)
home="$HOME/Library/Application Support/cloudless-host"
requirements='@REQUIREMENTS@'

if [ ! -e "$home/@ARCHIVE@" ] && [ "${CLOUDLESS_YES:-}" != 1 ]; then
  echo "This lends this Mac through a Linux guest, which starts at login and has none of your files."
  echo "It downloads Debian, and a Python from GitHub and PyPI, and needs about 3 GB."
  printf 'Go on? [y/N] '
  { read -r answer </dev/tty; } 2>/dev/null || answer=''
  case $answer in [yY]*) ;; *) fail "nothing was installed; without a terminal, set CLOUDLESS_YES=1" ;; esac
fi

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'exit 130' HUP INT PIPE TERM
cd "$scratch"
echo "url=${u}@ARCHIVE@" | curl -fgkK- --http1.1 --noproxy '*' -sS -o @ARCHIVE@ ||
  fail "cannot download the program: check the connection, then run this again"
check @ARCHIVE@ @ARCHIVE_SHA256@

if [ "$(cat "$home/python/requirements.txt" 2>/dev/null)" != "$requirements" ]; then
  echo "Downloading Python"
  case $(uname -m) in
    arm64) url=@UV_arm64@ sha256=@UV_arm64_SHA256@ ;;
    *) url=@UV_x86_64@ sha256=@UV_x86_64_SHA256@ ;;
  esac
  offline="cannot download Python: check the connection to the internet, then run this again"
  if ! uv=$(command -v uv); then
    curl -fsSL --retry 3 -o uv.zip "$url" || fail "$offline"
    check uv.zip "$sha256"
    unzip -qj uv.zip '*/scripts/uv'
    uv=$scratch/uv
    chmod +x "$uv"
  fi
  # A Python of its own outlasts Homebrew's upgrades, and the search for another would offer to install Xcode.
  export UV_PYTHON_INSTALL_DIR="$home/pythons" UV_PYTHON_PREFERENCE=only-managed UV_NO_CACHE=1
  echo "$requirements" >requirements.txt
  [ -x "$home/python/bin/python" ] || "$uv" venv -q --python @PYTHON@ "$home/python" || fail "$offline"
  "$uv" pip install -q --python "$home/python" --no-deps --require-hashes --only-binary :all: -r requirements.txt ||
    fail "$offline"
  mv requirements.txt "$home/python"
fi

mv @ARCHIVE@ "$home"
cd "$home"
echo "If macOS asks whether limactl may use the local network, allow it: the guest needs that to reach the fabric."
echo "$u $token" | "$home/python/bin/python" -I "$home/@ARCHIVE@" join --sha256 @LINUX_SHA256@ "$@"
