#!/usr/bin/env bash
# Installs what Coppice is built, tested and shown with. On Debian 12 or 13, as root or through sudo, it installs
# Debian's packages. Otherwise it puts a toolchain from conda-forge into build/toolchain, and the checkout uses that
# until `build` is deleted. When everything is there, it changes nothing.
#
#   deploy/setup.sh --build    what the release build and deploy/quickstart.sh need
#   deploy/setup.sh --package  that, and what deploy/package.py needs
#   deploy/setup.sh --scale-out  as --build, and what the read scale-out benchmark needs
#   deploy/setup.sh            as --build, and what `deploy/test.sh` needs
#   deploy/setup.sh --ci       that, and what `deploy/test.sh --ci` and the sanitizer presets need
#   deploy/setup.sh --all      that, and what `deploy/test.sh --all` and the benchmarks need
#   deploy/setup.sh --arm64    as --build, and what the preset arm64 needs, with its libraries in build-arm64/sysroot
#
# --ci and --all need Debian 12, because Debian 13 has no LLVM 14. So does --arm64. --scale-out needs either.
# With --conda it takes the conda-forge toolchain on Debian too.
# With --check it installs nothing, and exits with 1 if a package is missing.
set -euo pipefail

BUILD=(
  # Installing ccache later would change every compile command, and so rebuild everything.
  g++ cmake ninja-build ccache pkg-config
  # Libraries of the servers.
  libboost-dev libnghttp2-dev librocksdb-dev libabsl-dev libfmt-dev libssl-dev
  libprotobuf-dev protobuf-compiler libcli11-dev nlohmann-json3-dev libyaml-cpp-dev
  zlib1g-dev libbz2-dev liblz4-dev libsnappy-dev libzstd-dev libjemalloc-dev libcrypt-dev
  # coppicectl and the client library.
  libgrpc++-dev protobuf-compiler-grpc
  # The archive's S3 client, in the learner and coppicectl.
  libcurl4-openssl-dev
  # The presets build the tests, so they need these to configure.
  libgtest-dev libgmock-dev libbenchmark-dev
  # deploy/local.sh (openssl for its --tls), and etcdctl to talk to the cluster.
  python3 openssl etcd-client
)
PACKAGING=(git dpkg-dev patchelf)
TEST=(git clang-format-14 flake8 mypy shellcheck)
CI_ONLY=(
  clang-14 libclang-rt-14-dev clang-tidy-14 lld-14 mkdocs eslint
  # The end-to-end suites.
  etcd-server curl ca-certificates procps iproute2 mount
  python3-etcd3 python3-grpcio python3-protobuf python3-websocket python3-yaml
  # The soak test's client.
  golang-go
)
ARM64=(g++-12-aarch64-linux-gnu qemu-user)
EXTRA=(patroni postgresql python3-matplotlib python3-venv prometheus chromium spin)
EXTRA+=(haproxy nginx libnginx-mod-stream openssh-client)
EXTRA+=(btrfs-progs)  # for the tests of full disks
EXTRA+=("${PACKAGING[@]}" buildah lintian mmdebstrap systemd-container)
EXTRA+=(podman netavark aardvark-dns iptables)
# Docker's containerd.io has its own runc, and apt would remove it to install Debian's.
[ -x /usr/bin/runc ] || EXTRA+=(runc)
EXTRA+=(zsh fish)  # for coppicectl's completion scripts
[ "$(uname -m)" != x86_64 ] || EXTRA+=("${ARM64[@]}")

checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)
TOOLCHAIN=$checkout/build/toolchain
SYSROOT=$checkout/build-arm64/sysroot
GLIBC=2.28  # the oldest on which programs from that toolchain run

say() { printf 'setup: %s\n' "$*"; }
die() { printf 'setup: %s\n' "$*" >&2; exit 1; }

missing() {
  local status
  for package in "${PACKAGES[@]}"; do
    status=$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null || true)
    [ "$status" = installed ] || printf '%s\n' "$package"
  done
}

