#!/bin/sh
# Installs essaim for this user on Linux or macOS, from a folder or a web address that has the packages and their SHA256SUMS.
#
#   sh install.sh [FROM [PREFIX]]
#
# FROM is by default the folder of this script. The command goes into PREFIX/bin, by default ~/.local/bin.
set -eu

fail() { printf 'install.sh: %s\n  hint: %s\n' "$1" "$2" >&2; exit 1; }

get() {
    case $from in
        http://* | https://*)
            if command -v curl >/dev/null; then curl -fsSL -o "$work/$1" "$from/$1"; else wget -q -O "$work/$1" "$from/$1"; fi ;;
        # Like curl, and unlike `cp` on macOS, this copies no extended attributes, such as a browser's quarantine.
        *) cat -- "$from/$1" >"$work/$1" ;;
    esac || fail "cannot get $1 from $from" "name the folder or the address with the packages; an address needs curl or wget"
}

sha256() { if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi; }

# Nothing runs before the whole script has arrived.
main() {
    case ${1-} in -*) fail "there is no option $1" "sh install.sh [FOLDER_OR_ADDRESS [PREFIX]]" ;; esac
    from=${1:-$(dirname "$0")}
    from=${from%/}
    prefix=${2:-$HOME/.local}
    machine=$(uname -sm)
    # A shell under Rosetta reports the processor that is emulated.
    if [ "$machine" = "Darwin x86_64" ] && [ "$(PATH=$PATH:/usr/sbin sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]; then
        machine="Darwin arm64"
    fi
    case $machine in
        "Linux x86_64") name=essaim-x86_64-linux needs="glibc 2.17" ;;
        "Linux aarch64") name=essaim-aarch64-linux needs="glibc 2.17" ;;
        "Darwin x86_64") name=essaim-x86_64-macos needs="macOS 13" ;;
        "Darwin arm64") name=essaim-aarch64-macos needs="macOS 13" ;;
        MINGW* | MSYS* | CYGWIN*) fail "this script is not for Windows" "powershell -ExecutionPolicy Bypass -File install.ps1" ;;
        *) fail "there is no package for $machine" "build essaim with Rust, as its README says" ;;
    esac
    # The folder for temporary files may forbid to run programs.
    if ! mkdir -p "$prefix/bin" "$prefix/share" || ! work=$(mktemp -d "$prefix/bin/.essaim.XXXXXX"); then
        fail "cannot write to $prefix" "name another folder: sh install.sh FROM PREFIX"
    fi
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM HUP
    get SHA256SUMS
    get "$name.tar.gz"
    sum=$(sha256 <"$work/$name.tar.gz") || fail "cannot compute the sum of $name.tar.gz" "install sha256sum or shasum"
    tr -d '\r' <"$work/SHA256SUMS" | grep -qx "${sum%% *} [ *]$name.tar.gz" ||
        fail "$name.tar.gz does not have the sum in SHA256SUMS" "nothing was installed; get both files again"
    tar -xzf "$work/$name.tar.gz" -C "$work" || fail "cannot unpack $name.tar.gz" "make room in $prefix"
    version=$("$work/$name/bin/essaim" --version) ||
        fail "the command does not run here" "it needs $needs or later; otherwise build essaim with Rust"
    cp -R "$work/$name/share/." "$prefix/share"
    # A running node keeps its file.
    mv -f "$work/$name/bin/essaim" "$prefix/bin/essaim"
    echo "installed $version as $prefix/bin/essaim"
    case :$PATH: in
        *":$prefix/bin:"*) ;;
        *) echo "  to run it by its name: export PATH=\"$prefix/bin:\$PATH\"" ;;
    esac
}

main "$@"
