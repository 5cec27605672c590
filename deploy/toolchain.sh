# shellcheck shell=bash
# Source this in bash or zsh to use the toolchain that deploy/setup.sh took from conda-forge.
# In a checkout that builds with Debian's packages, it does nothing.
coppice_checkout=$(cd "$(dirname "${BASH_SOURCE[0]:-$0}")/.." && pwd -P)
if [ -e "$coppice_checkout/build/toolchain/.installed" ]; then
  export PATH="$coppice_checkout/build/toolchain/bin:$PATH"
  export CMAKE_TOOLCHAIN_FILE="$coppice_checkout/cmake/CondaToolchain.cmake"
fi
unset coppice_checkout