# Debian starts a daemon as soon as its package is installed: etcd would sit on port 2379. While we
# install, policy-rc.d forbids that; a policy that the machine already has is left alone.
POLICY=/usr/sbin/policy-rc.d
forbid_daemons() {
  [ ! -e "$POLICY" ] || return 0
  printf '#!/bin/sh\nexit 101\n' | "${AS_ROOT[@]}" tee "$POLICY" >/dev/null
  "${AS_ROOT[@]}" chmod 755 "$POLICY"
  trap '"${AS_ROOT[@]}" rm -f "$POLICY"' EXIT
}

install_packages() {
  local log
  log=$(mktemp)
  say "installing ${#wanted[@]} packages: ${wanted[*]}"
  forbid_daemons
  local apt=("${AS_ROOT[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -y -qq)
  if ! { "${apt[@]}" update && "${apt[@]}" install --no-install-recommends "${wanted[@]}"; } \
      >"$log" 2>&1; then
    tail -n 20 "$log" >&2
    die "apt-get failed; its whole output is in $log"
  fi
  rm -f "$log"
  # Ours to undo only where it was ours to install: neither daemon at the next boot either.
  local package
  for package in etcd-server haproxy nginx patroni postgresql prometheus; do
    case " ${wanted[*]} " in
      *" $package "*)
        if command -v systemctl >/dev/null; then
          "${AS_ROOT[@]}" systemctl disable --quiet "${package%-server}" 2>/dev/null || true
        fi ;;
    esac
  done
}

# Unpacks Debian's arm64 libraries unless they are there. The system's dpkg is not involved, because some of them
# would replace their x86-64 versions. No script of theirs runs, so this needs neither root nor an emulator.
unpack_sysroot() {
  local libraries options log link
  libraries=$(printf '%s\n' "${BUILD[@]}" | grep -e '-dev$' | paste -sd,)
  [ "$(cat "$SYSROOT/.installed" 2>/dev/null)" != "$libraries" ] || return 0
  if "$check"; then die "missing or outdated: $SYSROOT"; fi
  say "unpacking Debian's arm64 libraries into build-arm64/sysroot"
  mapfile -t options < <(apt-config dump | sed -En 's/^Acquire::(Check-|https?::Proxy)/--aptopt=&/p')
  [ "$(id -u)" -eq 0 ] || options+=(--mode=chrootless)
  # Unpacked files keep their old times, so Ninja would not notice that they have changed.
  rm -rf "$checkout/build-arm64"
  mkdir -p "$SYSROOT"
  log=$(mktemp)
  if ! mmdebstrap --variant=extract --architectures=arm64 --include="$libraries" "${options[@]}" \
      bookworm "$SYSROOT" >"$log" 2>&1; then
    tail -n 20 "$log" >&2
    die "mmdebstrap failed; its whole output is in $log"
  fi
  # QEMU would open files in these in place of the machine's.
  rm -rf --one-file-system "$log" "${SYSROOT:?}"/{dev,etc,tmp,var}
  # An absolute link would lead out of the sysroot.
  find "$SYSROOT/usr/lib" -type l -lname '/*' | while read -r link; do
    ln -sfnr "$SYSROOT$(readlink "$link")" "$link"
  done
  printf '%s\n' "$libraries" >"$SYSROOT/.installed"
}

