# Functions that download packages of another Debian suite and extract them without installing. Sourced by unpack-*.
keyring=/usr/share/keyrings/debian-archive-keyring.gpg

host_suite() (. /etc/os-release && echo "${VERSION_CODENAME:-}")

mirror() {
  apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' |
    awk -v suite="$(host_suite)" '$1 == suite || $1 == "stable" { print $2 }' | sed -n 1p
}

debian_available() { command -v apt-get >/dev/null && [ -e "$keyring" ] && [ -n "$(mirror)" ]; }

debian_unpack() { # SUITE DIRECTORY PACKAGE...: extracts into DIRECTORY/root, and logs to DIRECTORY/apt.log
  # With architecture=NAME, the packages of that architecture; with dependencies=1, also all that they depend on.
  local work=$2 package fetch=(download)
  [ -z "${dependencies:-}" ] || fetch=(install --download-only --no-install-recommends -y -o "Dir::Cache::archives=$work/apt")
  mkdir -p "$work/apt/lists/partial"
  # apt verifies the suite's signature and each package's checksum. Its state is separate from the machine's.
  echo "deb [signed-by=$keyring target=Packages] $(mirror) $1 main" >"$work/apt/sources.list"
  local apt=(apt-get -q -o "Dir::Etc::sourcelist=$work/apt/sources.list" -o Dir::Etc::sourceparts=-
    -o "Dir::State::lists=$work/apt/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$work/apt" -o Acquire::Retries=3)
  [ -z "${architecture:-}" ] || apt+=(-o "APT::Architecture=$architecture" -o "APT::Architectures=$architecture")
  (cd "$work/apt" && "${apt[@]}" update --error-on=any && "${apt[@]}" "${fetch[@]}" "${@:3}") >"$work/apt.log" 2>&1 || return 1
  for package in "$work"/apt/*.deb; do dpkg -x "$package" "$work/root" || return 1; done
}
