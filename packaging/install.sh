#!/bin/sh
# Installs essaim for this user, from a folder or a web address that has the packages and their SHA256SUMS.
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
        *) cp -- "$from/$1" "$work/$1" ;;
    esac || fail "cannot get $1 from $from" "name the folder or the address with the packages; an address needs curl or wget"
}

# Nothing runs before the whole script has arrived.
main() {
    case ${1-} in -*) fail "there is no option $1" "sh install.sh [FOLDER_OR_ADDRESS [PREFIX]]" ;; esac
    from=${1:-$(dirname "$0")}
    from=${from%/}
    prefix=${2:-$HOME/.local}
    case $(uname -sm) in
        "Linux x86_64") name=essaim-x86_64-linux ;;
        "Linux aarch64") name=essaim-aarch64-linux ;;
        *) fail "there is no package for $(uname -sm)" "build essaim with Rust, as its README says" ;;
    esac
    # The folder for temporary files may forbid to run programs.
    if ! mkdir -p "$prefix/bin" "$prefix/share" || ! work=$(mktemp -d "$prefix/bin/.essaim.XXXXXX"); then
        fail "cannot write to $prefix" "name another folder: sh install.sh FROM PREFIX"
    fi
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM HUP
    get SHA256SUMS
    get "$name.tar.gz"
    sum=$(sha256sum <"$work/$name.tar.gz" | cut -d ' ' -f 1)
    tr -d '\r' <"$work/SHA256SUMS" | grep -qx "$sum [ *]$name.tar.gz" ||
        fail "$name.tar.gz does not have the sum in SHA256SUMS" "nothing was installed; get both files again"
    tar -xzf "$work/$name.tar.gz" -C "$work" || fail "cannot unpack $name.tar.gz" "make room in $prefix"
    version=$("$work/$name/bin/essaim" --version) ||
        fail "the command does not run here" "it needs glibc 2.17 or later; otherwise build essaim with Rust"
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