# Installs the conda-forge toolchain unless it is current, and exits. $1 says why Debian's packages are not used.
use_conda() {
  [ -z "$debian_only" ] || die "$debian_only needs Debian's packages, but $1"
  local specs installer log
  mapfile -t specs < <(grep '^[a-z]' "$checkout/deploy/conda-packages.txt")
  specs+=("sysroot_linux-$(uname -m | sed s/x86_//)=$GLIBC")
  local stamp="$TOOLCHAIN ${specs[*]}"  # an environment works only where it was created
  [ "$(cat "$TOOLCHAIN/.installed" 2>/dev/null)" != "$stamp" ] || exit 0
  if "$check"; then die "missing or outdated: $TOOLCHAIN"; fi
  [[ $TOOLCHAIN != *[[:space:]]* ]] || die "conda-forge's compiler cannot run in a path with spaces: $checkout"
  # A shell that was set up for one of them may have only a function and one of these variables.
  installer=$(type -P micromamba mamba "${MAMBA_EXE:-}" conda "${CONDA_EXE:-}" | sed -n 1p) || true
  [ -n "$installer" ] || die "$1, so the toolchain comes from conda-forge. That takes micromamba, mamba or conda.
Install micromamba, a single program that needs no root, and run this command again:
  https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"

  say "$1; installing a toolchain from conda-forge into build/toolchain (400 MB to download)"
  rm -rf "$TOOLCHAIN"
  mkdir -p "$checkout/build"
  log=$(mktemp)
  if ! CONDA_OVERRIDE_GLIBC=$GLIBC CONDA_PKGS_DIRS=${CONDA_PKGS_DIRS:-$TOOLCHAIN-downloads} \
      "$installer" create --yes --prefix "$TOOLCHAIN" --override-channels --channel conda-forge "${specs[@]}" \
      >"$log" 2>&1; then
    tail -n 20 "$log" >&2
    die "$installer failed; its whole output is in $log"
  fi
  # CMake remembers the previous compiler and libraries. Without its log, Ninja rebuilds everything.
  rm -rf "$log" "$checkout"/build{,-debug,-optimized}/{CMakeCache.txt,CMakeFiles,.ninja_log}
  printf '%s\n' "$stamp" >"$TOOLCHAIN/.installed"
  say "done"
  exit 0
}

PACKAGES=("${BUILD[@]}" "${TEST[@]}")
check=false conda=false arm64=false debian_only=''
for option in "$@"; do
  case "$option" in --ci | --all | --scale-out | --arm64) debian_only=$option ;; esac
  case "$option" in
    --build) PACKAGES=("${BUILD[@]}") ;;
    --package) PACKAGES=("${BUILD[@]}" "${PACKAGING[@]}") ;;
    --ci) PACKAGES=("${BUILD[@]}" "${TEST[@]}" "${CI_ONLY[@]}") ;;
    --scale-out) PACKAGES=("${BUILD[@]}" haproxy python3-matplotlib) ;;
    --all) PACKAGES=("${BUILD[@]}" "${TEST[@]}" "${CI_ONLY[@]}" "${EXTRA[@]}") ;;
    --arm64) PACKAGES=("${BUILD[@]}" "${ARM64[@]}" mmdebstrap) arm64=true ;;
    --conda) conda=true ;;
    --check) check=true ;;
    *) die "unknown option '$option'; the options are --build, --package, --scale-out, --ci, --all, --arm64, --conda and --check" ;;
  esac
done

[ "$(uname -s)" = Linux ] || die "Coppice needs Linux; docs/operating/install.md shows how to build an image"
if "$conda"; then use_conda "--conda was given"; fi
[ ! -e "$TOOLCHAIN/.installed" ] || use_conda "this checkout uses build/toolchain"
# Ubuntu 24.04 says trixie/sid, and has the same packages.
grep -qsE '^(12|13|trixie)\b' /etc/debian_version || use_conda "this is not Debian 12 or 13"
# Other versions of LLVM format and warn differently, so they cannot stand in for version 14.
if grep -qsx 'VERSION_CODENAME=trixie' /etc/os-release; then
  case " ${PACKAGES[*]} " in
    *" clang-14 "*) die "--ci and --all need LLVM 14, which Debian 13 lacks; use Debian 12 for them" ;;
  esac
  if "$arm64"; then die "--arm64 needs Debian 12"; fi
  mapfile -t PACKAGES < <(printf '%s\n' "${PACKAGES[@]}" | grep -vx clang-format-14)
fi
mapfile -t wanted < <(missing)
if [ "${#wanted[@]}" -gt 0 ]; then
  if "$check"; then die "missing: ${wanted[*]}"; fi
  AS_ROOT=()
  if [ "$(id -u)" -ne 0 ]; then
    sudo apt-get --version >/dev/null 2>&1 || use_conda "apt-get needs root or sudo"
    AS_ROOT=(sudo)
  fi
  install_packages
  mapfile -t wanted < <(missing)
  [ "${#wanted[@]}" -eq 0 ] || die "still missing after apt-get: ${wanted[*]}"
  say "done"
fi
if "$arm64"; then unpack_sysroot; fi
