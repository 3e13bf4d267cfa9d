# shellcheck shell=bash
# Hosts of the lab on which the user `ada` can log in. Each has an sshd, a link of 1 Gbit/s, a boot identifier, and its own
# /home, /tmp and /var/tmp. All see $lab/opt as /opt. The script that reads this one may replace `enter` and `environment`.
# shellcheck source=tests/cluster/lab.sh
. "$(dirname "$0")/../tests/cluster/lab.sh"
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:$PATH LC_ALL=C
need sshd:openssh-server ssh:openssh-client
# shellcheck disable=SC2034
ada=4242 environment=(PATH=/opt/bin:/usr/bin:/bin OMP_NUM_THREADS=1) home=$lab/head/home/ada
mkdir -p /run/sshd "$lab"/opt/bin "$lab/times"
for key in server user; do ssh-keygen -q -t ed25519 -N '' -f "$lab/$key"; done
{ cat /etc/passwd && echo "ada:*:$ada:$ada::/home/ada:/bin/sh"; } >"$lab/passwd"
{ printf '127.0.0.1 localhost\n10.42.0.254 head\n' && for n in {1..9}; do echo "10.42.0.$n n$n"; done; } >"$lab/hosts"

# Prepares this shell for starting the processes of a host.
enter() { :; }

add_login() {
    [ "$1" = head ] || add_host "$1"
    mkdir -p "$lab/$1/home/ada/.ssh" && cd "$lab/$1" && mkdir -m 1777 tmp var
    cp ../server . && cp ../user home/ada/.ssh/id_ed25519 && cp ../user.pub home/ada/.ssh/authorized_keys
    echo "* $(cat ../server.pub)" >home/ada/.ssh/known_hosts
    chown -R $ada home/ada
    cat /proc/sys/kernel/random/uuid >boot_id
    on "$1" tc qdisc add dev eth0 root tbf rate 1gbit burst 256k latency 20ms
    # With -r, sshd does not need its own file again.
    # shellcheck disable=SC2016
    (enter "$1" && on "$1" unshare --mount sh -ec '
        mount --bind ../passwd /etc/passwd; mount --bind ../hosts /etc/hosts; mount --bind ../opt /opt
        mount --bind boot_id /proc/sys/kernel/random/boot_id; mount --bind home /home; mount --bind var /var/tmp
        cp server home; mount --bind tmp /tmp
        /usr/sbin/sshd -r -f /dev/null -h /home/server -o "PidFile /tmp/sshd" -o "Subsystem sftp internal-sftp" -o "SetEnv $0"' "${environment[*]}")
    within 10 "sshd runs" test -s tmp/sshd
}

# Runs the command $2 as `ada` on the head, in the folder $1.
type_in() (
    enter head
    exec nsenter --target "$(<"$lab/head/tmp/sshd")" --mount --net --uts --setuid $ada --setgid $ada \
        env -i -C "$1" HOME=/home/ada "${environment[@]}" bash -c "$2" </dev/null
)

# Prints the median of the numbers in a file of $lab/times.
median() { sort -g "$lab/times/$1" | awk '{ all[NR] = $1 } END { print (all[int((NR + 1) / 2)] + all[int(NR / 2) + 1]) / 2 }'; }
