# shellcheck shell=bash
# Hosts for the scripts in this folder: network namespaces on one bridge, without a route out. Needs root on Debian.
# The head is 10.42.0.254, and host N is 10.42.0.N. All that a script starts ends with it.
set -euo pipefail

fail() { echo "FAILED: $*" >&2; exit 1; }
ok() { echo "ok: $*"; }

# Installs the Debian packages of missing programs. Each argument is PROGRAM:PACKAGE.
need() {
    local pair missing=()
    for pair; do command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}"); done
    [ ${#missing[@]} = 0 ] || {
        apt-get update --quiet && DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --no-install-recommends "${missing[@]}"
    } >/dev/null
}

[ "$(id -u)" = 0 ] || fail "the lab needs root"
need ip:iproute2
# shellcheck disable=SC2034
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
lab=$(mktemp -d /tmp/lab.XXXX)
chmod 755 "$lab"
hosts=()

# Runs a command on a host, which has its own name.
on() { local host=$1 && shift && nsenter --net="/run/netns/${lab##*/}-$host" --uts="$lab/uts-$host" "$@"; }
# Prints the IDs of a host's processes.
processes() { ip netns pids "${lab##*/}-$1"; }

# Adds the host `head`, or `nN`.
add_host() {
    local number=${1#n} name=${lab##*/}-$1
    ip netns add "$name"
    touch "$lab/uts-$1"
    unshare --uts="$lab/uts-$1" hostname "$1"
    hosts+=("$1")
    if [ "$1" = head ]; then
        number=254
        ip -n "$name" link add eth0 type bridge
    else
        ip -n "${lab##*/}-head" link add "to-$1" type veth peer name eth0 netns "$name"
        ip -n "${lab##*/}-head" link set "to-$1" master eth0 up
    fi
    ip -n "$name" address add "10.42.0.$number/24" dev eth0
    ip -n "$name" link set eth0 up
    ip -n "$name" link set lo up
}

# Waits up to $1 seconds until the command behind the description $2 succeeds.
within() {
    local end=$((SECONDS + $1)) what=$2 && shift 2
    until "$@"; do
        [ $SECONDS -lt "$end" ] || fail "it took too long until $what"
        sleep 0.1
    done
}

now() { date +%s.%N; }
since() { awk -v began="$1" -v now="$(now)" 'BEGIN { printf "%.2f", now - began }'; }

clean_up() {
    local status=$? host
    set +e
    [ $status = 0 ] || find "$lab" -xdev -name "*.log" -not -path "*/var/*" -not -path "*/kept/*" -exec tail -v -n 15 {} +
    for host in "${hosts[@]}"; do
        processes "$host" | xargs -r kill -9
        ip netns delete "${lab##*/}-$host"
    done 2>/dev/null
    findmnt --list --noheadings --output TARGET | grep "^$lab/" | xargs -r umount --lazy 2>/dev/null
    wait 2>/dev/null
    rm -rf --one-file-system "$lab"
}
trap clean_up EXIT
add_host head

# Makes a Debian without Rust, Python and the checkout in target/debian, once, with the user `ada`. Prints its path.
debian() {
    local folder=${CARGO_TARGET_DIR:-$root/target}/debian mirror
    if [ ! -d "$folder/home/ada" ]; then
        need debootstrap:debootstrap
        # shellcheck disable=SC2016
        mirror=$(apt-get indextargets --format '$(REPO_URI)' | grep -v security | sed -n 1p)
        debootstrap --variant=minbase --include=systemd-sysv,dbus,dbus-user-session,libpam-systemd,procps bookworm "$folder" "$mirror"
        chroot "$folder" useradd --create-home ada
    fi >&2
    echo "$folder"
}
